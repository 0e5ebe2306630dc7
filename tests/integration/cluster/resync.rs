//! A replica that differs from a new leader gets what it has missed, and not all data.

use coterie_harness::{Cluster, Link, Setup, wait_until};

const DATA_BYTES: usize = 4_000_000;

fn loaded(layout: &str, partitions: &str) -> Cluster {
    let cluster = Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("layout", layout)
            .flag("partitions", partitions),
    );
    append(&cluster, 0, "old", 40, DATA_BYTES / 40);
    cluster.wait_until_replicas_agree(3);
    cluster
}

/// Appends to keys, so that a change that is missed or applied twice shows.
fn append(cluster: &Cluster, node: usize, prefix: &str, keys: usize, bytes: usize) {
    let command = |key| {
        vec![
            "APPEND".to_owned(),
            format!("{prefix}{key}"),
            "x".repeat(bytes),
        ]
    };
    for reply in cluster
        .client(node)
        .pipeline(&Vec::from_iter((0..keys).map(command)))
    {
        assert!(reply.integer().is_some(), "{reply:?}");
    }
}

/// Returns the partial and full resynchronizations that some nodes have sent, their bytes, and the diverged keys.
fn sent(cluster: &Cluster, nodes: &[usize]) -> [usize; 4] {
    ["partial", "full", "bytes", "diverged_keys"].map(|name| {
        let count = |node: &usize| cluster.statistic(*node, &format!("resync_{name}")).unwrap();
        nodes.iter().map(count).sum()
    })
}

#[test]
fn a_follower_that_is_behind_catches_up_from_the_log_of_the_new_leader() {
    catch_up(loaded("sharded", "4"));
}

#[test]
fn so_does_the_follower_of_a_group() {
    catch_up(loaded("single", "4"));
}

fn catch_up(mut cluster: Cluster) {
    cluster.kill(2);
    // Each change is too large to come with the start of a term.
    append(&cluster, 0, "old", 16, 70_000);
    cluster.kill(0);
    // A new process has to find the history in its log.
    cluster.kill(1);
    cluster.restart(1);
    cluster.restart(2);
    cluster.wait_until_all_lead();
    append(&cluster, 1, "old", 16, 1);
    let [partial, full, bytes, _] = sent(&cluster, &[1, 2]);
    assert_eq!((partial, full), (4, 0));
    assert!((16 * 70_000..DATA_BYTES / 3).contains(&bytes), "{bytes}");
    cluster.kill(2);
    cluster.restart(2);
    cluster.restart(0);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn the_start_record_of_a_group_brings_only_a_part_of_a_long_lag() {
    let mut cluster = loaded("single", "64");
    let leader = cluster.only_leader();
    let [near, far] = [1, 2].map(|next| (leader + next) % 3);
    cluster.kill(far);
    // The changes of each partition would fit.
    append(&cluster, leader, "new", 1500, 1000);
    cluster.kill(leader);
    cluster.restart(far);
    cluster.wait_until_all_lead();
    append(&cluster, near, "new", 1, 1);
    let [partial, full, ..] = sent(&cluster, &[near]);
    assert!(partial > 0 && full == 0, "{partial}, {full}");
    cluster.restart(leader);
    cluster.wait_until_replicas_agree(3);
}

/// The stream of such a leader resumes from a part of its log that was removed long ago.
#[test]
fn a_node_that_leads_for_the_second_time_needs_no_full_resynchronization() {
    let setup = Setup::new(3, Link::Loopback).flag("layout", "sharded");
    let mut cluster = Cluster::start(
        setup
            .flag("partitions", "4")
            .flag("log-segment-size", "1mb"),
    );
    cluster.operate(0, &["cluster", "layout", "single"]);
    cluster.wait_for_layout("single");
    let leader = cluster.only_leader();
    let [near, far] = [1, 2].map(|next| (leader + next) % 3);
    let first_segment = cluster.dir(near).join(format!("segment-{:020}.log", 1));
    assert!(first_segment.exists());
    append(&cluster, leader, "old", 40, DATA_BYTES / 40);
    cluster.wait_until_replicas_agree(3);
    cluster.eventually(|| {
        let saved = cluster.client(near).run("DEBUG RELOAD");
        (!first_segment.exists())
            .then_some(())
            .ok_or(format!("the log is whole after {saved}"))
    });
    cluster.kill(far);
    append(&cluster, leader, "old", 16, 70_000);
    let [_, full, ..] = sent(&cluster, &[near]);
    // It hands over, and so restarts as the follower of a term without writes.
    cluster.terminate(leader);
    cluster.restart(leader);
    cluster.wait_until_all_lead();
    // A commit needs it in sync.
    append(&cluster, near, "old", 16, 1);
    cluster.restart(far);
    cluster.wait_until_replicas_agree(3);
    assert_eq!(sent(&cluster, &[leader, near])[1], full);
}

/// Has the leader execute a command that no follower receives, and kills it. Returns its index once another node leads.
pub(crate) fn fail_over_during(cluster: &mut Cluster, command: &str) -> usize {
    let leader = cluster.only_leader();
    let others = [1, 2].map(|next| (leader + next) % 3);
    let (before, mut client) = (cluster.try_digests(leader).unwrap(), cluster.client(leader));
    others.iter().for_each(|node| cluster.stop(*node));
    client.send(format!("{command}\r\n").as_bytes()).unwrap();
    cluster.eventually(|| {
        let is_executed = cluster.try_digests(leader).is_ok_and(|now| now != before);
        is_executed.then_some(()).ok_or("no change".to_owned())
    });
    // Outside Linux, the record is in the process's memory until another thread has written it.
    let mut observer = cluster.client(leader);
    wait_until("the record is written", || {
        observer.info("aof_buffer_length") == 0
    });
    cluster.kill(leader);
    others.iter().for_each(|node| cluster.kill(*node));
    others.iter().for_each(|node| cluster.restart(*node));
    cluster.wait_until_all_lead();
    leader
}

/// Has that leader return. Returns what it was sent.
fn return_after(mut cluster: Cluster, command: &str) -> [usize; 4] {
    let leader = fail_over_during(&mut cluster, command);
    let others = [1, 2].map(|next| (leader + next) % 3);
    append(&cluster, others[0], "old", 40, 1);
    cluster.restart(leader);
    cluster.wait_until_replicas_agree(3);
    assert_eq!(cluster.client(leader).run("DBSIZE").integer(), Some(40));
    let mut counts = [0; 4];
    cluster.eventually(|| {
        counts = sent(&cluster, &others);
        (counts[0] + counts[1] > 0)
            .then_some(())
            .ok_or("not finished".to_owned())
    });
    counts
}

#[test]
fn a_returning_leader_gets_only_the_keys_that_differ() {
    let cluster = loaded("single", "1");
    // This key is encoded as a long command.
    append(&cluster, 0, "old", 1, 1_100_000);
    cluster.wait_until_replicas_agree(3);
    let [partial, full, bytes, keys] = return_after(cluster, "MSET old0 a old1 b new c");
    assert_eq!((partial, full, keys), (1, 0, 3));
    assert!(bytes < DATA_BYTES / 2, "{bytes}");
}

#[test]
fn an_uncommitted_flush_needs_a_full_resynchronization() {
    let [partial, full, bytes, _] = return_after(loaded("sharded", "1"), "FLUSHDB");
    assert_eq!((partial, full), (0, 1));
    assert!(bytes > DATA_BYTES, "{bytes}");
}
