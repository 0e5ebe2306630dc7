//! The commands on data that came after Redis 7.0, beyond their scripts: their rows, restarts, failover, merging.

use coterie_harness::scripts::{Script, report};
use coterie_harness::{Connection, Program, Protocol, Reply, Server, wait_until};

use super::command_table::compare_rows;
use super::later_info::info;
use super::load::number;
use super::newer_scripts::{PARTITIONS, small_cluster};

#[test]
fn rows_are_those_of_the_references() {
    compare_rows(&["delifeq"], Program::Valkey, Protocol::Resp3);
}

/// Writes of each kind of state that the commands store. `#` stands for a hash tag.
const WRITES: &[&str] = &[
    "MSETEX 2 #a 1 #b 2 PXAT 33000000000000",
    "INCREX #a BYINT 9 UBOUND 5 SATURATE PXAT 34000000000000",
    "HSETEX #h PXAT 33000000000000 FIELDS 3 a 1 b 2 c 3",
    "HGETEX #h PERSIST FIELDS 1 b",
    "HGETDEL #h FIELDS 1 c",
    "XADD #s 1 f 1",
    "XADD #s 2 f 2",
    "XADD #s 3 f 3",
    "XGROUP CREATE #s g 0",
    "XREADGROUP GROUP g c STREAMS #s >",
    "XNACK #s g FATAL IDS 1 1",
    "XACK #s g 2",
    "XTRIM #s MAXLEN 0 ACKED",
    "XACKDEL #s g IDS 1 3",
    "XADD #i 33000000000000 f 0",
    "XCFGSET #i IDMP-MAXSIZE 2",
    "XADD #i IDMP p a * f 1",
    "XADD #i IDMP p b * f 2",
    "XADD #i IDMPAUTO p * f 3",
];

const KEPT: &[(&str, &str)] = &[
    ("MGET #a #b", r#"["5", "2"]"#),
    ("PEXPIRETIME #a", ":34000000000000"),
    (
        "HPEXPIRETIME #h FIELDS 3 a b c",
        "[:33000000000000, :-1, :-2]",
    ),
    ("XLEN #s", ":1"),
    (
        "XPENDING #s g - + 9",
        r#"[["1-0", "", :-1, :9223372036854775807]]"#,
    ),
    ("XADD #i IDMP p b * f 2", r#""33000000000000-2""#),
    ("XADD #i IDMPAUTO p * f 3", r#""33000000000000-3""#),
    ("XLEN #i", ":4"),
];

fn write(client: &mut Connection, tag: usize) {
    for line in WRITES {
        let reply = client.run(&line.replace('#', &format!("{{{tag}}}")));
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply}");
    }
}

fn check(client: &mut Connection, tag: usize) {
    for (line, expected) in KEPT {
        let reply = client.run(&line.replace('#', &format!("{{{tag}}}")));
        assert_eq!(reply.to_string(), *expected, "{line}");
    }
}

#[test]
fn what_is_stored_survives_a_kill_in_a_checkpoint_and_in_the_log() {
    let mut server = Server::subject();
    let mut client = server.connect();
    write(&mut client, 0);
    assert!(client.run("SAVE").is_ok());
    write(&mut client, 1);
    server.kill();
    server.restart();
    let mut client = server.connect();
    for tag in 0..2 {
        check(&mut client, tag);
        // The limit of two receipts has pushed this one out.
        let again = client.run(&format!("XADD {{{tag}}}i IDMP p a * f 1"));
        assert_eq!(again.text(), "33000000000000-4");
    }
}

/// Receipts that have expired are removed, and don't pile up when producers come and go.
#[test]
fn expired_receipts_free_their_memory() {
    let server = Server::subject();
    let mut client = server.connect();
    let mut usage_after = |producers: std::ops::Range<u32>| {
        for number in producers {
            client.run(&format!("XADD s MAXLEN 1 {number} f v"));
            client.expect_ok(&format!("XIDMPRECORD s p{number} a {number}-0"));
        }
        client.run("MEMORY USAGE s").integer().expect("a size")
    };
    let (early, late) = (usage_after(1..20), usage_after(20..500));
    assert!(late < 4 * early, "{early} {late}");
}

/// The scripts whose replies don't depend on generated ids, which name the node where replicas merge.
const WHERE_REPLICAS_MERGE: &[&str] = &[
    "redis8/claims",
    "redis8/hashes",
    "redis8/increx",
    "redis8/streams",
    "redis8/strings",
    "valkey/commands",
];

/// Another replica may have what is missing here, so a deletion without a condition is recorded all the same.
fn deletes_what_is_missing(client: &mut Connection) -> Result<(), String> {
    for (line, is_recorded) in [
        ("DELEX missing", true),
        ("DELEX missing IFNE v", false),
        ("XDELEX once IDS 1 1", true),
        ("XDELEX once ACKED IDS 1 2", false),
    ] {
        let before = info(client, "rdb_changes_since_last_save");
        let reply = client.run(line);
        let after = info(client, "rdb_changes_since_last_save");
        if reply.is_error("") || (after != before) != is_recorded {
            return Err(format!("{line}: {reply}, changes from {before} to {after}"));
        }
    }
    Ok(())
}

#[test]
fn a_cluster_keeps_it_through_a_failover_and_where_replicas_merge() {
    const TAGS: usize = 12;
    let mut cluster = small_cluster();
    let mut client = cluster.client(0);
    let crossing = client.run("MSETEX 2 a 1 b 2 NX");
    assert_eq!(crossing.integer(), Some(1), "{crossing}");
    assert_eq!(client.run("DEL a b").integer(), Some(2));
    (0..TAGS).for_each(|tag| write(&mut client, tag));
    let leads_a_tag = |node: &usize| {
        let fullest = cluster
            .client(*node)
            .run("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1");
        fullest
            .items()
            .iter()
            .any(|slot| number(&slot.items()[1], "key-count") > 0)
    };
    let leader = (0..3).find(leads_a_tag).expect("a leader");
    cluster.kill(leader);
    let mut client = cluster.client((leader + 1) % 3);
    for tag in 0..TAGS {
        wait_until("another node leads", || {
            client.run(&format!("SET {{{tag}}}probe 1")).is_ok()
        });
        check(&mut client, tag);
    }
    cluster.restart(leader);
    cluster.wait_until_settled(3);
    cluster.wait_until_all_lead();
    let mut client = cluster.client(0);
    let set = client.run("COTERIE.POLICY SET 0 consistency available");
    assert!(set.integer().is_some(), "{set}");
    let merges = |node| cluster.statistic(node, "merging_partitions") == Some(PARTITIONS);
    wait_until("all partitions merge", || (0..3).all(merges));
    check(&mut client, 0);
    let first = client.run("XADD once IDMP p a * f 1");
    let has_entry = |node| cluster.client(node).run("XLEN once").integer() == Some(1);
    wait_until("all replicas have the entry", || (0..3).all(has_entry));
    assert_eq!(cluster.client(1).run("XADD once IDMP p a * f 1"), first);
    // With several replicas, a read of such a database may miss the write before it.
    for node in [1, 2] {
        cluster.kill(node);
        cluster.wait_until_seen_down(node);
    }
    cluster.eventually(|| deletes_what_is_missing(&mut client));
    let mut found = Vec::new();
    for name in WHERE_REPLICAS_MERGE {
        client.expect_ok("FLUSHDB");
        found.extend(
            Script::named(name).differences_in_cluster(Protocol::Resp3, cluster.address(0).port()),
        );
    }
    report(&found);
}
