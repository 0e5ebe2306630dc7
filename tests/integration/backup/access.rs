//! Named users of `coterie-ctl`, the permissions that copies need, and users and policies in a backup.

use std::process::Output;

use coterie_harness::{Cluster, Connection, Link, Options, Protocol, Server, Setup};
use serde_json::{Value, json};

use super::data::{LIBRARY, digest, run};
use super::tool::{Backup, assert_fails, options};

fn small() -> Options {
    options().flag("partitions", "2")
}

/// Runs a command line in the folder of a backup.
fn ctl(backup: &Backup, line: &str, port: u16) -> Output {
    let mut command = Cluster::ctl_command();
    command.current_dir(backup.path("")).args(line.split(' '));
    command.args(["--address", &format!("127.0.0.1:{port}")]);
    command.output().expect("coterie-ctl runs")
}

/// Returns the rules that the manual names for a command.
fn documented_rules(command: &str) -> String {
    let page = include_str!("../../../docs/guides/backup.md");
    let (_, table) = page.split_once("## Permissions").expect("the section");
    let (_, row) = table
        .split_once(&format!("| `{command}` | `"))
        .expect("the row");
    row[..row.find('`').expect("its end")].replace('\\', "")
}

fn users(client: &mut Connection) -> Vec<String> {
    client
        .run("ACL LIST")
        .items()
        .iter()
        .map(|it| it.text())
        .collect()
}

/// Backs up a server with users and policies. Returns the lines of the users.
fn backup_with_users(backup: &Backup) -> Vec<String> {
    let original = Server::start(small());
    let client = &mut original.connect();
    run(
        client,
        &[
            "MSET a 1 b 2",
            "COTERIE.POLICY SET DEFAULT replicas 1",
            "COTERIE.POLICY SET 1 replicas 2 consistency available",
            "COTERIE.POLICY SET 2 durability always",
            "ACL SETUSER app on >secret ~app:* &news +@read (%W~log:* +rpush)",
            "ACL SETUSER guest on nopass +ping",
            "ACL SETUSER ops on >old ~* +@all",
            "ACL SETUSER default off",
        ],
    );
    assert_eq!(
        backup.run("backup --user ops --password old", original.port())["has_users"],
        true
    );
    users(client)
}

#[test]
fn an_open_target_gets_the_default_user_of_the_backup() {
    for (rules, refusal) in [(">secret", "NOAUTH"), ("-get", "NOPERM")] {
        let (original, backup) = (Server::start(small()), Backup::new());
        let change = format!("ACL SETUSER default {rules}");
        run(
            &mut original.connect(),
            &["SET a 1", "ACL SETUSER ops on >old ~* +@all", &change],
        );
        backup.run("backup --user ops --password old", original.port());
        // Without an aclfile, its next start would open it again.
        let target = Server::start(small());
        let report = backup.report("restore", target.port(), 3);
        assert_eq!(report["users"]["unsaved"], true);
        let mut client = Connection::open(target.port(), Protocol::Resp2).expect("a connection");
        assert!(client.run("GET a").is_error(refusal));
    }
}

#[test]
fn roles_are_restored_before_their_users_and_give_them_no_more_than_they_had() {
    let (original, target) = (Server::start(small()), Server::start(small()));
    let (backup, saved) = (Backup::new(), &mut original.connect());
    run(
        saved,
        &[
            "ACL SETROLE app ~app:* +get",
            "ACL SETROLE shared +ping",
            "ACL SETUSER app on >secret role=app",
            "ACL SETUSER guest on >secret role=shared",
            "ACL SETUSER plain on >secret",
        ],
    );
    backup.run("backup", original.port());
    let client = &mut target.connect();
    run(
        client,
        &[
            "ACL SETROLE shared ~* +@all db=1",
            "ACL SETUSER plain role=shared",
        ],
    );
    // The target has no file to save them to.
    let report = backup.report("restore", target.port(), 3);
    assert_eq!(report["users"]["restored"], json!(["app", "app"]));
    assert_eq!(
        report["users"]["skipped"],
        json!(["shared", "guest", "plain"])
    );
    backup.report("restore --users all", target.port(), 3);
    assert_eq!(users(client), users(saved));
}

#[test]
fn an_export_for_an_older_server_tells_what_it_drops() {
    let (server, folder) = (Server::start(small()), Backup::new());
    run(
        &mut server.connect(),
        &["HSETEX h EX 9000 FIELDS 1 a 1", "XADD s IDMP p m * a b"],
    );
    for (flags, drops) in [
        ("", [false, false]),
        (" --for 7", [true, true]),
        (" --for 8.4", [false, true]),
        (" --for valkey9", [false, true]),
        (" --for 8.6", [false, false]),
    ] {
        let output = ctl(&folder, &format!("export e.rdb{flags}"), server.port());
        let said = format!("{output:?}");
        assert!(output.status.success(), "{said}");
        let words = ["without their expiry", "lack their idempotency records"];
        assert_eq!(words.map(|it| said.contains(it)), drops, "{said}");
    }
}

#[test]
fn the_documented_permissions_suffice() {
    let backup = Backup::new();
    let aclfile = backup.path("aclfile");
    std::fs::write(&aclfile, "").expect("a file");
    let original = Server::start(small());
    let target = Server::start(small().flag("aclfile", &aclfile.to_string_lossy()));
    run(
        &mut original.connect(),
        &[
            "COTERIE.POLICY SET 1 durability always",
            "CONFIG SET maxmemory-samples 7",
            "SELECT 1",
            "MSET a 1 b 2",
        ],
    );
    original.connect().call(&["FUNCTION", "LOAD", LIBRARY]);
    for (name, path, server) in [
        ("backup", "b", &original),
        ("restore", "b", &target),
        ("export", "e.rdb", &original),
        ("import", "e.rdb", &target),
    ] {
        let (client, rules) = (&mut server.connect(), documented_rules(name));
        run(&mut target.connect(), &["FLUSHALL", "FUNCTION FLUSH"]);
        run(client, &[&format!("ACL SETUSER {name} on >pw {rules}")]);
        let output = ctl(
            &backup,
            &format!("{name} {path} --user {name} --password pw"),
            server.port(),
        );
        assert!(output.status.success(), "{name}: {output:?}");
        assert!(client.run("ACL LOG").items().is_empty(), "{name}");
        assert_eq!(digest(client), digest(&mut original.connect()));
    }
    assert!(
        std::fs::read_to_string(aclfile)
            .expect("a file")
            .contains("user backup on")
    );
    for (rules, has_users) in [("on nopass ~* +@admin +function", true), ("-acl", false)] {
        run(
            &mut original.connect(),
            &[&format!("ACL SETUSER admin {rules}")],
        );
        let code = if has_users { 0 } else { 3 };
        let report = backup.report("backup --user admin", original.port(), code);
        assert_eq!(report["has_users"], has_users);
        let client = &mut original.connect();
        client.expect_ok("AUTH admin any");
        let history = client.run("COTERIE.BACKUP METADATA 0").items()[1].text();
        assert_eq!(history.contains("user backup on"), has_users);
    }
}

#[test]
fn only_a_user_who_writes_all_keys_gets_headroom() {
    let server = Server::start(small());
    for (keys, is_denied) in [("%R~*", true), ("%R~* ~app:*", true), ("~*", false)] {
        let user = format!("ACL SETUSER app reset on nopass +coterie.backup {keys}");
        let client = &mut server.connect();
        run(client, &[&user, "AUTH app any"]);
        assert_eq!(
            client.run("COTERIE.BACKUP HEADROOM 1").is_error("NOPERM"),
            is_denied,
            "{keys}"
        );
    }
}

#[test]
fn copies_keep_to_key_patterns() {
    let (server, backup) = (Server::start(small()), Backup::new());
    let (port, admin) = (server.port(), &mut server.connect());
    backup.run("backup", port);
    for keys in ["~app:*", "%W~*", "~app:* (~* +get)", "resetkeys"] {
        run(
            admin,
            &[
                "ACL LOG RESET",
                &format!("ACL SETUSER app reset on nopass +@all {keys}"),
            ],
        );
        for line in ["backup .", "restore .", "export e.rdb"] {
            assert_fails(
                &ctl(&backup, &format!("{line} --user app"), port),
                "all keys",
            );
        }
        assert!(!admin.run("ACL LOG").items().is_empty());
        let client = &mut server.connect();
        run(client, &["AUTH app any"]);
        for words in ["BASE 0", "LOG 0 0 11", "READ", "METADATA 0"] {
            assert!(
                client
                    .run(&format!("COTERIE.BACKUP {words}"))
                    .is_error("NOPERM"),
                "{keys}: {words}"
            );
        }
        let filtered = &mut server.connect();
        run(
            filtered,
            &[
                "AUTH app any",
                "REPLCONF rdb-only 1 rdb-filter-only functions",
            ],
        );
        assert!(filtered.run("PSYNC ? -1").is_error("NOPERM"), "{keys}");
        let reply = client.run("PSYNC ? -1");
        assert_eq!(
            reply.is_error("NOPERM"),
            keys != "resetkeys",
            "{keys}: {reply}"
        );
    }
    assert!(!backup.path("000002").exists() && !backup.path("e.rdb").exists());
}

#[test]
fn a_target_keeps_its_own_users_and_policies() {
    let (backup, target) = (Backup::new(), Server::start(small()));
    let (saved, client) = (backup_with_users(&backup), &mut target.connect());
    run(
        client,
        &[
            "COTERIE.POLICY SET 2 durability os",
            "ACL SETUSER ops on >new ~* +@all",
            "CONFIG SET requirepass own",
        ],
    );
    let own = users(client);
    let report = backup.run(
        "restore --password own --users none --no-policies",
        target.port(),
    );
    assert_eq!(report["policies"]["restored"], json!([]));
    assert_eq!(users(client), own);

    run(client, &["FLUSHALL"]);
    let report = backup.report("restore --password own", target.port(), 3);
    assert_eq!(
        report["users"]["skipped"],
        json!(["default", "guest", "ops"])
    );
    assert_eq!(users(client), [&saved[..1], &own].concat());
    assert_eq!(
        report["policies"],
        json!({"restored": ["default", "1"], "skipped": ["2"], "refused": []})
    );

    run(
        client,
        &[
            "FLUSHALL",
            "ACL DELUSER app",
            "ACL SETUSER ops -acl|setuser",
        ],
    );
    let output = backup.output("restore --user ops --password new --json", target.port());
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(
        (output.status.code(), &report["users"]["refused"]),
        (Some(3), &json!(["app"]))
    );
    assert_eq!(client.run("DBSIZE").integer(), Some(2));
}

#[test]
fn a_cluster_gets_all_users_back_and_is_operated_by_one() {
    let backup = Backup::new();
    let saved = backup_with_users(&backup);
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).flag("partitions", "2"));
    let (port, other) = (cluster.address(0).port(), &mut cluster.client(1));
    backup.run("restore --users all", port);
    assert_eq!(users(other), saved);
    let policy = other.run("COTERIE.POLICY GET 2").items();
    assert!(policy.iter().any(|it| it.text() == "always"));

    backup.refuses("backup", port, "NOAUTH");
    backup.refuses("backup --user ops --password new", port, "WRONGPASS");
    let source = Server::start(small());
    run(&mut source.connect(), &["MSET a 1 b 2"]);
    let compare = format!("compare 127.0.0.1:{}", source.port());
    for line in ["cluster nodes", "clients", "backup other", &compare] {
        let output = ctl(&backup, &format!("{line} --user ops --password old"), port);
        assert!(output.status.success(), "{line}: {output:?}");
    }
}
