//! A cursor of a single server stays valid when it becomes a cluster, and when that restarts.

use coterie_harness::{Cluster, Link, Setup, wait_until};

use super::{Watcher, run_all, summary};

#[test]
fn a_cursor_outlasts_the_first_join_and_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(Setup::new(1, Link::Loopback).flag("partitions", "4"));
    run_all(&mut cluster.client(0), "CONFIG SET change-log-size 64mb");
    let mut watcher = Watcher::new("");
    watcher.catch_up(&mut cluster.client(0));
    run_all(&mut cluster.client(0), "SET a 1");
    cluster.add();
    cluster.wait_until_formed();
    wait_until("the new node has the setting", || {
        cluster.client(1).info("change_log_bytes") > 0
    });
    for node in 0..2 {
        run_all(&mut cluster.client(node), "INCR a; DEBUG RELOAD");
    }
    (0..2).for_each(|node| cluster.kill(node));
    (0..2).for_each(|node| cluster.restart(node));
    cluster.wait_until_formed();
    let events = watcher.assert_mirrors(&mut cluster.client(1), "*");
    assert_eq!(summary(&events), "set a, set a, set a");
}
