//! Findings that real nodes can't be brought to at will, from answers that are made up.

use super::facts::Facts;
use super::{cluster, node};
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
    let facts = |fields: &str| Facts {
        server: Info::read(&format!(
            "coterie_version:1\nmerging_partitions:0\nled_partitions:1\n{}",
            fields.replace(' ', "\n")
        )),
        cluster: Info::default(),
        settings: Some(Info::default()),
        lets_anyone_in: Some(false),
        is_restoring: false,
    };
    let answers = ["led_partitions:2", "", last].map(|fields| Some(Ok(facts(fields))));
    let answers = Vec::from(answers);
    let members = topology.members.iter().zip(&answers);
    members
        .flat_map(|(member, answer)| node::examine(topology, member, answer.as_ref()))
        .chain(cluster::examine(topology, &answers))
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
    let found = findings(&topology(), "total_system_memory:1000 used_memory_rss:950");
    expect_only(&found, "warning machine-memory", "Node cccccccc");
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
    let found = node::examine(&topology, &topology.members[0], None);
    let advice: Vec<_> = found.iter().map(|it| (it.check, &*it.advice)).collect();
    let remove = "Run: coterie-ctl node remove aaaaaaaa";
    assert_eq!(advice, [("node-down", remove), ("drained", remove)]);
}
