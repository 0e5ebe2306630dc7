//! Eviction, spilling, random elements and `WATCH` when keys are spread unevenly.

use std::collections::HashMap;
use std::ops::Range;

use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Reply, Server, Setup, wait_until,
};

/// Sends a command for each of some numbers, for which `@` stands.
pub fn for_each(client: &mut Connection, numbers: Range<usize>, line: &str) -> Vec<Reply> {
    let words = |number: usize| {
        Vec::from_iter(
            line.split(' ')
                .map(|it| it.replace('@', &number.to_string())),
        )
    };
    let replies = client.pipeline(&Vec::from_iter(numbers.map(words)));
    assert_eq!(replies.iter().find(|it| it.is_error("")), None);
    replies
}

/// Sets `maxmemory` so that this much is left for keys.
pub fn limit_data(client: &mut Connection, bytes: u64) {
    let limit = client.info("maxmemory_reserve") + bytes;
    client.expect_ok(&format!("CONFIG SET maxmemory {limit}"));
}

/// Creates keys of a kilobyte that were last used some seconds ago.
fn restore(client: &mut Connection, prefix: &str, numbers: Range<usize>, idle: &str) {
    client.run("SETRANGE model 900 x");
    let dump = client.run("DUMP model");
    client.run("DEL model");
    let requests = numbers.map(|number| {
        let key = format!("{prefix}{number}");
        let mut words = ["RESTORE", &key, "9000000", "", "IDLETIME", idle].map(Vec::from);
        words[3] = dump.bytes().unwrap().to_vec();
        words.to_vec()
    });
    assert!(
        client
            .pipeline(&Vec::from_iter(requests))
            .iter()
            .all(Reply::is_ok)
    );
}

fn count(client: &mut Connection, pattern: &str) -> usize {
    client.call(&["KEYS", pattern]).items().len()
}

fn three(layout: &str) -> Setup {
    Setup::new(3, Link::Loopback)
        .flag("partitions", "8")
        .flag("layout", layout)
}

#[test]
fn hot_keys_are_not_evicted_beside_a_cold_hash_tag() {
    for policy in ["allkeys-lru", "volatile-lru"] {
        let server = Server::start(Options::new(Program::Subject).flag("maxmemory-policy", policy));
        let client = &mut server.connect();
        restore(client, "hot", 0..100, "0");
        restore(client, "{cold}", 0..2000, "9000");
        limit_data(client, 1 << 20);
        wait_until("evictions", || client.info("evicted_keys") > 1000);
        assert!(count(client, "hot*") >= 95, "{policy}");
    }
}

#[test]
fn sharded_leaders_evict_their_cold_keys_for_a_hash_tag_and_keep_their_hot_ones() {
    let setup = three("sharded").flag("maxmemory-policy", "allkeys-lru");
    let cluster = Cluster::start(setup.flag("maxmemory", "1gb"));
    let client = &mut cluster.client(0);
    restore(client, "hot", 0..60, "0");
    restore(client, "cold", 0..60, "9000");
    restore(client, "{tag}", 0..3000, "1000");
    cluster.wait_until_replicas_agree(3);
    limit_data(client, 2 << 20);
    wait_until("the data fits", || {
        cluster.client(1).info("used_memory_dataset") < 2 << 20
    });
    let mut next = 3000;
    wait_until("the cold keys are evicted", || {
        restore(client, "{tag}", next..next + 20, "1000");
        next += 20;
        count(client, "cold*") <= 10
    });
    assert!(count(client, "hot*") >= 55);
}

#[test]
fn hot_values_are_not_spilled_beside_a_cold_hash_tag() {
    let server = Server::start(Options::new(Program::Subject).flag("disk-tier-spill", "pressure"));
    let client = &mut server.connect();
    restore(client, "hot", 0..1000, "0");
    restore(client, "{cold}", 0..8000, "9000");
    let limit = (client.info("maxmemory_reserve") + (6 << 20)) / 3 * 4;
    client.expect_ok(&format!("CONFIG SET disk-tier yes maxmemory {limit}"));
    wait_until("spilling", || client.info("used_memory_dataset") < 6 << 20);
    for_each(client, 0..1000, "GET hot@");
    let reads = client.info("disk_tier_reads");
    assert!(reads < 100, "{reads}");
}

/// Checks that all elements were drawn about equally often.
fn assert_fair(replies: &[Reply], elements: usize) {
    let mut counts = HashMap::<String, f64>::new();
    replies
        .iter()
        .for_each(|it| *counts.entry(it.text()).or_default() += 1.0);
    let mean = replies.len() as f64 / elements as f64;
    let squares: f64 = counts.values().map(|it| it * it).sum();
    // Fair counts have a variance that equals their mean.
    let dispersion = (squares / elements as f64 - mean * mean) / mean;
    assert!(dispersion < 1.3, "{dispersion}");
}

#[test]
fn random_elements_have_equal_chances_after_a_scan_has_removed_half() {
    let server = Server::start(Options::new(Program::Subject).flag("partitions", "2"));
    for [add, scan, remove, draw] in [
        ["SET {a}@ 1", "SCAN 0 COUNT 2000", "DEL", "RANDOMKEY"],
        [
            "SADD s m@",
            "SSCAN s 0 COUNT 2000",
            "SREM s",
            "SRANDMEMBER s",
        ],
        [
            "HSET h f@ 1",
            "HSCAN h 0 COUNT 2000",
            "HDEL h",
            "HRANDFIELD h",
        ],
    ] {
        let client = &mut server.connect();
        for_each(client, 0..4000, add);
        let found = Vec::from_iter(client.run(scan).items()[1].items().iter().map(Reply::text));
        let removed = client.run(&format!("{remove} {}", found.join(" ")));
        let left = 4000 - removed.integer().unwrap() as usize;
        assert_fair(&for_each(client, 0..6000, draw), left);
    }
}

fn check_watch(client: &mut Connection, other: &mut Connection) {
    for (round, (lines, commits)) in [
        (&["SELECT 1", "SET {a}absent 1", "SELECT 0"][..], true),
        (&["SET {a}absent 1", "DEL {a}absent"], false),
        (
            &["SADD {b}absent 1", "DEL {b}absent", "WATCH {b}absent"],
            false,
        ),
        (&[], true),
    ]
    .into_iter()
    .enumerate()
    {
        client.expect_ok("WATCH {a}absent {b}absent");
        let pairs = String::from_iter((0..1500).map(|it| format!(" {{a}}{round}:{it} 1")));
        other.expect_ok(&format!("MSET{pairs}"));
        for line in lines {
            assert!(!other.run(line).is_error(""), "{line}");
        }
        let replies = client.pipeline(&[vec!["MULTI"], vec!["INCR", "n"], vec!["EXEC"]]);
        assert!(!replies[2].is_error(""), "{}", replies[2]);
        assert_eq!(
            client.run("DEL n").integer(),
            Some(commits.into()),
            "{lines:?}"
        );
    }
}

#[test]
fn only_its_own_creation_aborts_the_watch_of_an_absent_key() {
    let server = Server::subject();
    check_watch(&mut server.connect(), &mut server.connect());
    for layout in ["single", "sharded"] {
        let cluster = Cluster::start(three(layout));
        check_watch(&mut cluster.client(2), &mut cluster.client(1));
    }
}
