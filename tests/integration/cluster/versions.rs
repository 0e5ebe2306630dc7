//! The cluster version, and the nodes that it keeps out. `tests/faults/upgrades` has the tests with the last release.

use std::fs;

use coterie_harness::{Cluster, Dialler, Link, Options, Program, Server, Setup, wait_until};
use coterie_protocol::NodeId;
use coterie_protocol::internal::handshake::{Introduction, Purpose};
use coterie_protocol::internal::{NEWEST_VERSION, OLDEST_SERVER_VERSION, Reason, Secret};

const HOLD: &str = "HOLD-UPGRADE";

fn options() -> Options {
    Options::new(Program::Subject).flag("partitions", "2")
}

fn join(to: &Server) -> Server {
    Server::start(options().flag("join", &format!("127.0.0.1:{}", to.port())))
}

fn is_finalized(server: &Server) -> bool {
    let info = server.connect().run("INFO server").text();
    info.contains(concat!(
        "coterie_cluster_version:",
        env!("CARGO_PKG_VERSION")
    ))
}

#[test]
fn a_new_cluster_has_nothing_to_finalize() {
    let first = Server::start(options());
    let mut second = join(&first);
    assert!(is_finalized(&first) && is_finalized(&second));
    second.kill();
    second.restart();
    assert!(is_finalized(&second));
}

#[test]
fn an_upgrade_is_held_without_a_request_and_a_node_that_joins_takes_its_version() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(HOLD), "").unwrap();
    let first = Server::start(options().dir(folder.path()));
    fs::remove_file(folder.path().join(HOLD)).unwrap();
    let second = join(&first);
    wait_until("only the operator's order is missing", || {
        let status = second.connect().run("COTERIE.UPGRADE STATUS").items();
        status
            .last()
            .is_some_and(|it| it.text().starts_with("The upgrade is held"))
    });
    let format = |server: &Server| fs::read_to_string(server.dir().join("FORMAT")).unwrap();
    for server in [&first, &second] {
        assert!(!is_finalized(server) && format(server).contains("version 15"));
    }
    second.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
    for server in [&first, &second] {
        assert!(is_finalized(server) && !format(server).contains("version 15"));
    }
}

#[test]
fn an_outdated_node_is_told_the_way_forward_while_clients_of_its_version_are_served() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback));
    let greet = |protocol, who: &Introduction| {
        let shaken = Dialler::shake(
            cluster.cluster_address(0),
            1..=protocol,
            who,
            &Secret::default(),
        );
        shaken.map(|(_, host)| host)
    };
    let way_forward = "Run 0.1.15 on all nodes and finalize that upgrade first, or stop all nodes";
    for (protocol, advice) in [
        (1, way_forward),
        (OLDEST_SERVER_VERSION - 1, way_forward),
        (NEWEST_VERSION - 1, "upgrade it first"),
    ] {
        let host = greet(protocol, &Introduction::client(1)).expect("clients are welcome");
        let (node, purpose) = (NodeId([7; 20]), Purpose::Link);
        let refusal = greet(
            protocol,
            &Introduction {
                node,
                purpose,
                ..host
            },
        )
        .unwrap_err();
        assert!(
            refusal.reason == Reason::Version && refusal.detail.contains(advice),
            "{refusal}"
        );
    }
    cluster.wait_for_log(0, &["refused a node", "stop all nodes"]);
}

#[test]
fn an_older_directory_gets_the_version_of_the_last_release_and_keeps_its_version_of_redis() {
    let reports = |server: &Server, version: &str| {
        let mut client = server.connect();
        let info = client.run("INFO server").text();
        assert!(info.contains(&format!("redis_version:{version}")), "{info}");
        assert_eq!(
            client.run("CONFIG GET redis-version").items()[1].text(),
            version
        );
    };
    let folder = tempfile::tempdir().unwrap();
    let format = folder.path().join("FORMAT");
    fs::write(&format, format!("coterie log\nversion 8\nid {:032x}\n", 7)).unwrap();
    let mut first = Server::start(options().dir(folder.path()));
    assert!(fs::read_to_string(&format).unwrap().contains("version 15"));
    wait_until("the stored version", || {
        fs::read(folder.path().join("cluster-version")).is_ok_and(|it| it.starts_with(b"15 8"))
    });
    assert!(!is_finalized(&first));
    for _ in 0..2 {
        reports(&first, "8.2.3");
        first.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
        first.kill();
        first.restart();
    }
    first.kill();
    first.restart_with(|it| it.flags.push(("redis-version".into(), "8.8.0".into())));
    reports(&first, "8.8.0");
    first.kill();
    first.restart_with(|it| drop(it.flags.pop()));
    let second = join(&first);
    reports(&second, "8.2.3");
    wait_until("the new setting", || {
        second
            .connect()
            .run("CONFIG SET redis-version 8.8.0")
            .is_ok()
    });
    first.kill();
    first.restart();
    wait_until("the agreed setting", || {
        first
            .connect()
            .run("INFO server")
            .text()
            .contains("redis_version:8.8.0")
    });
}
