//! Restores keep distributed transactions whole.

use std::process::Stdio;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fs, thread};

use coterie_harness::{Cluster, Link, Reply, Setup, wait_until};

use super::data::{moment, run};
use super::faults::rewrite;
use super::tool::{Backup, assert_fails, number, small_server};
use crate::cluster::two_phase::{pause, texts};

fn sharded() -> Cluster {
    Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("layout", "sharded")
            .flag("partitions", "16"),
    )
}

#[test]
fn prepared_changes_follow_their_decision() {
    let (cluster, backup) = (sharded(), Backup::new());
    let (mut client, port) = (cluster.client(0), cluster.address(0).port());
    client.expect_ok("MSET b moved {b}2 too");
    client.expect_ok("SET d 1 PXAT 9000000000000");
    let _in_base = pause(&cluster, "DECIDED", &["RENAME b a"]);
    backup.run("backup", port);
    let _in_log = pause(&cluster, "DECIDED", &["RENAME {b}2 {a}2"]);
    let _undecided = pause(&cluster, "PREPARED", &["SET c 1", "PERSIST d", "INCR d"]);
    backup.run("backup", port);
    let restored = backup.restored("restore");
    let mut copy = restored.connect();
    assert_eq!(texts(&copy.run("MGET a {a}2 d")), "moved too 1");
    assert_eq!(copy.run("DBSIZE"), Reply::Integer(3));
    assert_eq!(copy.run("PEXPIRETIME d"), Reply::Integer(9_000_000_000_000));
}

#[test]
fn leaders_that_are_cut_at_different_moments_agree() {
    let (cluster, backup, is_over) = (sharded(), Backup::new(), AtomicBool::new(false));
    let (mut client, port) = (cluster.client(0), cluster.address(0).port());
    let keys = Vec::from_iter((0..12).map(|number| format!("key{number}")));
    let mut write = |value: u64| {
        let pairs: String = keys.iter().map(|key| format!(" {key} {value}")).collect();
        client.expect_ok(&format!("MSET{pairs}"));
    };
    backup.run("backup", port);
    cluster.client(1).expect_ok("DEBUG CLOCK-OFFSET 30");
    (0..10).for_each(&mut write);
    let output = thread::scope(|scope| {
        scope.spawn(|| {
            (10..1000)
                .take_while(|_| !is_over.load(Relaxed))
                .for_each(&mut write)
        });
        let output = backup.output("backup --json", port);
        is_over.store(true, Relaxed);
        output
    });
    assert!(output.status.success(), "{output:?}");
    let until_ms = number(&serde_json::from_slice(&output.stdout).unwrap(), "until_ms");
    let value_after = |line: &str| {
        let restored = backup.restored(line);
        let values = restored
            .connect()
            .run(&format!("MGET {}", keys.join(" ")))
            .items();
        assert!(
            values.iter().all(|it| *it == values[0]),
            "{line}: {values:?}"
        );
        values[0].clone()
    };
    assert!(value_after("restore").text().parse::<u64>().unwrap() >= 9);
    value_after(&format!("restore --until {until_ms}"));
}

#[test]
fn a_backup_during_the_death_of_a_leader_splits_no_transaction() {
    let (mut cluster, backup, is_over) = (sharded(), Backup::new(), AtomicBool::new(false));
    let (mut client, port) = (cluster.client(0), cluster.address(0).port());
    let count = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let numbers = (0..20_000).take_while(|_| !is_over.load(Relaxed));
            numbers
                .map(|it| client.run(&format!("MSET debit{it} 1 credit{it} 1")))
                .count()
        });
        let mut running = backup
            .command("backup", port)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        // By the first file, the backup has taken the node for a leader.
        let has_begun = || {
            fs::read_dir(backup.path("coterie-unfinished")).is_ok_and(|mut it| it.next().is_some())
        };
        while !has_begun() && running.try_wait().unwrap().is_none() {
            thread::sleep(Duration::from_millis(1));
        }
        cluster.kill(2);
        let status = running.wait().unwrap();
        is_over.store(true, Relaxed);
        assert!(status.success());
        writer.join().unwrap()
    });
    let restored = backup.restored("restore");
    let mut copy = restored.connect();
    for number in 0..count {
        assert_ne!(
            copy.run(&format!("EXISTS debit{number} credit{number}")),
            Reply::Integer(1),
            "{number}"
        );
    }
}

/// Shifts the clocks of all nodes. A node ignores a jump until the others confirm it.
fn shift_clocks(cluster: &Cluster, hours: u64) {
    let mut clients = Vec::from_iter(cluster.running().into_iter().map(|it| cluster.client(it)));
    let expected = moment() / 1000 + hours * 3600;
    for client in &mut clients {
        client.expect_ok(&format!("DEBUG CLOCK-OFFSET {}", hours * 3_600_000));
    }
    for client in &mut clients {
        wait_until("the node follows its clock", || {
            let seconds: u64 = client.run("TIME").items()[0]
                .text()
                .parse()
                .expect("a time");
            seconds.abs_diff(expected) < 1800
        });
    }
}

#[test]
fn a_partition_whose_clock_is_ahead_splits_no_transaction_of_its_group() {
    let setup = Setup::new(2, Link::Loopback)
        .flag("partitions", "2")
        .flag("layout", "single");
    let (cluster, backup) = (
        Cluster::start(setup.flag("max-drift-ms", "86400000")),
        Backup::new(),
    );
    let (client, port) = (
        &mut cluster.client(cluster.only_leader()),
        cluster.address(0).port(),
    );
    client.expect_ok("MSET a old b old");
    backup.run("backup", port);
    shift_clocks(&cluster, 1);
    client.expect_ok("SET {a}ahead 1");
    shift_clocks(&cluster, 0);
    client.expect_ok("MSET a new b new");
    backup.run("backup", port);
    run(client, &["APPEND b er"]);
    let line = format!("restore --until {}", moment());
    backup.run("backup", port);
    let values = texts(&backup.restored(&line).connect().run("MGET a b"));
    assert!(["old old", "new newer"].contains(&&values[..]), "{values}");
}

#[test]
fn a_transaction_that_came_with_the_start_of_a_term_is_not_split() {
    let setup = Setup::new(3, Link::Loopback)
        .flag("partitions", "2")
        .flag("layout", "single");
    let mut cluster = Cluster::start(setup.flag("max-drift-ms", "86400000"));
    let (first, backup, target) = (cluster.only_leader(), Backup::new(), small_server());
    let (second, third) = ((first + 1) % 3, (first + 2) % 3);
    let (client, port) = (&mut cluster.client(first), cluster.address(third).port());
    client.expect_ok("MSET a old b old");
    backup.run("backup", port);
    shift_clocks(&cluster, 1);
    client.expect_ok("SET {a}ahead 1");
    shift_clocks(&cluster, 0);
    cluster.wait_until_replicas_agree(3);
    cluster.kill(third);
    client.expect_ok("MSET a new b new");
    let line = format!("restore --until {}", moment());
    // The third gets it from the second's election, and then leads, so that the bridge is from its log.
    for (leaving, returning) in [(first, third), (second, first)] {
        cluster.kill(leaving);
        cluster.restart(returning);
        wait_until("a new leader commits", || {
            cluster.client(third).run("MSET {a}2 1 {b}2 1").is_ok()
        });
    }
    backup.run("backup", port);
    let output = backup.output(&line, target.port());
    if output.status.code() == Some(1) {
        assert_fails(&output, "clocks differed during a failover");
    } else {
        // It was resynchronized instead.
        let values = texts(&target.connect().run("MGET a b"));
        assert!(["old old", "new new"].contains(&&values[..]), "{values}");
    }
}

#[test]
fn a_time_that_a_base_may_be_ahead_of_is_refused() {
    let (cluster, target, backup) = (sharded(), small_server(), Backup::new());
    let port = cluster.address(0).port();
    backup.run("backup", port);
    let before = moment();
    // As if a leader's clock had been ahead while the bases were taken.
    rewrite(&backup, 2, &|_, part| {
        part["latest_ms"] = (before + 1).into()
    });
    cluster
        .client(0)
        .expect_ok("MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1");
    backup.run("backup", port);
    backup.refuses(
        &format!("restore --until {before}"),
        target.port(),
        "Choose a time after",
    );
    backup.run(&format!("restore --until {}", before + 1), target.port());
}
