//! Valkey GLIDE in the two configurations of `docs/guides/clients.md`, while the leader is killed.

use coterie_harness::pages::{blocks, text};
use coterie_harness::{Cluster, Link, Setup, free_port, repository};

use super::packages::{python_script, run_script};
use crate::tutorial::with_ports;

const STANDALONE: &str = r#"
from glide_sync import GlideClient, GlideClientConfiguration, NodeAddress

nodes = [NodeAddress("127.0.0.1", port) for port in (7001, 7002, 7003)]
db = GlideClient.create(GlideClientConfiguration(nodes, request_timeout=5000))
db.set("greeting", "hello")
"#;

fn survives_a_kill(setup: Setup, setting: &str, program: &str, client: &str) {
    let mut cluster = Cluster::start(setup);
    let leader = cluster.only_leader();
    // The harness needs other settings than users have.
    for node in 0..3 {
        cluster
            .client(node)
            .expect_ok(&format!("CONFIG SET {setting}"));
    }
    let ports = [0, 1, 2].map(|node| cluster.address(node).port());
    let mut script = python_script("glide_client.py");
    run_script(script.arg(with_ports(program, ports)).arg(client), |line| {
        if line == "kill" {
            cluster.kill(leader);
        }
        line == "kill"
    });
    assert!(!cluster.is_running(leader));
}

#[test]
fn the_cluster_client_finds_the_next_leader() {
    let page = text(&repository().join("docs/guides/clients.md"));
    let setup = Setup::new(3, Link::Loopback);
    survives_a_kill(
        setup,
        "cluster-enabled yes redirect auto",
        &blocks(&page, "py").join("\n"),
        "kept",
    );
}

#[test]
fn the_standalone_client_takes_all_nodes_that_have_sentinel_ports() {
    let mut setup = Setup::new(3, Link::Loopback);
    for node in 0..3 {
        setup = setup.node_flag(node, "sentinel-port", &free_port().to_string());
    }
    survives_a_kill(
        setup,
        "cluster-enabled no redirect auto",
        STANDALONE,
        "recreated",
    );
}
