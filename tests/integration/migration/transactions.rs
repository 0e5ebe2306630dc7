//! A replica with one leader applies each transaction of its source as a whole.

use coterie_harness::{Cluster, Connection, Link, Setup, wait_until};

use super::source::Source;
use super::{encode, file, has, run, server};

fn replication(client: &mut Connection) -> String {
    run(client, &["INFO replication"])
}

fn waits_for_room_with_all_of_a_transaction(client: &mut Connection) {
    let source = Source::start(&file("REDIS0010", &[]));
    source.attach(client);
    source.send(&encode(&["SET from 1"]));
    client.expect_ok("CONFIG SET maxmemory 1");
    let transaction = encode(&[
        "MULTI",
        "DEL from",
        "PUBLISH news moved",
        "SELECT 1",
        "INCR to",
        "RENAME to end",
        "EXEC",
    ]);
    std::thread::scope(|scope| {
        scope.spawn(|| source.send(&transaction));
        wait_until("it lacks room", || replication(client).contains("OOM"));
        let before = run(client, &["EXISTS from"]);
        client.expect_ok("CONFIG SET maxmemory 0");
        assert_eq!(before, "1");
    });
    assert_eq!(run(client, &["EXISTS from end"]), "0");
    assert_eq!(run(client, &["SELECT 1", "GET end"]), "1");
    has(&replication(client), "master_sync_count:1");
}

#[test]
fn a_server_shows_no_part_of_a_transaction() {
    let (_server, mut client) = server();
    waits_for_room_with_all_of_a_transaction(&mut client);
}

#[test]
fn a_cluster_with_one_leader_shows_no_part_of_a_transaction() {
    for offset in [0, 1] {
        let setup = Setup::new(2, Link::Loopback).flag("layout", "single");
        let cluster = Cluster::start(setup.flag("partitions", "16"));
        let node = (cluster.only_leader() + offset) % 2;
        waits_for_room_with_all_of_a_transaction(&mut cluster.client(node));
    }
}
