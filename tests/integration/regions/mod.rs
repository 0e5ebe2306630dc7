//! A primary and a standby, each a cluster or a standalone server.

mod data;
mod failback;
mod guide;
mod monitoring;
mod new_copy;
mod restarts;
mod roles;
mod snapshots;

use coterie_harness::{Cluster, Connection, Identity, Link, Reply, Setup};

pub fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback).flag("partitions", "4")
}

/// Returns the setup of a side that links over TLS, with a node for each TLS port.
fn encrypted(identity: &Identity, ports: &[u16]) -> Setup {
    let mut setup = setup(ports.len()).flag("tls-replication", "yes");
    for (node, port) in ports.iter().enumerate() {
        setup = setup.node_flag(node, "tls-port", &port.to_string());
    }
    let flags = identity.flags().into_iter();
    flags.fold(setup, |setup, (name, value)| setup.flag(name, value))
}

pub fn side(nodes: usize) -> Cluster {
    Cluster::start(setup(nodes))
}

/// Connects to a running node.
pub fn client(side: &Cluster) -> Connection {
    side.client(side.running()[0])
}

fn address(side: &Cluster) -> String {
    side.address(side.running()[0]).to_string()
}

/// Links two sides, and waits until the standby has caught up. Returns the output of `coterie-ctl`.
pub fn follow(standby: &Cluster, primary: &Cluster) -> String {
    let output = standby.operate(
        standby.running()[0],
        &["region", "follow", &address(primary)],
    );
    caught_up(primary);
    output
}

/// Waits until the standby has all that the primary has acknowledged.
pub fn caught_up(primary: &Cluster) {
    assert_eq!(
        client(primary).run("COTERIE.WAITREGION 60000"),
        Reply::Integer(1)
    );
}

/// Returns a field of `COTERIE.REGION STATUS`; `(nil)` if it is null.
pub fn status(side: &Cluster, field: &str) -> String {
    status_of(&mut client(side), field)
}

fn status_of(client: &mut Connection, field: &str) -> String {
    let items = client.run("COTERIE.REGION STATUS").items();
    items
        .chunks(2)
        .find(|pair| pair[0].text() == field)
        .expect(field)[1]
        .text()
}

fn wait_for_error(side: &Cluster, part: &str) {
    side.eventually(|| match status(side, "error") {
        error if error.contains(part) => Ok(()),
        error => Err(error),
    });
}

/// Compares all keys.
pub fn assert_same(one: &Cluster, other: &Cluster) {
    other.operate(other.running()[0], &["compare", &address(one), "--all"]);
}
