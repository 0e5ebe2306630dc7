//! A node of a full cache returns after all keys were replaced.

use coterie_harness::{Cluster, Link, Setup};

const MAXMEMORY: u64 = 48 << 20;

/// Writes more than fits through a node. Returns the peak of its anonymous memory meanwhile.
fn replace_all_keys(cluster: &Cluster, node: usize, prefix: &str) -> u64 {
    let (mut client, value, mut peak) = (cluster.client(node), "x".repeat(8000), 0);
    for batch in 0..250 {
        let set = |key| {
            vec![
                "SET".to_owned(),
                format!("{prefix}:{batch}:{key}"),
                value.clone(),
            ]
        };
        for reply in client.pipeline::<String>(&(0..25).map(set).collect::<Vec<_>>()) {
            assert!(reply.is_ok(), "{reply}");
        }
        peak = peak.max(client.info("used_memory_rss_anonymous"));
    }
    peak
}

#[test]
fn a_returning_node_keeps_to_maxmemory_and_refuses_no_write() {
    let setup = Setup::new(3, Link::Loopback)
        .flag("maxmemory", &MAXMEMORY.to_string())
        .flag("maxmemory-policy", "allkeys-lru");
    let mut cluster = Cluster::start(setup);
    replace_all_keys(&cluster, 0, "before");
    cluster.kill(2);
    replace_all_keys(&cluster, 0, "meanwhile");
    cluster.restart(2);
    cluster.wait_until_settled(3);
    let peak = replace_all_keys(&cluster, 2, "after");
    assert!(peak <= MAXMEMORY * 4 / 3, "{} MiB", peak >> 20);
    cluster.wait_until_replicas_agree(3);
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
    cluster.wait_until_merging(true);
    assert!(follower.run("SET key 4").is_error("OOM"));
}
