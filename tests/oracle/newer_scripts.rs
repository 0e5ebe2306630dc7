//! Runs the scripts for what came after Redis 7.0: every file in `redis8/` and `valkey/`, against that server.
//!
//! `COTERIE_TEST_SCRIPT` chooses those whose name contains its text, such as `redis8/strings`.

use std::fs;

use crate::common::{Cluster, Link, Options, Program, Protocol, Setup, wait_until};
use crate::runner::{NEWER, differences, differences_in_cluster, report, source_path};

/// Returns the names of the scripts, each with its folder.
fn names() -> Vec<String> {
    let wanted = std::env::var("COTERIE_TEST_SCRIPT").unwrap_or_default();
    let mut names = Vec::new();
    for (folder, _) in NEWER {
        for entry in fs::read_dir(source_path(folder)).expect("the scripts") {
            let path = entry.expect("a directory entry").path();
            let stem = path.file_stem().expect("a file name");
            names.push(format!("{folder}/{}", stem.display()));
        }
    }
    names.retain(|name| name.contains(&wanted));
    assert!(!names.is_empty(), "no script has {wanted:?} in its name");
    names.sort();
    names
}

fn on_one_node(protocol: Protocol) {
    let run = |name: String| differences(&name, protocol, Options::new(Program::Subject));
    report(&names().into_iter().flat_map(run).collect::<Vec<_>>());
}

#[test]
fn resp2() {
    on_one_node(Protocol::Resp2);
}

#[test]
fn resp3() {
    on_one_node(Protocol::Resp3);
}

/// Number of partitions of [`small_cluster`]: few, so that it starts soon.
pub const PARTITIONS: usize = 16;

/// Starts three nodes, and waits until leaders no longer change.
pub fn small_cluster() -> Cluster {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", &PARTITIONS.to_string());
    // Every reply is compared, so a stall of the machine must not become an error.
    let cluster = Cluster::start(setup.flag("write-timeout-ms", "15000"));
    wait_until_all_lead(&cluster);
    cluster
}

/// Waits until each node of a [`small_cluster`] leads its share.
pub fn wait_until_all_lead(cluster: &Cluster) {
    let leads = |node| cluster.statistic(node, "led_partitions") >= Some(PARTITIONS / 3);
    wait_until("all nodes lead", || (0..3).all(leads));
}

/// The scripts share a cluster, so a line that changes more than keys is marked `~alone`.
#[test]
fn through_a_cluster() {
    let cluster = small_cluster();
    let mut found = Vec::new();
    for name in names() {
        // Two nodes, so that at least one of them forwards the commands on any key.
        for (node, protocol) in [Protocol::Resp2, Protocol::Resp3].into_iter().enumerate() {
            let mut client = cluster.client(node);
            wait_until("all keys are gone", || client.run("FLUSHALL").is_ok());
            let port = cluster.address(node).port();
            found.extend(differences_in_cluster(&name, protocol, port));
        }
    }
    report(&found);
}
