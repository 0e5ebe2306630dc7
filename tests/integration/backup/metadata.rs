//! A point in time has the indexes, functions, users, policies and settings of that time.

use coterie_harness::visible::Snapshot;
use coterie_harness::{Cluster, Link, Setup};
use serde_json::json;

use super::data::{LIBRARY, moment, run};
use super::tool::{Backup, server, small_server};

#[test]
fn each_change_between_two_backups_has_its_time() {
    let (mut original, backup) = (small_server(), Backup::new());
    backup.run("backup", original.port());
    let client = &mut original.connect();
    let states = [
        "FT.CREATE products SCHEMA price NUMERIC",
        &format!("FUNCTION LOAD {LIBRARY:?}"),
        "ACL SETUSER app on >secret +get",
        "ACL DELUSER app",
        "CONFIG SET maxmemory-samples 7",
        "COTERIE.POLICY SET 5 durability always",
    ]
    .map(|line| {
        run(client, &[line]);
        // The target has no aclfile for a user.
        let code = if line.starts_with("ACL SETUSER") {
            3
        } else {
            0
        };
        (Snapshot::take(client), moment(), code)
    });
    run(
        client,
        &[
            "FLUSHALL",
            "FUNCTION FLUSH",
            "COTERIE.POLICY SET 5 durability os",
        ],
    );
    original.terminate();
    original.restart();
    backup.run("backup", original.port());
    for (seen, time_ms, code) in states {
        let target = server();
        backup.report(&format!("restore --until {time_ms}"), target.port(), code);
        seen.assert_seen_by(&mut target.connect());
    }
}

#[test]
fn a_node_that_was_away_does_not_hide_a_change() {
    let (mut cluster, backup) = (
        Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "1")),
        Backup::new(),
    );
    let leader = cluster.only_leader();
    let (away, client) = ((leader + 1) % 3, &mut cluster.client(leader));
    backup.run("backup", cluster.address(away).port());
    cluster.terminate(away);
    run(client, &["ACL SETUSER brief on >secret"]);
    let line = format!("restore --until {}", moment());
    run(client, &["ACL DELUSER brief"]);
    cluster.restart(away);
    backup.run("backup", cluster.address(away).port());
    assert_eq!(
        backup.report(&line, small_server().port(), 3)["users"]["restored"],
        json!(["brief"])
    );
}

#[test]
fn a_time_without_a_history_gets_the_earlier_metadata_and_a_warning() {
    let (mut original, target, backup) = (small_server(), small_server(), Backup::new());
    original.connect().call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.run("backup", original.port());
    let line = format!("restore --until {}", moment());
    run(&mut original.connect(), &["FUNCTION FLUSH"]);
    original.kill();
    std::fs::write(original.dir().join("metadata-history"), "is damaged").expect("a file");
    original.restart();
    backup.run("backup", original.port());
    backup.warns(
        &line,
        target.port(),
        "changes since generation 1 may be missing",
    );
    assert_eq!(target.connect().run("FCALL answer 0").integer(), Some(42));
}

#[test]
fn a_target_keeps_its_own_settings_and_gets_no_password_as_one() {
    let (original, target, backup) = (small_server(), small_server(), Backup::new());
    run(
        &mut original.connect(),
        &["CONFIG SET maxmemory-samples 7 lfu-decay-time 7 hz 7 requirepass hidden"],
    );
    run(&mut target.connect(), &["CONFIG SET maxmemory-samples 9"]);
    backup.run("backup --password hidden", original.port());
    backup.run("restore --no-settings --users none", target.port());
    assert_eq!(
        backup.run("restore --users none", target.port())["settings"],
        json!({"restored": ["lfu-decay-time"], "skipped": ["maxmemory-samples"], "refused": []})
    );
}

#[test]
fn what_only_the_target_has_is_named() {
    let (server, backup) = (small_server(), Backup::new());
    backup.run("backup", server.port());
    run(
        &mut server.connect(),
        &[
            "CONFIG SET lfu-decay-time 7",
            "ACL SETUSER later",
            "COTERIE.POLICY SET 5 durability always",
        ],
    );
    let said = backup.remarks("restore --users all", server.port());
    for name in ["setting lfu-decay-time", "user later", "database 5"] {
        assert!(said.contains(name), "no {name}: {said}");
    }
}

#[test]
fn a_backup_without_users_or_settings_says_so() {
    let server = small_server();
    let (port, client) = (server.port(), &mut server.connect());
    for (denied, words, option, code) in [
        ("acl|list", "has no users", "--users none", 3),
        (
            "coterie.backup|metadata",
            "has no settings",
            "--no-settings",
            0,
        ),
    ] {
        let backup = Backup::new();
        run(
            client,
            &[&format!("ACL SETUSER ops on nopass ~* +@all -{denied}")],
        );
        let report = backup.report("backup --user ops", port, code);
        let until = format!("restore --until {}", report["until_ms"]);
        let output = backup.output("restore", port);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(words));
        backup.warns(&until, port, words);
        backup.run(&format!("{until} {option}"), port);
    }
}
