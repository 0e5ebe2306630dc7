//! Replicas with values on disk follow, join, merge and repair each other.

use coterie_harness::{Cluster, Connection, Link, Setup, wait_until};

use super::{assert_never_blocked, damage, noise, reads, spill, tiered_cluster};
use crate::backup::tool::server;
use crate::cluster::resync::fail_over_during;

fn nodes(count: usize, layout: &str) -> Setup {
    let setup = Setup::new(count, Link::Loopback).flag("layout", layout);
    setup
        .flag("partitions", "4")
        .flag("disk-tier-scrub-rate", "0")
}

fn limited(count: usize) -> Setup {
    nodes(count, "single")
        .flag("disk-tier", "yes")
        .flag("maxmemory", "32mb")
}

/// Connects a client whose writes wait for all replicas.
fn writer(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.client(node);
    client.expect_ok("COTERIE.CONSISTENCY WRITE all");
    client
}

/// Connects a client that reads the node's own replica.
fn reader(cluster: &Cluster, node: usize) -> Connection {
    let mut client = cluster.client(node);
    client.expect_ok("COTERIE.CONSISTENCY READ one");
    client
}

/// Pipelines commands with each of 20 numbers in place of `#`.
#[track_caller]
fn for_each_key(client: &mut Connection, commands: &[&str]) {
    let words = |line: &str, key: usize| {
        Vec::from_iter(line.split(' ').map(|it| it.replace('#', &key.to_string())))
    };
    let all = (0..20).flat_map(|key| commands.iter().map(move |line| words(line, key)));
    for reply in client.pipeline(&Vec::from_iter(all)) {
        assert!(!reply.is_error(""), "{reply}");
    }
}

#[track_caller]
fn write(client: &mut Connection, command: &str, key: &str, value: &[u8]) {
    let reply = client.call(&[command.as_bytes(), key.as_bytes(), value]);
    assert!(!reply.is_error(""), "{reply}");
}

fn at_each(cluster: &Cluster, action: fn(&mut Connection)) {
    for node in cluster.running() {
        action(&mut cluster.client(node));
    }
}

const EDITS: [&str; 6] = [
    "APPEND s# x",
    "HINCRBY h# f 1",
    "RPUSH l# a b",
    "LPOP l#",
    "ZINCRBY z# 1 m",
    "XADD x# * f v",
];

#[test]
fn nodes_with_and_without_the_tier_follow_each_other() {
    for layout in ["single", "sharded"] {
        let tiered = |setup: Setup, node| {
            setup
                .node_flag(node, "disk-tier", "yes")
                .node_flag(node, "disk-tier-spill", "always")
        };
        let mut cluster = Cluster::start([0, 1].into_iter().fold(nodes(3, layout), tiered));
        let (mut client, mut follower) = (writer(&cluster, 2), cluster.client(1));
        for_each_key(&mut client, &EDITS);
        spill(&mut follower);
        let before = reads(&mut follower);
        for_each_key(&mut client, &["SET s# new", "EXPIRE h# 1000", "DEL z#"]);
        assert_eq!(reads(&mut follower), before);
        for_each_key(
            &mut client,
            &["MULTI", "APPEND s# y", "HINCRBY h# f 1", "EXEC"],
        );
        assert!(reads(&mut follower) >= before + 20);
        at_each(&cluster, assert_never_blocked);

        // A replica with only stubs catches up from another leader.
        spill(&mut follower);
        follower.expect_ok("DEBUG RELOAD");
        cluster.kill(1);
        for_each_key(&mut cluster.client(0), &EDITS);
        cluster.kill(0);
        cluster.restart(1);
        cluster.restart(0);
        cluster.wait_until_replicas_agree(3);
        assert_eq!(reader(&cluster, 1).run("GET s7").text(), "newyx");
        at_each(&cluster, assert_never_blocked);
    }
}

#[test]
fn replicas_with_different_damaged_keys_repair_each_other() {
    let mut cluster = Cluster::start(tiered_cluster(nodes(3, "single")));
    let leader = cluster.only_leader();
    let (follower, mut client) = ((leader + 1) % 3, writer(&cluster, leader));
    let (read, edited) = (noise(100, 200), noise(101, 200));
    write(&mut client, "SET", "read{a}", &read);
    write(&mut client, "SET", "edited{a}", &edited);
    write(&mut client, "SADD", "emptied{a}", &edited);
    (0..8).for_each(|it| write(&mut client, "RPUSH", "list{a}", &noise(it, 200_000)));
    client.run("EXPIRE list{a} 1000");
    at_each(&cluster, spill);
    // Each commit needs both damaged replicas.
    cluster.kill((leader + 2) % 3);
    damage(&cluster.dir(leader), &read);
    damage(&cluster.dir(leader), &noise(4, 32));
    damage(&cluster.dir(follower), &edited);

    let (mut client, mut other) = (cluster.client(leader), reader(&cluster, follower));
    let full = client.info("resync_full");
    assert!(client.run("GET read{a}").is_error("DAMAGED"));
    assert!(client.run("LINDEX list{a} 4").is_error("DAMAGED"));
    write(&mut client, "APPEND", "edited{a}", b"x");
    write(&mut client, "SREM", "emptied{a}", &edited);
    wait_until("the repairs", || {
        client.info("repaired_keys") == 2 && other.info("repaired_keys") == 2
    });
    assert_eq!(client.run("GET read{a}").bytes(), Some(&read[..]));
    assert_eq!(other.run("STRLEN edited{a}").integer(), Some(201));
    assert_eq!(other.run("EXISTS emptied{a}").integer(), Some(0));
    assert_eq!(client.info("resync_full"), full);
    at_each(&cluster, assert_never_blocked);
    cluster.restart((leader + 2) % 3);
    cluster.wait_until_replicas_agree(3);
}

/// Returns a cluster with a string and a long list, and a node that is down and needs a full resynchronization.
fn after_uncommitted_swap() -> (Cluster, usize) {
    let mut cluster = Cluster::start(tiered_cluster(nodes(3, "single")));
    let mut client = writer(&cluster, 0);
    write(&mut client, "SET", "string", &noise(100, 200));
    (0..10).for_each(|it| write(&mut client, "RPUSH", "list", &noise(it, 200_000)));
    client.run("EXPIREAT list 9000000000");
    client.expect_ok("SELECT 1");
    client.expect_ok("SET other x");
    let returning = fail_over_during(&mut cluster, "SWAPDB 1 2");
    (cluster, returning)
}

/// Damages both values at the leader, and replaces its follower by the returning node. Returns that follower.
fn damage_and_return(cluster: &mut Cluster, returning: usize) -> usize {
    let leader = cluster.only_leader();
    let absent = 3 - leader - returning;
    spill(&mut cluster.client(leader));
    cluster.kill(absent);
    damage(&cluster.dir(leader), &noise(100, 200));
    damage(&cluster.dir(leader), &noise(8, 32));
    cluster.restart(returning);
    absent
}

#[test]
fn a_replica_keeps_its_copies_of_damaged_values_and_repairs_the_leader() {
    let (mut cluster, returning) = after_uncommitted_swap();
    let mut leader = cluster.client(cluster.only_leader());
    let expected = leader.run("DEBUG DIGEST").text();
    let absent = damage_and_return(&mut cluster, returning);
    wait_until("the repairs", || leader.info("repaired_keys") == 2);
    assert!(leader.info("resync_full") > 0);
    assert_eq!(leader.run("DEBUG DIGEST").text(), expected);
    assert!(!cluster.dir(returning).join("salvaged").exists());

    // Its log must lead to the same data.
    cluster.kill(returning);
    cluster.restart(returning);
    cluster.restart(absent);
    cluster.wait_until_replicas_agree(3);
    assert_eq!(cluster.client(returning).info("repaired_keys"), 0);
}

#[test]
fn a_replica_salvages_other_versions_of_damaged_values_and_is_repaired_later() {
    let (mut cluster, returning) = after_uncommitted_swap();
    let mut leader = cluster.client(cluster.only_leader());
    let digests = |node: &mut Connection| node.run("DEBUG DIGEST-VALUE string list").to_string();
    let outdated = digests(&mut leader);
    write(&mut leader, "APPEND", "string", b"x");
    write(&mut leader, "RPUSH", "list", b"x");
    let absent = damage_and_return(&mut cluster, returning);
    let mut returned = cluster.client(returning);
    wait_until("the copy", || returned.info("disk_tier_damaged_keys") == 2);

    let spare = server();
    let mut loader = spare.connect();
    for file in std::fs::read_dir(cluster.dir(returning).join("salvaged")).unwrap() {
        loader
            .send(&std::fs::read(file.unwrap().path()).unwrap())
            .unwrap();
    }
    loader.send(b"PING\r\n").unwrap();
    while loader.read().is_ok() {}
    assert_eq!(digests(&mut loader), outdated);

    cluster.restart(absent);
    wait_until("the repairs", || returned.info("repaired_keys") == 2);
    cluster.wait_until_replicas_agree(3);
    assert_eq!(returned.run("STRLEN string").integer(), Some(201));
}

#[test]
fn a_replica_gets_and_repairs_a_list_that_exceeds_its_memory_and_a_lost_value() {
    let mut cluster = Cluster::start(limited(1));
    let (mut client, lost) = (cluster.client(0), noise(0, 200));
    let value = |index: usize| vec![index as u8; 100_000];
    write(&mut client, "SET", "lost", &lost);
    spill(&mut client);
    damage(&cluster.dir(0), &lost);
    (0..500).for_each(|it| write(&mut client, "RPUSH", "list", &value(it)));
    write(&mut client, "RPUSH", "list", &noise(1, 20_000));
    (0..100).for_each(|it| write(&mut client, "SET", &format!("s{it}"), &value(it)));
    spill(&mut client);
    let spilled = client.info("disk_tier_spilled_values");

    cluster.add();
    let (mut joined, mut peak) = (reader(&cluster, 1), 0);
    wait_until("the copy", || {
        peak = peak
            .max(client.info("used_memory"))
            .max(joined.info("used_memory"));
        client.info("resync_full") >= 4
    });
    cluster.wait_until_formed();
    assert!(peak <= 36 << 20, "{peak}");
    assert_eq!(client.info("disk_tier_spilled_values"), spilled);
    assert!(client.info("resync_saved_bytes") > 50_000_000);
    assert_eq!(joined.info("disk_tier_damaged_keys"), 1);
    assert!(joined.run("GET lost").is_error("DAMAGED"));
    write(&mut writer(&cluster, 0), "SET", "lost", b"found");

    spill(&mut joined);
    damage(&cluster.dir(1), &noise(1, 20_000)[9000..9032]);
    assert!(joined.run("LINDEX list -1").is_error("DAMAGED"));
    wait_until("the repair", || {
        peak = peak.max(joined.info("used_memory"));
        joined.run("LINDEX list -1").bytes().is_some()
    });
    assert!(peak <= 36 << 20, "{peak}");
    cluster.wait_until_replicas_agree(2);

    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    // The list would have to stay in memory.
    assert!(
        !client
            .run("COTERIE.POLICY SET 0 consistency available")
            .is_error("")
    );
    cluster.wait_for_log(cluster.only_leader(), &["remain linearizable"]);
    // That does not keep another database from switching back.
    cluster.set_policy("1", "consistency strict");
    cluster.wait_for_eventual_mode(false);
    at_each(&cluster, assert_never_blocked);
}

#[test]
fn eventually_consistent_replicas_exchange_and_repair_cold_values() {
    let mut cluster = Cluster::start(tiered_cluster(nodes(3, "sharded")));
    let (mut client, value) = (writer(&cluster, 0), noise(0, 200));
    for_each_key(&mut client, &EDITS);
    for_each_key(&mut client, &["SET n# 5"]);
    write(&mut client, "SET", "damaged", &value);
    at_each(&cluster, spill);
    cluster.set_policy("0", "consistency available hinted_handoff no");
    cluster.wait_for_eventual_mode(true);
    for_each_key(&mut client, &["INCR n#", "HINCRBY h# f 1"]);

    let mut local = reader(&cluster, 1);
    damage(&cluster.dir(1), &value);
    assert!(local.run("GET damaged").is_error("DAMAGED"));
    wait_until("the repair", || {
        local.run("GET damaged").bytes() == Some(&value[..])
    });

    // Without hints, only comparisons bring these values, of which one answer takes few.
    at_each(&cluster, assert_never_blocked);
    cluster.kill(2);
    // An edit that is forwarded to the dead node would have an unknown outcome.
    cluster.wait_until_seen_down(2);
    let mut client = cluster.client(0);
    for_each_key(
        &mut client,
        &["SET s# missed", "SETRANGE large#{a} 1100000 x"],
    );
    at_each(&cluster, spill);
    cluster.restart(2);
    let mut returned = cluster.client(2);
    returned.expect_ok("COTERIE.CONSISTENCY READ all");
    wait_until("a read repair", || {
        returned.run("GET s3").text() == "missed"
    });
    cluster.wait_until_replicas_agree(3);

    cluster.set_policy("0", "consistency strict");
    cluster.wait_for_eventual_mode(false);
    cluster.wait_until_replicas_agree(3);
    let mut local = reader(&cluster, 2);
    assert_eq!(
        ["GET n3", "HGET h3 f"].map(|it| local.run(it).text()),
        ["6", "2"]
    );
    at_each(&cluster, assert_never_blocked);
}

#[test]
fn a_follower_loads_the_values_that_are_hot_at_its_leader() {
    let cluster = Cluster::start(limited(2));
    let leader = cluster.only_leader();
    let (mut client, mut follower) = (writer(&cluster, leader), reader(&cluster, 1 - leader));
    write(&mut client, "SET", "hot", &noise(1, 1000));
    spill(&mut client);
    let before = reads(&mut follower);
    spill(&mut follower);
    wait_until("a warm follower", || {
        for_each_key(&mut client, &["GET hot"]);
        reads(&mut follower) > before
    });
    assert_never_blocked(&mut follower);
}

#[test]
fn a_follower_with_a_full_disk_causes_no_refusal_or_eviction() {
    let cluster = Cluster::start(limited(3));
    let leader = cluster.only_leader();
    let (mut client, mut follower) = (writer(&cluster, leader), writer(&cluster, (leader + 1) % 3));
    client.expect_ok("CONFIG SET disk-tier no maxmemory 1gb maxmemory-policy allkeys-lru");
    follower.expect_ok("CONFIG SET disk-tier-max-size 1 maxmemory 1mb");
    for_each_key(&mut client, &["SETRANGE # 100000 x"]);
    wait_until("the disk is full", || follower.info("disk_tier_full") == 1);
    for policy in ["noeviction", "allkeys-lru"] {
        follower.expect_ok(&format!("CONFIG SET maxmemory-policy {policy}"));
        for_each_key(&mut follower, &["APPEND # x"]);
    }
    // Nodes tell each other their limits in the background.
    client.expect_ok("SET timer x PX 500");
    wait_until("the expiry", || {
        client.run("EXISTS timer").integer() == Some(0)
    });
    for_each_key(&mut client, &["APPEND # x"]);
    assert_eq!(client.info("evicted_keys"), 0);
}

#[test]
fn a_follower_with_a_full_disk_falls_behind_unless_the_majority_needs_it() {
    let mut cluster = Cluster::start(limited(3));
    let leader = cluster.only_leader();
    let [full, other] = [1, 2].map(|next| (leader + next) % 3);
    let (mut client, mut follower) = (cluster.client(leader), reader(&cluster, full));
    let wait_for_pauses = |count| {
        wait_until("a pause", || {
            cluster.log(full).matches("node is paused").count() >= count
        })
    };
    follower.expect_ok("CONFIG SET disk-tier-max-size 1 maxmemory 1mb");
    for key in 0..40 {
        assert!(
            !client
                .run(&format!("SETRANGE {key} 1000000 x"))
                .is_error("")
        );
    }
    wait_for_pauses(1);
    assert_eq!(client.run("DEL 0").integer(), Some(1));
    assert!(follower.info("used_memory") < 32 << 20);

    follower.expect_ok("CONFIG SET maxmemory 1gb");
    wait_until("the lag is gone", || {
        follower.run("EXISTS 0").integer() == Some(0)
    });
    follower.expect_ok("CONFIG SET maxmemory 1mb");
    assert_eq!(writer(&cluster, leader).run("DEL 1").integer(), Some(1));

    client.expect_ok("SET more data");
    wait_for_pauses(2);
    cluster.kill(other);
    assert_eq!(client.run("DEL 2").integer(), Some(1));

    // The leader has room, but stops filling the follower's memory.
    client.expect_ok("CONFIG SET maxmemory-policy allkeys-lru");
    wait_until("a refusal", || client.run("SET more data").is_error("OOM"));
    assert_eq!(client.info("evicted_keys"), 0);
    (3..40).for_each(|key| assert_eq!(client.run(&format!("DEL {key}")).integer(), Some(1)));
    wait_until("room", || client.run("SET more data").is_ok());
}

#[test]
fn a_move_saves_the_values_that_only_the_leaving_replica_has_intact() {
    const KEYS: u64 = 2000;
    let mut cluster = Cluster::start(tiered_cluster(nodes(3, "single")));
    let leader = cluster.only_leader();
    let [staying, leaving] = [1, 2].map(|next| (leader + next) % 3);
    let (mut client, common) = (writer(&cluster, leader), noise(KEYS, 32));
    let value = |key| [noise(key, 200), common.clone()].concat();
    let sets = (0..KEYS).map(|key| vec![b"SET".to_vec(), key.to_string().into(), value(key)]);
    client.pipeline(&Vec::from_iter(sets));
    at_each(&cluster, spill);
    for node in [leader, staying] {
        damage(&cluster.dir(node), &common);
    }
    let id = cluster.node_id(leaving);
    cluster.add();
    cluster.operate(leader, &["node", "drain", &id]);
    cluster.kill(leaving);
    let mut client = cluster.client(leader);
    for key in 0..KEYS {
        wait_until("the repair", || {
            client.run(&format!("GET {key}")).bytes() == Some(&value(key)[..])
        });
    }
}
