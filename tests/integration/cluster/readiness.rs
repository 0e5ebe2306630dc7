//! A node is ready once it has caught up, and for as long as it can serve some data.

use coterie_harness::{Cluster, Connection, Link, Setup};

use super::healing::doctor;

fn write_documents(client: &mut Connection, count: usize, text: &str) {
    let write = |key: usize| {
        vec![
            "HSET".to_owned(),
            key.to_string(),
            "text".to_owned(),
            text.to_owned(),
        ]
    };
    let replies = client.pipeline(&Vec::from_iter((0..count).map(write)));
    assert!(replies.iter().all(|it| it.integer() == Some(1)));
}

#[test]
fn a_follower_is_ready_only_with_the_writes_that_it_missed() {
    for consistency in ["strict", "available"] {
        let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
        cluster.set_policy("0", &format!("consistency {consistency}"));
        cluster.wait_for_eventual_mode(consistency == "available");
        let leader = cluster.only_leader();
        let follower = (leader + 1) % 3;
        cluster.terminate(follower);
        write_documents(&mut cluster.client(leader), 2000, &"x".repeat(10_000));
        let digests = cluster.try_digests(leader).unwrap();
        cluster.restart(follower);
        cluster.wait_until_healthy(follower);
        assert!(
            cluster.try_digests(follower).unwrap() == digests,
            "{consistency}"
        );
    }
}

#[test]
fn a_node_waits_for_its_indexes_after_a_start_but_not_for_a_new_one() {
    let mut cluster = Cluster::start(Setup::new(1, Link::Loopback));
    let mut client = cluster.client(0);
    write_documents(
        &mut client,
        1000,
        &String::from_iter((0..50).map(|it| format!("word{it} "))),
    );
    cluster.wait_until_healthy(0);
    client.expect_ok("FT.CREATE texts SCHEMA text TEXT");
    assert_eq!(cluster.cluster_info(0, "coterie_not_ready").unwrap(), "");
    cluster.kill(0);
    cluster.restart(0);
    cluster.wait_until_healthy(0);
    assert_eq!(cluster.client(0).info("search_indexing"), 0);
}

#[test]
fn a_sharded_cluster_that_has_lost_partitions_keeps_its_endpoints() {
    let mut cluster = Cluster::start(Setup::new(4, Link::Loopback).sharded());
    (0..4).for_each(|node| cluster.wait_until_healthy(node));
    let lost = cluster.try_holders(0).unwrap().remove(0);
    lost[..2].iter().for_each(|node| cluster.kill(*node));
    for node in cluster.running() {
        doctor(&cluster, node, "too few of their replicas answer");
        cluster.wait_until_healthy(node);
    }
}
