//! Writes of a node that was cut off, in databases whose replicas merge: the later write wins.

use coterie_harness::{Cluster, Connection, Link, Path, Reply, Setup};

/// The node that is cut off.
const LONE: usize = 2;

/// Starts a cluster whose replicas merge.
fn merging(nodes: usize, link: Link) -> Cluster {
    let cluster = Cluster::start(Setup::new(nodes, link));
    let set = (cluster.client(0)).run("COTERIE.POLICY SET 0 consistency available");
    assert!(set.integer().is_some(), "{set}");
    cluster.wait_for_eventual_mode(true);
    for node in 0..nodes {
        // It takes no writes until it knows that others merge, too.
        let mut client = cluster.client(node);
        cluster.eventually(|| match client.run("SET key before") {
            reply if reply.is_ok() => Ok(()),
            other => Err(other.to_string()),
        });
    }
    cluster
}

/// Heals the network, and checks that the key then has the later value for all clients.
fn expect_the_later(cluster: &Cluster, nodes: usize, clients: [&mut Connection; 2]) {
    cluster.network().heal();
    cluster.wait_until_settled(nodes);
    cluster.wait_until_replicas_agree(nodes);
    for client in clients {
        assert_eq!(client.run("GET key").text(), "new");
    }
}

/// Cuts the lone node off, writes there and then elsewhere, and checks that the later write wins.
fn write_on_both_sides(prepare: &str, is_told: fn(&Reply) -> bool) {
    let cluster = merging(3, Link::Network);
    let mut lone = cluster.client(LONE);
    let mut other = cluster.client(0);
    assert!(lone.run(prepare).is_ok());
    cluster.network().set_between(&[0, 1], &[LONE], Path::CUT);
    let reply = lone.run("SET key old");
    assert!(is_told(&reply), "{reply}");
    cluster.wait_until_seen_down(LONE);
    assert!(other.run("SET key new").is_ok());
    expect_the_later(&cluster, 3, [&mut lone, &mut other]);
}

/// The first write is answered with `NOQUORUM`: it may have taken effect.
#[test]
fn what_a_client_gave_up_does_not_come_back_over_what_it_wrote_next() {
    write_on_both_sides("COTERIE.CONSISTENCY WRITE majority", |reply| {
        reply.is_error("NOQUORUM")
    });
}

/// The first write is acknowledged by a single replica.
#[test]
fn what_one_replica_acknowledged_does_not_come_back_over_what_was_written_later() {
    write_on_both_sides("SELECT 0", Reply::is_ok);
}

/// With two nodes, no side of a cut is a majority.
#[test]
fn what_one_of_two_acknowledged_does_not_come_back_over_what_was_written_later() {
    let cluster = merging(2, Link::Network);
    let mut clients = [cluster.client(0), cluster.client(1)];
    cluster.network().set_between(&[0], &[1], Path::CUT);
    clients[1].expect_ok("SET key old");
    // Timestamps have a resolution of milliseconds.
    std::thread::sleep(std::time::Duration::from_millis(50));
    assert!(clients[0].run("SET key new").is_ok());
    let [first, second] = &mut clients;
    expect_the_later(&cluster, 2, [first, second]);
}

/// No write is lost, and none is answered with an error.
#[test]
fn one_replica_is_enough_through_any_node() {
    let cluster = merging(3, Link::Loopback);
    for node in 0..3 {
        let mut client = cluster.client(node);
        for key in 0..60 {
            let number = client.run(&format!("INCR counter:{key}"));
            assert!(number.integer().is_some(), "{number}");
            let number = client.run(&format!("APPEND text:{key} x"));
            assert!(number.integer().is_some(), "{number}");
        }
        cluster.wait_until_replicas_agree(3);
    }
    let mut client = cluster.client(1);
    for key in 0..60 {
        assert_eq!(client.run(&format!("GET counter:{key}")).text(), "3");
        assert_eq!(client.run(&format!("GET text:{key}")).text(), "xxx");
    }
}
