//! Counts the messages of requests whose keys are spread over a sharded cluster. They depend on its nodes, not on the keys.

use coterie_harness::{Cluster, Link, Setup, wait_until};

use super::hand_offs::messages;

const NODES: usize = 5;
const OTHERS: u64 = NODES as u64 - 1;
/// A request and its reply for each other node.
const ROUND: u64 = 2 * OTHERS;
/// A batch and its acknowledgement for each leader and each node that it shares a partition with.
const REPLICATION: u64 = 2 * NODES as u64 * OTHERS;

#[test]
fn keys_on_one_node_share_their_messages() {
    let setup = Setup::new(NODES, Link::Loopback).sharded();
    let cluster = Cluster::start(setup.flag("partitions", "256").flag("threads", "1"));
    let keys = Vec::from_iter((0..64).map(|it| format!("key{it}")));
    let each = |name: &'static str, rest: &'static [&'static str]| {
        Vec::from_iter(keys.iter().map(|key| [&[name, key], rest].concat()))
    };
    let all = |name| {
        vec![Vec::from_iter(
            [name].into_iter().chain(keys.iter().map(String::as_str)),
        )]
    };
    let (mut client, mut observers) = (
        cluster.client(0),
        [0, 1, 2, 3, 4].map(|it| cluster.client(it)),
    );
    let (writes, nothing) = (each("SET", &["1"]), Vec::new());
    for (preparation, requests, limit) in [
        (&nothing, writes.clone(), ROUND + REPLICATION),
        (&nothing, each("GET", &[]), ROUND),
        (&nothing, all("MGET"), ROUND),
        // It locks, prepares and applies. The three rounds of its cleanup may begin before the count is read.
        (&writes, all("DEL"), 3 * ROUND + 5 * REPLICATION),
    ] {
        let mut received = || observers.iter_mut().map(messages).sum::<u64>();
        let mut run = |it: &[_]| assert!(!client.pipeline(it).iter().any(|it| it.is_error("")));
        // Heartbeats and a busy machine only add to the count.
        wait_until(
            &format!("{} takes {limit} messages", requests[0][0]),
            || {
                run(preparation);
                let before = received();
                run(&requests);
                received() - before <= limit
            },
        );
    }
}
