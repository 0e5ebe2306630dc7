//! A failed sync ends a node, whose next start must not take its log for whole.

use coterie_harness::{Cluster, Detection, Link, Setup};

#[test]
fn a_node_whose_sync_has_failed_waits_for_the_leader() {
    let setup = Setup::new(3, Link::Loopback).flag("layout", "single");
    let mut cluster = Cluster::start(setup.flag("durability", "everysec"));
    let leader = cluster.only_leader();
    let [second, third] = [1, 2].map(|it| (leader + it) % 3);
    cluster.set_detection(Detection::Moderate);
    cluster.kill(third);
    let _failing = cluster.fail_syncs(second);
    // The node may end before it acknowledges this.
    let mut client = cluster.client(leader);
    client.send(b"SET key value\r\n").expect("it is taken");
    cluster.wait_until_exit(second);
    cluster.kill(leader);
    // The volume alone must tell.
    cluster.lose_shared_memory(second);
    cluster.restart(second);
    cluster.restart(third);
    cluster.eventually(
        || match cluster.cluster_info(second, "coterie_partitions_stalled") {
            Some(count) if count != "0" => Ok(()),
            _ => Err("two nodes have elected a leader".to_owned()),
        },
    );
    cluster.wait_for_log(second, &["a sync has failed"]);
    cluster.restart(leader);
    cluster.wait_until_replicas_agree(3);
}
