//! Runs the scripts for what came after Redis 7.0 through a cluster.

use coterie_harness::scripts::{Script, report};
use coterie_harness::{Cluster, Link, Program, Protocol, Setup};

/// Number of partitions of [`small_cluster`]: few, so that it starts soon.
pub const PARTITIONS: usize = 16;

/// The scripts for Redis that keep the keys of each command in one partition.
const IN_CLUSTER: &[&str] = &[
    "redis8/arrays",
    "redis8/changes",
    "redis8/claims",
    "redis8/data_events",
    "redis8/field_expiry",
    "redis8/hashes",
    "redis8/idempotence",
    "redis8/increx",
    "redis8/server",
    "redis8/streams",
    "redis8/strings",
];

/// Starts three nodes, and waits until leaders no longer change.
pub fn small_cluster() -> Cluster {
    let setup = Setup::new(3, Link::Loopback)
        .sharded()
        .flag("partitions", &PARTITIONS.to_string());
    Cluster::start(setup)
}

/// The scripts share a cluster, so a line that changes more than keys is marked `~alone`.
#[test]
fn through_a_cluster() {
    let cluster = small_cluster();
    let mut found = Vec::new();
    let is_chosen =
        |it: &&Script| it.reference == Program::Valkey || IN_CLUSTER.contains(&&*it.name);
    for script in Script::all().iter().filter(is_chosen) {
        // Two nodes, so that at least one of them forwards the commands on any key.
        for (node, protocol) in [Protocol::Resp2, Protocol::Resp3].into_iter().enumerate() {
            let mut client = cluster.client(node);
            client.expect_ok("FLUSHALL");
            let port = cluster.address(node).port();
            found.extend(script.differences_in_cluster(protocol, port));
        }
    }
    report(&found);
}
