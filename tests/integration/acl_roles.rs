//! Valkey's ACL roles, and rules that name the newest commands.

use std::fs;

use coterie_harness::process::Process;
use coterie_harness::{Cluster, Connection, Link, Options, Program, Server, Setup, wait_until};

/// Checks lines of the form `command => reply`.
#[track_caller]
fn expect(client: &mut Connection, lines: &[&str]) {
    for line in lines {
        let (command, expected) = line.split_once(" => ").expect("a reply");
        let reply = client.run(command);
        let shown = match reply.is_error("") {
            true => reply.text(),
            false => reply.to_string(),
        };
        assert_eq!(shown, expected, "{command}");
    }
}

fn logged_in(mut client: Connection, name: &str) -> Connection {
    client.expect_ok(&format!("AUTH {name} any"));
    client
}

#[test]
fn roles_are_changed_and_shown_as_in_valkey() {
    let server = Server::subject();
    let admin = &mut server.connect();
    expect(
        admin,
        &[
            "ACL SETROLE reader ~app:* &news +@read +subscribe (+set ~log:*) => +OK",
            "ACL SETROLE alice => +OK",
            "ACL SETUSER alice on nopass ROLE=reader,alice,reader => +OK",
            r#"ACL ROLES => ["alice", "reader"]"#,
            r#"ACL USERS => ["alice", "default"]"#,
            r#"ACL GETROLE reader => ["commands", "-@all +@read +subscribe", "keys", "~app:*", "channels", "&news", "databases", "alldbs", "selectors", [["commands", "-@all +set", "keys", "~log:*", "channels", "", "databases", "alldbs"]], "users", ["alice"]]"#,
            "ACL GETROLE default => (nil)",
            r#"ACL LIST => ["role alice resetchannels -@all", "role reader ~app:* resetchannels &news -@all +@read +subscribe (~log:* resetchannels -@all +set)", "user alice on nopass sanitize-payload resetchannels -@all role=reader,alice", "user default on nopass sanitize-payload ~* &* +@all"]"#,
            "ACL DRYRUN alice SET log:1 x => +OK",
            "ACL DELROLE nosuch reader => -ERR Role 'reader' is assigned to one or more users. Remove it from them first.",
            "ACL SETROLE r on => -ERR Error in ACL SETROLE modifier 'on': Syntax error",
            "ACL SETROLE r role=reader => -ERR Error in ACL SETROLE modifier 'role=reader': Syntax error",
            "ACL SETROLE r (+get => -ERR Unmatched parenthesis in selector definition starting at '(+get'.",
            "ACL SETROLE a,b => -ERR Role names can't contain commas",
            "ACL SETUSER alice off role=r => -ERR Error in ACL SETUSER modifier 'role=r': The specified ACL role does not exist",
            "ACL SETUSER alice role=reader, => -ERR Error in ACL SETUSER modifier 'role=reader,': Syntax error",
            // No command for users reaches a role.
            r#"ACL DELUSER reader "role reader" => :0"#,
            r#"ACL GETUSER "role reader" => (nil)"#,
        ],
    );
    let described = admin.run("ACL GETUSER alice").to_string();
    assert!(described.ends_with(r#""roles", ["reader", "alice"]]"#));

    let [mut alice, mut listener] = [0; 2].map(|_| logged_in(server.connect(), "alice"));
    listener.run("SUBSCRIBE news");
    assert_eq!(alice.run("GET app:1").text(), "(nil)");
    // The commands of one selector don't get the keys of another.
    assert!(alice.run("SET app:1 x").is_error("NOPERM"));
    admin.expect_ok("ACL SETROLE reader -get");
    assert!(alice.run("GET app:1").is_error("NOPERM"));
    assert_eq!(admin.run("PUBLISH news x").integer(), Some(1));
    listener.read();
    admin.expect_ok("ACL SETROLE reader resetchannels");
    assert!(listener.is_closed());
    admin.expect_ok("ACL SETROLE alice ~* &* +@all");
    alice.expect_ok("SET other x");
    admin.expect_ok("ACL SETUSER alice resetroles");
    assert!(alice.run("SET other x").is_error("NOPERM"));
    expect(admin, &["ACL DELROLE alice reader nosuch => :2"]);
}

#[test]
fn roles_and_commands_that_this_server_lacks_are_loaded_and_saved() {
    let text = "user bob on nopass role=app\nrole app ~* +@all -@pathhash -phset -bless|set -backup -del\n\
        user eve on nopass ~* +@pathhash +phget +bless +acl|digest\n";
    let files = [("data/users.acl", text)];
    let process = Process::start(
        "--port {port} --dir data --aclfile data/users.acl",
        &files,
        "",
    );
    let connect = || process.connect().expect("it answers");
    let (mut admin, mut bob) = (connect(), logged_in(connect(), "bob"));
    bob.expect_ok("SET a 1");
    assert!(bob.run("DEL a").is_error("NOPERM"));
    let mut eve = logged_in(connect(), "eve");
    for line in ["GET a", "HGET a b", "ACL LIST"] {
        assert!(eve.run(line).is_error("NOPERM"), "{line}");
    }
    admin.expect_ok("ACL SAVE");
    let saved = process.read("data/users.acl");
    let role = "role app ~* resetchannels +@all -@pathhash -phset -bless|set -backup -del\n";
    assert!(saved.starts_with(role), "{saved}");
    admin.expect_ok("ACL SETROLE app -set");
    admin.expect_ok("ACL SETROLE unsaved");
    admin.expect_ok("ACL LOAD");
    bob.expect_ok("SET a 2");
    expect(&mut admin, &[r#"ACL ROLES => ["app"]"#]);
}

#[test]
fn a_configuration_file_has_roles() {
    let text = "port {port}\ndir data\nuser bob on nopass role=app\nrole app ~a +set\n";
    let process = Process::start("valkey.conf", &[("valkey.conf", text)], "");
    let connect = || process.connect().expect("it answers");
    logged_in(connect(), "bob").expect_ok("SET a 1");
    connect().expect_ok("ACL SETROLE later +get");
    connect().expect_ok("CONFIG REWRITE");
    let written = process.read("valkey.conf");
    for line in [
        "role app ~a resetchannels -@all +set\n",
        "role later resetchannels -@all +get\n",
        " role=app\n",
    ] {
        assert!(written.contains(line), "{written}");
    }
}

#[test]
fn a_cluster_gets_roles_once_its_upgrade_is_finalized() {
    let folder = tempfile::tempdir().unwrap();
    let (data, file) = (folder.path().join("data"), folder.path().join("users.acl"));
    fs::create_dir(&data).unwrap();
    fs::write(data.join("HOLD-UPGRADE"), "").unwrap();
    fs::write(&file, "role filed ~* +get\n").unwrap();
    let options = || Options::new(Program::Subject).flag("partitions", "2");
    let with_file = || options().dir(&data).flag("aclfile", file.to_str().unwrap());
    assert!(Server::try_start(with_file()).is_err());

    fs::write(&file, "").unwrap();
    let first = Server::start(with_file());
    let second = Server::start(options().flag("join", &format!("127.0.0.1:{}", first.port())));
    wait_until("only the operator's order is missing", || {
        let status = second.connect().run("COTERIE.UPGRADE STATUS");
        status.to_string().contains("The upgrade is held")
    });
    fs::write(&file, "role filed ~* +get\n").unwrap();
    let admin = &mut first.connect();
    let newer = [
        "ACL LOAD",
        "ACL SETROLE r",
        "ACL SETUSER u +acl|roles",
        "ACL SETUSER u (-phset)",
        "ACL SETUSER u +zmove|key",
        "ACL SETUSER u -@pathhash",
    ];
    for line in newer {
        let reply = admin.run(line);
        assert!(reply.text().contains("Finalize the upgrade"), "{reply}");
    }
    admin.expect_ok("MULTI");
    assert!(admin.run("EXEC NX a").text().contains("Finalize the"));
    admin.expect_ok("ACL SETUSER u resetroles +@all -acl -increx -delifeq -trimslots +select|1");
    admin.expect_ok("COTERIE.UPGRADE FINALIZE");
    for line in newer {
        admin.expect_ok(line);
    }
    expect(&mut second.connect(), &[r#"ACL ROLES => ["filed", "r"]"#]);
}

#[test]
fn a_role_holds_on_every_node_and_in_scripts() {
    let setup = Setup::new(2, Link::Loopback).flag("partitions", "2");
    let cluster = Cluster::start(setup.node_flag(0, "role", "app ~a &news +set +eval +subscribe"));
    // The other node's files lack the role.
    let mut admin = cluster.client(0);
    admin.expect_ok("ACL SETUSER bob on nopass role=app");
    let [mut bob, mut listener] = [0; 2].map(|_| logged_in(cluster.client(1), "bob"));
    listener.run("SUBSCRIBE news");
    bob.expect_ok("EVAL \"return redis.call('set', 'a', 1)\" 1 a");
    let denied = bob.run("EVAL \"return redis.call('get', 'a')\" 1 a");
    assert!(denied.text().contains("User bob has no"), "{denied}");
    assert!(cluster.client(1).run("ACL DELROLE app").is_error("ERR"));
    admin.expect_ok("ACL SETROLE app -set resetchannels");
    assert!(bob.run("SET a 2").is_error("NOPERM") && listener.is_closed());
    admin.expect_ok("COTERIE.CONFIG RESET ROLE app");
    bob.expect_ok("SET a 2");
}
