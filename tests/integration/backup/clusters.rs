//! Backups of clusters that change meanwhile, and restores into clusters of other sizes.

use coterie_harness::{Cluster, Link, Setup};

use super::data::{Accounts, LIBRARY, digest, moment, run, write_all_types, write_large_values};
use super::tool::{Backup, number, server};

fn setup(nodes: usize, partitions: &str) -> Setup {
    Setup::new(nodes, Link::Loopback).flag("partitions", partitions)
}

fn port(cluster: &Cluster, node: usize) -> u16 {
    cluster.address(node).port()
}

/// Waits until all running nodes have the same keys. Returns their digest.
pub(super) fn agreed_digest(cluster: &Cluster) -> String {
    let mut agreed = String::new();
    cluster.eventually(|| {
        let nodes = cluster.running().into_iter();
        let all: Vec<_> = nodes
            .map(|node| digest(&mut cluster.client(node)))
            .collect();
        agreed.clone_from(&all[0]);
        all.iter()
            .all(|it| *it == agreed)
            .then_some(())
            .ok_or(format!("{all:?}"))
    });
    agreed
}

/// Has replicas merge database 1 in all 16 partitions.
fn merge_database_one(cluster: &Cluster) {
    run(
        &mut cluster.client(0),
        &["COTERIE.POLICY SET 1 consistency available"],
    );
    cluster.eventually(|| {
        let merging = [0, 1, 2].map(|node| cluster.statistic(node, "merging_partitions"));
        (merging == [Some(16); 3])
            .then_some(())
            .ok_or(format!("{merging:?}"))
    });
}

#[test]
fn acknowledged_transactions_are_kept_while_nodes_come_and_go() {
    let mut cluster = Cluster::start(setup(3, "16"));
    let (backup, accounts, port) = (Backup::new(), Accounts::new(true), port(&cluster, 2));
    let acknowledged = accounts.while_written(port, || {
        let changes: [fn(&mut Cluster); 4] = [
            |_| {},
            |it| it.kill(0),
            |it| it.restart(0),
            |it| _ = it.add(),
        ];
        changes.map(|change| {
            let acknowledged = accounts.advance();
            change(&mut cluster);
            backup.run("backup", port);
            acknowledged
        })
    });
    cluster.wait_until_settled(4);
    backup.run("backup", port);
    let last = backup.restored("restore");
    for key in last.connect().run("KEYS *left").items() {
        let get = format!("GET {}", key.text());
        assert_eq!(last.connect().run(&get), cluster.client(0).run(&get));
    }
    drop(cluster);
    accounts.check(&mut last.connect(), &acknowledged[3]);
    for (index, acknowledged) in acknowledged.iter().enumerate() {
        let copy = backup.restored(&format!("restore --generation {}", index + 1));
        accounts.check(&mut copy.connect(), acknowledged);
    }
}

#[test]
fn led_and_merged_databases_are_copied_at_any_moment() {
    let mut cluster = Cluster::start(setup(3, "16").sharded());
    let (backup, port, client) = (Backup::new(), port(&cluster, 0), &mut cluster.client(0));
    merge_database_one(&cluster);
    write_all_types(client, 0);
    write_all_types(&mut cluster.client(1), 1);
    // A partition whose leader changes meanwhile gets a new base.
    cluster.wait_until_all_lead();
    backup.run("backup", port);
    run(
        client,
        &[
            "SELECT 1",
            "MSET a 1 b 2 c 3 d 4",
            "INCR counter",
            "SELECT 0",
            "INCR counter",
        ],
    );
    let earlier = (moment(), agreed_digest(&cluster));
    run(
        client,
        &[
            "RPUSH list later",
            "SELECT 1",
            "DEL a b c",
            "HINCRBY hash one 1",
            "SADD words c",
        ],
    );
    assert_eq!(number(&backup.run("backup", port), "bases"), 0);
    let latest = agreed_digest(&cluster);
    assert_eq!(digest(&mut backup.restored("restore").connect()), latest);
    let copy = backup.restored(&format!("restore --until {}", earlier.0));
    assert_eq!(digest(&mut copy.connect()), earlier.1);

    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    let output = backup.output("backup", port);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let copy = server();
    backup.warns("restore", copy.port(), "was unreachable during the backup");
    assert_eq!(digest(&mut copy.connect()), latest);
}

#[test]
fn partitions_that_have_left_and_come_back_get_new_bases() {
    let (mut cluster, backup) = (
        Cluster::start(setup(1, "8").flag("replicas", "1")),
        Backup::new(),
    );
    let (port, client) = (port(&cluster, 0), &mut cluster.client(0));
    run(client, &["DEBUG POPULATE 100"]);
    backup.run("backup", port);
    let other = cluster.add();
    cluster.eventually(|| {
        let led = cluster.statistic(other, "led_partitions");
        (led > Some(0)).then_some(()).ok_or(format!("{led:?}"))
    });
    cluster.wait_until_settled(2);
    for key in 0..20 {
        run(client, &[&format!("DEL key:{key}")]);
    }
    let while_away = moment();
    run(client, &["SET key:20 later"]);
    cluster.operate(0, &["node", "drain", &cluster.node_id(other)]);
    assert!(number(&backup.run("backup", port), "bases") > 0);
    let copy = backup.restored("restore");
    assert_eq!(copy.connect().run("DBSIZE").integer(), Some(80));
    assert_eq!(digest(&mut copy.connect()), digest(client));
    let earlier = backup.restored(&format!("restore --until {while_away}"));
    assert_eq!(earlier.connect().run("DBSIZE").integer(), Some(80));
    assert_eq!(earlier.connect().run("GET key:20").text(), "value:20");
}

/// Backs up a single server with data of all kinds. Returns the backup, and the digest of the data.
fn backup_of_everything() -> (Backup, String) {
    let (original, backup) = (server(), Backup::new());
    let client = &mut original.connect();
    write_all_types(client, 0);
    write_all_types(client, 1);
    write_large_values(client, 100_000);
    run(client, &["DEBUG POPULATE 2000"]);
    client.call(&["FUNCTION", "LOAD", LIBRARY]);
    backup.run("backup", original.port());
    (backup, digest(client))
}

#[test]
fn a_cluster_that_merges_a_database_is_restored() {
    let (backup, original) = backup_of_everything();
    let cluster = Cluster::start(setup(3, "16"));
    merge_database_one(&cluster);
    backup.run("restore", port(&cluster, 1));
    assert_eq!(agreed_digest(&cluster), original);
}

#[test]
fn a_cluster_that_redirects_is_restored_and_backed_up() {
    let (backup, original) = backup_of_everything();
    let cluster = Cluster::start(setup(4, "8").flag("redirect", "moved"));
    backup.run("restore", port(&cluster, 3));
    cluster.eventually(|| {
        let answers = [0, 1, 2, 3].map(|node| cluster.client(node).run("FCALL answer 0").text());
        (answers == ["42"; 4])
            .then_some(())
            .ok_or(format!("{answers:?}"))
    });
    // No node has all keys, so their digest is that of a copy.
    backup.run("backup", port(&cluster, 0));
    assert_eq!(digest(&mut backup.restored("restore").connect()), original);
}

#[test]
fn libraries_are_restored_as_far_as_a_cluster_takes_each() {
    let (original, backup) = (server(), Backup::new());
    let load = |name: &str, bytes: usize| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 1 end)\n--{}",
            "x".repeat(bytes)
        );
        assert_eq!(
            original.connect().call(&["FUNCTION", "LOAD", &code]).text(),
            name
        );
    };
    for name in ["a", "b", "c"] {
        load(name, 750_000);
    }
    backup.run("backup", original.port());
    let cluster = Cluster::start(setup(2, "4"));
    let port = port(&cluster, 0);
    backup.run("restore", port);
    cluster.eventually(|| {
        let count = cluster.client(0).run("FUNCTION LIST").items().len();
        (count == 3).then_some(()).ok_or(format!("{count}"))
    });

    cluster.client(0).expect_ok("FUNCTION FLUSH");
    run(&mut original.connect(), &["FUNCTION FLUSH"]);
    load("huge", 2 << 20);
    backup.run("backup", original.port());
    backup.refuses("restore", port, "name=huge\" was refused");
}
