//! The layout of a cluster: how it is chosen, changed and reported.

use std::sync::mpsc::{TryRecvError, channel};

use coterie_harness::site::Site;
use coterie_harness::{Cluster, Link, Server, Setup, free_port, wait_until};
use serde_json::{Value, json};

use super::healing::wait_for_row;
use super::one_leader::await_master;

fn setup(nodes: usize, layout: &str) -> Setup {
    let setup = Setup::new(nodes, Link::Loopback).flag("partitions", "8");
    setup.flag("layout", layout)
}

fn report(cluster: &Cluster, line: &str) -> Value {
    let words = Vec::from_iter(line.split(' ').chain(["--json"]));
    serde_json::from_slice(&cluster.ctl(0, &words).stdout).expect("JSON")
}

/// Does something while a client of the first node increments counters. No increment may fail, be lost or be repeated.
fn under_load(cluster: &mut Cluster, action: impl FnOnce(&mut Cluster)) {
    let mut client = cluster.client(0);
    let (running, stopped) = channel::<()>();
    let load = std::thread::spawn(move || {
        for count in 1.. {
            let is_last = stopped.try_recv() == Err(TryRecvError::Disconnected);
            for key in 0..8 {
                let reply = client.run(&format!("INCR {key}"));
                assert_eq!(reply.integer(), Some(count), "{reply}");
            }
            if is_last {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    });
    action(cluster);
    drop(running);
    load.join().expect("the counters are exact");
}

#[test]
fn the_layout_changes_under_load() {
    let mut cluster = Cluster::start(setup(4, "sharded"));
    cluster.client(3).expect_ok("CONFIG SET maxmemory 1");
    let refused = cluster.ctl(1, &["cluster", "layout", "single"]);
    let told = String::from_utf8_lossy(&refused.stderr);
    assert!(
        told.contains("its maxmemory is") && !cluster.is_single(1),
        "{told}"
    );
    cluster.client(3).expect_ok("CONFIG SET maxmemory 0");
    under_load(&mut cluster, |cluster| {
        let told = cluster.operate(1, &["cluster", "layout", "single"]);
        let leader = cluster.only_leader();
        assert_eq!(
            told,
            format!("single, led by {}\n", cluster.address(leader))
        );
        await_master(cluster, leader);
        let holders = cluster.try_holders(0).unwrap();
        assert!(holders.iter().all(|it| *it == holders[0]), "{holders:?}");
        let spare = (0..4).find(|it| !holders[0].contains(it)).unwrap();
        cluster.client(spare).expect_ok("MSET a 1 b 2");
        let findings = report(cluster, "doctor")["findings"].to_string();
        assert!(findings.contains("spare-nodes"), "{findings}");

        cluster.operate(1, &["cluster", "layout", "sharded"]);
        let told = cluster.operate(1, &["cluster", "layout", "auto"]);
        assert_eq!(told, "sharded (set to auto)\n");
        cluster.wait_until_formed();
    });
    cluster.wait_until_replicas_agree(4);
}

#[test]
fn auto_stays_single_through_growth_and_replacement() {
    let mut cluster = Cluster::start(setup(1, "auto"));
    // Only the first node's setting counts.
    *cluster.setup_mut() = setup(1, "sharded");
    under_load(&mut cluster, |cluster| {
        cluster.add();
        cluster.add();
        cluster.wait_until_settled(3);
        cluster.wait_for_layout("single");
        cluster.wait_for_log(0, &["3 nodes vote on the topology"]);
        let old = cluster.node_id(2);
        cluster.terminate(2);
        cluster.wait_until_seen_down(2);
        let new = cluster.add();
        cluster.wait_for_layout("single");
        cluster.operate(0, &["node", "replace", &old, &cluster.node_id(new)]);
        cluster.wait_for_layout("single");
        let mut holders = cluster.try_holders(0).unwrap();
        holders.iter_mut().for_each(|it| it.sort_unstable());
        assert_eq!(holders, [[0, 1, 3]; 8]);
    });
    cluster.wait_until_replicas_agree(3);
    cluster.client(0).expect_ok("CONFIG SET redirect moved");
    cluster.wait_for_layout("sharded");
}

#[test]
fn auto_stays_single_when_a_running_node_is_replaced() {
    let mut cluster = Cluster::start(setup(3, "auto"));
    under_load(&mut cluster, |cluster| {
        let new = cluster.add();
        cluster.operate(
            new,
            &[
                "node",
                "replace",
                &cluster.node_id(1),
                &cluster.node_id(new),
            ],
        );
        cluster.terminate(1);
        cluster.wait_for_layout("single");
    });
    cluster.wait_until_replicas_agree(3);
}

/// Starts three replicas and a spare, all with little memory.
fn with_spare() -> Cluster {
    let cluster = Cluster::start(setup(4, "auto").flag("maxmemory", "64mb"));
    cluster.wait_for_layout("single");
    cluster.wait_for_log(
        0,
        &["further nodes are spares, because it shards only on command"],
    );
    cluster
}

/// Adds keys until they take this share of the first node's room. Returns their number.
fn fill_to(cluster: &Cluster, percent: u64) -> i64 {
    let (mut client, value, mut keys) = (cluster.client(0), "x".repeat(100_000), 0);
    let used = || cluster.cluster_info(0, "coterie_data_percent").unwrap();
    while used().parse::<u64>().unwrap() < percent {
        keys += 1;
        assert!(
            client
                .call(&["SET", &format!("{percent}:{keys}"), &value])
                .is_ok()
        );
    }
    keys
}

#[test]
fn a_full_cluster_shards_only_on_command_and_the_doctor_says_when() {
    let cluster = with_spare();
    let is_time = || {
        report(&cluster, "doctor")
            .to_string()
            .contains("time-to-shard")
    };
    assert!(!is_time());
    let keys = fill_to(&cluster, 84);
    assert!(is_time() && cluster.is_single(0));
    let mut client = cluster.client(3);
    let script = ["EVAL", "return #redis.call('KEYS', '*')", "0"];
    assert_eq!(client.call(&script).integer(), Some(keys));

    cluster.operate(0, &["cluster", "layout", "sharded"]);
    cluster.wait_until_replicas_agree(4);
    assert!(!is_time());
    assert_eq!(client.run("DBSIZE").integer(), Some(keys));
}

#[test]
fn healing_leaves_a_sharded_cluster_sharded() {
    let mut cluster = Cluster::start(setup(4, "sharded").flag("heal-after", "1"));
    cluster.operate(0, &["cluster", "layout", "auto"]);
    let lost = cluster.node_id(3);
    cluster.terminate(3);
    wait_for_row(&cluster, 0, &lost, ["draining", "down", "0"]);
    assert!(!cluster.is_single(0));
    cluster.restart(3);
    wait_for_row(&cluster, 0, &lost, ["normal", "up", "6"]);
    cluster.wait_for_layout("sharded");
}

#[test]
fn a_library_that_detects_the_cluster_gets_a_hint_that_works() {
    let mut cluster = Cluster::start(setup(3, "auto"));
    let has_hint = |cluster: &Cluster| {
        report(cluster, "doctor")
            .to_string()
            .contains("cluster-mode")
    };
    cluster
        .client(1)
        .expect_ok("CLIENT SETINFO LIB-NAME redis-py");
    assert!(!has_hint(&cluster));
    cluster
        .client(1)
        .expect_ok("CLIENT SETINFO LIB-NAME SE.Redis");
    cluster.wait_for_log(1, &["stackexchange.redis", "config set cluster-enabled no"]);
    assert!(has_hint(&cluster));

    cluster.client(1).expect_ok("CONFIG SET cluster-enabled no");
    assert!(!has_hint(&cluster));
    cluster.kill(2);
    cluster.restart(2);
    for node in 0..3 {
        wait_until("it is standalone", || {
            cluster.client(node).info("cluster_enabled") == 0
        });
    }
}

#[test]
fn all_reports_name_the_layout_and_its_leader() {
    let site = Site::at(free_port());
    let setup = setup(3, "auto").node_flag(0, "http-port", &site.port.to_string());
    let mut cluster = Cluster::start(setup.node_flag(0, "sentinel-port", &free_port().to_string()));
    // The first replica then is not the leader.
    cluster.kill(0);
    cluster.client(1).expect_ok("SET key value");
    cluster.restart(0);
    cluster.wait_until_settled(3);
    cluster.wait_for_layout("single");
    let leader = cluster.only_leader();
    await_master(&cluster, leader);

    let (address, mut client) = (cluster.address(leader), cluster.client(0));
    assert_eq!(
        client.run("ROLE").items()[2].integer(),
        Some(address.port().into())
    );
    let info = client.run("INFO cluster").text();
    let id = cluster.node_id(leader);
    assert!(info.contains(&format!("layout_leader:{id}")), "{info}");
    let nodes = client.run("CLUSTER NODES").text();
    let follows = format!("slave {}", cluster.node_id(leader));
    assert_eq!(nodes.matches(&follows).count(), 2, "{nodes}");
    assert_eq!(client.run("CLUSTER SHARDS").items().len(), 1);
    let shard = |node| cluster.client(node).run("CLUSTER MYSHARDID");
    assert_eq!([shard(0), shard(1)], [shard(2), shard(2)]);

    let mut layout = json!({"configured": "auto", "effective": "single", "state": "stable"});
    assert_eq!(site.json("/api/cluster")["layout"], layout);
    assert_eq!(site.metric("coterie_layout_single"), Some(1.0));
    layout["leader"] = address.to_string().into();
    assert_eq!(report(&cluster, "cluster layout"), layout);
    assert_eq!(report(&cluster, "cluster status")["layout"], layout);
}

#[test]
fn a_recovery_keeps_the_layout_and_a_restore_leaves_it() {
    let mut cluster = Cluster::start(setup(2, "single"));
    cluster.client(1).expect_ok("MSET a 1 b 2");
    let folder = tempfile::tempdir().unwrap();
    let backup = folder.path().to_str().unwrap();
    cluster.operate(1, &["backup", backup]);
    cluster.client(1).expect_ok("MSET a 3 c 4");
    cluster.operate(1, &["backup", backup]);
    let values = |cluster: &Cluster| cluster.client(0).run("MGET a b c");
    let before = values(&cluster);

    cluster.kill(0);
    cluster.wait_until_seen_down(0);
    cluster.operate(1, &["cluster", "recover", "--yes"]);
    cluster.restart_empty(0);
    cluster.wait_until_settled(2);
    cluster.wait_for_layout("single");
    assert_eq!(values(&cluster), before);

    cluster.client(0).expect_ok("FLUSHALL");
    cluster.operate(0, &["cluster", "layout", "sharded"]);
    let restored = cluster.ctl(0, &["restore", backup]);
    let told = String::from_utf8_lossy(&restored.stderr);
    assert!(told.contains("the target stays sharded"), "{told}");
    assert_eq!(values(&cluster), before);
}

#[test]
fn a_standalone_server_has_no_layout_to_change() {
    let server = Server::subject();
    let set = |word| server.connect().call(&["COTERIE.LAYOUT", "SET", word]);
    assert!(set("single").is_error("ERR This server is standalone"));
    assert!(set("both").is_error("ERR layout must be one of"));
}
