//! A node can't write the topology's log, while its write-ahead log has room left, or can't reach the metadata leader.

use coterie_harness::{Cluster, Connection, Detection, Link, Path, Setup};
use rustix::process::Resource;

/// Enough for some in each partition.
const KEYS: usize = 12;

/// Increments all keys, which must then have this value.
fn count_to(client: &mut Connection, value: i64) {
    for key in 0..KEYS {
        let reply = client.run(&format!("INCR key:{key}"));
        assert_eq!(reply.integer(), Some(value), "{reply}");
    }
}

fn await_field(cluster: &Cluster, node: usize, field: &str, wanted: &str) {
    cluster.eventually(|| match cluster.cluster_info(node, field) {
        Some(value) if value == wanted => Ok(()),
        other => Err(format!("node {node}: {field} is {other:?}, not {wanted:?}")),
    });
}

fn start() -> Cluster {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("partitions", "4");
    let cluster = Cluster::start(setup.detection(Detection::Moderate));
    cluster.set_policy("1", "read_quorum one write_quorum all sloppy_quorum yes");
    cluster.wait_for_eventual_mode(true);
    cluster
}

/// A stale node does not get the values of an eventually consistent database, so it must not execute its increments.
fn count_in_merging_database(mut client: Connection) {
    assert!(client.run("SELECT 1").is_ok());
    for key in 0..KEYS {
        let reply = client.run(&format!("SET key:{key} 10"));
        assert!(reply.is_ok(), "{reply}");
    }
    count_to(&mut client, 11);
}

/// Has the topology change while no file of a node can grow. Returns a client of another node.
fn leave_behind(cluster: &Cluster, sick: usize) -> Connection {
    let mut healthy = cluster.client((sick + 1) % 3);
    cluster.limit(sick, Resource::Fsize, Some(16));
    let reply = healthy.run("COTERIE.POLICY SET 9 durability everysec");
    assert!(reply.integer().is_some(), "{reply}");
    healthy
}

#[test]
fn the_node_hands_over_says_why_and_recovers() {
    let cluster = start();
    let mut healthy = leave_behind(&cluster, 1);
    count_to(&mut healthy, 1);
    await_field(&cluster, 1, "cluster_state", "fail");
    for node in [0, 2] {
        await_field(&cluster, node, "coterie_partitions_under_replicated", "4");
    }
    await_field(&cluster, 2, "cluster_state", "ok");
    cluster.eventually(|| match cluster.statistic(1, "led_partitions") {
        Some(0) => Ok(()),
        led => Err(format!("it leads {led:?} partitions")),
    });
    count_to(&mut healthy, 2);
    count_to(&mut cluster.client(1), 3);
    count_in_merging_database(cluster.client(2));
    healthy.expect_ok("ACL SETUSER late on >word");
    cluster.client(1).expect_ok("AUTH late word");

    let reason = "the topology's log can't be written: File too large";
    let info = cluster.client(1).run("INFO persistence").text();
    assert!(
        info.contains(&format!("topology_failure:{reason}")),
        "{info}"
    );
    let status = cluster.ctl(2, &["cluster", "status"]);
    let text = String::from_utf8_lossy(&status.stdout);
    assert!(
        status.status.code() == Some(3) && text.contains(reason),
        "{text}"
    );

    cluster.limit(1, Resource::Fsize, None);
    await_field(&cluster, 1, "coterie_topology_failure", "");
    await_field(&cluster, 2, "coterie_partitions_under_replicated", "0");
    cluster.wait_until_all_lead();
    count_to(&mut healthy, 4);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_node_that_was_cut_off_learns_of_changes_from_any_peer() {
    let setup = Setup::new(3, Link::Network).flag("partitions", "2");
    let cluster = Cluster::start(setup.flag("layout", "single"));
    cluster.wait_for_log(0, &["3 nodes vote on the topology"]);
    let (mut admin, mut client) = (cluster.client(0), cluster.client(2));
    admin.expect_ok("FT.CREATE dropped SCHEMA n NUMERIC");
    admin.expect_ok("ACL SETUSER app on >word ~* +@all");
    client.expect_ok("AUTH app word");

    cluster.network().set_between(&[2], &[0, 1], Path::CUT);
    admin.expect_ok("FT.DROPINDEX dropped");
    admin.expect_ok("ACL SETUSER app -get");
    let listed = client.run("FT._LIST");
    assert!(listed.is_error("CLUSTERDOWN"), "{listed}");

    cluster.network().set_between(&[2], &[1], Path::default());
    cluster.eventually(|| {
        let reply = client.run("GET key");
        assert!(reply.is_error(""), "{reply}");
        reply
            .is_error("NOPERM")
            .then_some(())
            .ok_or(reply.to_string())
    });
    assert!(client.run("FT._LIST").items().is_empty());
}
