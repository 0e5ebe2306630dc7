//! The sockets that a server opens, and the machines that it serves.

use std::collections::BTreeSet;
use std::process::Command;

use coterie_harness::process::without_plain_port;
use coterie_harness::{
    Authority, Cluster, Connection, Link, Network, Options, Program, Protocol, Server, Setup,
    free_port,
};

/// Returns the sockets that `ss` shows with these flags: the kind and local address of each.
fn sockets(flags: &str) -> BTreeSet<String> {
    let output = Command::new("ss").args(["-H", flags]).output().expect("ss");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let lines = text
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    lines
        .map(|words| format!("{} {}", words[0], words[4]))
        .collect()
}

#[test]
fn a_node_listens_where_bind_says_with_and_without_a_secret() {
    let network = Network::new(1);
    // On a host of its own, where no other process has sockets.
    network.add_host().run(|| {
        for (flags, clients, nodes) in [
            (
                &[][..],
                &["127.0.0.1", "[::1]"][..],
                &["127.0.0.1", "[::1]"][..],
            ),
            (
                &[("cluster-secret", "x")],
                &["127.0.0.1", "[::1]"],
                &["127.0.0.1", "[::1]"],
            ),
            (
                &[("bind", "127.0.0.1 127.0.0.2")],
                &["127.0.0.1", "127.0.0.2"],
                &["127.0.0.1", "127.0.0.2"],
            ),
            (
                &[("cluster-bind", "127.0.0.2")],
                &["127.0.0.1", "[::1]"],
                &["127.0.0.2"],
            ),
            (&[("bind", "*")], &["0.0.0.0"], &["127.0.0.1"]),
            (
                &[("bind", "* -::*"), ("cluster-secret", "x")],
                &["0.0.0.0", "[::]"],
                &["0.0.0.0", "[::]"],
            ),
        ] {
            let options = Options::new(Program::Subject)
                .port(7000)
                .flag("cluster-port", "7001");
            let options = flags
                .iter()
                .fold(options, |all, (name, value)| all.flag(name, value));
            let server = Server::start(options);
            let clients = clients
                .iter()
                .map(|ip| format!("tcp {ip}:{}", server.port()));
            let nodes = nodes
                .iter()
                .flat_map(|ip| ["tcp", "udp"].map(|kind| format!("{kind} {ip}:7001")));
            assert_eq!(
                sockets("-lntu"),
                clients.chain(nodes).collect(),
                "{flags:?}"
            );
        }
    });
}

#[test]
fn links_leave_from_the_address_that_is_set() {
    let setup = Setup::new(2, Link::Loopback).flag("bind-source-addr", "127.0.0.7");
    let cluster = Cluster::start(setup);
    cluster.wait_until_replicas_agree(2);
    let output = Command::new("ss")
        .args(["-Htn", "src", "127.0.0.7"])
        .output();
    let text = String::from_utf8_lossy(&output.expect("ss").stdout).into_owned();
    for node in 0..2 {
        let address = cluster.cluster_address(node).to_string();
        assert!(text.contains(&address), "no link to {address}:\n{text}");
    }
}

#[test]
fn a_server_that_demands_certificates_has_no_port_for_nodes_unless_told() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let listening = |more: &str| {
        let server = without_plain_port(&identity, &format!("--bind 127.0.0.1 {more}"));
        let sockets = Command::new("ss").arg("-Hltnp").output().expect("ss");
        let owner = format!("pid={},", server.id());
        String::from_utf8_lossy(&sockets.stdout)
            .matches(&owner)
            .count()
    };
    assert_eq!(listening(""), 1);
    assert_eq!(listening(&format!("--cluster-port {}", free_port())), 2);
}

#[test]
fn protected_mode_refuses_other_machines() {
    // Connections from the host's own address don't come over loopback.
    let network = Network::new(1);
    let host = network.add_host();
    let address = host.address();
    host.run(move || {
        let connect = |port, name, value| {
            let options = Options::new(Program::Subject).port(port).flag("bind", "*");
            let server = Server::start(options.flag(name, value));
            let client = Connection::open_at((address, port).into(), Protocol::Resp2);
            (server, client.expect("the server listens"))
        };
        assert!(
            connect(7000, "protected-mode", "yes")
                .1
                .read()
                .is_error("DENIED")
        );
        assert_eq!(
            connect(7001, "protected-mode", "no").1.run("PING").text(),
            "PONG"
        );
        assert!(
            connect(7002, "requirepass", "secret")
                .1
                .run("PING")
                .is_error("NOAUTH")
        );
    });
}
