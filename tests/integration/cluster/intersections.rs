//! Counts of intersections across partitions stop at their `LIMIT`.

use coterie_harness::{Cluster, Link, Reply, Setup};

#[test]
fn a_count_with_a_limit_copies_only_the_members_that_it_needs() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    let mut client = cluster.client(0);
    // Each has at least 1 MB.
    for (start, score, numbers) in [
        ("SADD a", "", 0..4000),
        ("SADD b", "", 0..4001),
        ("ZADD c", "1", 20..4022),
        ("ZADD d", "1", 0..4000),
        ("SADD e", "", 3997..8000),
    ] {
        let members: String = numbers.map(|n| format!(" {score} {n:0250}")).collect();
        client.run(&format!("{start}{members}"));
    }
    cluster.wait_until_replicas_agree(3);
    let sent_by = |node| cluster.client(node).info("total_net_repl_output_bytes");
    let sent = || (0..3).map(sent_by).sum::<u64>();
    let before = sent();
    for node in 0..3 {
        for command in ["SINTERCARD 2 a b", "ZINTERCARD 3 b c d"] {
            let count = cluster.client(node).run(&format!("{command} LIMIT 5"));
            assert_eq!(count, Reply::Integer(5), "{command}");
        }
    }
    assert!(sent() - before < 900_000);
    for (line, count) in [
        ("SINTERCARD 2 a e LIMIT 5", 3),
        ("ZINTERCARD 3 c d e LIMIT 2", 2),
        ("SINTERCARD 2 a b LIMIT 5 LIMIT 0", 4000),
        ("SINTERCARD 4 a b LIMIT 5", 0),
    ] {
        assert_eq!(client.run(line), Reply::Integer(count), "{line}");
    }
    assert!(client.run("SINTERCARD 2 b d LIMIT 5").is_error("WRONGTYPE"));
    assert!(client.run("ZINTER 2 c d LIMIT 5").is_error("ERR syntax"));
}
