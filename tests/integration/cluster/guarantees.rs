//! Guarantees of the consistency levels, one at a time.

use coterie_harness::{Cluster, Connection, Link, Reply, Setup};

/// Returns enough keys for every node to be the first replica of some.
fn keys() -> impl Iterator<Item = String> {
    (0..60).map(|n| format!("key:{n}"))
}

#[test]
fn what_is_acknowledged_is_read_at_every_node() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let mut clients: Vec<_> = (0..3).map(|node| cluster.client(node)).collect();
    for (n, key) in keys().enumerate() {
        clients[n % 3].expect_ok(&format!("SET {key} {n}"));
        let number = clients[(n + 1) % 3].run(&format!("INCR {key}"));
        assert_eq!(number, Reply::Integer(n as i64 + 1), "{key}");
        let value = clients[(n + 2) % 3].run(&format!("GET {key}"));
        assert_eq!(value.text(), (n + 1).to_string(), "{key}");
    }
    // DBSIZE asks one replica of each partition, which may not have the latest acknowledged writes yet.
    cluster.wait_until_replicas_agree(3);
    for client in &mut clients {
        assert_eq!(client.run("DBSIZE"), Reply::Integer(60));
    }
}

#[test]
fn a_pipeline_reads_what_it_wrote_and_keeps_its_order() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    let mut client = cluster.client(1);
    let mut commands = Vec::new();
    for (n, key) in keys().enumerate() {
        for line in [
            format!("SET {key} {n}"),
            format!("GET {key}"),
            format!("HSET hash:{key} field {n}"),
            format!("HGET hash:{key} field"),
            format!("DEL {key}"),
            format!("GET {key}"),
        ] {
            commands.push(line.split(' ').map(str::to_owned).collect());
        }
    }
    for (n, replies) in client.pipeline(&commands).chunks(6).enumerate() {
        let texts: Vec<_> = replies.iter().map(Reply::text).collect();
        let n = n.to_string();
        assert_eq!(texts, ["OK", &n, "1", &n, "1", "(nil)"]);
    }
}

#[test]
fn a_pipeline_reads_and_then_writes_what_it_wrote() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback));
    // Each node executes the first command of a key itself; one of the three executes the second.
    for node in 0..3 {
        let mut client = cluster.client(node);
        for key in keys() {
            let lines = [
                format!("SET {key} a"),
                format!("APPEND {key} b"),
                format!("HSET hash:{key} field 1"),
                format!("HINCRBY hash:{key} field 9"),
                format!("ZADD ranking:{key} 1 member"),
                format!("ZINCRBY ranking:{key} 1 member"),
                format!("DEL hash:{key}"),
                format!("HSETNX hash:{key} field x"),
            ];
            let commands = lines.map(|line| line.split(' ').map(str::to_owned).collect());
            let texts: Vec<_> = client.pipeline(&commands).iter().map(Reply::text).collect();
            assert_eq!(&texts[..2], ["OK", "2"], "{key} at {node}");
            assert_eq!(texts[3], "10", "{key} at {node}");
            assert_eq!(texts[5], "2", "{key} at {node}");
            assert_eq!(texts[7], "1", "{key} at {node}");
        }
    }
}

#[test]
fn a_connection_chooses_its_level() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let mut client = cluster.client(0);
    client.expect_ok("COTERIE.CONSISTENCY READ all WRITE all");
    client.expect_ok("SET key all");
    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    for line in ["SET key other", "GET key"] {
        let reply = client.run(line);
        assert!(reply.is_error("NOREPLICAS"), "{line}: {reply}");
    }
    client.expect_ok("COTERIE.CONSISTENCY READ majority WRITE majority");
    client.expect_ok("SET key majority");
    cluster.kill(1);
    cluster.wait_until_seen_down(1);
    for line in ["SET key other", "GET key"] {
        let reply = client.run(line);
        assert!(reply.is_error("CLUSTERDOWN"), "{line}: {reply}");
    }
    client.expect_ok("COTERIE.CONSISTENCY READ one WRITE one");
    assert_eq!(client.run("GET key").text(), "majority");
    // A write takes a majority, whatever the connection asks for.
    let reply = client.run("SET key one");
    assert!(reply.is_error("CLUSTERDOWN"), "{reply}");
    cluster.restart(1);
    cluster.restart(2);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        assert_eq!(cluster.client(node).run("GET key").text(), "majority");
    }
}

#[test]
fn wait_tells_how_many_replicas_have_it() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback));
    let mut client = cluster.client(0);
    // Nothing has been written yet.
    assert_eq!(client.run("WAIT 2 0"), Reply::Integer(2));
    client.expect_ok("SET key value");
    assert_eq!(client.run("WAIT 2 0"), Reply::Integer(2));
    cluster.kill(1);
    client.expect_ok("SET key other");
    cluster.wait_for_one_replica(&mut client);
    cluster.restart(1);
    assert_eq!(client.run("WAIT 2 0"), Reply::Integer(2));
}

#[test]
fn wait_at_the_leader_needs_no_answer_from_a_frozen_follower() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    let mut client = cluster.client(leader);
    client.expect_ok("SET key value");
    assert_eq!(client.run("WAIT 2 0"), Reply::Integer(2));
    let calls = cluster.client((leader + 1) % 3).run("INFO commandstats");
    assert!(!calls.text().contains("cmdstat_wait:"), "{calls}");
    cluster.stop((leader + 1) % 3);
    client.expect_ok("SET key other");
    assert_eq!(client.run("WAIT 1 2000"), Reply::Integer(1));
}

#[test]
fn wait_counts_no_node_that_does_not_hold_the_key() {
    let mut cluster = Cluster::start(Setup::new(5, Link::Loopback));
    cluster.wait_until_settled(5);
    let slot = cluster.client(0).run("CLUSTER KEYSLOT key").integer();
    let holders = cluster.try_holders(0).unwrap();
    let holders = &holders[slot.unwrap() as usize * holders.len() / 16384];
    let mut client = cluster.client(*holders.first().unwrap());
    let write = |cluster: &Cluster, client: &mut Connection, line: &str| {
        cluster.eventually(|| match client.run(line) {
            reply if reply.is_ok() => Ok(()),
            reply => Err(format!("{line}: {reply}")),
        });
    };
    client.expect_ok("SET key value");
    cluster.eventually(|| match client.run("WAIT 4 200") {
        Reply::Integer(2) => Ok(()),
        Reply::Integer(0 | 1) => Err("a replica has not confirmed in time".to_owned()),
        other => panic!("two other nodes have the key, not {other}"),
    });
    // The two nodes that hold nothing of the key do not stand in for a replica.
    cluster.kill(*holders.last().unwrap());
    write(&cluster, &mut client, "SET key other");
    cluster.wait_for_one_replica(&mut client);
}

/// If one part fails, its error is the reply to the whole command.
#[test]
fn one_part_that_fails_is_the_whole_answer() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    let mut client = cluster.client(0);
    assert!(client.run("MSET a 1 b 2 c 3").is_ok());
    cluster.kill(1);
    cluster.kill(2);
    for dead in [1, 2] {
        cluster.wait_until_seen_down(dead);
    }
    for line in [
        "MGET a none b",
        "DEL a none b",
        "MSET a 1 b 2",
        "EXISTS a b",
    ] {
        let reply = client.run(line);
        assert!(matches!(reply, Reply::Error(_)), "{line}: {reply}");
    }
    // A WATCH that fails watches nothing, either.
    let reply = client.run("WATCH a");
    assert!(matches!(reply, Reply::Error(_)), "{reply}");
    for back in [1, 2] {
        cluster.restart(back);
    }
    cluster.wait_until_settled(3);
    assert!(client.run("MULTI").is_ok());
    assert_eq!(client.run("SET b 5").text(), "QUEUED");
    assert_eq!(client.run("GET {b}none").text(), "QUEUED");
    let reply = client.run("EXEC");
    assert_eq!(reply.items(), [Reply::Simple(b"OK".to_vec()), Reply::Null]);
}
