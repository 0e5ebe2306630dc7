//! Backups and restores that are damaged, interrupted, out of space or not allowed.

use std::fs;
use std::io::{self, Read};
use std::net::{TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use coterie_harness::{Cluster, Server, wait_until};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::data::{LIBRARY, digest, moment, run};
use super::tool::{Backup, assert_fails, number, options, server};

const MARK: &str = "coterie:unfinished-restore";

/// Returns a server with about 400 kB of keys.
fn filled() -> Server {
    let server = server();
    run(&mut server.connect(), &["DEBUG POPULATE 10000 key 20"]);
    server
}

fn assert_is_copied(backup: &Backup, original: &Server) {
    assert_eq!(
        digest(&mut backup.restored("restore").connect()),
        digest(&mut original.connect())
    );
}

/// Runs a command through a relay that passes only 100 kB each way on a connection. Does something while it hangs, and kills it.
fn interrupt(backup: &Backup, line: &str, port: u16, meanwhile: impl FnOnce()) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let mut command = backup.command(line, listener.local_addr().expect("an address").port());
    let mut child = command
        .stderr(Stdio::null())
        .spawn()
        .expect("coterie-ctl runs");
    let (hangs, mut sockets) = (Arc::new(AtomicBool::new(false)), Vec::new());
    wait_until("the relay has stopped", || {
        if let Ok((near, _)) = listener.accept() {
            let far = TcpStream::connect(("127.0.0.1", port)).expect("the server");
            for (from, to) in [(&near, &far), (&far, &near)] {
                let [from, mut to] = [from, to].map(|it| it.try_clone().expect("a socket"));
                to.set_nodelay(true).expect("a socket");
                let hangs = hangs.clone();
                std::thread::spawn(move || {
                    let passed = io::copy(&mut from.take(100_000), &mut to);
                    hangs.fetch_or(passed.is_ok_and(|it| it == 100_000), SeqCst);
                });
            }
            sockets.push((near, far));
        }
        hangs.load(SeqCst)
    });
    meanwhile();
    child.kill().expect("a process");
    child.wait().expect("its end");
}

#[test]
fn damage_is_named_before_anything_is_written() {
    let (original, target, backup) = (filled(), server(), Backup::new());
    backup.run("backup", original.port());
    run(&mut original.connect(), &["SET later 1"]);
    backup.run("backup", original.port());
    for name in [
        "000001/partition-00009",
        "000001/MANIFEST",
        "000002/MANIFEST",
        "000002/functions",
        "000002/users",
        "000002/metadata",
    ] {
        let (path, sound) = (
            backup.path(name),
            fs::read(backup.path(name)).expect("a file"),
        );
        let mut flipped = sound.clone();
        flipped[sound.len() / 2] ^= 1;
        for damaged in [Some(&flipped[..]), Some(&sound[..sound.len() / 2]), None] {
            damaged
                .map_or_else(|| fs::remove_file(&path), |it| fs::write(&path, it))
                .expect("a file");
            let words = format!("the backup is damaged: {}", path.display());
            backup.refuses("backup --verify", 0, &words);
            backup.refuses("restore", target.port(), &words);
        }
        fs::write(&path, sound).expect("a file");
    }
    assert_eq!(target.connect().run("DBSIZE").integer(), Some(0));
    assert_is_copied(&backup, &original);

    let other = Backup::new();
    other.run("backup", original.port());
    fs::remove_dir_all(backup.path("000001")).expect("a generation");
    fs::rename(other.path("000001"), backup.path("000001")).expect("a generation");
    backup.refuses("restore", target.port(), "belongs to another backup");
    backup.refuses("backup --list", 0, "generation 2: it needs generation 1");
    backup.refuses("backup", original.port(), "With --full");
    backup.run("backup --full", original.port());
    assert_is_copied(&backup, &original);
}

#[test]
fn an_interrupted_backup_is_no_generation() {
    let (original, backup) = (filled(), Backup::new());
    interrupt(&backup, "backup", original.port(), || {
        wait_until("it has begun to write", || {
            backup.path("coterie-unfinished/partition-00000").exists()
        });
        backup.refuses("backup", original.port(), "in use")
    });
    assert!(backup.path("coterie-unfinished/partition-00000").exists());
    backup.refuses("backup --list", 0, "has no finished backup");
    backup.refuses("restore", original.port(), "has no finished backup");
    assert_eq!(
        number(&backup.run("backup", original.port()), "generation"),
        1
    );
    assert_is_copied(&backup, &original);
}

#[test]
fn other_files_in_the_directory_are_left_alone() {
    let (original, backup) = (server(), Backup::new());
    fs::create_dir(backup.path("unfinished")).expect("a folder");
    let paths = ["unfinished/novel", "LOCK"].map(|name| backup.path(name));
    for path in &paths {
        fs::write(path, "mine").expect("a file");
    }
    backup.run("backup", original.port());
    for path in &paths {
        assert_eq!(fs::read(path).expect("a file"), b"mine");
    }
}

#[test]
fn a_full_target_leaves_the_backup_as_it_was() {
    let (original, backup) = (filled(), Backup::new());
    let first = backup.run("backup", original.port());
    run(&mut original.connect(), &["DEBUG POPULATE 10000 more 20"]);
    let unlimited = backup.command("backup", original.port());
    let mut command = coterie_harness::command("sh");
    command.args(["-c", r#"ulimit -f 2 && exec "$@""#, "sh"]);
    command
        .arg(unlimited.get_program())
        .args(unlimited.get_args());
    let text = assert_fails(&command.output().expect("a shell"), "Nothing was added");
    assert!(
        text.contains("File too large") && !backup.path("coterie-unfinished").exists(),
        "{text}"
    );
    assert_eq!(
        backup.run("backup --verify", 0)["generations"],
        serde_json::json!([first])
    );
    assert_eq!(number(&backup.run("backup", original.port()), "bases"), 0);
    assert_is_copied(&backup, &original);
}

#[test]
fn an_interrupted_restore_shows_and_goes_on() {
    let (original, target, backup) = (filled(), server(), Backup::new());
    let (port, client) = (target.port(), &mut target.connect());
    for _ in 0..2 {
        backup.run("backup", original.port());
    }
    interrupt(&backup, "restore", port, || {});
    assert_eq!(client.call(&["EXISTS", MARK]).integer(), Some(1));
    let doctor = Cluster::ctl_command()
        .args(["doctor", "--json", "-a", &format!("127.0.0.1:{port}")])
        .output();
    assert!(
        String::from_utf8_lossy(&doctor.expect("a report").stdout).contains("unfinished-restore")
    );
    Backup::new().refuses("backup", port, "a restore is not finished");
    backup.refuses("restore --generation 1", port, "part of another restore");

    run(client, &["COTERIE.BACKUP LOADING OFF", "SET stranger 1"]);
    backup.refuses("restore", port, "differs from the backup");
    run(client, &["COTERIE.BACKUP LOADING OFF", "DEL stranger"]);
    assert_eq!(number(&backup.run("restore", port), "keys"), 10_000);
    assert_eq!(digest(client), digest(&mut original.connect()));
}

#[test]
fn clients_are_refused_until_a_restore_is_finished_or_undone() {
    let (original, mut target, backup) = (filled(), server(), Backup::new());
    backup.run("backup", original.port());
    let assert_is_loading = |target: &Server| {
        let client = &mut target.connect();
        let script = ["EVAL", "return redis.call('INCR', 'a')", "0"];
        assert!(client.call(&script).is_error("LOADING"));
        assert!(
            client
                .call(&["MSET", MARK, "1", "a", "1"])
                .is_error("LOADING")
        );
        for line in [
            "GET a",
            "SET a 1",
            "BLPOP a 0",
            "SCAN 0",
            "KEYS *",
            "SYNC",
            "FT.SEARCH a b",
        ] {
            assert!(client.run(line).is_error("LOADING A restore"), "{line}");
        }
        client.expect_ok("MULTI");
        assert!(client.run("INCR a").is_error("LOADING"));
        assert!(client.run("FLUSHALL").is_error("LOADING"));
        assert!(client.run("EXEC").is_error("EXECABORT"));
        assert!(
            client
                .run("INFO persistence")
                .text()
                .contains("\nloading:1")
        );
    };
    interrupt(&backup, "restore", target.port(), || {
        assert_is_loading(&target)
    });
    target.kill();
    target.restart();
    assert_is_loading(&target);
    run(&mut target.connect(), &["FLUSHALL", "SET a 1", "DEL a"]);

    interrupt(&backup, "restore", target.port(), || {});
    assert_is_loading(&target);
    backup.run("restore", target.port());
    run(&mut target.connect(), &["SET a 1"]);
}

#[test]
fn every_node_refuses_clients_until_a_flush_at_any_of_them() {
    let cluster = Cluster::start(crate::regions::setup(3));
    let is_unready = |node| {
        let info = cluster.client(node).run("CLUSTER INFO").text();
        info.contains("A restore or import has not finished.")
    };
    cluster.client(0).expect_ok("COTERIE.BACKUP LOADING ON");
    for node in 0..3 {
        for line in ["GET a", "SET a 1", "MGET a b c", "DBSIZE"] {
            assert!(cluster.client(node).run(line).is_error("LOADING"), "{line}");
        }
        assert!(is_unready(node));
    }
    let port = cluster.address(0).port();
    Backup::new().refuses("backup", port, "a restore is not finished");
    let doctor = Cluster::ctl_command()
        .args(["doctor", "--json", "-a", &format!("127.0.0.1:{port}")])
        .output();
    assert!(
        String::from_utf8_lossy(&doctor.expect("a report").stdout).contains("unfinished-restore")
    );
    cluster.client(1).expect_ok("FLUSHALL");
    (0..3).for_each(|node| cluster.client(node).expect_ok("SET a 1"));
    assert!(!(0..3).any(is_unready));
}

#[test]
fn two_clusters_that_share_a_backup_are_noticed() {
    let (first, second, target, backup) = (filled(), filled(), server(), Backup::new());
    backup.run("backup", first.port());
    backup.run("backup", second.port());
    let again = backup.command("backup", first.port()).output();
    let again = again.expect("coterie-ctl runs");
    assert_eq!(again.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&again.stderr).contains("two clusters take turns"));
    backup.refuses("restore", target.port(), "two clusters take turns");
    backup.run("restore --generation 3", target.port());
    // After a failback, the first cluster goes on alone.
    backup.run("backup", first.port());
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes)
        .iter()
        .map(|it| format!("{it:02x}"))
        .collect()
}

/// Rewrites the manifest of a backup's only generation with a format, and changes the entry of each partition.
pub(super) fn rewrite(backup: &Backup, format: u32, change: &dyn Fn(usize, &mut Value)) {
    let path = backup.path("000001/MANIFEST");
    let text = fs::read_to_string(&path).expect("a file");
    let mut manifest: Value = text.lines().next().expect("a line").parse().expect("JSON");
    manifest["format"] = format.into();
    (0..16).for_each(|id| change(id, &mut manifest["parts"][id]));
    let json = manifest.to_string();
    fs::write(path, format!("{json}\n{}\n", sha256(json.as_bytes()))).expect("a file");
}

#[test]
fn an_uncompressed_backup_is_continued_and_a_newer_one_is_refused() {
    let (original, backup) = (server(), Backup::new());
    run(&mut original.connect(), &["DEBUG POPULATE 100"]);
    backup.run("backup", original.port());
    rewrite(&backup, 3, &|_, _| {});
    backup.refuses("backup", original.port(), "only a newer coterie-ctl");
    rewrite(&backup, 1, &|id, part| {
        let name = format!("000001/partition-{id:05}");
        let items = backup.items(&name);
        part["file"] = serde_json::json!({"bytes": items.len(), "sha256": sha256(&items)});
        fs::write(backup.path(&name), items).expect("a file");
    });
    run(&mut original.connect(), &["APPEND key:1 more"]);
    assert_eq!(number(&backup.run("backup", original.port()), "bases"), 0);
    assert_is_copied(&backup, &original);
}

#[test]
fn a_time_is_taken_from_a_generation_that_has_heard_all_replicas() {
    let (original, backup) = (server(), Backup::new());
    let until_ms = number(&backup.run("backup", original.port()), "until_ms");
    rewrite(&backup, 2, &|_, part| part["unheard"] = true.into());
    let restore = || {
        let target = server();
        let output = backup.output(&format!("restore --json --until {until_ms}"), target.port());
        let report = serde_json::from_slice(&output.stdout).expect("JSON");
        let numbers = ["generation", "unheard"].map(|name| number(&report, name));
        (numbers, output.status.code())
    };
    assert_eq!(restore(), ([1, 16], Some(3)));
    for _ in 0..2 {
        backup.run("backup", original.port());
    }
    assert_eq!(restore(), ([2, 0], Some(0)));
}

#[test]
fn a_time_during_a_restore_is_refused() {
    let (original, target, backup) = (server(), server(), Backup::new());
    let client = &mut original.connect();
    backup.run("backup", original.port());
    run(client, &[&format!("SET {MARK} other")]);
    let line = format!("restore --until {}", moment());
    run(client, &[&format!("DEL {MARK}")]);
    backup.run("backup", original.port());
    backup.refuses(&line, target.port(), "a restore was not finished");
    backup.run("restore", target.port());
}

#[test]
fn a_target_must_be_empty_and_large_enough() {
    let (original, backup) = (filled(), Backup::new());
    run(&mut original.connect(), &["SELECT 5", "SET key value"]);
    backup.run("backup", original.port());
    let few = Server::start(options().flag("databases", "5"));
    backup.refuses("restore", few.port(), "the target has only 5 databases");

    let target = server();
    let (port, client) = (target.port(), &mut target.connect());
    run(client, &["SELECT 9", "SET key value"]);
    backup.refuses("restore", port, "the target has keys");
    run(client, &["FLUSHALL"]);
    client.call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.refuses("restore", port, "the target has function libraries");
    run(client, &["FUNCTION FLUSH", "CONFIG SET maxmemory 1"]);
    backup.refuses("restore", port, "OOM");
}

#[test]
fn a_backup_needs_the_rights_of_an_administrator() {
    let (server, backup) = (server(), Backup::new());
    let client = &mut server.connect();
    run(client, &["CONFIG SET requirepass hidden"]);
    let wrong = backup.output("backup --password guessed", server.port());
    assert!(!assert_fails(&wrong, "WRONGPASS").contains("guessed"));
    backup.run("backup --password hidden", server.port());
    run(client, &["AUTH hidden", "ACL SETUSER default -@admin"]);
    backup.refuses("backup --password hidden", server.port(), "NOPERM");
    for words in [
        "BASE 0",
        "SNAPSHOT 0",
        "LOG 0 0 0",
        "READ",
        "CUT",
        "DIGEST 0",
        "DONE 1",
        "METADATA 0",
        "HEADROOM 1",
    ] {
        assert!(
            client
                .run(&format!("COTERIE.BACKUP {words}"))
                .is_error("NOPERM"),
            "{words}"
        );
    }
}
