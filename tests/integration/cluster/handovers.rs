//! Commands that span partitions while their leaders hand over. No node fails, so no outcome is in doubt.

use std::thread;

use coterie_harness::{Cluster, Connection, Link, Reply, Setup, wait_until};

const ZONES: [&str; 3] = ["east", "west", "north"];
const PARTITIONS: usize = 64;
/// Enough for nearly every partition to have one.
const KEYS: usize = 200;

fn fill_and_flush(client: &mut Connection, flush: &str) {
    let write = |it| vec!["SET".to_owned(), format!("key:{it}"), "value".to_owned()];
    let replies = client.pipeline(&Vec::from_iter((0..KEYS).map(write)));
    assert!(replies.iter().all(Reply::is_ok), "{replies:?}");
    assert_eq!(client.run("KEYS *").items().len(), KEYS);
    client.expect_ok(flush);
    assert_eq!(client.run("DBSIZE").integer(), Some(0));
}

fn flushes_outlast_handovers(layout: &str) {
    let setup = Setup::new(3, Link::Loopback)
        .flag("partitions", &PARTITIONS.to_string())
        .flag("layout", layout);
    let setup = (0..3).fold(setup, |it, node| it.node_flag(node, "zone", ZONES[node]));
    let cluster = &Cluster::start(setup);
    let hand_over_to = |node: usize| {
        let line = format!("CONFIG SET leader-zone {}", ZONES[node]);
        cluster.client(0).expect_ok(&line);
        wait_until("the zone leads", || {
            cluster.statistic(node, "led_partitions") == Some(PARTITIONS)
        });
    };
    for (node, flush) in [(1, "FLUSHDB"), (2, "FLUSHALL"), (0, "FLUSHDB")] {
        thread::scope(|scope| {
            let handover = scope.spawn(|| hand_over_to(node));
            let mut clients = [0, 1, 2].map(|it| cluster.client(it));
            while !handover.is_finished() {
                clients.iter_mut().for_each(|it| fill_and_flush(it, flush));
            }
        });
    }
}

#[test]
fn flushes_outlast_the_handovers_of_partitions() {
    flushes_outlast_handovers("sharded");
}

#[test]
fn flushes_outlast_the_handovers_of_a_group() {
    flushes_outlast_handovers("single");
}
