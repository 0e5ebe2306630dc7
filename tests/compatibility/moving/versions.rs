//! A Redis gets only what its version and its modules can load.

use coterie_harness::{Cluster, Link, Options, Program, Server, Setup, wait_until};
use coterie_rdb::module_version;

use super::modules::replica_of;
use super::specimen::{assert_says, ctl, options, run};

#[test]
fn a_series_has_the_oldest_encoding_that_holds_it() {
    let server = Server::start(options());
    let client = &mut server.connect();
    for (line, version) in [
        ("TS.ADD s 1 1.5 LABELS room hall", 7),
        ("TS.ALTER s IGNORE 5 0.5", 8),
        ("TS.ADD s 100 nan", 9),
        ("TS.DEL s 100 100", 8),
    ] {
        run(client, &[line]);
        let dump = client.run("DUMP s");
        let payload = dump.bytes().unwrap();
        assert_eq!(module_version(payload), Some(version), "{line}");
        let samples = client.run("TS.RANGE s - +");
        assert!(
            client
                .call(&[b"RESTORE", &b"s"[..], b"0", payload, b"REPLACE"])
                .is_ok()
        );
        assert_eq!(
            [client.run("TS.RANGE s - +"), client.run("DUMP s")],
            [samples, dump]
        );
    }
}

#[test]
fn an_export_from_any_node_is_refused_for_too_old_a_server() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("dump.rdb");
    let export = |node, flags: &[&str]| {
        ctl(
            &[&["export", file.to_str().unwrap()], flags].concat(),
            cluster.address(node).port(),
        )
    };
    let client = &mut cluster.client(0);
    run(
        client,
        &[
            "TS.ADD s 1 1",
            "TS.CREATE d",
            "BF.ADD b x",
            "JSON.SET j $ 1",
        ],
    );
    let deep = format!("JSON.SET j $ {}{}", "[".repeat(128), "]".repeat(128));
    for (server, line, words) in [
        ("7", "TS.ALTER s IGNORE 1 1", ["'s'", "needs Redis 7.4"]),
        ("7.4", "VADD v VALUES 1 1 x", ["'v'", "needs Redis 8.0"]),
        (
            "8.4",
            "TS.CREATERULE s d AGGREGATION countall 10",
            ["'s'", "needs Redis 8.6"],
        ),
        ("8.6", &deep, ["'j'", "every Redis"]),
    ] {
        assert_says(export(0, &["--for", server]), 0, &["Wrote"]);
        std::fs::remove_file(&file).unwrap();
        run(client, &[line]);
        // One of them does not lead the key.
        for node in [0, 1] {
            assert_says(export(node, &["--for", server]), 1, &words);
        }
        assert!(!file.exists());
    }
    assert_says(export(0, &[]), 0, &["Not every server"]);
    assert_says(export(0, &["--for", "7", "--skip"]), 0, &["Skipped 5 keys"]);
}

#[test]
fn a_replica_keeps_its_data_while_it_could_not_load_the_snapshot() {
    for (program, line, words) in [
        (Program::Oracle, "VADD k VALUES 1 1 x", "needs Redis 8.0"),
        (Program::Redis8, "TS.ADD k 1 nan", "needs Redis 8.6"),
        (Program::Valkey, "BF.ADD k x", "needs the bf module"),
        (Program::Oracle, "JSON.SET k $ 1", "needs the json module"),
    ] {
        let (master, mut redis) = (
            Server::start(options()),
            Server::start(Options::new(program)),
        );
        let client = &mut master.connect();
        run(client, &[line, "SET whose new"]);
        let follow = format!("REPLICAOF 127.0.0.1 {}", master.port());
        run(&mut redis.connect(), &["SET whose old", "SAVE", &follow]);
        wait_until("it asks again", || client.info("sync_full") > 1);
        assert!(master.log_tail().contains(words), "{}", master.log_tail());
        redis.kill();
        redis.restart();
        assert_eq!(redis.connect().run("GET whose").text(), "old");
        run(client, &["DEL k"]);
        redis.connect().expect_ok(&follow);
        wait_until("it follows", || {
            redis.connect().run("GET whose").text() == "new"
        });
    }
}

#[test]
fn arrays_reach_redis_8_8_and_stop_no_older_replica() {
    let master = Server::start(options());
    let client = &mut master.connect();
    // A large value takes another way into a snapshot.
    let large = "x".repeat(300_000);
    run(
        client,
        &[
            "SET k v",
            "ARSET small 0 x",
            &format!("ARSET large 0 {large}"),
        ],
    );
    let older = replica_of(&master, Options::new(Program::Oracle));
    wait_until("it is reported", || {
        client
            .run("INFO replication")
            .text()
            .contains("missing_modules=array")
    });
    assert_eq!(older.connect().run("GET k").text(), "v");
    let newer = replica_of(&master, Options::new(Program::Redis8));
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    assert_eq!(newer.connect().run("ARGET small 0").text(), "x");
    assert!(newer.connect().run("ARGET large 0").text() == large);
}

/// A harmless command under another name stands in for the module.
#[test]
fn a_replica_is_not_counted_after_a_series_that_is_too_new_for_it() {
    let master = Server::start(options());
    let client = &mut master.connect();
    let _replicas = [Program::Oracle, Program::Redis8].map(|it| {
        replica_of(
            &master,
            Options::new(it).flag("rename-command EXISTS", "TS.QUERYINDEX"),
        )
    });
    run(
        client,
        &[
            "COTERIE.WAITREPLICAS 2 0",
            "TS.ADD s 1 1",
            "COTERIE.WAITREPLICAS 2 0",
        ],
    );
    for (line, module) in [
        ("TS.ADD s 2 nan", "timeseries-8.6"),
        ("TS.CREATE t IGNORE 1 1", "timeseries-1.12"),
    ] {
        run(client, &[line]);
        wait_until("it is reported", || {
            client.run("INFO replication").text().contains(module)
        });
        assert_eq!(client.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    }
}

/// Without `repl-rdb-channel`, Redis 8 has the handshake of 7.4.
#[test]
fn redis_7_4_gets_the_expiry_of_fields() {
    let master = Server::start(options().flag("replica-version", "7.4.0"));
    let client = &mut master.connect();
    run(client, &["HSETEX h EXAT 4000000000 FIELDS 1 copied 1"]);
    let replica = replica_of(
        &master,
        Options::new(Program::Redis8).flag("repl-rdb-channel", "no"),
    );
    let wait = "COTERIE.WAITREPLICAS 1 0";
    run(
        client,
        &[wait, "HSETEX h EXAT 4000000001 FIELDS 1 streamed 1", wait],
    );
    let times = "HEXPIRETIME h FIELDS 2 copied streamed";
    assert_eq!(replica.connect().run(times), client.run(times));
}

#[test]
fn a_replica_without_the_expiry_of_fields_is_not_counted_and_gets_no_snapshot() {
    let master = Server::start(options());
    let client = &mut master.connect();
    let options = Options::new(Program::Redis8).flag("repl-rdb-channel", "no");
    let replica = replica_of(&master, options);
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    run(client, &["HSETEX h EXAT 4000000000 FIELDS 1 f 1"]);
    wait_until("it has the field", || {
        replica.connect().run("HGET h f").text() == "1"
    });
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 200").integer(), Some(0));
    let reported = client.run("INFO replication").text();
    assert!(reported.contains("missing_modules=field-expiry"));

    run(client, &["CLIENT KILL TYPE replica"]);
    wait_until("the snapshot is refused", || {
        master
            .log_tail()
            .contains("'h' of type hash needs Redis 7.4")
    });
    client.expect_ok("CONFIG SET replica-version 7.4.0");
    assert_eq!(client.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    let time = "HEXPIRETIME h FIELDS 1 f";
    assert_eq!(replica.connect().run(time), client.run(time));
}

#[test]
fn valkey_is_never_taken_for_the_redis_in_replica_version() {
    let master = Server::start(options().flag("replica-version", "8.8.0"));
    let client = &mut master.connect();
    run(client, &["SET k v", "ARSET a 0 x"]);
    let valkey = replica_of(&master, Options::new(Program::Valkey));
    wait_until("it is reported", || {
        client
            .run("INFO replication")
            .text()
            .contains("missing_modules=array")
    });
    assert_eq!(valkey.connect().run("GET k").text(), "v");
}

#[test]
fn arrays_above_the_buffer_name_the_setting_and_disturb_no_other_replica() {
    // A large value takes another way into a snapshot.
    for (count, bytes) in [(200, 10_000), (4, 2_000_000)] {
        let master = Server::start(options());
        let client = &mut master.connect();
        for key in 0..count {
            client.call(&["ARSET", &format!("a{key}"), "0", &"x".repeat(bytes)]);
        }
        client.expect_ok("CONFIG SET client-output-buffer-limit 'replica 1mb 0 0'");
        let _other = replica_of(&master, options());
        run(client, &["COTERIE.WAITREPLICAS 1 0"]);
        let redis = replica_of(&master, Options::new(Program::Redis8));
        wait_until("it is refused", || {
            master.log_tail().contains("replica-version 8.8.0")
        });
        run(
            client,
            &[
                "CONFIG SET replica-version 8.8.0",
                "COTERIE.WAITREPLICAS 2 0",
            ],
        );
        assert_eq!(redis.connect().run("DBSIZE").integer(), Some(count));
        assert!(!master.log_tail().contains("outbound replication stopped"));
    }
}

#[test]
fn the_log_warns_of_a_module_that_is_only_assumed() {
    for (modules, warnings) in [("*", 1), ("vectorset", 0)] {
        let master = Server::start(options().flag("replica-modules", modules));
        run(&mut master.connect(), &["VADD v VALUES 1 1 x"]);
        let _redis = replica_of(&master, Options::new(Program::Redis8));
        run(&mut master.connect(), &["COTERIE.WAITREPLICAS 1 0"]);
        assert_eq!(
            master
                .log_tail()
                .matches("unless it has the vectorset module")
                .count(),
            warnings
        );
    }
}

#[test]
fn an_export_for_no_exact_version_heeds_replica_version() {
    let (server, folder) = (Server::start(options()), tempfile::tempdir().unwrap());
    let file = folder.path().join("dump.rdb");
    let export = |flags: &[&str]| {
        ctl(
            &[&["export", file.to_str().unwrap()], flags].concat(),
            server.port(),
        )
    };
    run(&mut server.connect(), &["TS.ADD s 1 nan"]);
    assert_says(export(&["--for", "8"]), 0, &["needs Redis 8.6", "exits"]);
    run(&mut server.connect(), &["CONFIG SET replica-version 8.4.1"]);
    assert_says(export(&[]), 1, &["replica-version"]);
    assert_says(export(&["--for", "8"]), 1, &["replica-version"]);
    assert_says(export(&["--for", "8.8"]), 0, &["Wrote"]);
}
