//! A standby that has fallen behind its primary's history keeps one whole copy at all times.

use std::io::{Read, copy};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;

use coterie_harness::{Cluster, Connection, wait_until};

use super::failback::fail_over;
use super::{assert_same, caught_up, client, follow, setup, side, wait_for_error};

const KEYS: usize = 40;

/// Passes on only so many bytes of the replies on each later connection, and then closes it.
fn relay(listener: TcpListener, target: SocketAddr) -> Arc<AtomicU64> {
    let limit = Arc::new(AtomicU64::new(u64::MAX));
    let shared = limit.clone();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            let Ok(far) = TcpStream::connect(target) else {
                continue;
            };
            let pass = |from: &TcpStream, to: &TcpStream, limit| {
                let (from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
                thread::spawn(move || {
                    let _ = copy(&mut from.take(limit), &mut to);
                    let _ = to.shutdown(Shutdown::Write);
                });
            };
            pass(&near, &far, u64::MAX);
            pass(&far, &near, shared.load(Relaxed));
        }
    });
    limit
}

/// Replaces the key `old` by 40 MB in other keys while the standby is down, and drops that history.
fn outrun(primary: &Cluster, standby: &mut Cluster, command: &[&str]) {
    let mut writer = client(primary);
    writer.expect_ok("SET old 1");
    caught_up(primary);
    (0..standby.len()).for_each(|node| standby.terminate(node));
    writer.expect_ok("CONFIG SET change-log-size 0");
    writer.run("DEL old");
    fill(&mut writer, command);
    writer.expect_ok("CONFIG SET change-log-size 1gb");
}

fn fill(writer: &mut Connection, command: &[&str]) {
    let value = Vec::from_iter((0..1_000_000).map(|_| rand::random::<u8>()));
    for number in 0..KEYS {
        let key = format!("key:{number}");
        let mut words = Vec::from_iter(command.iter().map(|it| it.as_bytes()));
        words.insert(1, key.as_bytes());
        words.push(&value);
        assert!(!writer.call(&words).is_error(""));
    }
}

/// Returns a server that others reach through a [`relay`], with its address and limit.
fn behind_a_relay() -> (Cluster, String, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, mut server) = (listener.local_addr().unwrap(), side(1));
    server.terminate(0);
    *server.setup_mut() = setup(1).flag("cluster-announce-port", &address.port().to_string());
    server.restart(0);
    let limit = relay(listener, server.address(0));
    (server, address.to_string(), limit)
}

fn restart(standby: &mut Cluster) {
    (0..standby.len()).for_each(|node| standby.restart(node));
    (0..standby.len()).for_each(|node| standby.wait_until_healthy(node));
}

fn limit_memory(standby: &mut Cluster, limit: &str) {
    *standby.setup_mut() = standby.setup_mut().clone().flag("maxmemory", limit);
}

fn lift_memory_limit(standby: &Cluster) {
    for node in standby.running() {
        standby.client(node).expect_ok("CONFIG SET maxmemory 0");
    }
}

fn wait_until_files_are_gone(standby: &Cluster) {
    let names = |node| std::fs::read_dir(standby.dir(node)).unwrap().flatten();
    wait_until("no staged copy is left", || {
        let mut all = standby.running().into_iter().flat_map(names);
        !all.any(|it| it.file_name().to_string_lossy().starts_with("standby-copy"))
    });
}

#[test]
fn the_old_copy_is_promoted_if_the_primary_is_lost_during_the_new_one() {
    let ((mut primary, address, limit), mut standby) = (behind_a_relay(), side(1));
    standby.operate(0, &["region", "follow", &address]);
    outrun(&primary, &mut standby, &["SET"]);
    limit.store(4_000_000, Relaxed);
    standby.restart(0);
    // A second attempt shows that a part of the first has arrived.
    wait_until("two attempts", || {
        client(&standby).info("region_resets") > 4
    });
    assert_eq!(client(&standby).run("GET old").text(), "1");

    primary.kill(0);
    standby.kill(0);
    standby.restart(0);
    standby.operate(0, &["region", "promote"]);
    assert_eq!(client(&standby).run("KEYS *").items().len(), 1);
    assert_eq!(client(&standby).run("GET old").text(), "1");
    wait_until_files_are_gone(&standby);
}

#[test]
fn an_old_primary_keeps_its_data_if_the_new_one_is_lost_during_the_failback() {
    let (mut old, (mut new, address, limit)) = (side(1), behind_a_relay());
    follow(&new, &old);
    fail_over(&mut old, &mut new, |it| client(it).expect_ok("SET old 1"));
    fill(&mut client(&new), &["SET"]);
    limit.store(20_000_000, Relaxed);
    let (host, port) = address.split_once(':').unwrap();
    client(&old).expect_ok(&format!("COTERIE.REGION FOLLOW {host} {port}"));
    wait_for_error(&old, "closed");

    new.kill(0);
    old.operate(0, &["region", "unlink", "--force"]);
    assert_eq!(client(&old).run("KEYS *").items().len(), 1);
    assert_eq!(client(&old).run("GET old").text(), "1");
    wait_until_files_are_gone(&old);
}

#[test]
fn a_new_copy_that_exceeds_maxmemory_waits_for_room_and_leaves_the_old_one() {
    let (primary, mut standby) = (side(1), side(1));
    follow(&standby, &primary);
    outrun(&primary, &mut standby, &["SET"]);
    limit_memory(&mut standby, "20mb");
    standby.restart(0);
    wait_for_error(&standby, "'maxmemory'");
    assert_eq!(client(&standby).run("GET old").text(), "1");

    lift_memory_limit(&standby);
    caught_up(&primary);
    assert_same(&primary, &standby);
    wait_until_files_are_gone(&standby);
}

/// Returns a standby that has dropped its old copy, and is stuck in the middle of the new one. Its primary is lost.
fn stuck_in_a_load(mut standby: Cluster) -> Cluster {
    let mut primary = side(1);
    follow(&standby, &primary);
    // The size of hashes in memory is not known in advance.
    outrun(&primary, &mut standby, &["HSET", "field"]);
    limit_memory(&mut standby, "20mb");
    restart(&mut standby);
    wait_for_error(&standby, "OOM");
    assert!(client(&standby).run("GET old").is_error("LOADING"));
    primary.kill(0);
    standby
}

fn promote_new_copy(standby: &Cluster) {
    lift_memory_limit(standby);
    standby.operate(standby.running()[0], &["region", "promote"]);
    let mut reader = client(standby);
    assert_eq!(reader.run("KEYS *").items().len(), KEYS);
    for number in 0..KEYS {
        let length = reader.run(&format!("HSTRLEN key:{number} field"));
        assert_eq!(length.integer(), Some(1_000_000));
    }
    wait_until_files_are_gone(standby);
}

#[test]
fn a_load_is_finished_after_a_crash_without_the_primary() {
    let mut standby = stuck_in_a_load(side(1));
    standby.kill(0);
    standby.restart(0);
    promote_new_copy(&standby);
}

#[test]
fn a_load_is_finished_after_a_failover_without_the_primary() {
    let mut standby = stuck_in_a_load(side(3));
    standby.kill(standby.only_leader());
    promote_new_copy(&standby);
}
