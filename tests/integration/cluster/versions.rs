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
fn a_new_cluster_has_nothing_to_finalize_and_keeps_a_hold_for_the_next_upgrade() {
    let first = Server::start(options().launcher(&["env", "COTERIE_HOLD_UPGRADE=yes"]));
    let mut second = join(&first);
    assert!(is_finalized(&first) && is_finalized(&second));
    second.connect().expect_ok("COTERIE.UPGRADE HOLD");
    second.kill();
    second.restart();
    assert!(is_finalized(&second) && second.dir().join(HOLD).exists());
}

#[test]
fn a_node_that_joins_a_held_cluster_takes_its_version_and_its_hold() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(HOLD), "").unwrap();
    let first = Server::start(options().dir(folder.path()));
    let second = join(&first);
    wait_until("the hold is copied", || second.dir().join(HOLD).exists());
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
        assert!(!server.dir().join(HOLD).exists());
    }
}
