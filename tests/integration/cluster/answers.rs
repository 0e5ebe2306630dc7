//! While a majority lives, a client of a surviving node gets its answer.

use std::time::Duration;

use coterie_harness::{
    Cluster, Connection, DEADLINE, Detection, Link, Reply, Setup, encode_command, split_line,
    wait_until,
};

/// Returns three nodes, with the leader's index first.
fn three_nodes() -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "single"));
    let leader = cluster.only_leader();
    (cluster, [0, 1, 2].map(|it| (leader + it) % 3))
}

/// Connects a client that sends some lines, and has yet to read their replies.
fn sending(cluster: &Cluster, node: usize, lines: &str) -> Connection {
    let encode = |line| encode_command(&split_line(line).expect("a command line"));
    let mut client = cluster.client(node);
    let bytes = Vec::from_iter(lines.split(" | ").flat_map(encode));
    client.send(&bytes).expect("it is taken");
    client
}

/// Reads the replies to some lines, and returns the last.
fn last_reply(client: &mut Connection, lines: &str) -> Reply {
    let mut replies = Vec::from_iter(lines.split(" | ").map(|_| client.read()));
    replies.pop().expect("there is a line")
}

#[test]
fn forwarded_requests_wait_for_the_end_of_a_pause() {
    let (cluster, [leader, follower, _]) = three_nodes();
    cluster.set_detection(Detection::Moderate);
    (cluster.client(follower)).expect_ok("CONFIG SET write-timeout-ms 400");
    let large = format!("APPEND large {}", "x".repeat(600_000));
    let requests = [
        "INCR n",
        "INCR n | INCR n",
        "MULTI | INCR n | EXEC",
        "MULTI | PING | INCR n | EXEC",
        "EVAL \"return redis.call('INCR', KEYS[1])\" 1 n",
        "BLPOP jobs 0",
        &large,
    ];
    let mut admin = cluster.client(leader);
    admin.run("RPUSH jobs first second");
    admin.expect_ok("CLIENT PAUSE 600000 WRITE");
    let mut clients = requests.map(|it| sending(&cluster, follower, it));
    let leaving = sending(&cluster, follower, "BLPOP jobs 0");
    // This is longer than their time limit, including that of a retry.
    assert_eq!(clients[0].read_within(Duration::from_secs(4)), None);
    let mut reader = cluster.client(follower);
    assert_eq!(reader.run("XREAD BLOCK 1 STREAMS x $"), Reply::Null);
    let before = reader.info("blocked_clients");
    drop(leaving);
    wait_until("it has left", || reader.info("blocked_clients") < before);
    admin.expect_ok("CLIENT UNPAUSE");
    for (client, lines) in clients.iter_mut().zip(requests) {
        let reply = last_reply(client, lines);
        assert!(!reply.is_error(""), "{lines:.40}: {reply}");
    }
    assert_eq!(reader.run("GET n").text(), "6");
    assert_eq!(reader.run("STRLEN large"), Reply::Integer(600_000));
    assert_eq!(reader.run("LLEN jobs"), Reply::Integer(1));
}

/// Requests whose keys share a partition, with the reply to the last of each. They make eight changes before the first commit.
const IN_DOUBT: [(&str, &str); 7] = [
    ("INCR {b}n | INCR {b}n | PUBLISH news n | GET {b}n", "2"),
    ("MULTI | INCR {b}m | EXEC", "1"),
    ("MULTI | PING | INCR {b}p | EXEC", "PONG 1"),
    ("EVAL \"return redis.call('INCR', KEYS[1])\" 1 {b}s", "1"),
    ("BLPOP {b}jobs 0", "{b}jobs first"),
    ("INCR {b}d | SELECT 1 | INCR {b}d", "1"),
    ("RPUSH {b}later job", "1"),
];
const SLOT_OF_B: usize = 3300;

fn words(reply: &Reply) -> String {
    match reply {
        Reply::Array(all) => Vec::from_iter(all.iter().map(words)).join(" "),
        Reply::Integer(number) => number.to_string(),
        other => other.text(),
    }
}

/// Replaces a leader that is paused before its clients' writes are committed. `resume` brings back a paused follower.
/// Returns a subscriber of the message that follows a write.
fn depose_with_writes_in_doubt(
    layout: &str,
    resume: fn(&mut Cluster, usize),
) -> (Cluster, Connection) {
    let setup = Setup::new(3, Link::Loopback).flag("write-timeout-ms", "20000");
    let mut cluster = Cluster::start(setup.flag("layout", layout));
    cluster.wait_until_all_lead();
    let holders = cluster.try_holders(0).unwrap();
    let leader = holders[SLOT_OF_B * holders.len() / 16384][0];
    let followers = [1, 2].map(|it| (leader + it) % 3);
    cluster.set_detection(Detection::Moderate);
    let mut admin = cluster.client(leader);
    admin.run("RPUSH {b}jobs first second");
    let mut worker = sending(&cluster, leader, "BLPOP {b}later 0");
    wait_until("it waits", || admin.info("blocked_clients") == 1);
    let mut subscriber = cluster.client(leader);
    subscriber.run("SUBSCRIBE news");
    let before = admin.info("rdb_changes_since_last_save");

    followers.into_iter().for_each(|it| cluster.stop(it));
    let mut clients = IN_DOUBT.map(|(lines, _)| sending(&cluster, leader, lines));
    wait_until("they are executed", || {
        admin.info("rdb_changes_since_last_save") >= before + 8
    });
    // From then on, no acknowledgement counts.
    wait_until("it has stepped down", || admin.info("led_partitions") == 0);
    cluster.stop(leader);
    for follower in followers {
        resume(&mut cluster, follower);
    }
    cluster.wait_until_ready(followers[0]).unwrap();
    let mut reader = cluster.client(followers[0]);
    wait_until("another node leads", || {
        !reader.run("SET {b}other 1").is_error("")
    });
    cluster.cont(leader);

    for (client, (lines, expected)) in clients.iter_mut().zip(IN_DOUBT) {
        assert_eq!(words(&last_reply(client, lines)), expected, "{lines}");
    }
    assert_eq!(words(&worker.read()), "{b}later job");
    let counts = reader.run("MGET {b}n {b}m {b}p {b}s {b}d");
    assert_eq!(words(&counts), "2 1 1 1 1");
    assert_eq!(words(&reader.run("LRANGE {b}jobs 0 -1")), "second");
    assert_eq!(reader.run("LLEN {b}later"), Reply::Integer(0));
    admin.run("PUBLISH news end");
    (cluster, subscriber)
}

#[test]
fn a_deposed_leader_confirms_the_writes_that_its_successor_has() {
    for layout in ["single", "sharded"] {
        // The records have waited in their sockets.
        depose_with_writes_in_doubt(layout, |cluster, follower| cluster.cont(follower));
    }
}

#[test]
fn a_deposed_leader_repeats_the_writes_that_its_successor_lacks() {
    for layout in ["single", "sharded"] {
        let (_cluster, mut subscriber) =
            depose_with_writes_in_doubt(layout, |cluster, follower| {
                cluster.kill(follower);
                cluster.spawn_prepared(follower);
            });
        let messages = [(); 2].map(|()| words(&subscriber.read()));
        assert_eq!(messages, ["message news n", "message news end"]);
    }
}

/// Leaves a majority that elects nobody until the leader is back, since one of them has lost power and may lack writes.
fn stall_election(cluster: &mut Cluster, [leader, follower, other]: [usize; 3]) {
    cluster.stop(leader);
    cluster.kill(other);
    cluster.reboot(other);
    cluster.restart(other);
    cluster.eventually(|| match cluster.sees_down(follower, other) {
        Some(false) => Ok(()),
        _ => Err("it is not back".to_owned()),
    });
    cluster.kill(leader);
    let mut client = cluster.client(follower);
    wait_until("requests give up sooner", || {
        client.run("CONFIG SET failure-timeout-ms 2000").is_ok()
    });
    let reply = client.run("GET k");
    assert!(reply.is_error("CLUSTERDOWN"), "{reply}");
}

/// A blocking command on the key `@`, and the write that serves it.
#[rustfmt::skip]
const BLOCKING: &[(&str, &str)] = &[
    ("BLPOP @ 0", "RPUSH @ job"),
    ("BRPOP other @ 0", "LPUSH @ job"),
    ("BLMPOP 0 1 @ LEFT", "RPUSH @ job"),
    ("BLMOVE @ done LEFT RIGHT 0", "RPUSH @ job"),
    ("BRPOPLPUSH @ done 0", "RPUSH @ job"),
    ("BZPOPMIN @ 0", "ZADD @ 1 job"),
    ("BZPOPMAX @ 0", "ZADD @ 1 job"),
    ("BZMPOP 0 1 @ MIN", "ZADD @ 1 job"),
    ("XREAD BLOCK 0 STREAMS @ $", "XADD @ * name job"),
    ("XREADGROUP GROUP g c BLOCK 0 STREAMS stream >", "XADD stream * name job"),
];

#[test]
fn blocked_clients_outlast_a_long_election() {
    let (mut cluster, nodes @ [leader, follower, _]) = three_nodes();
    let mut writer = cluster.client(follower);
    writer.expect_ok("XGROUP CREATE stream g $ MKSTREAM");
    let lines = |index: usize| {
        let (blocks, serves) = BLOCKING[index];
        [blocks, serves].map(|it| it.replace('@', &format!("key:{index}")))
    };
    let all = 0..BLOCKING.len();
    let blocked = |index| sending(&cluster, follower, &lines(index)[0]);
    let mut clients = Vec::from_iter(all.clone().map(blocked));
    wait_until("all wait", || {
        cluster.client(leader).info("clients_in_queues") == BLOCKING.len() as u64
    });
    let mut limited = sending(&cluster, follower, "BLPOP nothing 4");
    wait_until("it waits too", || {
        cluster.client(leader).info("clients_in_queues") > BLOCKING.len() as u64
    });
    stall_election(&mut cluster, nodes);
    assert_eq!(limited.read(), Reply::Null);
    cluster.restart(leader);
    wait_until("a leader", || writer.run("SET elected 1").is_ok());
    for index in all {
        assert!(!writer.run(&lines(index)[1]).is_error(""));
        let reply = clients[index].read().to_string();
        assert!(reply.contains("job"), "{}: {reply}", lines(index)[0]);
    }
}

#[test]
fn a_script_that_starts_over_publishes_each_message_once() {
    // Together, they exceed the buffer of a link.
    const MESSAGES: usize = 200;
    let setup = Setup::new(2, Link::Loopback).flag("client-output-buffer-limit", "pubsub 0 0 0");
    let cluster = Cluster::start(setup.sharded());
    let padding = " ".repeat(100_000);
    for (node, kind, undeclared) in [
        (0, "", "{a}b"),
        (1, "S", "{a}b"),
        (0, "S", "b"),
        (1, "", "b"),
    ] {
        let mut listeners = [0, 1].map(|it| cluster.client(it));
        for listener in &mut listeners {
            listener.run(&format!("{kind}SUBSCRIBE news"));
        }
        let script = format!(
            "for n = 1, {MESSAGES} do redis.call('{kind}PUBLISH', 'news', n .. string.rep(' ', 100000)) end \
             redis.call('INCR', '{undeclared}') return redis.call('{kind}PUBLISH', 'news', 0)"
        );
        let reply = cluster.client(node).call(&["EVAL", &script, "1", "a"]);
        assert!(!reply.is_error(""), "{reply}");
        for listener in &mut listeners {
            for number in 1..=MESSAGES {
                let message = listener.read().items()[2].text();
                assert_eq!(message.strip_suffix(&padding), Some(&*number.to_string()));
            }
            assert_eq!(listener.read().items()[2].text(), "0");
        }
    }
}

#[test]
fn a_pipeline_waits_for_a_leader_only_once() {
    let (mut cluster, nodes @ [_, follower, _]) = three_nodes();
    stall_election(&mut cluster, nodes);
    // With a wait for each, the replies would take a quarter of an hour.
    let pair = |n: usize| ["GET", "INCR"].map(|it| vec![it.to_owned(), n.to_string()]);
    let mut client = cluster.client(follower);
    let requests = Vec::from_iter((0..150).flat_map(pair));
    let (replies, done) = std::sync::mpsc::channel();
    std::thread::spawn(move || replies.send(client.pipeline(&requests)));
    let replies = done.recv_timeout(DEADLINE).expect("the pipeline ends");
    for (index, reply) in replies.iter().enumerate() {
        assert!(reply.is_error("CLUSTERDOWN"), "{index}: {reply}");
    }
}

#[test]
fn the_reader_of_a_group_learns_that_its_stream_has_expired() {
    let (cluster, [leader, follower, _]) = three_nodes();
    let mut writer = cluster.client(leader);
    for node in [leader, follower] {
        for expires_before in [false, true] {
            writer.expect_ok("XGROUP CREATE stream g $ MKSTREAM");
            if expires_before {
                writer.run("PEXPIRE stream 300");
            }
            let mut reader = sending(
                &cluster,
                node,
                "XREADGROUP GROUP g c BLOCK 0 STREAMS stream >",
            );
            if !expires_before {
                wait_until("it waits", || writer.info("clients_in_queues") == 1);
                writer.run("PEXPIRE stream 50");
            }
            assert!(reader.read().is_error("NOGROUP"));
        }
    }
}
