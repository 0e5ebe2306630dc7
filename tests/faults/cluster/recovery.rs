//! Recovery from a lost majority with several survivors, with crashes midway, and during a network partition.

use std::fs;

use coterie_harness::{Cluster, Link, Path, Setup};

const KEYS: usize = 40;
const RECOVER: [&str; 3] = ["cluster", "recover", "--yes"];

/// Starts a cluster with keys in a linearizable and in an eventually consistent database.
fn filled(setup: Setup) -> Cluster {
    let cluster = Cluster::start(setup.flag("partitions", "8"));
    cluster.set_policy("1", "write_quorum one read_quorum one");
    let holders = cluster.try_holders(0).expect("it answers");
    for node in cluster.running() {
        let held = holders.iter().filter(|it| it.contains(&node)).count();
        cluster.eventually(|| match cluster.statistic(node, "merging_partitions") {
            Some(count) if count >= held => Ok(()),
            count => Err(format!("node {node} merges {count:?} partitions")),
        });
    }
    let mut client = cluster.client(0);
    for database in 0..2 {
        client.expect_ok(&format!("SELECT {database}"));
        (0..KEYS).for_each(|key| client.expect_ok(&format!("SET {key} 1")));
    }
    cluster.wait_until_replicas_agree(cluster.len());
    cluster
}

fn lose(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| cluster.kill(*node));
    nodes
        .iter()
        .for_each(|node| cluster.wait_until_seen_down(*node));
}

/// Checks that the survivors replicate everything again, take writes, and lack exactly the keys of the lost slots.
fn expect_keys(cluster: &Cluster, is_lost: impl Fn(i64) -> bool) {
    let survivors = cluster.running();
    cluster.wait_until_settled(survivors.len());
    cluster.wait_until_replicas_agree(survivors.len());
    let mut client = cluster.client(survivors[0]);
    for database in 0..2 {
        client.expect_ok(&format!("SELECT {database}"));
        for key in 0..KEYS {
            let slot = client.run(&format!("CLUSTER KEYSLOT {key}")).integer();
            let expected = if is_lost(slot.expect("a slot")) { 1 } else { 2 };
            let reply = client.run(&format!("INCR {key}"));
            assert_eq!(
                reply.integer(),
                Some(expected),
                "key {key} of database {database}: {reply}"
            );
        }
    }
}

#[test]
fn two_of_five_keep_all_that_either_has_although_both_crash_midway() {
    let mut cluster = filled(Setup::new(5, Link::Loopback));
    let holders = cluster.try_holders(0).expect("it answers");
    let lost = &holders[0];
    lose(&mut cluster, lost);
    let [first, second] = cluster.running()[..] else {
        panic!("two survive");
    };
    let is_lost = |holders: &[usize]| holders.iter().all(|it| lost.contains(it));
    let count = holders.iter().filter(|it| is_lost(it)).count();
    let told = cluster.operate(first, &["cluster", "recover", "--dry-run"]);
    let warning = format!(
        "{count} of {} partitions have NO REPLICA: all their keys are lost.\n  slots 0-",
        holders.len()
    );
    assert!(told.contains(&warning), "{told}");

    // A directory at the path of a temporary file makes that write fail.
    let [preparation, commit, installation] = [
        (second, "recovery-prepared.new"),
        (second, "recovery-committed.new"),
        (first, "known.new"),
    ]
    .map(|(node, name)| {
        let path = cluster.dir(node).join("topology").join(name);
        fs::create_dir(&path).expect("a directory");
        path
    });
    let failure = || {
        let output = cluster.ctl(first, &[&RECOVER[..], &["--timeout", "0"]].concat());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(failure().contains("can't take part"));
    fs::remove_dir(preparation).expect("it is there");
    assert!(failure().contains("is not back"));
    cluster.wait_until_exit(first);
    cluster.kill(second);
    fs::remove_dir(commit).expect("it is there");
    fs::remove_dir(installation).expect("it is there");
    cluster.restart(second);
    cluster.restart(first);
    expect_keys(&cluster, |slot| {
        is_lost(&holders[slot as usize * holders.len() / 16384])
    });
}

#[test]
fn partitions_without_a_majority_are_recovered_while_the_topology_has_one() {
    let mut cluster = filled(Setup::new(5, Link::Loopback));
    let holders = cluster.try_holders(0).expect("it answers");
    lose(&mut cluster, &holders[0][..2]);
    let through = holders[0][2];
    let told = cluster.operate(through, &RECOVER);
    assert!(
        told.contains("may lack") && !told.contains("REPLICA"),
        "{told}"
    );
    expect_keys(&cluster, |_| false);
}

#[test]
fn a_cluster_can_be_recovered_again() {
    let mut cluster = filled(Setup::new(2, Link::Loopback));
    lose(&mut cluster, &[0]);
    cluster.operate(1, &RECOVER);
    cluster.restart_empty(0);
    cluster.wait_until_replicas_agree(2);
    cluster.wait_until_settled(2);
    lose(&mut cluster, &[1]);
    cluster.operate(0, &RECOVER);
    expect_keys(&cluster, |_| false);
}

#[test]
fn a_majority_that_was_only_cut_off_stops_serving_when_the_network_heals() {
    let mut cluster = filled(Setup::new(3, Link::Network));
    cluster.network().set_between(&[0], &[1, 2], Path::CUT);
    cluster.eventually(|| {
        let output = cluster.ctl(0, &["cluster", "recover", "--dry-run"]);
        output
            .status
            .success()
            .then_some(())
            .ok_or(format!("{output:?}"))
    });
    cluster.operate(0, &RECOVER);
    for database in 0..2 {
        let mut client = cluster.client(1);
        client.expect_ok(&format!("SELECT {database}"));
        client.expect_ok("SET 0 100");
    }
    cluster.network().heal();
    for old in [1, 2] {
        cluster.wait_for_log(old, &["this node was removed"]);
        assert!(
            cluster
                .client(old)
                .run("GET 0")
                .is_error("CLUSTERDOWN This node was removed")
        );
        cluster.kill(old);
    }
    expect_keys(&cluster, |_| false);
}
