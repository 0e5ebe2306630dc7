//! Data from before the last release opens once all nodes are stopped. That release writes data format 11 while it is held.

use std::collections::BTreeSet;
use std::fs;

use coterie_harness::{Cluster, Link, Options, Program, Server, Setup, wait_until};

use super::load::Load;
use super::rollback::{change_metadata, check, follow};
use super::{format_of, joining, last_release, older, upgrade, wait_for};

const HOLD: &str = "HOLD-UPGRADE";

fn start_held(mut setup: Setup) -> Cluster {
    setup.executable = Some(last_release());
    let (nodes, mut cluster) = (setup.nodes, Cluster::empty(setup));
    let first = cluster.prepare_empty();
    fs::write(cluster.dir(first).join(HOLD), "").unwrap();
    cluster.restart(first);
    for _ in 1..nodes {
        cluster.add();
    }
    cluster.wait_until_formed();
    assert!(has_format(&cluster, first, 11));
    cluster
}

fn has_format(cluster: &Cluster, node: usize, format: u32) -> bool {
    let text = fs::read_to_string(cluster.dir(node).join("FORMAT")).unwrap();
    text.contains(&format!("version {format}\n"))
}

/// Stops all nodes, and starts them with this version, as if 0.1.11 had created their directories.
fn stop_and_start(cluster: &mut Cluster, load: &mut Load) {
    load.pause();
    for node in 0..cluster.len() {
        cluster.terminate(node);
        let path = cluster.dir(node).join("FORMAT");
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, text.replace("created 15", "created 11")).unwrap();
    }
    cluster.setup_mut().executable = None;
    (0..cluster.len()).for_each(|node| cluster.restart(node));
    for node in 0..cluster.len() {
        assert!(has_format(cluster, node, 15));
        cluster.wait_until_healthy(node);
    }
    load.resume(cluster);
    load.advance();
}

#[test]
fn stopped_nodes_start_with_all_their_data_and_can_go_back_to_the_last_release() {
    for nodes in [1, 3] {
        let mut cluster = start_held(Setup::new(nodes, Link::Loopback));
        let mut load = Load::start(&cluster);
        change_metadata(&cluster, "before");
        load.advance();
        stop_and_start(&mut cluster, &mut load);
        check(&cluster, &load, &["before"]);

        load.pause();
        cluster.setup_mut().executable = Some(last_release());
        // Such a node is admitted only once the version is agreed, which each node sees to before it says this.
        let held = "0.1.16 is not finalized: the upgrade is held";
        (0..nodes).for_each(|node| cluster.wait_for_log(node, &[held]));
        let added = cluster.add();
        cluster.wait_until_formed();
        cluster.terminate(0);
        cluster.restart(0);
        for node in [0, added] {
            cluster.wait_until_healthy(node);
            let info = cluster.client(node).run("INFO server").text();
            assert!(info.contains("coterie_cluster_version:0.1.15"), "{info}");
            load.check(&mut cluster.client(node));
        }
    }
}

#[test]
fn a_sharded_cluster_is_upgraded_in_place_and_merges_its_replica_sets_on_request() {
    let setup = Setup::new(6, Link::Loopback).sharded();
    let mut cluster = start_held(setup.flag("partitions", "32"));
    let holders = |cluster: &Cluster| {
        let holders = cluster.try_holders(0).unwrap().into_iter();
        Vec::from_iter(holders.map(BTreeSet::from_iter))
    };
    let (before, mut load) = (holders(&cluster), Load::start(&cluster));
    load.advance();
    stop_and_start(&mut cluster, &mut load);
    cluster.operate(0, &["upgrade", "finalize"]);
    load.advance();
    cluster.wait_until_settled(6);
    assert_eq!(holders(&cluster), before);
    // Partitions were placed by the random ids of the nodes, which now and then makes few sets.
    let is_scattered = BTreeSet::from_iter(&before).len() > 6;
    let status = cluster.operate(0, &["cluster", "status"]);
    assert_eq!(status.contains("would merge"), is_scattered, "{status}");

    cluster.operate(0, &["cluster", "layout", "sharded"]);
    cluster.wait_until_settled(6);
    assert!(BTreeSet::from_iter(holders(&cluster)).len() <= 6);
    load.advance();
    load.check(&mut cluster.client(5));
    drop(load);
    cluster.wait_until_replicas_agree(6);
}

#[test]
fn a_rolling_upgrade_waits_until_the_previous_one_is_finalized() {
    let mut cluster = start_held(Setup::new(3, Link::Loopback));
    cluster.client(0).expect_ok("SET key before");
    let restart = |cluster: &mut Cluster, program| {
        cluster.terminate(2);
        cluster.setup_mut().executable = program;
        cluster.restart(2);
    };
    restart(&mut cluster, None);
    for node in [0, 2] {
        cluster.wait_for_log(node, &["has not finalized its upgrade to 0.1.15"]);
    }
    assert!(cluster.client(2).run("GET key").is_error(""));

    restart(&mut cluster, Some(last_release()));
    cluster.wait_until_healthy(2);
    wait_until("the finalized upgrade", || {
        cluster.client(0).run("COTERIE.UPGRADE FINALIZE").is_ok()
    });
    wait_until("the last node to know of it", || {
        let info = cluster.client(2).run("INFO server").text();
        info.contains("coterie_cluster_version:0.1.15")
    });
    restart(&mut cluster, None);
    cluster.wait_until_healthy(2);
    assert_eq!(cluster.client(2).run("GET key").text(), "before");
}

fn held_server(folder: &tempfile::TempDir) -> Server {
    fs::write(folder.path().join(HOLD), "").unwrap();
    Server::start(older().dir(folder.path()))
}

#[test]
fn a_new_node_does_not_join_until_the_previous_upgrade_is_finalized() {
    let folder = tempfile::tempdir().unwrap();
    let held = held_server(&folder);
    let new = Options::new(Program::Subject).flag("partitions", "4");
    let log = Server::try_start(joining(new, &held))
        .map(drop)
        .unwrap_err();
    assert!(log.contains("upgrade finalize"), "{log}");
}

#[test]
fn a_held_standby_follows_its_primary_to_the_version_of_the_last_release() {
    let folders = [0; 2].map(|_| tempfile::tempdir().unwrap());
    let [mut primary, standby] = folders.each_ref().map(held_server);
    assert_eq!(follow(&standby, &primary), "OK");
    upgrade(&mut primary);
    wait_for(&primary, "SET key after", "OK");
    wait_for(&standby, "GET key", "after");
    wait_for(&standby, "INFO server", "coterie_cluster_version:0.1.15");
    assert_eq!(format_of(&standby), "version 15");
}
