//! Commands that span partitions while their leaders hand over. No node fails, so no outcome is in doubt.

use std::thread;

use coterie_harness::{Cluster, Connection, Link, Setup, wait_until};

const ZONES: [&str; 3] = ["east", "west", "north"];
const PARTITIONS: usize = 64;
const KEYS: usize = 100;

fn fill_and_flush(client: &mut Connection) {
    let pairs = String::from_iter((0..KEYS).map(|it| format!(" key:{it} value")));
    client.expect_ok(&format!("MSET{pairs}"));
    assert_eq!(client.run("KEYS *").items().len(), KEYS);
    // Most of the time goes to flushes, so that handovers meet them.
    for _ in 0..10 {
        client.expect_ok("FLUSHDB");
        assert_eq!(client.run("DBSIZE").integer(), Some(0));
    }
}

fn flushes_outlast_handovers(layout: &str) {
    let setup = Setup::new(3, Link::Loopback)
        .flag("partitions", &PARTITIONS.to_string())
        .flag("layout", layout);
    let setup = (0..3).fold(setup, |it, node| it.node_flag(node, "zone", ZONES[node]));
    let cluster = &Cluster::start(setup);
    thread::scope(|scope| {
        let handovers = scope.spawn(|| {
            for node in [1, 2, 0] {
                let line = format!("CONFIG SET leader-zone {}", ZONES[node]);
                cluster.client(0).expect_ok(&line);
                wait_until("the zone leads", || {
                    cluster.statistic(node, "led_partitions") == Some(PARTITIONS)
                });
            }
        });
        let mut clients =
            Vec::from_iter(cluster.running().into_iter().map(|it| cluster.client(it)));
        while !handovers.is_finished() {
            clients.iter_mut().for_each(fill_and_flush);
        }
    });
}

#[test]
fn flushes_outlast_the_handovers_of_partitions() {
    flushes_outlast_handovers("sharded");
}

#[test]
fn flushes_outlast_the_handovers_of_a_group() {
    flushes_outlast_handovers("single");
}
