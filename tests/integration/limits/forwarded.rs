//! A forwarded pipeline with large replies is executed only as fast as its client reads.

use std::ops::Range;

use coterie_harness::{Cluster, Connection, Link, Reply, Setup, encode_command, wait_until};

/// Together, they exceed the pool, the limit of a reply, and the buffers of a socket.
const JOBS: usize = 120;

fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, Link::Loopback)
        .flag("max-working-memory", "16mb")
        .flag("max-reply-size", "1mb")
}

fn job(index: usize) -> String {
    format!("{index:04}").repeat(100_000)
}

/// Returns a cluster with a list of jobs, and clients of its leader and of a follower.
fn with_jobs(nodes: usize) -> (Cluster, Connection, Connection) {
    let cluster = Cluster::start(setup(nodes).flag("layout", "single"));
    let index = cluster.only_leader();
    let (mut leader, follower) = (cluster.client(index), cluster.client((index + 1) % nodes));
    for index in 0..JOBS {
        assert!(!leader.call(&["RPUSH", "jobs", &job(index)]).is_error(""));
    }
    (cluster, leader, follower)
}

fn send_pops(client: &mut Connection) {
    let pops = encode_command(&["LPOP", "jobs"]).repeat(JOBS);
    client.send(&pops).unwrap();
}

#[track_caller]
fn assert_job(reply: &Reply, index: usize) {
    let is_job = reply.bytes() == Some(job(index).as_bytes());
    assert!(is_job, "job {index}: {:.200}", reply.to_string());
}

#[track_caller]
fn read_jobs(client: &mut Connection, indices: Range<usize>) {
    for index in indices {
        assert_job(&client.read(), index);
    }
}

fn jobs_left(client: &mut Connection) -> usize {
    client.run("LLEN jobs").integer().unwrap() as usize
}

#[test]
fn pops_wait_for_their_client_and_go_on_at_the_next_leader() {
    let (mut cluster, mut leader, mut client) = with_jobs(3);
    send_pops(&mut client);
    read_jobs(&mut client, 0..1);
    assert!(jobs_left(&mut leader) > JOBS / 2);
    cluster.terminate(cluster.only_leader());
    read_jobs(&mut client, 1..JOBS);
    assert_eq!(jobs_left(&mut client), 0);
}

#[test]
fn a_client_may_write_its_whole_pipeline_before_it_reads() {
    let (_cluster, _, mut client) = with_jobs(2);
    client.expect_ok("CONFIG SET max-working-memory 256mb");
    send_pops(&mut client);
    let writes = encode_command(&["SET", "k", &job(0)]).repeat(40);
    client.send(&writes).unwrap();
    read_jobs(&mut client, 0..JOBS);
    assert!((0..40).all(|_| client.read().text() == "OK"));
}

#[test]
fn pops_without_room_for_their_replies_are_not_executed() {
    let (cluster, mut leader, mut client) = with_jobs(2);
    // With a limit, the server does not wait for a client to read.
    let limit = [
        "CONFIG",
        "SET",
        "client-output-buffer-limit",
        "normal 1gb 0 0",
    ];
    assert!(!client.call(&limit).is_error(""));
    client.expect_ok("CLIENT NO-EVICT on");
    send_pops(&mut client);
    let mut observer = cluster.client(1 - cluster.only_leader());
    wait_until("pops are refused", || {
        observer.info("working_memory_refusals") > 0
    });
    let left = jobs_left(&mut leader);
    read_jobs(&mut client, 0..JOBS - left);
    assert!(left > 0 && (0..left).all(|_| client.read().is_error("OOM")));
}

#[test]
fn replies_of_several_leaders_keep_their_places() {
    let cluster = Cluster::start(setup(3).sharded());
    cluster.wait_until_all_lead();
    let mut client = cluster.client(0);
    // Two partitions take turns for a while, since a large reply of this node ends the batches.
    let keys = Vec::from_iter((0..JOBS).map(|it| format!("{{{}}}{it}", it % 2 + it / 20 * 2)));
    let mut pipeline = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        assert!(!client.call(&["SET", key, &job(index)]).is_error(""));
        pipeline.extend([vec!["GETDEL", key], vec!["ECHO", key]]);
    }
    for (index, replies) in client.pipeline(&pipeline).chunks(2).enumerate() {
        assert_job(&replies[0], index);
        assert_eq!(replies[1].text(), keys[index]);
    }
}
