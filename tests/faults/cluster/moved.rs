//! Nodes that come back at other addresses, with other clocks, or after they were removed.

use std::time::{Duration, Instant};

use coterie_harness::{Cluster, Link, Path, Reply, Setup};

/// Writes keys through a node. Returns the keys, each of which is its own value.
fn fill(cluster: &Cluster, node: usize) -> Vec<String> {
    let mut client = cluster.client(node);
    let keys: Vec<String> = (0..50).map(|number| format!("key:{number}")).collect();
    for key in &keys {
        assert!(client.run(&format!("SET {key} {key}")).is_ok(), "{key}");
    }
    keys
}

fn check(cluster: &Cluster, node: usize, keys: &[String]) {
    let mut client = cluster.client(node);
    for key in keys {
        assert_eq!(client.run(&format!("GET {key}")).text(), *key);
        assert!(client.run(&format!("SET {key} {key}")).is_ok(), "{key}");
    }
}

/// Containers and restored machines: nobody listens at the addresses in the topology any more. Only the first node is
/// named by `--join`, so the others have to learn each other's addresses.
#[test]
fn all_nodes_return_at_new_addresses() {
    let mut cluster = Cluster::start(Setup::new(5, Link::Loopback));
    let keys = fill(&cluster, 0);
    for node in 0..5 {
        cluster.terminate(node);
    }
    for node in 0..5 {
        cluster.move_elsewhere(node);
    }
    for node in 0..5 {
        cluster.restart(node);
    }
    all_know_where_all_are(&cluster);
    cluster.wait_until_settled(5);
    for node in 0..5 {
        check(&cluster, node, &keys);
    }
}

/// Each node finds another one at the address that the topology has for a third, and can't register its own new address
/// as long as the topology has it for another node.
#[test]
fn all_nodes_return_at_each_others_addresses() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let keys = fill(&cluster, 0);
    for node in 0..3 {
        cluster.terminate(node);
    }
    cluster.rotate_addresses();
    for node in 0..3 {
        cluster.restart(node);
    }
    all_know_where_all_are(&cluster);
    cluster.wait_until_settled(3);
    for node in 0..3 {
        check(&cluster, node, &keys);
    }
}

fn all_know_where_all_are(cluster: &Cluster) {
    let ids: Vec<String> = (0..cluster.len()).map(|it| cluster.node_id(it)).collect();
    for node in 0..cluster.len() {
        for (other, id) in ids.iter().enumerate() {
            let expected = format!("{id} {}@", cluster.address(other));
            cluster.eventually(|| {
                let known = cluster.client(node).run("CLUSTER NODES").text();
                match known.contains(&expected) {
                    true => Ok(()),
                    false => Err(format!("node {node} knows no '{expected}':\n{known}")),
                }
            });
        }
    }
}

/// The node is removed while it runs, or while it is away.
#[test]
fn a_removed_node_refuses_and_says_how_to_use_it_again() {
    for is_away in [false, true] {
        let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
        let keys = fill(&cluster, 0);
        let id = cluster.node_id(2);
        cluster.operate(0, &["node", "drain", &id]);
        if is_away {
            cluster.terminate(2);
        }
        cluster.operate(0, &["node", "remove", &id]);
        if !is_away {
            refuses(&cluster, 2);
            cluster.terminate(2);
        }
        // At the second start the node knows by itself that it was removed.
        for _ in 0..2 {
            cluster.restart(2);
            refuses(&cluster, 2);
            cluster.terminate(2);
        }
        let words = ["removed from its cluster", "empty data directory"];
        cluster.wait_for_log(2, &words);
        cluster.wait_until_settled(2);
        check(&cluster, 0, &keys);
        // What the error message advises.
        cluster.restart_empty(2);
        cluster.wait_until_settled(3);
        check(&cluster, 2, &keys);
    }
}

#[test]
fn a_node_that_was_removed_while_it_was_cut_off_finds_that_out() {
    let cluster = Cluster::start(Setup::new(3, Link::Network).flag("partitions", "16"));
    let id = cluster.node_id(2);
    cluster.network().set_between(&[0, 1], &[2], Path::CUT);
    cluster.wait_until_seen_down(2);
    cluster.operate(0, &["node", "remove", &id]);
    cluster.network().heal();
    refuses(&cluster, 2);
}

fn refuses(cluster: &Cluster, node: usize) {
    let mut client = cluster.client(node);
    for request in [
        "SET other v",
        "GET other",
        "INCR n",
        "DBSIZE",
        "EVAL return(1) 0",
    ] {
        cluster.eventually(|| match client.run(request) {
            refusal if refusal.to_string().contains("removed from its cluster") => Ok(()),
            other => Err(format!("{request}: {other}")),
        });
    }
    let state = cluster.cluster_info(node, "cluster_topology_quorum");
    assert!(state.is_some());
    let status = cluster.ctl(node, &["cluster", "status"]);
    let text = String::from_utf8_lossy(&[status.stdout, status.stderr].concat()).into_owned();
    assert!(!status.status.success(), "{text}");
    assert!(text.contains("empty data directory"), "{text}");
}

/// The node's clock ran ahead and was corrected while it was away. The others know an incarnation of it that its clock
/// will reach only in ten minutes.
#[test]
fn a_node_whose_clock_was_set_back_returns_quietly() {
    let setup = Setup::new(3, Link::Loopback)
        .flag("max-drift-ms", "3600000")
        .node_flag(2, "debug-clock-offset-ms", "600000");
    let mut cluster = Cluster::start(setup);
    let keys = fill(&cluster, 2);
    // Other nodes execute most of these requests, and remember their numbers.
    let count = |cluster: &Cluster, expected| {
        let mut client = cluster.client(2);
        for number in 0..100 {
            let reply = client.run(&format!("INCR count:{number}"));
            assert_eq!(reply, Reply::Integer(expected), "count:{number}");
        }
    };
    count(&cluster, 1);
    cluster.terminate(2);
    cluster.setup_mut().node_flags.clear();
    cluster.restart(2);
    cluster.wait_until_settled(3);
    count(&cluster, 2);
    for node in 0..3 {
        check(&cluster, node, &keys);
    }
    let sent = |cluster: &Cluster| -> u64 {
        let sent = cluster.cluster_info(2, "cluster_stats_messages_sent");
        sent.and_then(|sent| sent.parse().ok()).expect("a number")
    };
    let (began, before) = (Instant::now(), sent(&cluster));
    std::thread::sleep(Duration::from_secs(2));
    let each_second = (sent(&cluster) - before) as f64 / began.elapsed().as_secs_f64();
    assert!(each_second < 500.0, "{each_second} datagrams a second");
}
