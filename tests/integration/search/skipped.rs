//! `SKIPINITIALSCAN` is refused if there are keys to leave out. A copied index has them, and never deletes them.

use coterie_harness::{Cluster, Link, Server, Setup, wait_until};

use super::{fill, flat, options, refuses, run};

const SKIPPING: &str = "FT.CREATE idx PREFIX 1 doc: SKIPINITIALSCAN SCHEMA n NUMERIC";
/// The form in which a replication or a restore creates it.
const COPIED: &str = "FT._CREATEIFNX idx PREFIX 1 doc: SKIPINITIALSCAN SCHEMA n NUMERIC";

#[test]
fn older_keys_are_protected_after_an_alter_a_restart_and_a_restore() {
    let (mut server, restored) = (Server::start(options()), Server::start(options()));
    run(
        &mut server.connect(),
        &[
            "HSET doc:old n 1",
            COPIED,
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
            &COPIED.replace("SCHEMA", "TEMPORARY 1 SCHEMA"),
        ],
    );
    wait_until("it is dropped", || flat(&client.run("FT._LIST")).is_empty());
    assert_eq!(flat(&client.run("KEYS *")), "doc:old");
}

#[test]
fn the_option_is_refused_only_if_some_node_has_a_key_to_skip() {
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
        refuses(
            client,
            &SKIPPING.replace("doc:", "doc:2499"),
            "can't leave out",
        );
        assert_eq!(flat(&client.run("FT._LIST")), "");
        assert_eq!(flat(&client.run("DBSIZE")), "2500");
    }
}

#[test]
fn an_application_that_creates_its_index_at_each_start_learns_that_it_exists() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(client, &[SKIPPING, "HSET doc:1 n 1"]);
    refuses(client, SKIPPING, "Index already exists");
}

#[test]
fn a_change_of_an_index_is_refused_the_option_only_with_keys_to_skip() {
    let server = Server::start(options());
    let client = &mut server.connect();
    let alter = |field| format!("FT.ALTER idx SKIPINITIALSCAN SCHEMA ADD {field} TEXT");
    let add_synonyms = |group| format!("FT.SYNUPDATE idx {group} SKIPINITIALSCAN one two");
    run(
        client,
        &[
            SKIPPING,
            "HSET other:1 n 1",
            &alter("a"),
            &add_synonyms("a"),
        ],
    );
    run(client, &["HSET doc:1 n 1"]);
    refuses(client, &alter("a"), "Duplicate");
    refuses(client, &alter("b"), "can't leave out");
    refuses(client, &add_synonyms("b"), "can't leave out");
    assert_eq!(flat(&client.run("FT.SYNDUMP idx")), "one a two a");
    client.expect_ok("FT.ALTER idx SCHEMA ADD b TEXT");
}

#[test]
fn a_transaction_is_refused_the_option_too() {
    let server = Server::start(options());
    let client = &mut server.connect();
    run(client, &["HSET doc:old n 1", "MULTI", SKIPPING]);
    let replies = client.run("EXEC");
    assert!(
        replies.items()[0].is_error("ERR SKIPINITIALSCAN"),
        "{replies}"
    );
    assert_eq!(flat(&client.run("FT._LIST")), "");
}

#[test]
fn older_keys_are_protected_on_a_promoted_replica() {
    let (master, replica) = (Server::start(options()), Server::start(options()));
    let (writer, client) = (&mut master.connect(), &mut replica.connect());
    run(writer, &["HSET doc:old n 1", COPIED]);
    client.expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    let wait = "COTERIE.WAITREPLICAS 1 0";
    run(writer, &[wait, &COPIED.replace("idx", "later"), wait]);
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
    let of_documents = "FT.CREATE idx ON JSON SKIPINITIALSCAN SCHEMA $.n NUMERIC";
    refuses(client, of_documents, "can't leave out");
}
