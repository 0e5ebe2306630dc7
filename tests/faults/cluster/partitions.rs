//! Guarantees of the consistency levels during and after network partitions.

use std::time::Duration;

use coterie_harness::{Cluster, Detection, Link, Path, Reply, Setup, encode_command};

const KEYS: i64 = 100;

fn three(link: Link) -> Cluster {
    Cluster::start(Setup::new(3, link))
}

/// Returns keys of all partitions.
fn keys() -> impl Iterator<Item = String> {
    (0..KEYS).map(|n| format!("key:{n}"))
}

#[test]
fn a_minority_refuses_before_it_does_anything() {
    let cluster = three(Link::Network);
    let mut client = cluster.client(2);
    for key in keys() {
        client.expect_ok(&format!("SET {key} before"));
    }
    cluster.network().set_between(&[0, 1], &[2], Path::CUT);
    cluster.eventually(
        || match cluster.sees_down(2, 0).zip(cluster.sees_down(2, 1)) {
            Some((true, true)) => Ok(()),
            other => Err(format!(
                "the node that is alone takes others for down: {other:?}"
            )),
        },
    );
    for key in keys() {
        for line in [
            format!("SET {key} after"),
            format!("DEL {key}"),
            format!("APPEND {key} more"),
            format!("GET {key}"),
        ] {
            let reply = client.run(&line);
            assert!(reply.is_error("CLUSTERDOWN"), "{line}: {reply}");
        }
    }
    // The majority still has every old value.
    let mut majority = cluster.client(0);
    for key in keys() {
        assert_eq!(majority.run(&format!("GET {key}")).text(), "before");
    }
    cluster.network().heal();
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for key in keys() {
        assert_eq!(client.run(&format!("GET {key}")).text(), "before");
    }
}

#[test]
fn an_export_reaches_a_leader_through_a_relay() {
    let cluster = Cluster::start(Setup::new(3, Link::Network).flag("layout", "single"));
    cluster.client(0).expect_ok("SET key exported");
    let leader = cluster.only_leader();
    let follower = (leader + 1) % 3;
    cluster
        .network()
        .set_between(&[leader], &[follower], Path::CUT);
    let mut client = cluster.client(follower);
    coterie_harness::wait_until("writes are relayed", || {
        client.run("SET other 1").text() == "OK"
    });
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("dump.rdb");
    cluster.operate(follower, &["export", file.to_str().unwrap()]);
    assert!(
        std::fs::read(file)
            .unwrap()
            .windows(8)
            .any(|it| it == b"exported")
    );
    assert_eq!(cluster.only_leader(), leader);
}

#[test]
fn relayed_requests_wait_for_the_end_of_a_pause() {
    let setup = Setup::new(3, Link::Network).flag("write-timeout-ms", "400");
    let cluster = Cluster::start(setup.flag("layout", "single"));
    let leader = cluster.only_leader();
    let follower = (leader + 1) % 3;
    cluster
        .network()
        .set_between(&[leader], &[follower], Path::CUT);
    let mut reader = cluster.client(follower);
    coterie_harness::wait_until("writes are relayed", || {
        reader.run("SET other 1").text() == "OK"
    });
    let mut admin = cluster.client(leader);
    admin.expect_ok("CLIENT PAUSE 600000 WRITE");
    let script = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "n"];
    let mut clients = [&["INCR", "n"][..], &script].map(|words| {
        let mut client = cluster.client(follower);
        client.send(&encode_command(words)).unwrap();
        client
    });
    // This is longer than their time limit, including that of the retries.
    assert_eq!(clients[0].read_within(Duration::from_secs(8)), None);
    admin.expect_ok("CLIENT UNPAUSE");
    assert!(clients.iter_mut().all(|it| !it.read().is_error("")));
    assert_eq!(reader.run("GET n").text(), "2");
}

/// Deletes keys and fields while node 2 is away: `away` takes it away, `back` brings it back.
fn deleted_while_one_is_away(link: Link, away: fn(&mut Cluster), back: fn(&mut Cluster)) {
    let mut cluster = three(link);
    let mut client = cluster.client(0);
    for key in keys() {
        client.expect_ok(&format!("SET {key} value"));
        client.run(&format!("HSET hash:{key} one 1 two 2"));
    }
    cluster.wait_until_replicas_agree(3);
    away(&mut cluster);
    cluster.wait_until_seen_down(2);
    for key in keys() {
        assert_eq!(client.run(&format!("DEL {key}")), Reply::Integer(1));
        assert_eq!(
            client.run(&format!("HDEL hash:{key} one")),
            Reply::Integer(1)
        );
    }
    back(&mut cluster);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        let mut client = cluster.client(node);
        client.expect_ok("COTERIE.CONSISTENCY READ one WRITE majority");
        for key in keys() {
            assert_eq!(
                client.run(&format!("GET {key}")),
                Reply::Null,
                "{key} at {node}"
            );
            let fields = client.run(&format!("HKEYS hash:{key}"));
            assert_eq!(fields, Reply::Array(vec![Reply::Bulk(b"two".to_vec())]));
        }
        assert_eq!(client.run("DBSIZE"), Reply::Integer(KEYS));
    }
}

#[test]
fn what_was_deleted_while_a_node_was_dead_stays_deleted() {
    deleted_while_one_is_away(
        Link::Loopback,
        |cluster| cluster.kill(2),
        |cluster| cluster.restart(2),
    );
}

#[test]
fn what_was_deleted_while_a_node_was_cut_off_stays_deleted() {
    deleted_while_one_is_away(
        Link::Network,
        |cluster| cluster.network().set_between(&[0, 1], &[2], Path::CUT),
        |cluster| cluster.network().heal(),
    );
}

#[test]
fn both_sides_of_a_cut_merge() {
    let cluster = three(Link::Network);
    let mut majority = cluster.client(0);
    let mut minority = cluster.client(2);
    // Written before replicas merge, so that it has to come along.
    majority.expect_ok("SET counter 10");
    majority.run("HSET hash both before");
    let set = majority.run("COTERIE.POLICY SET 0 consistency available");
    assert!(set.integer().is_some(), "{set}");
    cluster.wait_for_eventual_mode(true);
    cluster.wait_until_replicas_agree(3);
    cluster.network().set_between(&[0, 1], &[2], Path::CUT);
    cluster.wait_until_seen_down(2);
    cluster.eventually(|| match minority.run("INCRBY counter 5") {
        // The minority adds to the value that it has.
        Reply::Integer(15) => Ok(()),
        Reply::Error(why) if why.starts_with(b"NOREPLICAS") => Err("refused".to_owned()),
        other => panic!("{other}"),
    });
    minority.run("HSET hash minority 1");
    assert_eq!(majority.run("INCRBY counter 100"), Reply::Integer(110));
    majority.run("HSET hash majority 1");
    cluster.network().heal();
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for client in [&mut majority, &mut minority] {
        assert_eq!(client.run("GET counter").text(), "115");
        let fields = client.run("HGETALL hash").sorted();
        assert_eq!(fields.items().len(), 6, "{fields}");
    }
    // And back: there is one order again, with what both sides have written.
    majority.run("COTERIE.POLICY SET 0 consistency strict");
    cluster.wait_for_eventual_mode(false);
    assert_eq!(minority.run("INCR counter"), Reply::Integer(116));
    for client in [&mut majority, &mut minority] {
        assert_eq!(client.run("GET counter").text(), "116");
        assert_eq!(client.run("HLEN hash"), Reply::Integer(3));
    }
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn replayed_datagrams_revive_nobody() {
    let mut cluster = three(Link::Network);
    cluster.network().record();
    cluster.eventually(|| match cluster.network().recorded(2, 0) {
        0..10 => Err("node 2 hardly speaks to node 0".to_owned()),
        _ => Ok(()),
    });
    let datagrams = cluster.network().record();
    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    for _ in 0..10 {
        for datagram in datagrams.iter().filter(|datagram| datagram.from == 2) {
            cluster.network().replay(datagram);
        }
        for node in 0..2 {
            assert_eq!(cluster.sees_down(node, 2), Some(true));
        }
    }
    cluster.restart(2);
    cluster.wait_until_settled(3);
}

/// Each node still reaches every leader, through the third node if need be.
#[test]
fn a_link_that_is_cut_fails_no_request() {
    let cluster = three(Link::Network);
    let mut clients = [cluster.client(0), cluster.client(2)];
    for key in keys().take(60) {
        clients[0].expect_ok(&format!("SET {key} 0"));
    }
    cluster.network().set_between(&[0], &[2], Path::CUT);
    for round in 1..=3 {
        for key in keys().take(60) {
            for (turn, client) in clients.iter_mut().enumerate() {
                let expected = (round - 1) * 2 + turn as i64 + 1;
                let counted = client.run(&format!("INCR {key}"));
                assert_eq!(counted, Reply::Integer(expected), "{key}");
            }
        }
    }
    for client in &mut clients {
        assert_eq!(client.run("DBSIZE"), Reply::Integer(60));
        assert_eq!(client.run("KEYS *").items().len(), 60);
    }
    cluster.network().heal();
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn without_hints_no_acknowledged_write_is_lost_by_cuts() {
    let setup = Setup::new(3, Link::Network).flag("write-timeout-ms", "500");
    let cluster = Cluster::start(setup);
    cluster.set_policy("DEFAULT", "hinted_handoff no");
    let mut client = cluster.client(0);
    let mut acknowledged = Vec::new();
    // Each cut forces this node to form its majority with the node that has just come back from the last cut.
    for turn in 0..6 {
        let (gone, there) = if turn % 2 == 0 { (1, 2) } else { (2, 1) };
        cluster.network().set_between(&[0], &[gone], Path::CUT);
        for n in 0..50 {
            let key = format!("key:{turn}:{n}");
            let reply = client.run(&format!("SET {key} {turn}"));
            if reply.is_ok() {
                acknowledged.push((key, turn, there));
            } else {
                let refused = ["CLUSTERDOWN", "NOQUORUM"]
                    .iter()
                    .any(|code| reply.is_error(code));
                assert!(refused, "{reply}");
            }
        }
        cluster.network().heal();
    }
    assert!(!acknowledged.is_empty());
    // The node that acknowledged the writes is cut off: the other two, a majority, have all of them.
    cluster.network().set_between(&[0], &[1, 2], Path::CUT);
    cluster.wait_until_seen_down(0);
    let mut other = cluster.client(1);
    for (key, turn, _) in &acknowledged {
        let value = other.run(&format!("GET {key}"));
        assert_eq!(value.text(), turn.to_string(), "{key}");
    }
    cluster.network().heal();
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_blocking_pop_that_has_timed_out_takes_nothing_when_its_first_copy_arrives() {
    // With a slower detection, that copy would be refused for its age.
    let setup = Setup::new(3, Link::Network).detection(Detection::Shortest);
    let cluster = Cluster::start(setup.flag("layout", "single"));
    let mut round = 0;
    cluster.eventually(|| {
        round += 1;
        let (leader, key) = (cluster.only_leader(), format!("jobs:{round}"));
        let follower = (leader + 1) % 3;
        let (mut producer, mut consumer) = (cluster.client(leader), cluster.client(follower));
        consumer.run("SET key value");
        (cluster.network()).set_between(&[leader], &[follower], Path::CUT);
        // The follower sends it again through the third node.
        let popped = consumer.run(&format!("BLPOP {key} 0.1"));
        let pushed = producer.run(&format!("RPUSH {key} job"));
        cluster.network().heal();
        // TCP retransmits the first copy meanwhile.
        std::thread::sleep(Duration::from_secs(2));
        match (popped, pushed, producer.run(&format!("LLEN {key}"))) {
            (Reply::Null, Reply::Integer(1), Reply::Integer(length)) => {
                assert_eq!(length, 1, "the job is lost");
                Ok(())
            }
            // On a busy machine, a failover may leave an outcome unknown.
            other => Err(format!("the round proves nothing: {other:?}")),
        }
    });
}
