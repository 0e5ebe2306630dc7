//! Reboots and a single power loss lose no acknowledged write, and stop the cluster only while one may be missing.

use std::fs;

use coterie_harness::{Cluster, Connection, Detection, Link, Setup};

use super::healing::{KEYS, doctor, expect_keys, fill};

/// Returns three nodes, with the leader's index first.
fn start(durability: &str) -> (Cluster, [usize; 3]) {
    let setup = Setup::new(3, Link::Loopback).flag("layout", "single");
    let cluster = Cluster::start(setup.flag("durability", durability));
    let leader = cluster.only_leader();
    (cluster, [0, 1, 2].map(|it| (leader + it) % 3))
}

fn expect_service(cluster: &Cluster, keys: usize) {
    for node in cluster.running() {
        cluster.eventually(
            || match cluster.cluster_info(node, "coterie_partitions_stalled") {
                Some(count) if count != "0" => Err(format!("{count} stalled partitions")),
                _ => Ok(()),
            },
        );
        cluster.wait_until_healthy(node);
        expect_keys(&mut cluster.client(node), keys);
    }
}

#[test]
fn two_of_three_serve_after_reboots_that_cannot_have_lost_a_write() {
    let (mut cluster, [leader, follower, dead]) = start("everysec");
    cluster.kill(dead);
    fill(&mut cluster.client(leader));
    let reboot = |cluster: &mut Cluster, nodes: &[usize], end: fn(&mut Cluster, usize)| {
        nodes.iter().for_each(|node| end(cluster, *node));
        for node in cluster.running() {
            // A leader steps down once a request has found no majority.
            cluster.eventually(|| {
                let reply = cluster.client(node).run("GET 0");
                (cluster.statistic(node, "led_partitions") == Some(0))
                    .then_some(())
                    .ok_or(reply.to_string())
            });
        }
        for node in nodes {
            cluster.reboot(*node);
            cluster.restart(*node);
        }
        expect_service(cluster, KEYS);
    };
    reboot(&mut cluster, &[follower], Cluster::kill);
    reboot(&mut cluster, &[leader], Cluster::terminate);
    cluster
        .client(leader)
        .expect_ok("CONFIG SET durability always");
    fill(&mut cluster.client(leader));
    reboot(&mut cluster, &[leader], Cluster::kill);
}

/// Leaves all nodes down, and acknowledged keys only on the first.
fn lose_writes_of_a_follower(meanwhile: fn(&mut Connection)) -> (Cluster, [usize; 3]) {
    let (mut cluster, nodes @ [leader, second, third]) = start("os");
    // It needs no leader, which must not hide that the others do.
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    // An election counts as stalled sooner.
    cluster.set_detection(Detection::Moderate);
    cluster.kill(third);
    let mut client = cluster.client(leader);
    client.expect_ok("SELECT 2");
    client.expect_ok("SET earlier 1");
    cluster.stop(second);
    let lose_later_writes = cluster.snapshot_disk(second);
    cluster.cont(second);
    meanwhile(&mut client);
    fill(&mut cluster.client(leader));
    cluster.kill(leader);
    cluster.kill(second);
    lose_later_writes();
    (cluster, nodes)
}

/// Returns a cluster that waits for a node, and the indexes of that one and of another.
fn stall(meanwhile: fn(&mut Connection)) -> (Cluster, usize, usize) {
    let (mut cluster, [leader, second, third]) = lose_writes_of_a_follower(meanwhile);
    for node in [second, third] {
        cluster.hide_copy(node);
        cluster.reboot(node);
        cluster.restart(node);
    }
    doctor(
        &cluster,
        second,
        "that only they have, run: coterie-ctl cluster recover",
    );
    (cluster, leader, second)
}

#[test]
fn replicas_that_may_lack_writes_wait_for_the_one_that_has_them() {
    let (mut cluster, absent, _) = stall(|_| {});
    cluster.restart(absent);
    expect_service(&cluster, KEYS);
}

#[test]
fn an_operator_can_accept_the_loss_and_still_read_the_writes() {
    let (mut cluster, absent, survivor) = stall(|_| {});
    let said = cluster.operate(survivor, &["cluster", "recover", "--yes"]);
    assert!(said.contains("may lack acknowledged writes"), "{said}");
    expect_service(&cluster, 0);
    doctor(
        &cluster,
        survivor,
        "fewer nodes than the policy has replicas",
    );
    cluster.restart(absent);
    expect_saved_writes(&cluster, absent);
}

#[test]
fn a_former_member_saves_the_lost_writes_since_its_checkpoint() {
    let (mut cluster, absent, survivor) = stall(|client| {
        fill(client);
        client.expect_ok("DEBUG RELOAD");
    });
    cluster.operate(survivor, &["cluster", "recover", "--yes"]);
    cluster.restart(absent);
    expect_saved_writes(&cluster, absent);
}

fn expect_saved_writes(cluster: &Cluster, node: usize) {
    cluster.wait_for_log(node, &["saved the writes"]);
    let files = fs::read_dir(cluster.dir(node).join("discarded")).unwrap();
    let text = String::from_iter(files.map(|it| fs::read_to_string(it.unwrap().path()).unwrap()));
    let has = |key| text.contains(&format!(r#"database=0 put "{key}" "{key}""#));
    assert!((0..KEYS).all(has) && !text.contains("earlier"), "{text}");
}

#[test]
fn a_node_that_starts_from_an_old_copy_waits_for_the_writes_that_it_lacks() {
    let (mut cluster, [leader, second, third]) = lose_writes_of_a_follower(|_| {});
    cluster.restart(second);
    cluster.restart(third);
    doctor(&cluster, second, "that only they have");
    cluster.restart(leader);
    expect_service(&cluster, KEYS);
}

#[test]
fn a_whole_cluster_starts_from_copies_and_the_next_start_is_an_ordinary_one() {
    let (mut cluster, nodes) = start("everysec");
    fill(&mut cluster.client(nodes[0]));
    let copies = nodes.map(|node| {
        cluster.terminate(node);
        cluster.snapshot_disk(node)
    });
    copies.into_iter().for_each(|put_back| put_back());
    nodes.into_iter().for_each(|node| cluster.restart(node));
    expect_service(&cluster, KEYS);
    cluster.wait_until_replicas_agree(3);
    nodes.into_iter().for_each(|node| cluster.terminate(node));
    nodes[1..].iter().for_each(|node| cluster.restart(*node));
    expect_service(&cluster, KEYS);
}

#[test]
fn a_node_whose_disk_has_gone_back_without_a_reboot_waits_for_the_writes_that_it_lacks() {
    let (mut cluster, [leader, second, third]) = lose_writes_of_a_follower(|_| {});
    cluster.hide_copy_on_disk(second);
    cluster.restart(second);
    cluster.restart(third);
    doctor(&cluster, second, "that only they have");
    cluster.restart(leader);
    expect_service(&cluster, KEYS);
}

#[test]
fn a_peer_tells_a_node_that_has_started_from_a_snapshot_on_another_machine() {
    let (mut cluster, [leader, second, third]) = start("always");
    cluster.set_detection(Detection::Moderate);
    cluster.stop(second);
    let put_back = cluster.snapshot_disk(second);
    cluster.cont(second);
    // The peers report as often as the file is written, so it soon has a report from each.
    let mut client = cluster.client(leader);
    for _ in 0..4 {
        let read = || fs::read(cluster.dir(third).join("PEERS")).ok();
        let before = read();
        cluster.eventually(|| {
            client.expect_ok("SET 0 0");
            assert_eq!(client.run("WAIT 2 0").integer(), Some(2));
            (read() != before)
                .then_some(())
                .ok_or("no report".to_owned())
        });
    }
    cluster.kill(third);
    fill(&mut client);
    cluster.kill(leader);
    cluster.kill(second);
    put_back();
    cluster.hide_copy_on_disk(second);
    cluster.reboot(second);
    cluster.restart(second);
    cluster.restart(third);
    doctor(&cluster, third, "that only they have");
    cluster.wait_for_log(second, &["from an older snapshot"]);
    cluster.restart(leader);
    expect_service(&cluster, KEYS);
}

#[test]
fn two_of_three_serve_after_all_were_killed() {
    let (mut cluster, nodes @ [leader, second, third]) = start("os");
    fill(&mut cluster.client(leader));
    nodes.into_iter().for_each(|node| cluster.kill(node));
    cluster.restart(second);
    cluster.restart(third);
    expect_service(&cluster, KEYS);
}

/// A follower that has gone back with its whole machine can't know that, and the third node has not heard from it since.
#[test]
fn a_returning_node_saves_the_writes_that_it_discards() {
    let (mut cluster, [leader, second, third]) = lose_writes_of_a_follower(|_| {});
    cluster.hide_copy(second);
    cluster.restart(second);
    cluster.restart(third);
    expect_service(&cluster, 0);
    cluster.restart(leader);
    expect_service(&cluster, 0);
    expect_saved_writes(&cluster, leader);
    doctor(&cluster, second, "has discarded writes");
}
