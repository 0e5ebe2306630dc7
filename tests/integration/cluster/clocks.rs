//! All clocks of a cluster are far ahead for a moment, and are corrected.

use std::time::{SystemTime, UNIX_EPOCH};

use coterie_harness::{Cluster, Link, Reply, Setup, wait_until};

const KEYS: usize = 16;

fn now_s() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
}

fn started(layout: &str) -> Cluster {
    Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("partitions", "4")
            .flag("layout", layout),
    )
}

/// Sets all clocks, and waits until the nodes go by them.
fn set_clocks(cluster: &Cluster, ahead_s: u64) {
    for node in cluster.running() {
        cluster
            .client(node)
            .expect_ok(&format!("DEBUG CLOCK-OFFSET {}", ahead_s * 1000));
    }
    for node in cluster.running() {
        wait_until("the node has the new time", || {
            let time: u64 = cluster.client(node).run("TIME").items()[0]
                .text()
                .parse()
                .unwrap();
            time.abs_diff(now_s() + ahead_s) < 60
        });
    }
    cluster.wait_until_settled(3);
}

/// Runs a command that may be repeated for each key, for which `#` stands, until it has this reply.
fn each(cluster: &Cluster, line: &str, expected: &str) {
    let mut client = cluster.client(0);
    for key in 0..KEYS {
        let line = line.replace('#', &key.to_string());
        wait_until(&line, || client.run(&line).text() == expected);
    }
}

fn assert_expiry_is_on_time(cluster: &Cluster) {
    each(cluster, "SET lock# 1 PX 200", "OK");
    each(cluster, "EXISTS lock#", "0");
    each(
        cluster,
        &format!("SET session# 1 EXAT {}", now_s() + 1800),
        "OK",
    );
    let mut client = cluster.client(1);
    for key in 0..KEYS {
        assert_eq!(
            client.run(&format!("EXISTS session{key}")),
            Reply::Integer(1)
        );
        assert_eq!(
            client.run(&format!("EXISTS doomed{key}")),
            Reply::Integer(0)
        );
    }
}

#[test]
fn keys_expire_on_time_after_the_correction() {
    for layout in ["single", "sharded"] {
        let mut cluster = started(layout);
        each(&cluster, "SET doomed# 1 EX 600", "OK");
        set_clocks(&cluster, 3600);
        each(&cluster, "SET traffic# 1", "OK");
        set_clocks(&cluster, 0);
        assert_expiry_is_on_time(&cluster);
        (0..3).for_each(|node| cluster.kill(node));
        (0..3).for_each(|node| cluster.restart(node));
        cluster.wait_until_settled(3);
        assert_expiry_is_on_time(&cluster);
        cluster.wait_until_replicas_agree(3);
    }
}

/// Leaves the leader as a follower whose versions are ten minutes ahead, by a write that is never committed. Returns that node,
/// and the others.
fn put_versions_ahead(cluster: &mut Cluster) -> (usize, [usize; 2]) {
    set_clocks(cluster, 600);
    let old = cluster.only_leader();
    let others = [1, 2].map(|next| (old + next) % 3);
    let mut client = cluster.client(old);
    others.into_iter().for_each(|node| cluster.stop(node));
    let reply = client.run("SET {a}uncommitted 1");
    assert!(reply.is_error("NOQUORUM"), "it was not logged: {reply}");
    // The restarts put the clocks right.
    (0..3).for_each(|node| cluster.kill(node));
    others.into_iter().for_each(|node| cluster.restart(node));
    wait_until("the others serve", || {
        cluster.client(others[0]).run("SET {a}probe 1").is_ok()
    });
    cluster.restart(old);
    cluster.wait_until_replicas_agree(3);
    assert_ne!(cluster.only_leader(), old);
    (old, others)
}

#[test]
fn a_follower_whose_versions_are_ahead_keeps_renewed_keys_across_restarts() {
    let mut cluster = started("single");
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let (follower, others) = put_versions_ahead(&mut cluster);
    let mut client = cluster.client(others[0]);
    // Each node expires this key by its own clock, which shows when it has searched the partition for expired keys.
    for line in ["SELECT 1", "SET {a}witness 1 EX 400", "SELECT 0"] {
        client.expect_ok(line);
    }
    for line in [
        "HSET {a}session user ada",
        "EXPIRE {a}session 300",
        "HSET {a}session cart book",
    ] {
        assert_eq!(client.run(line), Reply::Integer(1), "{line}");
        cluster.wait_until_replicas_agree(3);
        cluster.kill(follower);
        cluster.restart(follower);
        cluster.wait_until_settled(3);
    }

    // The session's deadline passes before the follower hears of its renewal.
    cluster.kill(follower);
    assert_eq!(client.run("PERSIST {a}session"), Reply::Integer(1));
    others.into_iter().for_each(|node| cluster.stop(node));
    cluster.restart(follower);
    let mut local = cluster.client(follower);
    local.expect_ok("DEBUG CLOCK-OFFSET 500000");
    wait_until("the witness expires", || local.info("expired_keys") > 0);
    assert_eq!(local.info("expired_keys"), 1);
    local.expect_ok("DEBUG CLOCK-OFFSET 0");
    others.into_iter().for_each(|node| cluster.cont(node));

    local.expect_ok("READONLY");
    wait_until("the renewal arrives", || {
        matches!(local.run("TTL {a}session"), Reply::Integer(..0))
    });
    assert_eq!(local.run("HLEN {a}session"), Reply::Integer(2));
    client.expect_ok("SELECT 1");
    client.run("DEL {a}witness");
    cluster.wait_until_replicas_agree(3);
}
