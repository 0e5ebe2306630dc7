//! One node's page tells of all nodes, also of those without an HTTP port.

use coterie_harness::site::Site;
use coterie_harness::{Cluster, Link, Setup, free_port, wait_until};

#[test]
fn figures_findings_and_events_of_other_nodes_are_shown() {
    let site = Site::at(free_port());
    let setup = Setup::new(3, Link::Loopback).node_flag(0, "http-port", &site.port.to_string());
    let mut cluster = Cluster::start(setup);
    let (id, address) = (cluster.node_id(2), cluster.address(2));
    let mut client = cluster.client(2);
    client.expect_ok("MSET a 1 b 2 c 3");
    wait_until("the figures of the third node", || {
        let figures = &site.json("/api/nodes")[&id];
        figures["keys"] == 3
            && figures["clients"] == 1
            && figures["version"] == env!("CARGO_PKG_VERSION")
    });

    client.expect_ok("CONFIG SET durability always protected-mode no");
    wait_until("the page agrees with coterie-ctl", || {
        let told = cluster.ctl(0, &["doctor", "--json"]).stdout;
        let told: serde_json::Value = serde_json::from_slice(&told).expect("JSON");
        let shown = site.json("/api/findings");
        shown == told["findings"] && shown[0]["check"] == "no-password"
    });

    cluster.kill(2);
    cluster.restart(2);
    let event = format!("Node {address} restarted");
    wait_until(&event, || site.text("/api/events").contains(&event));
}
