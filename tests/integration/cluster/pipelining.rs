//! Pipelines through a node that does not lead their keys.

use std::time::Duration;

use coterie_harness::{Cluster, Connection, Link, Server, Setup, wait_until};

const WRITES: usize = 100;

/// Has a follower forward a pipeline to a frozen leader, and then lets `resume` go on. The leader can't answer, so the
/// follower has sent all writes without waiting for a reply.
fn while_frozen(follower: usize, resume: fn(&mut Cluster, usize)) {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    let [mut client, mut observer] = [(); 2].map(|()| cluster.client((leader + follower) % 3));
    assert_eq!(client.run("DEL list").integer(), Some(0));
    // Only the pipeline's errors count, and not those of requests while the cluster formed.
    cluster.client(leader).expect_ok("CONFIG RESETSTAT");
    cluster.stop(leader);
    // Each element passes through several partitions.
    // An error, and a write that changes nothing, must not hold up the later ones.
    let round = |number| {
        format!(
            "RPUSH a {number}\r\nRENAME a b\r\nLMOVE b list LEFT RIGHT\r\nINCR list\r\nLREM list 0 x\r\n"
        )
    };
    // A retry must not see the other database.
    let pipeline = String::from_iter((1..=WRITES).map(round)) + "SELECT 1\r\n";
    client.send(pipeline.as_bytes()).unwrap();
    let is_sent = |it: &mut Connection| {
        it.run("INFO commandstats")
            .text()
            .contains(&format!("cmdstat_rpush:calls={WRITES},"))
    };
    wait_until("all writes are forwarded", || is_sent(&mut observer));
    resume(&mut cluster, leader);
    for number in 1..=WRITES {
        assert_eq!(client.read().integer(), Some(1));
        assert!(client.read().is_ok());
        assert_eq!(client.read().text(), number.to_string());
        assert!(client.read().is_error("WRONGTYPE"));
        assert_eq!(client.read().integer(), Some(0));
    }
    assert!(client.read().is_ok());
    client.expect_ok("SELECT 0");
    let list = client.run("LRANGE list 0 -1").items();
    assert!(
        list.iter()
            .map(|it| it.text())
            .eq((1..=WRITES).map(|it| it.to_string()))
    );
}

#[test]
fn writes_do_not_wait_for_each_other() {
    while_frozen(1, |cluster, leader| {
        cluster.cont(leader);
        cluster.eventually(|| match cluster.client(leader).run("LLEN list").integer() {
            Some(length) if length == WRITES as i64 => Ok(()),
            length => Err(format!("{length:?} elements")),
        });
        let errors = cluster.client(leader).run("INFO errorstats").text();
        assert!(!errors.contains("TRYAGAIN"), "{errors}");
    });
}

#[test]
fn writes_keep_their_order_in_a_failover() {
    // Usually, one of the two becomes the leader, and the other sends its batch again.
    for follower in [1, 2] {
        while_frozen(follower, Cluster::kill);
    }
}

#[test]
fn reads_of_streams_that_cannot_block_are_forwarded_together_and_outlast_their_leader() {
    const READS: usize = 20;
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    // One of the two becomes the leader, and the other sends its batch again.
    let followers = [1, 2].map(|it| (leader + it) % 3);
    let mut clients = followers.map(|it| cluster.client(it));
    for number in 1..=READS {
        clients[number % 2].run(&format!("XADD s {number} f v"));
    }
    cluster.stop(leader);
    let read = |after| format!("XREAD COUNT 1 STREAMS s {after}\r\n");
    let pipeline = String::from_iter((0..READS).map(read));
    for (follower, client) in followers.into_iter().zip(&mut clients) {
        client.send(pipeline.as_bytes()).unwrap();
        wait_until("all reads are forwarded", || {
            let counts = cluster.client(follower).run("INFO commandstats").text();
            counts.contains(&format!("cmdstat_xread:calls={READS},"))
        });
        // One by one, the last could be sent only after a failover had answered the others.
        assert_eq!(client.read_within(Duration::from_millis(10)), None);
    }
    cluster.kill(leader);
    for client in &mut clients {
        for number in 1..=READS {
            let expected = format!(r#"[["s", [["{number}-0", ["f", "v"]]]]]"#);
            assert_eq!(client.read().to_string(), expected);
        }
    }
}

#[test]
fn a_batch_is_executed_after_later_ones_have_filled_the_table_of_request_ids() {
    let follower = Server::follower();
    let (mut late, mut other) = (follower.connect(), follower.connect());
    assert!(late.run("SETRANGE a 2000000 x").integer().is_some());
    // The table keeps the key of each request.
    let (leader, key) = (follower.leader(), format!("{{b}}{}", "x".repeat(100_000)));
    leader.during(&mut leader.connect(), "BITCOUNT a", |round| {
        if round == 1 {
            late.send(b"DEL a\r\nINCR b\r\nINCR b\r\nINCR b\r\n")
                .unwrap();
            wait_until("the batch is forwarded", || {
                other
                    .run("INFO commandstats")
                    .text()
                    .contains("cmdstat_incr:calls=3,")
            });
            (0..50).for_each(|_| assert!(other.call(&["SET", &key, "v"]).is_ok()));
        }
    });
    assert_eq!([(); 4].map(|()| late.read().text()), ["1", "1", "2", "3"]);
}

#[test]
fn errors_scripts_and_skipped_replies_keep_their_places() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let mut client = cluster.client((cluster.only_leader() + 1) % 3);
    let pipeline = [
        "INCR n",
        "CLIENT REPLY SKIP",
        "INCR n",
        "EVAL \"return redis.call('INCR', 'n')\" 1 other",
        "GET n",
        "STRLEN n",
        "EXISTS other",
        "STRLEN other",
        "RENAME missing other",
        "INCR n\r\n",
    ];
    client.send(pipeline.join("\r\n").as_bytes()).unwrap();
    for expected in ["1", "3", "3", "1", "0", "0"] {
        assert_eq!(client.read().text(), expected);
    }
    assert!(client.read().is_error("ERR"));
    assert_eq!(client.read().integer(), Some(4));
    cluster.wait_until_replicas_agree(3);
}

/// The leaders answer large replies in parts, and know the script only once a retry has brought its text.
#[test]
fn replies_of_several_leaders_keep_their_order() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    let mut client = cluster.client(0);
    let (script, large) = ("return redis.call('INCR', KEYS[1])", "x".repeat(400_000));
    let sha = client
        .call(&["EVAL", "return redis.sha1hex(ARGV[1])", "0", script])
        .text();
    assert!(client.call(&["EVAL", script, "0"]).is_error("ERR"));
    let keys = Vec::from_iter((0..12).map(|it| [format!("n{it}"), format!("large{it}")]));
    let mut uninformed = cluster.client(1);
    for [key, _] in &keys {
        assert!(
            uninformed
                .call(&["EVALSHA", &sha, "1", key])
                .is_error("NOSCRIPT")
        );
    }
    let (mut pipeline, mut expected) = (Vec::new(), Vec::new());
    for [counter, other] in &keys {
        assert!(client.call(&["SET", other, &large]).is_ok());
        pipeline.extend([vec!["GET", other], vec!["INCR", counter]]);
        expected.extend([&*large, "1"]);
    }
    for [counter, _] in &keys {
        pipeline.extend([
            vec!["EVALSHA", &sha, "1", counter],
            vec!["INCR", counter],
            vec!["GET", counter],
        ]);
        expected.extend(["2", "3", "3"]);
    }
    for (index, reply) in client.pipeline(&pipeline).iter().enumerate() {
        assert!(
            reply.text() == expected[index],
            "{:?}: {:.80}",
            pipeline[index],
            reply.text()
        );
    }
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_joining_node_answers_its_first_request() {
    let mut cluster = Cluster::empty(Setup::new(3, Link::Loopback).flag("layout", "single"));
    for count in 1..=3 {
        let node = cluster.add();
        assert_eq!(cluster.client(node).run("INCR n").text(), count.to_string());
    }
}
