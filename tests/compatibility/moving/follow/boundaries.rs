//! Values at the boundaries of the encodings pass both ways with each server: by file, `DUMP` and replication.

use std::process::Command;

use coterie_harness::{Cluster, Connection, Link, Options, Program, Reply, Server, Setup};

use super::boundary_values::{keys, read, write};
use super::{follow, run_all, settle, source};
use crate::moving::specimen::{assert_says, ctl, import, options, saved};

/// Returns the options of a server that checks every listpack that it loads.
fn strict(program: Program) -> Options {
    source(program).flag("sanitize-dump-payload", "yes")
}

struct Contents(Vec<(String, Vec<Reply>)>);

impl Contents {
    fn of(client: &mut Connection) -> Contents {
        let names = keys(client).into_iter();
        Contents(names.map(|key| (key.clone(), read(client, &key))).collect())
    }

    #[track_caller]
    fn assert_in(&self, client: &mut Connection) {
        assert_eq!(keys(client).len(), self.0.len());
        for (key, value) in &self.0 {
            assert!(read(client, key) == *value, "{key} differs");
        }
    }
}

fn restore_all(from: &mut Connection, to: &mut Connection) {
    to.expect_ok("FLUSHALL");
    for key in keys(from) {
        let dump = from.call(&["DUMP", &key]);
        let expiry = from.call(&["PEXPIRETIME", &key]).text().replace("-1", "0");
        let payload = dump.bytes().expect("a payload");
        let reply = to.call(&[
            b"RESTORE",
            key.as_bytes(),
            expiry.as_bytes(),
            payload,
            b"ABSTTL",
        ]);
        assert!(reply.is_ok(), "{key}: {reply}");
    }
}

#[track_caller]
fn assert_exported(port: u16, (program, reader): (Program, &str), expected: &Contents) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("dump.rdb").display().to_string();
    assert_says(
        ctl(&["export", &file, "--for", reader], port),
        0,
        &["would abort"],
    );
    expected.assert_in(&mut Server::start(strict(program).dir(folder.path())).connect());
}

fn both_ways(program: Program, reader: &str) {
    let (other, subject) = (Server::start(strict(program)), Server::start(options()));
    let (theirs, ours) = (&mut other.connect(), &mut subject.connect());
    write(theirs, program);
    let expected = Contents::of(theirs);

    follow(ours, other.port());
    expected.assert_in(ours);
    run_all(ours, "REPLICAOF NO ONE FORCE\nFLUSHALL");
    assert_says(import(&saved(&other), &[], subject.port()), 0, &[]);
    expected.assert_in(ours);
    restore_all(theirs, ours);
    expected.assert_in(ours);

    ours.expect_ok("FLUSHALL");
    write(ours, program);
    assert_exported(subject.port(), (program, reader), &expected);
    follow(theirs, subject.port());
    settle(ours, theirs);
    expected.assert_in(theirs);
    // A key that is renamed is sent whole.
    for key in ["RPUSH:16378", "ambiguous:16378", "hollow", "ids"] {
        run_all(ours, &format!("RENAME {key} away\nRENAME away {key}"));
        settle(ours, theirs);
        assert!(read(theirs, key) == read(ours, key), "{key} differs");
    }
    theirs.expect_ok("REPLICAOF NO ONE");
    if program != Program::Redis8 {
        let dump = ours.run("DUMP ambiguous:16378");
        let reply = theirs.call(&[
            &b"RESTORE"[..],
            b"k",
            b"0",
            dump.bytes().expect("a payload"),
        ]);
        assert!(reply.is_error("ERR DUMP payload version"), "{reply}");
    }
    let mut expected = expected;
    if program == Program::Oracle {
        ours.expect_ok("CONFIG SET redis-version 7.0.15");
    } else if program == Program::Valkey {
        theirs.expect_ok("CONFIG SET rdb-version-check relaxed");
        // Valkey has a type of its own for these, and gets them by `MIGRATE`.
        for (key, value) in expected.0.extract_if(.., |it| it.0.starts_with("expiring")) {
            ours.expect_ok(&format!(
                "MIGRATE 127.0.0.1 {} {key} 0 60000 REPLACE",
                other.port()
            ));
            assert!(read(theirs, &key) == value, "{key} differs");
        }
    }
    restore_all(ours, theirs);
    expected.assert_in(theirs);
}

#[test]
fn with_redis_7() {
    both_ways(Program::Oracle, "7");
}

#[test]
fn with_redis_8() {
    both_ways(Program::Redis8, "8");
}

#[test]
fn with_valkey() {
    both_ways(Program::Valkey, "valkey9");
}

#[test]
fn a_reader_of_unknown_version_gets_no_stream_that_could_abort_it() {
    let subject = Server::start(options());
    let (ours, port) = (&mut subject.connect(), subject.port());
    run_all(ours, &format!("XADD s 1 f {}", "x".repeat(16_378)));
    let expected = Contents::of(ours);

    let replica = Server::start(strict(Program::Redis8).flag("repl-rdb-channel", "no"));
    let theirs = &mut replica.connect();
    follow(theirs, port);
    settle(ours, theirs);
    expected.assert_in(theirs);
    theirs.expect_ok("REPLICAOF NO ONE");

    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("dump.rdb").display().to_string();
    assert_says(ctl(&["export", &file], port), 1, &["--for 8", "--for 7"]);
    assert_eq!(folder.path().read_dir().expect("a folder").count(), 0);
    let downloads = || {
        let mut command = Command::new("redis-cli");
        command.args(["-p", &port.to_string(), "--rdb", &file]);
        command.output().expect("redis-cli runs").status.success()
    };
    assert!(downloads());
    expected.assert_in(&mut Server::start(strict(Program::Redis8).dir(folder.path())).connect());
    // It fails when it starts, instead of aborting later.
    assert!(Server::try_start(strict(Program::Oracle).dir(folder.path())).is_err());
    ours.expect_ok("CONFIG SET redis-version 7.0.15");
    assert!(downloads());
    expected.assert_in(&mut Server::start(strict(Program::Oracle).dir(folder.path())).connect());
}

#[test]
fn all_leaders_of_a_cluster_encode_streams_for_the_reader() {
    let cluster = Cluster::start(Setup::new(2, Link::Loopback).sharded());
    let (ours, port) = (&mut cluster.client(0), cluster.address(0).port());
    for key in 0..16 {
        run_all(ours, &format!("XADD {key} 1 f {}", "x".repeat(16_378)));
    }
    let expected = Contents::of(ours);
    assert_exported(port, (Program::Redis8, "8"), &expected);
    let replica = Server::start(strict(Program::Redis8).flag("repl-diskless-load", "swapdb"));
    let theirs = &mut replica.connect();
    theirs.expect_ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    assert_eq!(ours.run("COTERIE.WAITREPLICAS 1 0").integer(), Some(1));
    expected.assert_in(theirs);
}
