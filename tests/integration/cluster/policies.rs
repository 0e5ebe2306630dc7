//! Policies of databases, and the guarantees that they change.

use coterie_harness::{Cluster, Connection, Detection, Link, Reply, Setup};

/// Returns enough keys for every node to be the first replica of some.
fn keys() -> impl Iterator<Item = String> {
    (0..100).map(|n| format!("key:{n}"))
}

fn in_database(cluster: &Cluster, node: usize, database: u8) -> Connection {
    let mut client = cluster.client(node);
    client.expect_ok(&format!("SELECT {database}"));
    client
}

#[test]
fn a_sloppy_database_goes_on_with_one_node_of_three() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    cluster.set_policy("1", "sloppy_quorum yes");
    let (mut strict, mut sloppy) = (in_database(&cluster, 0, 0), in_database(&cluster, 0, 1));
    for key in keys() {
        strict.expect_ok(&format!("SET {key} before"));
        sloppy.expect_ok(&format!("SET {key} before"));
    }
    for dead in [1, 2] {
        cluster.kill(dead);
        cluster.wait_until_seen_down(dead);
    }
    for (n, key) in keys().enumerate() {
        for line in [format!("SET {key} after"), format!("GET {key}")] {
            let reply = strict.run(&line);
            assert!(reply.is_error("CLUSTERDOWN"), "{line}: {reply}");
        }
        assert_eq!(sloppy.run(&format!("GET {key}")).text(), "before");
        sloppy.expect_ok(&format!("SET {key} {n}"));
        let next = Reply::Integer(n as i64 + 1);
        assert_eq!(sloppy.run(&format!("INCR {key}")), next, "{key}");
        assert_eq!(sloppy.run(&format!("GET {key}")).text(), next.text());
    }
    // A level that a client asks for is kept, or the request is refused.
    sloppy.expect_ok("COTERIE.CONSISTENCY WRITE majority");
    let reply = sloppy.run("SET key:0 strictly");
    assert!(reply.is_error("NOREPLICAS"), "{reply}");
    cluster.restart(1);
    cluster.restart(2);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        let mut strict = in_database(&cluster, node, 0);
        let mut sloppy = in_database(&cluster, node, 1);
        sloppy.expect_ok("COTERIE.CONSISTENCY READ one");
        for (n, key) in keys().enumerate() {
            assert_eq!(strict.run(&format!("GET {key}")).text(), "before");
            let value = sloppy.run(&format!("GET {key}"));
            assert_eq!(value.text(), (n + 1).to_string(), "{key} at {node}");
        }
    }
}

#[test]
fn a_sloppy_write_does_not_wait_for_a_replica_that_falls_silent() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).detection(Detection::Moderate));
    cluster.set_policy("DEFAULT", "sloppy_quorum yes write_quorum all");
    cluster.wait_for_eventual_mode(true);
    let mut client = cluster.client(0);
    client.expect_ok("SET key before");
    cluster.stop(2);
    // The frozen node counts as alive at first. The write waits for it until it counts as down.
    client.expect_ok("SET key after");
    cluster.cont(2);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn without_hints_anti_entropy_brings_what_a_node_missed() {
    // So long that periodic rounds play no part: a node that comes back compares its data at once.
    let setup = Setup::new(3, Link::Loopback)
        .flag("anti-entropy-interval", "3600")
        .flag("log-segment-size", "1mb")
        .flag("checkpoint-log-size", "2mb");
    let mut cluster = Cluster::start(setup);
    cluster.set_policy("DEFAULT", "hinted_handoff no");
    cluster.set_policy("1", "hinted_handoff yes");
    let mut client = cluster.client(0);
    for key in keys() {
        client.expect_ok(&format!("SET {key} before"));
    }
    cluster.wait_until_replicas_agree(3);
    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    for key in keys() {
        client.expect_ok(&format!("SET {key} after"));
    }
    assert_eq!(client.run("DEL key:0"), Reply::Integer(1));
    cluster.wait_for_one_replica(&mut client);
    // The segments of these writes aren't kept for the dead node.
    let value = "x".repeat(64 * 1024);
    for n in 0..500 {
        let words = ["SET".to_owned(), format!("large:{}", n % 10), value.clone()];
        assert!(client.pipeline(&[words.to_vec()])[0].is_ok());
    }
    for node in 0..2 {
        cluster.eventually(|| {
            let info = cluster.client(node).run("INFO persistence").text();
            let segments = info
                .lines()
                .find_map(|line| line.strip_prefix("log_segments:"))
                .and_then(|count| count.trim().parse::<u32>().ok());
            match segments {
                Some(0..20) => Ok(()),
                other => Err(format!("node {node} has {other:?} segments")),
            }
        });
    }
    cluster.restart(2);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    let mut back = cluster.client(2);
    back.expect_ok("COTERIE.CONSISTENCY READ one");
    assert_eq!(back.run("GET key:0"), Reply::Null);
    for key in keys().skip(1) {
        assert_eq!(back.run(&format!("GET {key}")).text(), "after", "{key}");
    }
    // From now on the node receives writes like any other.
    client.expect_ok("SET key:0 again");
    assert_eq!(client.run("WAIT 2 0"), Reply::Integer(2));
}

/// Returns the number of syncs of each node's log since its start.
fn syncs(cluster: &Cluster) -> Vec<u64> {
    let of = |node: usize| {
        let info = cluster.client(node).run("INFO persistence").text();
        let line = info
            .lines()
            .find_map(|line| line.strip_prefix("log_syncs:"));
        line.expect("log_syncs").trim().parse().expect("a number")
    };
    cluster.running().into_iter().map(of).collect()
}

#[test]
fn a_durable_database_is_on_every_disk_that_counts() {
    // The servers don't sync by default.
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("durability", "os"));
    cluster.set_policy("1", "durability always write_quorum all");
    let (mut plain, mut durable) = (in_database(&cluster, 0, 0), in_database(&cluster, 0, 1));
    plain.expect_ok("COTERIE.CONSISTENCY WRITE all");
    let before = syncs(&cluster);
    for key in keys() {
        plain.expect_ok(&format!("SET {key} value"));
    }
    let between = syncs(&cluster);
    for (node, (before, after)) in before.iter().zip(&between).enumerate() {
        assert!(after - before < 20, "node {node}: {before} to {after}");
    }
    for key in keys() {
        durable.expect_ok(&format!("SET {key} value"));
    }
    // The writes were sequential, so no two of them shared a sync.
    for (node, (before, after)) in between.iter().zip(syncs(&cluster)).enumerate() {
        assert!(after - before >= 100, "node {node}: {before} to {after}");
    }
}

#[test]
fn a_durable_database_of_a_server_that_is_alone() {
    let cluster = Cluster::start(Setup::new(1, Link::Loopback).flag("durability", "os"));
    cluster.set_policy("1", "durability always");
    let (mut plain, mut durable) = (in_database(&cluster, 0, 0), in_database(&cluster, 0, 1));
    let before = syncs(&cluster)[0];
    for key in keys() {
        plain.expect_ok(&format!("SET {key} value"));
    }
    let between = syncs(&cluster)[0];
    assert!(between - before < 20, "{before} to {between}");
    for key in keys() {
        durable.expect_ok(&format!("SET {key} value"));
    }
    // COPY from another database is synced, too.
    assert_eq!(plain.run("COPY key:0 other DB 1"), Reply::Integer(1));
    assert!(syncs(&cluster)[0] - between >= 101);
    assert_eq!(durable.run("GET other").text(), "value");
}

#[test]
fn the_default_policy_is_that_of_the_first_node_until_it_is_changed() {
    let setup = Setup::new(3, Link::Loopback)
        .node_flag(0, "read-quorum", "1")
        .node_flag(1, "read-quorum", "all");
    let cluster = Cluster::start(setup);
    for node in 0..3 {
        let policy = cluster.client(node).run("COTERIE.POLICY GET 7");
        assert_eq!(policy.items()[5].text(), "1", "{policy}");
    }
    cluster.wait_for_log(1, &["read-quorum", "are overridden"]);
    cluster.set_policy("DEFAULT", "read_quorum majority");
    for node in 0..3 {
        let policy = cluster.client(node).run("COTERIE.POLICY GET 7");
        assert_eq!(policy.items()[5].text(), "majority", "{policy}");
    }
}

#[test]
fn majority_writes_are_strict_and_the_consistency_in_force_is_shown() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    cluster.set_policy("0", "write_quorum majority read_quorum one");
    let mut client = cluster.client(0);
    let mut shown = |database: &str| {
        let policy = client.call(&["COTERIE.POLICY", "GET", database]).items();
        format!("{} {}", policy[12].text(), policy[13].text())
    };
    assert_eq!(shown("0"), "consistency available", "a replica is away");
    assert_eq!(shown("DEFAULT"), "consistency strict");
    cluster.restart(2);
    cluster.wait_for_eventual_mode(false);
    assert_eq!(shown("0"), "consistency strict");
    for key in keys().take(20) {
        let lock = |node| cluster.client(node).run(&format!("SET {key} {node} NX"));
        assert!(lock(0).is_ok());
        assert_eq!([lock(1), lock(2)], [Reply::Null, Reply::Null]);
    }
}

#[test]
fn a_database_becomes_available_while_another_waits_for_a_replica() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let leader = cluster.only_leader();
    let (away, follower) = match leader {
        0 => (2, 1),
        _ => (3 - leader, 0),
    };
    cluster.kill(away);
    cluster.wait_until_seen_down(away);
    cluster.set_policy("0", "consistency strict");
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_log(leader, &["now eventually consistent", "databases={1}"]);
    cluster.wait_for_eventual_mode(true);
    cluster.kill(follower);
    let mut client = in_database(&cluster, leader, 1);
    for key in keys() {
        client.expect_ok(&format!("SET {key} alone"));
    }
}

fn fill(client: &mut Connection, database: u8) {
    client.expect_ok(&format!("SELECT {database}"));
    let writes = Vec::from_iter(keys().map(|key| vec!["SET".to_owned(), key, "value".to_owned()]));
    for reply in client.pipeline(&writes) {
        assert!(reply.is_ok(), "{reply}");
    }
}

/// Returns how many of the keys a client finds in a database.
fn found(client: &mut Connection, database: u8) -> usize {
    client.expect_ok(&format!("SELECT {database}"));
    let reads = Vec::from_iter(keys().map(|key| vec!["GET".to_owned(), key]));
    let replies = client.pipeline(&reads);
    replies.iter().filter(|it| **it != Reply::Null).count()
}

#[test]
fn a_flush_goes_to_the_leaders_whatever_the_level_of_reads() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).sharded());
    cluster.set_policy("1", "read_quorum one write_quorum all");
    cluster.wait_until_all_lead();
    for line in ["READONLY", "COTERIE.CONSISTENCY READ one", "SELECT 1"] {
        for (node, flush) in ["FLUSHDB", "FLUSHALL"].into_iter().enumerate() {
            let database = u8::from(line == "SELECT 1");
            let (mut client, mut other) = (cluster.client(node), cluster.client(node));
            other.expect_ok("COTERIE.CONSISTENCY READ majority");
            fill(&mut other, database);
            client.expect_ok(line);
            client.expect_ok(flush);
            assert_eq!(found(&mut other, database), 0, "{line}, {flush}");
        }
    }
}

#[test]
fn a_flush_of_everything_clears_databases_of_both_kinds() {
    flush_both_kinds("single");
    flush_both_kinds("sharded");
}

fn flush_both_kinds(layout: &str) {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).flag("layout", layout));
    // Databases 0 and 2 switch together. A second switch could outlast the waits below, and interrupt a flush.
    cluster.set_policy("1", "consistency strict");
    let strict = cluster.client(0).run("COTERIE.POLICY GET 1");
    cluster.set_policy("DEFAULT", "consistency available");
    cluster.set_policy("2", "replicas 1 sloppy_quorum yes");
    assert_eq!(cluster.client(0).run("COTERIE.POLICY GET 1"), strict);
    cluster.wait_until_all_lead();
    cluster.wait_for_eventual_mode(true);
    for node in 0..2 {
        let mut client = cluster.client(node);
        for selected in 0..3 {
            (0..3).for_each(|database| fill(&mut client, database));
            client.expect_ok(&format!("SELECT {selected}"));
            client.expect_ok("FLUSHALL");
            let left = [0, 1, 2].map(|database| found(&mut client, database));
            assert_eq!(left, [0; 3], "database {selected} at node {node}");
        }
    }
}

#[test]
fn a_flush_of_everything_without_a_majority_clears_nothing() {
    let mut cluster = Cluster::start(Setup::new(2, Link::Loopback));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let mut client = cluster.client(0);
    fill(&mut client, 0);
    cluster.kill(1);
    cluster.wait_until_seen_down(1);
    let reply = client.run("FLUSHALL");
    assert!(reply.is_error("CLUSTERDOWN"), "{reply}");
    assert_eq!(found(&mut client, 0), keys().count());
    client.expect_ok("FLUSHDB");
    assert_eq!(found(&mut client, 0), 0);
}

#[test]
fn a_flush_of_everything_needs_no_leader_if_all_databases_merge() {
    let mut cluster = Cluster::start(Setup::new(2, Link::Loopback));
    cluster.set_policy("DEFAULT", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let mut client = cluster.client(0);
    fill(&mut client, 1);
    cluster.kill(1);
    cluster.wait_until_seen_down(1);
    client.expect_ok("FLUSHALL");
    assert_eq!(found(&mut client, 1), 0);
}
