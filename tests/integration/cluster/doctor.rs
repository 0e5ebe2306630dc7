//! `coterie-ctl doctor` finds what is wrong with real nodes, and nothing else.

use std::collections::BTreeSet;
use std::fs;

use coterie_harness::{Cluster, Link, Options, Program, Server, Setup, free_port, wait_until};
use serde_json::Value;

use super::reports::{column, report};

fn checks(report: &Value) -> BTreeSet<String> {
    let names = column(&report["findings"], "check").into_iter();
    names
        .filter_map(|it| Some(it.as_str()?.to_owned()))
        .collect()
}

/// Waits until the doctor, through the first node, ends with this code and has exactly these findings.
pub(super) fn diagnosis(cluster: &Cluster, code: i32, wanted: &[&str]) {
    let wanted: BTreeSet<String> = wanted.iter().map(|it| (*it).to_owned()).collect();
    cluster.eventually(|| match report(cluster, 0, "doctor") {
        (found, report) if found == code && checks(&report) == wanted => Ok(()),
        (found, report) => Err(format!("not {code} {wanted:?}, but {found} {report:#}")),
    });
}

fn set(cluster: &Cluster, node: usize, setting: &str) {
    let reply = cluster.client(node).run(&format!("CONFIG SET {setting}"));
    assert!(reply.is_ok(), "{reply}");
}

#[test]
fn nodes_that_fail_are_named_with_what_to_do() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    diagnosis(&cluster, 0, &["no-zones"]);
    let id = cluster.node_id(2);
    cluster.kill(2);
    diagnosis(&cluster, 3, &["no-zones", "node-down", "under-replicated"]);
    let text = String::from_utf8(cluster.ctl(0, &["doctor"]).stdout).expect("text");
    let down = format!("Node {} ({}) is down.", &id[..8], cluster.address(2));
    let remove = format!("coterie-ctl node remove {}\n", &id[..8]);
    assert!(text.contains(&down) && text.contains(&remove), "{text}");

    cluster.kill(1);
    let all = [
        "no-majority",
        "no-zones",
        "node-down",
        "unavailable",
        "under-replicated",
    ];
    diagnosis(&cluster, 2, &all);
    let text = String::from_utf8(cluster.ctl(0, &["doctor"]).stdout).expect("text");
    assert!(
        text.contains("coterie-ctl cluster recover") && !text.contains("node remove"),
        "{text}"
    );
}

#[test]
fn settings_are_compared_and_judged() {
    let mut cluster = Cluster::start(
        Setup::new(2, Link::Loopback)
            .flag("partitions", "16")
            .flag("zone", "north"),
    );
    diagnosis(&cluster, 3, &["one-zone", "too-few-nodes"]);
    cluster.set_policy("DEFAULT", "replicas 2");
    diagnosis(&cluster, 3, &["one-zone"]);
    let durability = ("durability".to_owned(), "always".to_owned());
    cluster.setup_mut().node_flags.insert(1, vec![durability]);
    cluster.terminate(1);
    cluster.restart(1);
    set(&cluster, 1, "protected-mode no");
    diagnosis(
        &cluster,
        3,
        &["one-zone", "settings", "node-settings", "no-password"],
    );
    let disabled = ("rename-command".to_owned(), "INFO \"\"".to_owned());
    cluster.setup_mut().node_flags.insert(1, vec![disabled]);
    cluster.kill(1);
    cluster.spawn_prepared(1);
    diagnosis(&cluster, 3, &["one-zone", "node-silent"]);
}

#[test]
fn a_move_that_waits_for_a_dead_node_is_stuck() {
    let mut cluster = Cluster::start(Setup::new(4, Link::Loopback).flag("partitions", "16"));
    let drain = format!("COTERIE.NODE DRAIN {}", cluster.node_id(2));
    cluster.kill(3);
    cluster.wait_until_seen_down(3);
    cluster.eventually(|| {
        let reply = cluster.client(0).run(&drain);
        reply.integer().map(drop).ok_or(reply.to_string())
    });
    cluster.eventually(|| match report(&cluster, 0, "doctor") {
        (3, report) if checks(&report).contains("stuck-moves") => Ok(()),
        (_, report) => Err(format!("{report:#}")),
    });
    cluster.restart(3);
    diagnosis(&cluster, 0, &["drained", "no-zones"]);
}

#[test]
fn commands_in_paths_are_noted() {
    let api = free_port().to_string();
    let server = Server::start(Options::new(Program::Subject).flag("api-port", &api));
    assert!(!examine(&server).1.contains("api-path-commands"));
    server
        .connect()
        .expect_ok("CONFIG SET api-path-commands yes");
    wait_for_words(&server, 0, "Set api-path-commands no");
}

#[test]
fn a_node_says_when_it_retains_too_little_for_the_next_backup() {
    let (server, backups) = (Server::subject(), tempfile::tempdir().unwrap());
    let mut client = server.connect();
    client.expect_ok("CONFIG SET backup-log-size 1mb");
    let back_up = || {
        let mut command = Cluster::ctl_command();
        command.arg("backup").arg(backups.path());
        command.args(["--address", &format!("127.0.0.1:{}", server.port())]);
        assert!(command.output().unwrap().status.success());
    };
    back_up();
    assert!(client.call(&["SET", "key", &"v".repeat(1_000_000)]).is_ok());
    wait_for_words(&server, 3, "raise backup-log-size");
    back_up();
    wait_for_words(&server, 0, "Nothing is wrong");
}

#[test]
fn a_removed_node_says_so() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "16"));
    let id = cluster.node_id(0);
    cluster.operate(1, &["node", "drain", &id]);
    cluster.operate(1, &["node", "remove", &id]);
    diagnosis(&cluster, 2, &["removed"]);
}

/// Runs the doctor on a single server. Returns its exit code and its text.
fn examine(server: &Server) -> (Option<i32>, String) {
    let address = format!("127.0.0.1:{}", server.port());
    let mut command = Cluster::ctl_command();
    let output = command.args(["doctor", "--address", &address]).output();
    let output = output.expect("coterie-ctl runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code(), text)
}

fn wait_for_words(server: &Server, code: i32, words: &str) {
    wait_until(words, || {
        let (found, text) = examine(server);
        found == Some(code) && text.contains(words)
    });
}

#[test]
fn limits_and_disks_of_a_single_server_are_checked() {
    let server = Server::subject();
    assert_eq!(examine(&server), (Some(0), "Nothing is wrong.\n".into()));
    let mut client = server.connect();
    client.expect_ok("SET lasting value");
    assert!(client.run("CONFIG SET maxmemory 1").is_ok());
    wait_for_words(&server, 2, "and refuses writes");
    client.expect_ok("CONFIG SET maxmemory-policy volatile-lru");
    wait_for_words(&server, 2, "eviction does not free enough");
    client.expect_ok("CONFIG SET maxmemory 1000000gb");
    wait_for_words(&server, 3, "may be killed for it");
    client.expect_ok("CLIENT PAUSE 900000 WRITE");
    wait_for_words(&server, 3, "CLIENT UNPAUSE");
    client.expect_ok("CLIENT UNPAUSE");
    assert!(client.run("CONFIG SET maxmemory 0 maxclients 2").is_ok());
    wait_for_words(&server, 3, "has 2 clients");
    assert!(client.run("CONFIG SET maxclients 100").is_ok());

    let obstacle = server.dir().join(format!("checkpoint-{:020}.ckpt.tmp", 1));
    fs::create_dir(&obstacle).expect("a folder where the checkpoint is to be");
    assert!(client.run("SAVE").is_error("ERR"));
    wait_for_words(&server, 3, "failed to write its last checkpoint");

    server.limit_files(Some(100_000));
    let value = "v".repeat(1 << 19);
    wait_until("the log is full", || {
        client.call(&["SET", "k", &value]).is_error("MISCONF")
    });
    wait_for_words(&server, 2, "can't write to its write-ahead log");
}

#[test]
fn commands_that_are_turned_off_leave_a_note() {
    let server = Server::subject();
    assert!(server.connect().run("ACL SETUSER default -config").is_ok());
    let (code, text) = examine(&server);
    assert!(
        code == Some(0) && text.contains("refuses CONFIG GET"),
        "{text}"
    );
}

#[test]
fn a_replica_whose_source_is_gone_fails() {
    let (source, replica) = (Server::subject(), Server::subject());
    replica
        .connect()
        .expect_ok(&format!("REPLICAOF 127.0.0.1 {}", source.port()));
    wait_for_words(&replica, 0, "Replication works.");
    drop(source);
    wait_for_words(&replica, 2, "Writes are refused, and reads are stale.");
}
