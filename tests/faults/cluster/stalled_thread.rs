//! A node whose `cluster` thread is stalled, as by a hanging disk, still answers its clients.

use std::time::Duration;

use coterie_harness::{Cluster, Detection, Link, Reply, Setup};

/// Returns the reply of a follower whose leader is frozen.
fn run_at_stalled_follower(request: &str) -> Reply {
    let setup = Setup::new(2, Link::Loopback).flag("layout", "single");
    let cluster = Cluster::start(setup.detection(Detection::Moderate));
    let leader = cluster.only_leader();
    let mut client = cluster.client(1 - leader);
    client.expect_ok("SET k 1");
    let waits = "?epoll_wait,epoll_pwait";
    let _stalled = cluster.delay_calls((1 - leader, "cluster"), waits, Duration::from_secs(600));
    cluster.stop(leader);
    client.run(request)
}

#[test]
fn a_forwarded_write_times_out() {
    let reply = run_at_stalled_follower("SET k 2");
    assert!(reply.is_error("NOQUORUM"), "{reply:?}");
}

#[test]
fn a_read_times_out() {
    let reply = run_at_stalled_follower("GET k");
    assert!(
        reply.is_error("NOQUORUM") || reply.is_error("CLUSTERDOWN"),
        "{reply:?}"
    );
}
