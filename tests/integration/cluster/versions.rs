//! The cluster version of new clusters, and holds. `tests/faults/upgrades` has the tests with earlier programs.

use std::fs;

use coterie_harness::{Options, Program, Server, wait_until};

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
        assert!(!is_finalized(server) && format(server).contains("version 11"));
    }
    let new_rule = "ACL SETUSER operator (+COTERIE.UPGRADE|status)";
    assert!(
        first
            .connect()
            .run(new_rule)
            .is_error("ERR The previous version")
    );
    second.connect().expect_ok("COTERIE.UPGRADE FINALIZE");
    first.connect().expect_ok(new_rule);
    for server in [&first, &second] {
        assert!(is_finalized(server) && !format(server).contains("version 11"));
    }
}
