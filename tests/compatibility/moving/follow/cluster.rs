//! Three nodes follow one Redis, and then a Redis Cluster.

use coterie_harness::{Cluster, Connection, Link, Program, Server, Setup, free_port, wait_until};

use super::bad_input::MadeUp;
use super::data::{AFTER, BEFORE, Load, assert_same, extend_behind_a_lag};
use super::{follow, info, refused, run_all, settle, source, switch, wait_for};

fn three_nodes(layout: &str) -> Cluster {
    let setup = Setup::new(3, Link::Loopback).flag("partitions", "8");
    // A write that times out on a busy machine would cost a new copy.
    Cluster::start(setup.flag("databases", "4").flag("layout", layout))
}

#[test]
fn three_nodes_follow_a_redis_and_outlast_the_node_that_runs_the_link() {
    let source = Server::start(source(Program::Redis8));
    let mut cluster = three_nodes("auto");
    let (mut from, mut runner, mut other) =
        (source.connect(), cluster.client(0), cluster.client(1));
    run_all(&mut from, BEFORE);
    let load = Load::on(&source);
    follow(&mut runner, source.port());
    run_all(&mut from, AFTER);
    extend_behind_a_lag(&mut from, &mut runner, true);
    run_all(&mut from, "RENAME fields moved");
    settle(&mut from, &mut runner);
    let line = "HPEXPIRETIME moved FIELDS 1 f";
    assert_eq!(other.run(line), from.run(line));
    wait_for(&mut other, "master_link_status", "up");
    for key in 0..8 {
        run_all(&mut other, &format!("MULTI\nGET {key}\nEXEC"));
        refused(&mut other, &format!("SET {key} v"), "READONLY");
        let script = format!("EVAL \"return redis.call('set',KEYS[1],1)\" 1 {key}");
        refused(&mut other, &script, "READONLY");
    }
    let acknowledged = load.stop();
    run_all(&mut from, "SET last write");
    settle(&mut from, &mut runner);
    assert_eq!(other.run("GET count").text(), acknowledged);
    assert_same(&mut [&mut from], &mut other);

    cluster.kill(0);
    let load = Load::on(&source);
    wait_for(&mut other, "master_last_error", "REPLICAOF on another node");
    wait_until("a refused switch", || {
        other
            .run("REPLICAOF NO ONE")
            .text()
            .contains("does not answer")
    });
    follow(&mut other, source.port());
    load.go_on();
    load.stop();
    let mut third = cluster.client(2);
    switch(&mut third);
    assert_same(&mut [&mut from], &mut third);
    run_all(&mut third, "SET own write");
}

/// A node of a Redis Cluster.
struct Shard {
    server: Server,
    client: Connection,
    bus: u16,
    id: String,
}

impl Shard {
    fn start() -> Shard {
        let bus = free_port();
        let options = source(Program::Oracle).flag("cluster-enabled", "yes");
        let server = Server::start(options.flag("cluster-port", &bus.to_string()));
        let mut client = server.connect();
        let id = client.run("CLUSTER MYID").text();
        Shard {
            server,
            client,
            bus,
            id,
        }
    }

    fn wait_for(&mut self, line: &str, words: &str) {
        wait_until(words, || self.client.run(line).text().contains(words));
    }

    /// Increments those of some keys that this node serves.
    fn count(&mut self) {
        let replies = (0..30).map(|key| self.client.run(&format!("INCR n{key}")));
        assert!(replies.filter(|reply| reply.integer().is_some()).count() > 0);
    }
}

#[test]
fn three_nodes_follow_a_redis_cluster_through_a_failover_and_a_moved_slot() {
    let [mut low, mut high, mut spare] = [(); 3].map(|()| Shard::start());
    run_all(
        &mut low.client,
        "CLUSTER SET-CONFIG-EPOCH 1\nCLUSTER ADDSLOTSRANGE 0 8191",
    );
    run_all(
        &mut high.client,
        "CLUSTER SET-CONFIG-EPOCH 2\nCLUSTER ADDSLOTSRANGE 8192 16383",
    );
    let meet = |shard: &Shard| {
        format!(
            "CLUSTER MEET 127.0.0.1 {} {}",
            shard.server.port(),
            shard.bus
        )
    };
    run_all(&mut low.client, &meet(&high));
    run_all(
        &mut spare.client,
        &format!("{}\n{}", meet(&low), meet(&high)),
    );
    let cluster = three_nodes("sharded");
    spare.wait_for(&format!("CLUSTER REPLICATE {}", high.id), "OK");
    wait_for(&mut spare.client, "master_link_status", "up");
    for shard in [&mut low, &mut high] {
        shard.wait_for("CLUSTER INFO", "cluster_state:ok");
        shard.wait_for("CLUSTER NODES", &spare.id);
        shard.count();
    }
    let mut to = cluster.client(0);
    // The master that is named is the one that dies.
    follow(&mut to, high.server.port());
    let library =
        "FUNCTION LOAD \"#!lua name=a\\nredis.register_function('f', function() return 1 end)\"";
    for shard in [&mut low, &mut high] {
        run_all(&mut shard.client, library);
        shard.count();
    }
    // The replica has to have all that the follower has, or only a new copy is right.
    assert_eq!(high.client.run("WAIT 2 20000").integer(), Some(2));

    high.server.kill();
    run_all(&mut spare.client, "CLUSTER FAILOVER TAKEOVER");
    spare.wait_for("CLUSTER INFO", "cluster_state:ok");
    spare.count();
    settle(&mut spare.client, &mut to);
    settle(&mut low.client, &mut to);
    assert_same(&mut [&mut low.client, &mut spare.client], &mut to);
    assert_eq!(info(&mut to, "master_sync_count"), "1");

    // The key `b` is in slot 3300.
    run_all(&mut low.client, "SET b moves");
    run_all(
        &mut spare.client,
        &format!("CLUSTER SETSLOT 3300 IMPORTING {}", low.id),
    );
    let (id, port) = (&spare.id, spare.server.port());
    run_all(
        &mut low.client,
        &format!("CLUSTER SETSLOT 3300 MIGRATING {id}\nMIGRATE 127.0.0.1 {port} b 0 20000"),
    );
    wait_for(
        &mut to,
        "master_last_error",
        "Redis Cluster is migrating slots",
    );
    refused(
        &mut to,
        "REPLICAOF NO ONE",
        "Redis Cluster is migrating slots",
    );
    for client in [&mut spare.client, &mut low.client] {
        run_all(client, &format!("CLUSTER SETSLOT 3300 NODE {id}"));
    }
    wait_for(&mut to, "master_link_status", "up");
    low.count();
    spare.count();
    switch(&mut to);
    assert_same(&mut [&mut low.client, &mut spare.client], &mut to);
    assert_eq!(to.run("FCALL f 0").integer(), Some(1));

    run_all(&mut to, "FLUSHALL\nFUNCTION FLUSH");
    let _link = MadeUp::followed_by(&mut to).stream("EVAL return 0\r\n");
    wait_for(&mut to, "master_last_error", "lua-replicate-commands");
}
