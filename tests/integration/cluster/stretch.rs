//! The settings of a stretched cluster, on real nodes. The simulation adds the distance.

use std::fs;

use coterie_harness::{Cluster, Link, Setup, wait_until};

use super::doctor::diagnosis;

fn wait_until_leading_all(cluster: &Cluster, node: usize) {
    wait_until("the zone leads", || {
        cluster.statistic(node, "led_partitions") == Some(4)
    });
}

#[test]
fn leaders_follow_their_zone_and_the_doctor_checks_both_settings() {
    let setup = Setup::new(3, Link::Loopback)
        .flag("partitions", "4")
        .flag("layout", "single")
        .flag("leader-zone", "west")
        .node_flag(0, "zone", "east")
        .node_flag(1, "zone", "west")
        .node_flag(2, "zone", "north");
    let mut cluster = Cluster::start(setup);
    wait_until_leading_all(&cluster, 1);
    let mut client = cluster.client(0);
    assert!(
        client
            .run("CONFIG SET cluster-round-trip-ms 401")
            .is_error("ERR")
    );
    client.expect_ok("CONFIG SET cluster-round-trip-ms 80 leader-zone south");
    diagnosis(&cluster, 3, &["leader-zone", "round-trip", "overridden"]);
    wait_until("the longer lease is stored", || {
        fs::read_to_string(cluster.dir(2).join("LEASE")).is_ok_and(|it| it == "160000000\n")
    });

    client.expect_ok("CONFIG SET leader-zone north");
    cluster.operate(0, &["cluster", "layout", "sharded"]);
    wait_until_leading_all(&cluster, 2);
    wait_until("clients are told of that leader", || {
        cluster
            .try_holders(0)
            .is_ok_and(|all| all.iter().all(|it| it[0] == 2))
    });
    cluster.kill(2);
    client.expect_ok("SET key value");
    // Its flag still names the former zone.
    cluster.restart(2);
    wait_until_leading_all(&cluster, 2);
    assert_eq!(client.run("GET key").text(), "value");
}
