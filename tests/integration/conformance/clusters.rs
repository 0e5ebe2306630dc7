//! Module values between nodes.

use coterie_harness::{Cluster, Connection, Setup, wait_until};

use super::{assert_edited, assert_edited_by, create, edit, editing, for_each_key, run};
use crate::backup::tool::server;
use crate::regions::{self, assert_same, caught_up, follow, side};

/// Each node in turn misses some edits, and the last one loses its disk.
fn survives_failovers_and_resynchronization(setup: Setup) {
    let mut cluster = Cluster::start(setup);
    create(&mut cluster.client(1));
    for node in 0..3 {
        cluster.kill(node);
        edit(&mut cluster.client((node + 1) % 3));
        match node {
            2 => cluster.restart_empty(node),
            _ => cluster.restart(node),
        }
        cluster.wait_until_settled(3);
        cluster.wait_until_replicas_agree(3);
    }
    // These keys are in different partitions.
    for_each_key(|key, _, _| {
        for command in [
            "RENAME @ {a}@",
            "COPY {a}@ {b}@",
            "RENAME {b}@ @",
            "DEL {a}@ {b}@",
        ] {
            run(&mut cluster.client(1), command, key);
        }
    });
    cluster.kill(0);
    assert_edited(&mut cluster.client(2), 3);
}

#[test]
fn in_the_single_layout() {
    survives_failovers_and_resynchronization(regions::setup(3));
}

#[test]
fn in_the_sharded_layout() {
    survives_failovers_and_resynchronization(regions::setup(3).sharded());
}

#[test]
fn partitions_move_to_another_node_during_edits() {
    let mut cluster = Cluster::start(regions::setup(1).sharded().flag("replicas", "1"));
    create(&mut cluster.client(0));
    let times = editing(cluster.client(0), || {
        cluster.add();
        cluster.wait_until_settled(2);
        cluster.operate(1, &["node", "drain", &cluster.node_id(0)]);
    });
    assert_eq!(cluster.try_holders(1).unwrap(), [[1]; 4]);
    assert_edited(&mut cluster.client(1), times);
}

#[test]
fn replicas_that_merge_keep_the_last_write() {
    let setup = regions::setup(3).flag("anti-entropy-interval", "1");
    let mut cluster = Cluster::start(setup.flag("disk-tier", "yes").flag("maxmemory", "1gb"));
    create(&mut cluster.client(0));
    cluster.client(1).expect_ok("DEBUG SPILL");
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    for_each_key(|key, sample, _| {
        if !MERGEABLE.contains(&sample.name) {
            let reply = cluster.client(0).run(&sample.edits[0].replace('@', key));
            assert!(reply.text().contains("can't merge"), "{key}: {reply}");
        }
    });
    cluster.kill(2);
    edit_mergeable(&mut cluster.client(0));
    cluster.restart(2);
    cluster.wait_until_replicas_agree(3);
    for command in ["DEBUG RELOAD", "DEBUG SPILL", "DEBUG RELOAD"] {
        cluster.client(2).expect_ok(command);
        cluster.kill(2);
        cluster.restart(2);
        cluster.wait_until_replicas_agree(3);
        assert_edited_by(&mut cluster.client(2), 1, edit_mergeable);
    }
    edit_mergeable(&mut cluster.client(2));
    cluster.set_policy("0", "consistency strict");
    cluster.wait_for_eventual_mode(false);
    assert_edited_by(&mut cluster.client(1), 2, edit_mergeable);
}

/// Eventually consistent databases keep the values of other types, but refuse to write them (K6).
const MERGEABLE: [&str; 2] = ["ReJSON-RL", "array"];

fn edit_mergeable(client: &mut Connection) {
    for_each_key(|key, sample, _| {
        if MERGEABLE.contains(&sample.name) {
            sample.edits.iter().for_each(|it| _ = run(client, it, key));
        }
    });
}

#[test]
fn a_standby_gets_the_copy_and_the_edits() {
    let (primary, standby) = (side(1), side(1));
    create(&mut primary.client(0));
    let times = editing(primary.client(0), || drop(follow(&standby, &primary)));
    edit(&mut primary.client(0));
    caught_up(&primary);
    assert_same(&primary, &standby);
    assert_edited(&mut standby.client(0), times + 1);
}

/// The replica is a server of this build, which follows as Redis would.
#[test]
fn a_redis_replica_gets_the_snapshot_and_the_commands() {
    let (master, replica) = (server(), server());
    let (writer, reader) = (&mut master.connect(), &mut replica.connect());
    let mut reaches = |writer: &mut Connection, mark: &str| {
        writer.expect_ok(&format!("SET mark {mark}"));
        wait_until("the replica has the mark", || {
            reader.run("GET mark").text() == mark
        });
    };
    create(writer);
    (replica.connect()).expect_ok(&format!("REPLICAOF 127.0.0.1 {}", master.port()));
    reaches(writer, "copied");
    edit(writer);
    reaches(writer, "edited");
    assert_edited(&mut replica.connect(), 1);
    create(writer);
    reaches(writer, "replaced");
    assert_edited(&mut replica.connect(), 0);
}
