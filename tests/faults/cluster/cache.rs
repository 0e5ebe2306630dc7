//! A node of a full cache returns after half of the keys were replaced.

use coterie_harness::{Cluster, Connection, Link, Setup};

const MAXMEMORY: u64 = 48 << 20;

/// Writes about a megabyte of new keys.
fn write_batch(client: &mut Connection, batch: usize) {
    let set = |key| vec!["SET".to_owned(), format!("{batch}:{key}"), "x".repeat(8000)];
    let requests: Vec<_> = (0..125).map(set).collect();
    for pipeline in requests.chunks(25) {
        for reply in client.pipeline::<String>(pipeline) {
            assert!(reply.is_ok(), "{reply}");
        }
    }
}

#[test]
fn a_returning_node_keeps_to_maxmemory_and_refuses_no_write() {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("maxmemory", &MAXMEMORY.to_string())
        .flag("maxmemory-policy", "allkeys-lru");
    let mut cluster = Cluster::start(setup);
    let mut client = cluster.client(0);
    (0..50).for_each(|batch| write_batch(&mut client, batch));
    cluster.kill(2);
    // More than the margin below, and than the largest windows of both senders.
    (50..75).for_each(|batch| write_batch(&mut client, batch));
    cluster.restart(2);
    cluster.wait_until_settled(3);
    let mut returned = cluster.client(2);
    for batch in 75..100 {
        write_batch(&mut returned, batch);
        let used: u64 = returned.info("used_memory_rss_anonymous");
        assert!(used <= MAXMEMORY * 4 / 3, "{} MiB", used >> 20);
    }
}

#[test]
fn a_full_node_that_leads_nothing_passes_writes_on_if_its_policy_evicts() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "1"));
    let mut follower = cluster.client((cluster.only_leader() + 1) % 3);
    assert!(follower.run("SET key 1").is_ok());
    cluster.wait_until_replicas_agree(3);
    assert!(follower.run("CONFIG SET maxmemory 1").is_ok());
    assert!(follower.run("SET key 2").is_error("OOM"));
    assert!(
        follower
            .run("CONFIG SET maxmemory-policy allkeys-lru")
            .is_ok()
    );
    assert!(follower.run("SET key 3").is_ok());

    // Now it would execute the write itself, and only the first replica can evict.
    cluster.set_policy("0", "read_quorum one write_quorum one");
    cluster.wait_for_eventual_mode(true);
    assert!(follower.run("SET key 4").is_error("OOM"));
}
