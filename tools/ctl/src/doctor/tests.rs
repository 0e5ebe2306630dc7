//! Findings that real nodes can't be brought to at will, from answers that are made up.

use coterie_cluster::doctor::{Facts, examine};

use crate::cluster::info::Info;
use crate::cluster::topology::Topology;

/// Returns a cluster of three in different zones, with four partitions.
fn topology() -> Topology {
    let mut topology = crate::cluster::topology::tests::topology();
    for member in &mut topology.members {
        member.zone.clone_from(&member.id);
    }
    topology
}

/// Returns the findings, each as severity, check and problem, if all is well except for these fields of the last node's
/// `INFO`.
fn findings(topology: &Topology, last: &str) -> Vec<String> {
    judged(topology, ["led_partitions:2", "", last].map(facts))
}

fn facts(fields: &str) -> Facts {
    let fields = format!("coterie_version:1 merging_partitions:0 led_partitions:1 {fields}");
    Facts {
        server: Info::read(&fields.replace(' ', "\n")),
        settings: Some(Info::read("max-drift-ms:500")),
        lets_anyone_in: Some(false),
        ..Facts::default()
    }
}

fn judged(topology: &Topology, facts: [Facts; 3]) -> Vec<String> {
    examine(topology, &facts.map(|it| Some(Ok(it))).into())
        .iter()
        .map(|it| format!("{} {}: {}", it.severity.name(), it.check, it.problem))
        .collect()
}

#[track_caller]
fn expect_only(found: &[String], start: &str, words: &str) {
    let is_it = matches!(found, [only] if only.starts_with(start) && only.contains(words));
    assert!(is_it, "{found:?}");
}

#[test]
fn memory_is_judged_by_its_policy() {
    let with = |used: u32, policy: &str| {
        let fields = format!("maxmemory:1000 used_memory:{used} maxmemory_policy:{policy}");
        findings(&topology(), &fields)
    };
    assert_eq!(with(899, "noeviction"), [""; 0]);
    assert_eq!(with(1001, "allkeys-lru"), [""; 0]);
    expect_only(&with(900, "noeviction"), "warning memory", "will refuse");
    expect_only(
        &with(900, "volatile-ttl"),
        "warning memory",
        "keys that expire",
    );
    expect_only(
        &with(1001, "noeviction"),
        "failure memory",
        "refuses writes",
    );
}

#[test]
fn a_machine_that_is_nearly_full_is_named() {
    let found = findings(
        &topology(),
        "total_system_memory:1000 used_memory_rss_anonymous:950",
    );
    expect_only(&found, "warning machine-memory", "Node cccccccc");
}

#[test]
fn an_index_that_is_being_built_is_named() {
    let found = findings(&topology(), "search_number_of_indexes:3 search_indexing:1");
    expect_only(&found, "warning index-building", "1 of its 3");
}

#[test]
fn a_node_that_only_clients_hear_is_suspect() {
    let mut topology = topology();
    topology.members[1].liveness = "suspect".into();
    expect_only(
        &findings(&topology, ""),
        "warning node-suspect",
        "Node bbbbbbbb",
    );
}

#[test]
fn partitions_need_a_leader_unless_they_merge() {
    let found = findings(&topology(), "led_partitions:0");
    expect_only(&found, "warning leaderless", "1 of 4 partitions");
    let found = findings(&topology(), "led_partitions:0 merging_partitions:4");
    assert_eq!(found, [""; 0]);
}

#[test]
fn versions_are_listed_with_their_nodes() {
    let found = findings(&topology(), "coterie_version:2");
    let versions = r#""1" at aaaaaaaa, bbbbbbbb; "2" at cccccccc"#;
    expect_only(&found, "warning versions", versions);
}

#[test]
fn a_drained_node_that_is_stopped_is_to_be_removed_not_started() {
    let mut topology = topology();
    topology.moves.clear();
    topology.partitions = vec![vec![1, 2]; 4];
    topology.members[0].state = "draining".into();
    let found = examine(&topology, &vec![None]);
    let advice: Vec<_> = found
        .iter()
        .filter(|it| it.node.is_some())
        .map(|it| (it.check, &*it.advice))
        .collect();
    let remove = "Run: coterie-ctl node remove aaaaaaaa";
    assert_eq!(advice, [("node-down", remove), ("drained", remove)]);
}

#[test]
#[rustfmt::skip]
fn what_fails_now_or_soon_is_found() {
    let replica = "master_copy_whole:1 master_link_status:up";
    let container = "total_system_memory:9000 cgroup_memory_limit:1000";
    let cache = "maxmemory:1000 used_memory:1001 maxmemory_policy:allkeys-lru";
    let tls = "tls_server_cert_expires_in_seconds:9000000";
    let tiered = "maxmemory:1000 used_memory:1001 maxmemory_policy:noeviction disk_tier_enabled:1 disk_tier_reads:10000";
    for (usual, changed, start, words) in [
        (tiered, "disk_tier_damaged_keys:2 disk_tier_damaged_reads:2", "failure tier-damaged", "2 of its keys"),
        (tiered, "disk_tier_read_errors:3", "warning tier-errors", "3 of its reads"),
        (tiered, "disk_tier_max_size:100 disk_tier_disk_bytes:95", "warning tier-full", "95 B"),
        (tiered, "disk_tier_read_p99_usec:30000", "warning tier-slow", "30 ms"),
        (tiered, "disk_tier_keys:1 disk_tier_hits:1 disk_tier_misses:3", "note disk-tier", "25%"),
        (cache, "disk_tier_full:1", "warning tier-full", "no room"),
        (cache, "disk_tier_memory_full:1", "warning tier-memory", "can't move"),
        (replica, "master_lag_ms:-1", "note replica", "refuses writes"),
        (replica, "master_lag_ms:31000", "warning source-lag", "31 s"),
        (replica, "master_sync_in_progress:1", "failure source-sync", "full sync"),
        (container, "used_memory_rss_anonymous:950", "warning machine-memory", "container's 1000 B"),
        (container, "maxmemory:2000", "warning maxmemory", "container's 1000 B"),
        (cache, "current_eviction_exceeded_time:2000", "failure memory", "does not free enough"),
        (cache, "used_memory_overhead:950", "warning memory", "little of that"),
        ("", "topology_failure:full", "failure topology", "full"),
        ("disk_total_bytes:1000", "disk_headroom_bytes:99", "warning disk", "99 B"),
        (tls, "tls_server_cert_expires_in_seconds:0", "failure certificate", "expired"),
        (tls, "tls_server_cert_expires_in_seconds:90000", "warning certificate", "2 days"),
        (tls, "tls_certificate_problem:unreadable", "warning certificate", "unreadable"),
    ] {
        expect_only(&findings(&topology(), &format!("{usual} {changed}")), start, words);
    }
    assert!(findings(&topology(), &format!("{tiered} disk_tier_full:1"))[0].starts_with("failure memory"));
    for healthy in [tiered, container, cache, tls, "disk_total_bytes:900000000000 disk_headroom_bytes:2000000000"] {
        assert_eq!(findings(&topology(), healthy), [""; 0]);
    }
}

#[test]
fn a_slow_answer_is_no_wrong_clock() {
    let with = |last| {
        let mut all = ["led_partitions:2", "", ""].map(facts);
        (all[0].clock_ahead_ms, all[2].clock_ahead_ms) = (Some((-1, 1)), Some(last));
        judged(&topology(), all)
    };
    assert_eq!(with((-5, 3000)), [""; 0]);
    expect_only(
        &with((301, 305)),
        "warning clocks",
        "cccccccc is 300 ms ahead",
    );
}

#[test]
fn one_leader_is_remarkable_only_if_clients_are_redirected_by_accident() {
    let mut topology = topology();
    topology.moves.clear();
    (topology.is_single, topology.partitions) = (true, vec![vec![0, 1, 2]; 4]);
    let found = |layout: &str, redirect: &str| {
        let all = [4, 0, 0].map(|led| {
            let mut facts = facts(&format!("led_partitions:{led}"));
            facts.cluster = Info::read(&format!("cluster_layout_configured:{layout}"));
            facts.settings = Some(Info::read(&format!("redirect:{redirect}")));
            facts
        });
        judged(&topology, all)
    };
    assert_eq!(found("auto", "proxy"), [""; 0]);
    assert_eq!(found("single", "moved"), [""; 0]);
    expect_only(&found("auto", "moved"), "note one-master", "one node");
}
