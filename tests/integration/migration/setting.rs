//! The setting `replicaof` on a node that has data.

use coterie_harness::{Options, Program, Server, wait_until};

use super::{file, has, server};

#[test]
fn a_node_with_its_own_data_refuses_to_start_as_a_replica() {
    let ((source, _), (mut node, mut client)) = (server(), server());
    client.expect_ok("SET own 1");
    node.kill();
    let setting = ("replicaof".into(), format!("127.0.0.1 {}", source.port()));
    let refusal = node.try_restart_with(|it| it.flags.push(setting));
    has(&refusal.unwrap_err(), "this node has data");
}

#[test]
fn a_replica_imports_no_file_and_stays_promoted() {
    let ((source, mut writer), folder) = (server(), tempfile::tempdir().unwrap());
    writer.expect_ok("SET key current");
    let stale = file("REDIS0010", &[b"\0\x03key\x05stale"]);
    std::fs::write(folder.path().join("dump.rdb"), stale).unwrap();
    let options = Options::new(Program::Subject)
        .flag("partitions", "16")
        .flag("replicaof", &format!("127.0.0.1 {}", source.port()));
    let mut node = Server::start(options.dir(folder.path()));
    let mut client = node.connect();
    assert!(client.run("SET key own").is_error("READONLY"));
    wait_until("it has the source's data", || {
        client.run("GET key").text() == "current"
    });
    client.expect_ok("REPLICAOF NO ONE");
    client.expect_ok("SET key own");
    node.kill();
    node.restart();
    assert_eq!(node.connect().run("SET key later GET").text(), "own");
}
