//! The other replicas are lost for good during a full resynchronization. The survivor goes back to its last complete state.

use coterie_harness::{Cluster, Link, Setup, wait_until};
use rustix::process::Resource;

const KEYS: usize = 800;
const SURVIVOR: usize = 2;

/// Gives each key a value that begins with its generation.
fn write(cluster: &Cluster, generation: u8, bytes: usize) {
    let mut client = cluster.client(0);
    let mut value = Vec::from_iter((0..bytes).map(|_| rand::random::<u8>()));
    value[0] = generation;
    for key in 0..KEYS {
        let reply = client.call(&[b"SET", key.to_string().as_bytes(), &value]);
        assert!(reply.is_ok(), "{reply}");
    }
}

/// Returns a cluster whose survivor has had all of generation 1 in its log, and now has a part of generation 2.
fn interrupted(layout: &str, partitions: &str) -> Cluster {
    let setup = Setup::new(3, Link::Loopback)
        .flag("layout", layout)
        .flag("partitions", partitions)
        .flag("log-segment-size", "1mb")
        .flag("hint-log-size", "0");
    let mut cluster = Cluster::start(setup);
    write(&cluster, b'0', 10);
    cluster.client(SURVIVOR).expect_ok("SAVE");
    write(&cluster, b'1', 10);
    cluster.wait_until_replicas_agree(3);
    cluster.kill(SURVIVOR);
    write(&cluster, b'2', 20_000);
    (0..2).for_each(|node| cluster.client(node).expect_ok("SAVE"));
    (0..2).for_each(|node| cluster.kill(node));

    cluster.restart(SURVIVOR);
    let old = cluster.try_digests(SURVIVOR).expect("it answers");
    // Its log gets no further segment.
    cluster.limit(SURVIVOR, Resource::Fsize, Some(1_000_000));
    (0..2).for_each(|node| cluster.restart(node));
    wait_until("the resynchronization is stuck", || {
        let info = cluster.client(SURVIVOR).run("INFO persistence").text();
        info.contains("aof_last_write_status:err")
            && cluster.try_digests(SURVIVOR).is_ok_and(|it| it != old)
    });
    (0..2).for_each(|node| cluster.kill(node));
    cluster
}

fn recover(cluster: &mut Cluster) {
    wait_until("it misses the others", || {
        let plan = cluster.client(SURVIVOR).run("COTERIE.NODE RECOVER");
        !plan.is_error("")
    });
    // It makes a checkpoint if it may. Unlike `SAVE`, it needs no leader.
    cluster.client(SURVIVOR).expect_ok("DEBUG RELOAD");
    let told = cluster.operate(SURVIVOR, &["cluster", "recover", "--yes"]);
    expect_old_copy(cluster);
    assert!(
        told.contains("may lack") && !told.contains("REPLICA"),
        "{told}"
    );
    cluster.kill(SURVIVOR);
    cluster.restart(SURVIVOR);
    cluster.wait_until_healthy(SURVIVOR);
    expect_old_copy(cluster);
}

fn expect_old_copy(cluster: &Cluster) {
    let mut client = cluster.client(SURVIVOR);
    for key in 0..KEYS {
        let generation = client.run(&format!("GETRANGE {key} 0 0"));
        assert_eq!(generation.text(), "1", "key {key}");
    }
}

#[test]
fn all_partitions_of_a_group_go_back_together() {
    let mut cluster = interrupted("single", "64");
    cluster.limit(SURVIVOR, Resource::Fsize, None);
    wait_until("its log has room", || {
        let info = cluster.client(SURVIVOR).run("INFO persistence").text();
        info.contains("aof_last_write_status:ok")
    });
    recover(&mut cluster);
}

#[test]
fn a_group_keeps_its_old_copy_through_a_crash() {
    let mut cluster = interrupted("single", "64");
    cluster.kill(SURVIVOR);
    cluster.restart(SURVIVOR);
    recover(&mut cluster);
}

#[test]
fn so_does_a_partition_of_a_sharded_cluster() {
    let mut cluster = interrupted("sharded", "4");
    cluster.kill(SURVIVOR);
    cluster.restart(SURVIVOR);
    recover(&mut cluster);
}
