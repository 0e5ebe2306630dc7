//! A cluster whose nodes announce addresses that `coterie-ctl` can't reach, as behind `kubectl port-forward`.

use coterie_harness::{Cluster, Link, Setup, free_port, wait_until};

use super::{file, has, run, server};

/// Starts three nodes, each of which announces a port at which nothing listens.
fn hidden(mut setup: Setup) -> Cluster {
    for node in 0..3 {
        setup = setup.node_flag(node, "cluster-announce-port", &free_port().to_string());
    }
    // `Cluster::start` would look for the nodes at the announced ports.
    let mut cluster = Cluster::empty(setup);
    (0..3).for_each(|_| _ = cluster.add());
    cluster.wait_until_settled(3);
    wait_until("the first node leads", || {
        cluster.statistic(0, "led_partitions") > Some(0)
    });
    cluster
}

/// Returns a file with 200 strings.
fn strings() -> Vec<u8> {
    let records = (0..200).flat_map(|key| format!("\0\x03{key:03}\x01v").into_bytes());
    file("REDIS0009", &[&Vec::from_iter(records)])
}

#[test]
fn any_node_takes_an_import_for_leaders_that_are_out_of_reach() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("dump.rdb");
    std::fs::write(&path, strings()).unwrap();
    let import = ["import", path.to_str().unwrap()];
    for setup in [
        Setup::new(3, Link::Loopback),
        Setup::new(3, Link::Loopback).sharded(),
    ] {
        let cluster = hidden(setup);
        has(&cluster.operate(2, &import), "Imported 200 keys");
        assert_eq!(run(&mut cluster.client(0), &["DBSIZE"]), "200");
        let again = cluster.ctl(1, &import);
        has(
            &String::from_utf8_lossy(&again.stderr),
            "the target has keys",
        );
    }
}

#[test]
fn a_follower_takes_a_restore_and_shows_digests_only_to_who_reads_all_keys() {
    let ((original, _), folder) = (server(), tempfile::tempdir().unwrap());
    super::import(&original, &strings(), "").unwrap();
    super::ctl(folder.path(), &original, "backup saved").unwrap();
    let cluster = hidden(Setup::new(3, Link::Loopback));
    let follower = 2;
    assert_eq!(cluster.statistic(follower, "led_partitions"), Some(0));
    cluster.operate(
        follower,
        &["restore", folder.path().join("saved").to_str().unwrap()],
    );
    let mut client = cluster.client(follower);
    assert_eq!(run(&mut client, &["DBSIZE"]), "200");
    has(&run(&mut client, &["COTERIE.BACKUP DIGEST 0"]), "digest");
    let lines = [
        "ACL SETUSER some on >pass +@all ~a*",
        "AUTH some pass",
        "COTERIE.BACKUP DIGEST 0",
    ];
    let reply = run(&mut client, &lines);
    assert!(
        reply.contains("keys") && !reply.contains("digest"),
        "{reply}"
    );
}
