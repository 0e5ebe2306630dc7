//! The parts of a node's memory: `maxmemory` for data, and the pool of working memory beside it.

use coterie_harness::{Cluster, Connection, Link, Options, Program, Server, Setup, wait_until};

use super::skew::{for_each, limit_data};

const MIB: u64 = 1 << 20;

/// Lets the node's background tasks run several times.
fn let_time_pass(client: &mut Connection) {
    client.run("BLPOP nothing 0.8");
}

#[test]
fn memory_that_a_client_holds_evicts_no_key() {
    let server =
        Server::start(Options::new(Program::Subject).flag("maxmemory-policy", "allkeys-lru"));
    let (client, holder) = (&mut server.connect(), &mut server.connect());
    for_each(client, 0..100, "SETRANGE @ 10000 x");
    limit_data(client, 4 * MIB);
    holder.expect_ok("MULTI");
    holder.call(&["ECHO", &"x".repeat(12 << 20)]);
    let_time_pass(client);
    assert_eq!(client.info("evicted_keys"), 0);
    assert!(client.info("mem_not_counted_for_evict") > 6 * MIB);
}

#[test]
fn the_limit_of_a_follower_holds_at_a_leader_without_one() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "1"));
    let first = cluster.only_leader();
    let (leader, follower) = (
        &mut cluster.client(first),
        &mut cluster.client((first + 1) % 3),
    );
    for_each(leader, 0..200, "SETRANGE @ 10000 x");
    limit_data(follower, MIB);
    wait_until("a refusal", || leader.run("SET a 1").is_error("OOM"));
    follower.expect_ok("CONFIG SET maxmemory 0");
    wait_until("the limit is gone", || leader.run("SET a 1").is_ok());

    follower.expect_ok("CONFIG SET maxmemory-policy allkeys-lru");
    limit_data(follower, MIB);
    wait_until("evictions", || leader.info("evicted_keys") > 0);
    for_each(follower, 0..200, "SETRANGE more@ 10000 x");
    assert!((MIB / 2..MIB * 11 / 10).contains(&leader.info("used_memory_dataset")));
}

#[test]
fn scripts_and_tracked_keys_keep_to_their_shares_of_the_pool() {
    let server = Server::start(Options::new(Program::Subject).flag("max-working-memory", "8mb"));
    let (client, long) = (&mut server.connect(), "x".repeat(50_000));
    for_each(client, 0..60, &format!("EVAL return(@)--{long} 0"));
    assert!(client.info("used_memory_scripts_eval") <= 2 * MIB);
    let mut load = |number: u32| client.call(&["SCRIPT", "LOAD", &format!("--{number}{long}")]);
    assert_eq!((0..60).find(|it| load(*it).is_error("OOM")), Some(41));
    assert!(!load(0).is_error(""));

    client.expect_ok("CLIENT TRACKING ON");
    for_each(client, 0..60, &format!("GET @{long}"));
    assert_eq!(client.info("tracking_total_keys"), 41);
    wait_until("both are reserved", || {
        client.info("working_memory_client") > 3 * MIB
    });
    client.expect_ok("SCRIPT FLUSH");
    client.expect_ok("FLUSHALL");
    wait_until("both are returned", || {
        client.info("working_memory_client") < MIB
    });
}

#[test]
#[cfg(target_os = "linux")]
fn the_pool_follows_the_limits_of_the_process() {
    let server = Server::start(Options::new(Program::Subject).flag("maxmemory", "256mb"));
    let client = &mut server.connect();
    server.limit_memory(900 * MIB);
    wait_until("the pool shrinks", || {
        client.info("working_memory_limit") == 226 * MIB
    });
    client.expect_ok("CONFIG SET maxmemory 512mb");
    assert_eq!(client.info("working_memory_limit"), 82 * MIB);
    client.expect_ok("CONFIG SET max-working-memory 1gb");
    assert_eq!(client.info("working_memory_limit"), 1024 * MIB);
}
