//! `COTERIE.NODE RESTART` keeps what is in memory only, and is refused if the node would not come back.

use std::fs;
use std::net::TcpListener;

use coterie_harness::process::Process;
use coterie_harness::{Authority, Connection, free_port, wait_until};

const RESTART: &str = "COTERIE.NODE RESTART FORCE";
const OPEN: &str = "user default on nopass ~* &* +@all\n";

/// Starts a server with the files `conf` and `users`.
fn start(flags: &str, conf: &str, users: &str) -> (Process, Connection) {
    let words = format!("conf --port {{port}} --threads 1 --log-segment-size 1mb {flags}");
    let process = Process::start(&words, &[("conf", conf), ("users", users)], "");
    let client = process.connect().expect("it answers");
    (process, client)
}

fn write(process: &Process, name: &str, text: &str) {
    fs::write(process.directory.path().join(name), text).expect("a file");
}

/// Restarts the server, and replaces the connection by a new one.
fn restart(process: &Process, client: &mut Connection) {
    let starts = || process.log().matches("data directory recovered").count();
    let before = starts();
    // The node may close the connection before it has sent the reply.
    if let Ok(reply) = client.try_run(RESTART) {
        assert!(reply.is_ok(), "{reply}");
    }
    wait_until("it is back", || {
        starts() > before && process.connect().is_some()
    });
    *client = process.connect().expect("it answers");
}

fn get(client: &mut Connection, name: &str) -> String {
    client.call(&["CONFIG", "GET", name]).items()[1].text()
}

#[test]
fn users_settings_and_scripts_outlast_restarts() {
    let (process, mut client) = start("", "user gone on nopass +@all\n", "");
    client.expect_ok("ACL SETUSER app on >word ~a* +@read -get (+set ~b*)");
    client.run("ACL DELUSER gone");
    client.expect_ok("CONFIG SET requirepass hidden durability always");
    let script = client.run("SCRIPT LOAD 'return 7'").text();
    let users = client.run("ACL LIST");
    for _ in 0..2 {
        restart(&process, &mut client);
        assert!(client.run("GET a").is_error("NOAUTH"));
        client.expect_ok("AUTH hidden");
        assert_eq!(client.run("ACL LIST"), users);
        assert_eq!(get(&mut client, "durability"), "always");
        assert_eq!(client.call(&["EVALSHA", &script, "0"]).integer(), Some(7));
    }
    let log = process.log();
    assert!(
        log.contains("shutdown or crash: setting 'requirepass'") && !log.contains("hidden"),
        "{log}"
    );
}

#[test]
fn a_removed_password_stays_removed() {
    let (process, mut client) = start("--requirepass first", "", "");
    client.expect_ok("AUTH first");
    assert!(client.call(&["CONFIG", "SET", "requirepass", ""]).is_ok());
    restart(&process, &mut client);
    client.expect_ok("SET key value");
    let log = process.log();
    assert!(
        !log.contains("cluster-wide configuration overrides"),
        "{log}"
    );
}

#[test]
fn edits_of_the_settings_apply_and_rewrites_undo_nothing() {
    let (process, mut client) = start("--requirepass first", "hz 10\n", "");
    client.expect_ok("AUTH first");
    client.expect_ok("CONFIG SET requirepass second hz 20 timeout 500");
    client.expect_ok("CONFIG REWRITE");
    client.expect_ok("CONFIG SET timeout 0 slowlog-max-len 1");
    write(
        &process,
        "conf",
        &(process.read("conf") + "hz 10\nslowlog-max-len 2\n"),
    );
    restart(&process, &mut client);
    client.expect_ok("AUTH second");
    let values = ["hz", "timeout", "slowlog-max-len"].map(|name| get(&mut client, name));
    assert_eq!(values, ["10", "0", "2"]);
    assert!(
        process
            .log()
            .contains("made at run time: setting 'slowlog-max-len'")
    );
}

#[test]
fn edits_of_the_users_apply_but_remove_no_unsaved_password() {
    let (process, mut client) = start("--aclfile users", "", OPEN);
    client.expect_ok("ACL SETUSER deleted on nopass");
    client.expect_ok("ACL SETUSER renamed on nopass");
    client.expect_ok("ACL SAVE");
    client.run("ACL DELUSER deleted");
    client.expect_ok("CONFIG SET requirepass hidden");
    let edited = process.read("users").replace("renamed", "new");
    write(&process, "users", &edited.replace("+@all", "+@all -keys"));
    restart(&process, &mut client);
    assert!(client.run("PING").is_error("NOAUTH"));
    client.expect_ok("AUTH hidden");
    assert!(client.run("KEYS *").is_error("NOPERM"));
    let users = client.run("ACL USERS").items();
    assert_eq!(
        Vec::from_iter(users.iter().map(|it| it.text())),
        ["default", "new"]
    );
}

#[test]
fn certificates_that_a_command_has_named_are_checked_and_kept() {
    let authority = Authority::new("ca");
    let [old, new] = ["old", "new"].map(|name| authority.issue(name));
    let conf = old.flags().map(|(name, path)| format!("{name} {path}\n"));
    let (process, mut client) = start(&format!("--tls-port {}", free_port()), &conf.concat(), "");
    fs::write(old.flags()[0].1, "").expect("a file");
    let refusal = client.run(RESTART).text();
    assert!(refusal.contains("tls-cert-file"), "{refusal}");
    let pairs = new.flags().map(|(name, path)| format!(" {name} {path}"));
    client.expect_ok(&format!("CONFIG SET{}", pairs.concat()));
    restart(&process, &mut client);
    assert_eq!(get(&mut client, "tls-cert-file"), new.flags()[0].1);
}

#[test]
fn it_is_refused_if_the_start_would_fail() {
    let flags = format!("--cluster-port {}", free_port());
    let (process, mut client) = start(&flags, "", "user app on +@raed\n");
    client.expect_ok("SELECT 9");
    client.expect_ok("SET key value");
    let taken = free_port();
    let _listener = TcpListener::bind(("127.0.0.1", taken)).expect("a free port");
    let pipe = process.directory.path().join("pipe");
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("a pipe");
    for (line, reason) in [
        ("aclfile = 'users'", "+@raed"),
        ("aclfile = 'missing'", "No such file"),
        ("aclfile = 'pipe'", "is a pipe"),
        ("user app on +gte", "+gte"),
        ("rename-command FLUSHAL ''", "no command 'FLUSHAL'"),
        ("cluster-secret-file missing", "cluster-secret-file"),
        ("logfile = 'users/log'", "log file"),
        ("unixsocket missing/socket", "can't listen"),
        (&format!("http-port {taken}"), "in use"),
        (&format!("http-port {}", process.port), "twice"),
        (
            &format!("join 127.0.0.1:{taken}"),
            "must join with an empty one",
        ),
        ("dir dta", "not the data directory"),
        ("partitions 16", "created with 256"),
        ("databases 9", "keys in database 9"),
    ] {
        write(&process, "conf", line);
        let refusal = client.run(RESTART);
        let is_refused = refusal.is_error("ERR The node would not start again");
        assert!(
            is_refused && refusal.text().contains(reason),
            "{line}: {refusal}"
        );
    }
    let valid = format!(
        "databases 10\nunixsocket socket\nhttp-port {}\n",
        free_port()
    );
    write(&process, "conf", &valid);
    restart(&process, &mut client);
    assert_eq!(get(&mut client, "databases"), "10");
}
