//! Encrypted backups.

use std::fs;

use coterie_harness::wait_until;
use rustix::process::{Pid, Signal, kill_process};

use super::data::{digest, moment, run};
use super::faults::sha256;
use super::tool::{Backup, number, small_server};

/// Keys whose bytes are all 1, and all 2.
const KEY: &str = "AGE-SECRET-KEY-1QYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZ9K4CN";
const OTHER_KEY: &str =
    "AGE-SECRET-KEY-1QGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQYQSZQGPQ0N3JDM";
/// Its bytes are all 3.
const POST_QUANTUM_KEY: &str =
    "AGE-SECRET-KEY-PQ-1QVPSXQCRQVPSXQCRQVPSXQCRQVPSXQCRQVPSXQCRQVPSXQCRQVPSS0GF43";

#[test]
fn an_encrypted_backup_is_read_and_continued_only_with_its_key() {
    let (original, target, backup) = (small_server(), small_server(), Backup::new());
    let (port, client) = (original.port(), &mut original.connect());
    let [key, other, empty] =
        [("key", KEY), ("other", OTHER_KEY), ("empty", "")].map(|(name, text)| {
            fs::write(backup.path(name), text).expect("a file");
            format!("--encryption-key {}", backup.path(name).display())
        });
    backup.run("backup", port);
    run(client, &["MSET a 1 b 2"]);
    assert_eq!(
        number(&backup.run(&format!("backup {key}"), port), "needs"),
        2
    );
    fs::remove_dir_all(backup.path("000001")).expect("a generation");
    run(client, &["SET c 3"]);
    let (before_mistake, time_ms) = (digest(client), moment());
    run(client, &["FLUSHALL"]);
    assert_eq!(
        number(&backup.run(&format!("backup {key}"), port), "bases"),
        0
    );
    for path in ["000002", "000003"]
        .iter()
        .flat_map(|it| coterie_harness::pages::files(backup.path(it)))
    {
        let text = String::from_utf8_lossy(&fs::read(&path).expect("a file")).into_owned();
        match path.ends_with("MANIFEST") {
            true => assert!(!text.contains("\"digest\""), "{text}"),
            false => assert!(text.starts_with("age-encryption.org/v1"), "{path:?}"),
        }
    }
    for line in ["backup --full", "backup --list", "restore"] {
        backup.refuses(line, port, "is encrypted. Give its key");
        backup.refuses(
            &format!("{line} {other}"),
            port,
            "encrypted with another key",
        );
    }
    backup.refuses(
        &format!("backup {empty}"),
        port,
        "needs a file with a secret key",
    );
    backup.run(&format!("restore --until {time_ms} {key}"), target.port());
    assert_eq!(digest(&mut target.connect()), before_mistake);

    let path = backup.path("000002/partition-00001");
    let bytes = fs::read(&path).expect("a file");
    fs::write(&path, &bytes[..bytes.len() - 1]).expect("a file");
    backup.refuses(
        &format!("backup --verify {key}"),
        port,
        "partition-00001 can't be decrypted",
    );
}

#[test]
#[cfg(target_os = "linux")]
fn an_interrupted_run_leaves_no_temporary_files() {
    let (server, backup, other) = (small_server(), Backup::new(), Backup::new());
    let (key, temp, manifest) = (
        backup.path("key"),
        backup.path("temp"),
        backup.path("000001/MANIFEST"),
    );
    fs::write(&key, KEY).expect("a file");
    for folder in [&temp, &backup.path("000001")] {
        fs::create_dir(folder).expect("a folder");
    }
    // A run hangs while it reads this.
    rustix::fs::mkfifoat(rustix::fs::CWD, &manifest, rustix::fs::Mode::RWXU).expect("a pipe");
    let line = format!(
        "backup --encryption-key {} --temp-dir {}",
        key.display(),
        temp.display()
    );
    let count = || fs::read_dir(&temp).expect("a folder").count();
    for (signal, left) in [(Signal::TERM, 0), (Signal::INT, 0), (Signal::KILL, 1)] {
        let mut running = backup.command(&line, server.port()).spawn().expect("a run");
        wait_until("it has a directory", || count() == 1);
        let _pipe = fs::File::create(&manifest).expect("a reader");
        other.run(&line, server.port());
        assert_eq!(count(), 1, "it is in use");
        kill_process(Pid::from_child(&running), signal).expect("a process");
        assert!(!running.wait().expect("its end").success());
        assert_eq!(count(), left, "{signal:?}");
    }
    other.run(&line, server.port());
    assert_eq!(count(), 0);
}

#[test]
fn a_file_with_both_kinds_of_keys_reads_a_backup_but_writes_none() {
    let (original, target, backup) = (small_server(), small_server(), Backup::new());
    let both = format!("{POST_QUANTUM_KEY}\n{KEY}");
    let [old, both] = [("old", KEY), ("both", &both)].map(|(name, text)| {
        fs::write(backup.path(name), text).expect("a file");
        format!("--encryption-key {}", backup.path(name).display())
    });
    run(&mut original.connect(), &["SET a 1"]);
    backup.run(&format!("backup {old}"), original.port());
    backup.refuses(&format!("backup {both}"), original.port(), "one kind");
    backup.run(&format!("backup --verify {both}"), original.port());
    backup.run(&format!("restore {both}"), target.port());
    assert_eq!(target.connect().run("GET a").text(), "1");
}

#[test]
fn a_later_generation_does_not_turn_encryption_off() {
    let (server, backup, plain) = (small_server(), Backup::new(), Backup::new());
    let (port, key) = (server.port(), backup.path("key"));
    fs::write(&key, KEY).expect("a file");
    let encrypted = format!("backup --full --encryption-key {}", key.display());
    backup.run(&encrypted, port);
    // An earlier version adds a generation like this one.
    plain.run("backup", port);
    plain.run("backup --full", port);
    fs::rename(plain.path("000002"), backup.path("000002")).expect("a folder");
    let path = backup.path("000002/MANIFEST");
    let text = fs::read_to_string(&path).expect("a file");
    let json = text
        .lines()
        .next()
        .expect("JSON")
        .replace("\"has_checked_key\":true,", "");
    for manifest in [
        format!("{json}\n{}\n", sha256(json.as_bytes())),
        "damaged".to_owned(),
    ] {
        fs::write(&path, manifest).expect("a file");
        backup.refuses("backup --full", port, "is encrypted. Give its key");
    }
    backup.run(&encrypted, port);
}
