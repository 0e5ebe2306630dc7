//! Point-in-time restore across restarts and failovers, and the gaps that must not be closed.

use coterie_engine::JOINED;
use coterie_engine::backup::Rebuilt;
use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

use super::clusters::agreed_digest;
use super::data::{digest, moment, run, write_all_types};
use super::tool::{Backup, number, options, small_server};

/// Checks that the backup has these digests at these times.
#[track_caller]
fn assert_has(backup: &Backup, states: &[(u64, String)]) {
    assert_restores(backup, states, 0);
}

fn assert_restores(backup: &Backup, states: &[(u64, String)], exit_code: i32) {
    let target = small_server();
    for (index, (time, expected)) in states.iter().enumerate() {
        let line = format!("restore --no-policies --until {time}");
        let output = backup.output(&line, target.port());
        assert_eq!(output.status.code(), Some(exit_code), "{output:?}");
        assert_eq!(digest(&mut target.connect()), *expected, "state {index}");
        run(&mut target.connect(), &["FLUSHALL"]);
    }
}

/// Makes writes that show if they are lost or repeated.
fn write(client: &mut Connection) {
    for select in ["SELECT 1", "SELECT 0"] {
        run(
            client,
            &[select, "INCR count", "APPEND text x", "RPUSH queue x"],
        );
    }
}

#[test]
fn a_mistake_is_undone_across_restarts_of_a_server() {
    let (mut server, backup) = (small_server(), Backup::new());
    write_all_types(&mut server.connect(), 0);
    let first = backup.run("backup", server.port());
    let stops: [fn(&mut Server); 2] = [Server::kill, |it| _ = it.terminate()];
    let mut states = Vec::new();
    for stop in stops {
        run(&mut server.connect(), &["MSET a 1 b 2 c 3", "INCR count"]);
        states.push((moment(), digest(&mut server.connect())));
        stop(&mut server);
        server.restart();
        write(&mut server.connect());
        states.push((moment(), digest(&mut server.connect())));
        run(&mut server.connect(), &["FLUSHALL"]);
        backup.run("backup", server.port());
    }
    assert_eq!(
        backup.run("backup", server.port())["from_ms"],
        first["from_ms"]
    );
    assert_has(&backup, &states);

    std::fs::write(backup.path("000002/bridge-00001"), "other").expect("a file");
    backup.refuses("backup --verify", 0, "bridge-00001 has the wrong size");
    backup.run("restore", server.port());
}

#[test]
fn a_log_with_other_records_at_the_same_offsets_leaves_a_gap() {
    let options = options()
        .flag("partitions", "1")
        .flag("log-segment-size", "1mb");
    let (mut server, backup) = (Server::start(options), Backup::new());
    server.terminate();
    let (dir, older) = (server.dir(), backup.path("older"));
    let copied = coterie_harness::command("cp")
        .arg("-r")
        .args([&dir, &older])
        .status();
    assert!(copied.expect("cp runs").success());
    server.restart();
    run(&mut server.connect(), &["SET key lost"]);
    backup.run("backup", server.port());

    server.kill();
    std::fs::remove_dir_all(&dir).expect("a folder");
    std::fs::rename(older, dir).expect("a folder");
    server.restart();
    run(&mut server.connect(), &["SET key kept"]);
    let line = format!("restore --until {}", moment());
    // Both histories now end with the same digest.
    run(&mut server.connect(), &["FLUSHALL"]);
    let output = backup.output("backup", server.port());
    let warning = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && warning.contains("can't restore to a time"),
        "{output:?}"
    );
    backup.refuses(&line, server.port(), "does not cover");
}

#[test]
fn a_change_that_came_with_the_start_of_a_term_has_its_own_time() {
    let (server, backup) = (
        Server::start(options().flag("partitions", "1")),
        Backup::new(),
    );
    backup.run("backup", server.port());
    run(&mut server.connect(), &["SET key value"]);
    backup.run("backup", server.port());
    let item = backup.items("000002/partition-00000");
    let time_ms = u64::from_le_bytes(item[3..11].try_into().expect("a time"));
    let (version, counted_effects) = item[11..].split_at(8);
    // The state of a replica and the end of the change come first. The record itself is a second younger.
    let payload = [&[0; 34 + 8], version, &[0; 2], counted_effects].concat();
    let (later, length) = (
        (time_ms + 1000).to_le_bytes(),
        (payload.len() as u32).to_le_bytes(),
    );
    let joined = [&[JOINED, 0, 0][..], &later, version, &length, &payload].concat();
    for (until_ms, expected) in [(time_ms - 1, Ok(())), (time_ms, Err(b"key".to_vec()))] {
        let mut rebuilt = Rebuilt::new(16, until_ms);
        rebuilt.apply_items(&joined, until_ms).expect("a history");
        assert_eq!(
            rebuilt.visit(|_, entry| Err(entry.key().to_vec())),
            expected
        );
    }
}

/// Writes through the leader. Returns the time afterwards, and the digest.
fn next_state(cluster: &Cluster) -> (u64, String) {
    let client = &mut cluster.client(cluster.only_leader());
    write(client);
    // That node may have handed over meanwhile (R13), and lack the last write.
    let agreed = agreed_digest(cluster);
    (moment(), agreed)
}

/// Freezes the followers at a moment when this node leads. On a busy machine it hands over now and then (R13).
fn freeze_followers(cluster: &Cluster, leader: usize, followers: [usize; 2]) {
    wait_until("only the leader runs", || {
        cluster.wait_until_all_lead();
        followers.iter().for_each(|it| cluster.stop(*it));
        let leads = cluster.statistic(leader, "led_partitions") == Some(1);
        if !leads {
            followers.iter().for_each(|it| cluster.cont(*it));
        }
        leads
    });
}

#[test]
fn a_mistake_is_undone_across_failovers_without_uncommitted_writes() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "1"));
    let (backup, first) = (Backup::new(), cluster.only_leader());
    let others = [(first + 1) % 3, (first + 2) % 3];
    let port = cluster.address(others[0]).port();
    write_all_types(&mut cluster.client(first), 0);
    backup.run("backup", port);
    let mut states = vec![next_state(&cluster)];
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    states.push(next_state(&cluster));
    cluster.wait_until_replicas_agree(3);

    // Only the leader logs this write, so it is resynchronized when it returns.
    let mut client = cluster.client(first);
    let before = digest(&mut client);
    freeze_followers(&cluster, first, others);
    client.send(b"SET uncommitted 1\r\n").expect("a connection");
    wait_until("it is applied", || {
        digest(&mut cluster.client(first)) != before
    });
    states.push((moment(), before));
    cluster.kill(first);
    others.iter().for_each(|it| cluster.kill(*it));
    others.iter().for_each(|it| cluster.restart(*it));
    states.push(next_state(&cluster));
    cluster.restart(first);
    cluster.wait_until_replicas_agree(3);
    states.push(next_state(&cluster));
    run(&mut cluster.client(first), &["FLUSHALL"]);
    assert_eq!(number(&backup.run("backup", port), "bases"), 1);

    // This time the node that the history is from stays away.
    let mut unheard = vec![next_state(&cluster)];
    cluster.wait_until_replicas_agree(3);
    cluster.kill(first);
    cluster.wait_until_seen_down(first);
    unheard.push(next_state(&cluster));
    run(&mut cluster.client(others[0]), &["FLUSHALL"]);
    assert_eq!(backup.output("backup", port).status.code(), Some(3));
    drop(cluster);
    assert_has(&backup, &states);
    assert_restores(&backup, &unheard, 3);
}
