//! Commands on a whole list or stream that is mostly on disk.

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::{assert_never_blocked, noise, reads, spill, tiered};
use crate::backup::data::{digest, run};
use crate::backup::tool::{Backup, number, server};

/// Adds 2.5 MB to each of a list and a stream, whose pages share their files.
fn fill(client: &mut Connection) {
    let noise = noise(1, 101_000);
    for number in 1..=25 {
        let (value, id) = (&noise[number..][..100_000], number.to_string());
        let value = Vec::from_iter(value.iter().map(|it| it.wrapping_add(number as u8)));
        client.call(&[&b"RPUSH"[..], b"l", &value]);
        client.call(&[&b"XADD"[..], b"s", id.as_bytes(), b"f", &value]);
    }
    run(client, &["XGROUP CREATE s g 0", "EXPIREAT l 9000000000"]);
}

const MOVES: [&str; 6] = [
    "SET {l}paused old",
    "EVAL redis.call([[RENAME]],KEYS[1],KEYS[2]) 2 l {l}paused",
    "COPY {l}paused {l}copy",
    "COPY {l}copy {l}copy DB 2",
    "RPUSH {l}paused new",
    "MOVE s 1",
];

#[test]
fn renamed_pages_are_not_read_and_outlast_crashes_backups_and_their_files() {
    let options = tiered()
        .flag("partitions", "2")
        .flag("log-segment-size", "1mb");
    let (mut cold, hot, backup) = (Server::start(options), server(), Backup::new());
    let (client, twin) = (&mut cold.connect(), &mut hot.connect());
    fill(client);
    fill(twin);
    spill(client);
    client.expect_ok("SAVE");
    backup.run("backup", cold.port());
    spill(client);
    let before = (reads(client), client.info("disk_tier_live_bytes"));
    run(client, &MOVES);
    run(twin, &MOVES);
    assert!(
        reads(client) <= before.0 + 1,
        "more than the overwritten string was read"
    );
    assert!(client.info("disk_tier_live_bytes") < before.1 + 10_000);
    assert_eq!(number(&backup.run("backup", cold.port()), "bases"), 0);
    assert_eq!(
        digest(&mut backup.restored("restore").connect()),
        digest(twin)
    );
    cold.kill();
    cold.restart();

    let client = &mut cold.connect();
    assert_eq!(digest(client), digest(twin));
    for client in [&mut *client, &mut *twin] {
        run(
            client,
            &["LSET {l}paused 9 own", "SELECT 1", "DEL s", "SELECT 0"],
        );
    }
    client.expect_ok("CONFIG SET disk-tier-max-size 4mb");
    wait_until("the files are collected", || {
        client.info("disk_tier_disk_bytes") < 3_600_000
    });
    cold.kill();
    cold.restart();
    let client = &mut cold.connect();
    assert_eq!(digest(client), digest(twin));

    client.expect_ok("CONFIG SET change-log-size 8mb");
    spill(client);
    let before = reads(client);
    client.expect_ok("RENAME {l}copy l");
    assert!(
        reads(client) > before,
        "consumers of changes get no elements"
    );
}

#[test]
fn replicas_with_and_without_the_tier_follow_a_rename() {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "2");
    let mut cluster = Cluster::start(setup);
    let leader = cluster.only_leader();
    let (client, absent) = (&mut cluster.client(leader), (leader + 1) % 3);
    for node in [leader, absent] {
        cluster
            .client(node)
            .expect_ok("CONFIG SET disk-tier yes disk-tier-spill always");
    }
    fill(client);
    spill(client);
    let before = reads(client);
    run(client, &MOVES[..3]);
    cluster.kill(absent);
    run(client, &MOVES[3..]);
    assert!(reads(client) <= before + 1);
    cluster.restart(absent);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn commands_that_need_all_of_a_list_may_exceed_maxmemory() {
    let server = Server::start(tiered().flag("maxmemory", "32mb"));
    let client = &mut server.connect();
    for letter in b'a'..=b'r' {
        client.call(&[&b"RPUSH"[..], b"l", &vec![letter; 1 << 20]]);
    }
    spill(client);
    let last = client.run("SORT l ALPHA DESC LIMIT 0 1").items()[0].text();
    assert!(last == "r".repeat(1 << 20));
    client.expect_ok("RENAME l elsewhere");
    assert!(client.run("LINDEX elsewhere 17").text() == last);
    assert_never_blocked(client);
}
