//! The keys that `SKIPINITIALSCAN` was to leave out are never deleted with the index.

use coterie_harness::{Cluster, Link, Server, Setup, wait_until};

use super::{fill, flat, options, refuses, run};

const SKIPPING: &str = "FT.CREATE idx PREFIX 1 doc: SKIPINITIALSCAN SCHEMA n NUMERIC";

#[test]
fn older_keys_are_protected_after_an_alter_a_restart_and_a_restore() {
    let (mut server, restored) = (Server::start(options()), Server::start(options()));
    run(
        &mut server.connect(),
        &[
            "HSET doc:old n 1",
            SKIPPING,
            "HSET doc:new n 2",
            "FT.ALTER idx SCHEMA ADD t TAG",
        ],
    );
    server.kill();
    server.restart();
    let folder = tempfile::tempdir().unwrap();
    for (verb, port) in [("backup", server.port()), ("restore", restored.port())] {
        let mut ctl = Cluster::ctl_command();
        ctl.arg(verb).arg(folder.path().join("backup"));
        let output = ctl
            .args(["--address", &format!("127.0.0.1:{port}")])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    for client in &mut [server.connect(), restored.connect()] {
        for line in ["FT.DROPINDEX idx DD", "FT.DROP idx", "FT._DROPIFX idx"] {
            refuses(client, line, "SKIPINITIALSCAN");
        }
        client.expect_ok("FT.DROPINDEX idx");
        assert_eq!(flat(&client.run("DBSIZE")), "2");
    }
}

#[test]
fn a_temporary_index_leaves_older_keys_behind() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(
        client,
        &[
            "HSET doc:old n 1",
            &SKIPPING.replace("SCHEMA", "TEMPORARY 1 SCHEMA"),
        ],
    );
    wait_until("it is dropped", || flat(&client.run("FT._LIST")).is_empty());
    assert_eq!(flat(&client.run("KEYS *")), "doc:old");
}

#[test]
fn the_option_matters_only_if_some_node_has_a_key_to_skip() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    fill(&mut cluster.client(0), 2500);
    for node in 0..3 {
        let client = &mut cluster.client(node);
        run(
            client,
            &[
                &SKIPPING.replace("doc:", "new:"),
                "HSET new:1 n 1",
                "FT.DROPINDEX idx DD",
            ],
        );
        client.expect_ok(&SKIPPING.replace("doc:", "doc:2499"));
        refuses(client, "FT.DROPINDEX idx DD", "SKIPINITIALSCAN");
        client.expect_ok("FT.DROP idx KEEPDOCS DD");
        assert_eq!(flat(&client.run("DBSIZE")), "2500");
    }
}

#[test]
fn older_keys_are_protected_on_a_promoted_replica() {
    let (master, replica) = (Server::start(options()), Server::start(options()));
    let (writer, client) = (&mut master.connect(), &mut replica.connect());
    run(writer, &["HSET doc:old n 1", SKIPPING]);
    client.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    let wait = "COTERIE.WAITREPLICAS 1 0";
    run(writer, &[wait, &SKIPPING.replace("idx", "later"), wait]);
    client.expect_ok("REPLICAOF NO ONE");
    for line in ["FT.DROPINDEX idx DD", "FT.DROPINDEX later DD"] {
        refuses(client, line, "SKIPINITIALSCAN");
    }
}

#[test]
fn a_key_of_another_type_is_not_a_skipped_document() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(
        client,
        &[
            "SET doc:count 1",
            "JSON.SET doc:old $ {}",
            SKIPPING,
            "FT.DROPINDEX idx DD",
        ],
    );
    client.expect_ok("FT.CREATE idx ON JSON SKIPINITIALSCAN SCHEMA $.n NUMERIC");
    refuses(client, "FT.DROPINDEX idx DD", "SKIPINITIALSCAN");
}
