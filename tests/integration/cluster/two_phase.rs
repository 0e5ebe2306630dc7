//! Commands, transactions and scripts whose keys have different leaders.

use std::thread;

use coterie_harness::{
    Cluster, Connection, Link, Protocol, Reply, Server, Setup, encode_command, wait_until,
};

/// `a` to `d` are in different partitions. That of `b` is the lowest, and so the home of transactions that write it.
fn sharded() -> Cluster {
    Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"))
}

fn send(client: &mut Connection, line: &str) {
    client
        .send(&encode_command(&Vec::from_iter(line.split(' '))))
        .unwrap();
}

pub(crate) fn texts(reply: &Reply) -> String {
    Vec::from_iter(reply.items().iter().map(Reply::text)).join(" ")
}

fn exec(client: &mut Connection, lines: &[&str]) -> Reply {
    client.expect_ok("MULTI");
    for line in lines {
        assert_eq!(client.run(line).text(), "QUEUED", "{line}");
    }
    client.run("EXEC")
}

/// Has node 0 pause a transaction in a phase. Returns its client, and the connection whose end lets it go on.
pub(crate) fn pause(cluster: &Cluster, phase: &str, lines: &[&str]) -> (Connection, Connection) {
    let pauses = || cluster.log(0).matches("has reached the breakpoint").count();
    let (before, mut client, mut owner) = (pauses(), cluster.client(0), cluster.client(0));
    owner.expect_ok(&format!("DEBUG BREAKPOINT {phase}"));
    client.expect_ok("MULTI");
    lines.iter().for_each(|line| drop(client.run(line)));
    send(&mut client, "EXEC");
    wait_until("the transaction pauses", || pauses() > before);
    (client, owner)
}

/// Returns the reply to a read, once its keys have leaders and no transaction is in doubt.
fn settled(cluster: &Cluster, node: usize, line: &str) -> String {
    let mut reply = Reply::Null;
    wait_until(line, || {
        reply = cluster.client(node).run(line);
        !reply.is_error("")
    });
    texts(&reply)
}

const CASES: &[&str] = &[
    "MSET a 1 b 2 a 3; MGET a b c a; MSETNX c 1 a 1; MSETNX c 1 d 1; EXISTS a a b e; BITOP OR d a b; APPEND d x; MGET c d",
    "SET a 1 PXAT 9000000000000; MSETEX 2 b 5 a 6 KEEPTTL; RENAME a c; RENAMENX c b; RENAME a b; PEXPIRETIME c; MGET a b c",
    "RPUSH a 1 2 3; RPUSH b x y z; LMOVE a b LEFT LEFT; RPOPLPUSH a c; LMOVE a b LEFT RIGHT; LMOVE a b LEFT LEFT; LRANGE b 0 -1",
    "RPUSH a 3 1 2; HSET b f v; LMOVE a b LEFT LEFT; LMPOP 3 c a b LEFT; LMPOP 2 b a LEFT; SORT a STORE b; BRPOP d b a 0",
    "SADD a 1 2; SADD b 2 3; SINTER a b; SUNIONSTORE c a b; SDIFFSTORE a c a; SMOVE c b 2; SMOVE c b 1; SORT b; SORT a; SORT c",
    "ZADD a 1 x 2 y; SADD b y; ZUNIONSTORE c 2 a b; ZRANGESTORE a c 1 1; ZMPOP 2 d a MIN; ZINTERSTORE c 2 a b; EXISTS a c",
    "MSET a ohmytext b mynewtext; LCS a b IDX; LCS a a LEN; LCS a d; LCS a b WRONG; SADD c 1; LCS a c; LCS b a",
    "PFADD a x y; PFADD b y z; PFMERGE a b; PFCOUNT a b c; COPY a c DB 1; COPY b c DB 1; COPY b c DB 1 REPLACE",
    "XADD a 1-1 f v; XADD b 2-1 f w; XREAD STREAMS a c b 0 0 0; XREAD STREAMS a b $ $; XGROUP CREATE a g 0; \
     XREADGROUP GROUP g c STREAMS a b > >; COPY a b REPLACE; XREADGROUP GROUP g c STREAMS b a > >; XPENDING b g",
];

/// A script that runs its arguments as commands.
const EACH_LINE: &str = "local all = {} for i, line in ipairs(ARGV) do local words = {} \
    for word in line:gmatch('%S+') do words[#words + 1] = word end all[i] = redis.pcall(unpack(words)) end return all";

/// Runs commands one by one, as a transaction, or from a script that declares one key.
fn play(client: &mut Connection, lines: &[&str], way: usize) -> Vec<Reply> {
    let mut replies = match way {
        0 => lines.iter().map(|line| client.run(line)).collect(),
        1 => exec(client, lines).items(),
        _ => vec![client.call(&[&["EVAL", EACH_LINE, "1", "a"], lines].concat())],
    };
    for key in ["a", "b", "c", "d"] {
        replies.extend(["TYPE", "PEXPIRETIME"].map(|name| client.call(&[name, key])));
    }
    replies.extend([lines[lines.len() - 1], "DEL a b c d"].map(|line| client.run(line)));
    replies
}

#[test]
fn commands_answer_as_on_one_node() {
    let (cluster, server) = (sharded(), Server::subject());
    for (number, case) in CASES.iter().enumerate() {
        for way in 0..3 {
            let protocol = Protocol::BOTH[way % 2];
            let mut client =
                Connection::open_at(cluster.address((number + way) % 3), protocol).unwrap();
            let lines: Vec<_> = case.split("; ").collect();
            assert_eq!(
                play(&mut client, &lines, way),
                play(&mut server.connect_as(protocol), &lines, way),
                "way {way}: {case}"
            );
        }
    }
    let (mut client, mut other) = (cluster.client(0), cluster.client(1));
    client.expect_ok("MSET a ohmytext b mynewtext");
    assert_eq!(texts(&exec(&mut client, &["LCS a a"])), "ohmytext");
    for (between, runs) in [("GET a", true), ("SET c 1", false), ("MSET a 1 e 1", false)] {
        client.expect_ok("WATCH a b c");
        other.run(between);
        assert_eq!(
            exec(&mut client, &["INCR d"]) != Reply::Null,
            runs,
            "{between}"
        );
    }
    let lines = [
        "GET a",
        "SELECT 2",
        "APPEND a x",
        "APPEND b y",
        "SELECT 0",
        "EVAL \"return redis.call('get', 'a')\" 0",
    ];
    assert_eq!(texts(&exec(&mut client, &lines)), "1 OK 1 1 OK 1");
    let refused = client.call(&[
        "EVAL",
        "redis.call('incr', 'd') return redis.pcall('keys', '*')",
        "0",
    ]);
    assert!(refused.text().contains("layout single"), "{refused}");
    assert_eq!(client.run("GET d").text(), "1");
    cluster.wait_until_replicas_agree(3);
    cluster.set_policy("0", "consistency available");
    assert!(client.run("RENAME a b").is_error("CROSSSLOT"));
}

#[test]
fn long_scripts_see_their_changes_and_can_be_rolled_back() {
    const SCRIPT: &str = "local seen = {} for i = 1, 60 do local text = string.rep('x', 100) .. i \
        seen[i] = {redis.call('rpush', 'a', text), redis.call('hincrby', 'b', text:sub(1, 101), i), redis.call('append', 'c', text)} \
        if i % 7 == 0 then redis.call('lmove', 'a', 'd', 'left', 'right') end \
        if i == 30 then redis.call('del', 'c') redis.call('pexpireat', 'a', '9000000000000') end end \
        if ARGV[1] then redis.call('keys', '*') end return seen";
    let (cluster, server) = (sharded(), Server::subject());
    let mut clients = [cluster.client(0), server.connect()];
    for _ in 0..2 {
        assert!(
            clients[0]
                .call(&["EVAL", SCRIPT, "0", "refused"])
                .is_error("ERR")
        );
        let [ours, expected] = clients.each_mut().map(|client| {
            let reads = [
                "LRANGE a 0 -1",
                "PEXPIRETIME a",
                "HLEN b",
                "GET c",
                "LRANGE d 0 -1",
            ];
            (
                client.call(&["EVAL", SCRIPT, "0"]),
                reads.map(|line| client.run(line)),
            )
        });
        assert_eq!(ours, expected);
    }
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn scripts_answer_on_fetched_keys_as_on_one_node() {
    let (cluster, server, long) = (sharded(), Server::subject(), "k".repeat(100));
    let swollen = format!(
        "RPUSH {long} 1; DEL {long}; RPUSH {long}{}; LLEN {long}; LPOP {long}",
        " x".repeat(700)
    );
    let cases = [
        "SET a 1; INCR a; APPEND a x; INCR a; STRLEN a; INCRBY b 5; MGET a b c; DEL b c; EXISTS a b; TYPE a; LPUSH a 1",
        "RPUSH a 1 2 3; LPUSH a 0; LMOVE a b LEFT RIGHT; LREM a 0 2; LTRIM a 0 0; RPOP a; LLEN a; LINSERT b BEFORE 0 x; LRANGE b 0 -1",
        "HSET a f 1 g 2; HINCRBY a f 2; HDEL a g; SADD b 1 2; SREM b 1; ZADD c 1 x 2 y; ZINCRBY c 5 x; ZPOPMIN c; HGETALL a",
        "INCR a; PEXPIREAT a 9000000000000; INCR a; INCR b; SELECT 1; INCR b; SELECT 0; GET b; RENAME b c; GET b; GET c",
        "SET a 1; XREADGROUP GROUP g c STREAMS a b > >",
        &swollen,
    ];
    let keys = ["a", "b", "c", &long];
    for (number, case) in cases.into_iter().enumerate() {
        let request = [
            &["EVAL", EACH_LINE, "4"],
            &keys[..],
            &Vec::from_iter(case.split("; ")),
        ]
        .concat();
        let [ours, expected] = [cluster.client(number % 3), server.connect()].map(|mut client| {
            client.expect_ok("FLUSHALL");
            // The second run fetches what the first has left.
            let mut replies = vec![client.call(&request), client.call(&request)];
            for key in keys {
                replies.extend(["TYPE", "PEXPIRETIME"].map(|name| client.call(&[name, key])));
            }
            (
                replies,
                ["GET a", "LRANGE b 0 -1", "ZRANGE c 0 -1 WITHSCORES"].map(|it| client.run(it)),
            )
        });
        assert_eq!(ours, expected, "{case}");
    }
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_write_to_all_replicas_can_be_read_from_any() {
    let cluster = sharded();
    let mut client = cluster.client(0);
    client.expect_ok("COTERIE.CONSISTENCY WRITE all READ one");
    for number in 0..50 {
        client.expect_ok(&format!("MSET a {number} b {number} c {number} d {number}"));
        assert_eq!(
            texts(&client.run("MGET a b c d")),
            format!("{number} ").repeat(4).trim_end()
        );
    }
}

#[test]
fn scripts_on_the_same_keys_take_turns_instead_of_aborting_each_other() {
    const PUSH: &str = "redis.call('sadd', KEYS[1], 'q') return redis.call('lpush', KEYS[2], 1)";
    const CLIENTS: usize = 8;
    const CALLS: usize = 40;
    let cluster = sharded();
    thread::scope(|scope| {
        for mut client in [0; CLIENTS].map(|node| cluster.client(node)) {
            scope.spawn(move || {
                (0..CALLS).for_each(|_| drop(client.call(&["EVAL", PUSH, "2", "a", "b"])))
            });
        }
    });
    assert_eq!(
        cluster.client(1).run("LLEN b").text(),
        (CLIENTS * CALLS).to_string()
    );
    let aborts = cluster
        .cluster_info(0, "coterie_distributed_aborts")
        .unwrap();
    assert!(
        aborts.parse::<usize>().unwrap() < CLIENTS * CALLS / 2,
        "{aborts}"
    );
}

#[test]
fn concurrent_transfers_keep_the_total() {
    const TRANSFER: &str = "redis.call('set', KEYS[1], redis.call('get', KEYS[1]) - 1) \
        redis.call('set', ARGV[1], redis.call('get', ARGV[1]) + 1) return redis.call('incr', 'count')";
    let (cluster, keys) = (sharded(), ["a", "b", "c", "d"]);
    cluster.client(0).expect_ok("MSET a 0 b 0 c 0 d 0");
    thread::scope(|scope| {
        for number in 0..6 {
            let mut client = cluster.client(number % 3);
            scope.spawn(move || {
                for round in 0..12 {
                    let (from, to) = (
                        keys[(number + round) % 4],
                        keys[(number + round + 1 + number % 3) % 4],
                    );
                    let reply = match round % 3 {
                        0 => client.call(&["EVAL", TRANSFER, "1", from, to]),
                        1 => exec(
                            &mut client,
                            &[&format!("DECR {from}"), &format!("INCR {to}"), "INCR count"],
                        ),
                        _ => client.run("INCR count"),
                    };
                    assert!(!reply.is_error(""), "{reply}");
                    let all = texts(&client.run("MGET a b c d"));
                    assert_eq!(
                        all.split(' ')
                            .map(|it| it.parse::<i64>().unwrap())
                            .sum::<i64>(),
                        0,
                        "{all}"
                    );
                }
            });
        }
    });
    assert_eq!(cluster.client(0).run("GET count").text(), "72");
}

#[test]
fn a_dead_coordinator_leaves_all_or_nothing_and_no_lock() {
    let mut cluster = sharded();
    cluster.client(0).expect_ok("MSET a 0 b 0 c 0 d 0 e 0 f 0");
    let _paused = [
        ("EXECUTED", ["INCR e", "INCR f"]),
        ("PREPARED", ["INCR c", "INCR d"]),
        ("DECIDED", ["INCR a", "INCR b"]),
    ]
    .map(|(phase, lines)| pause(&cluster, phase, &lines));
    cluster.kill(0);
    assert_eq!(settled(&cluster, 1, "MGET a b c d e f"), "1 1 0 0 0 0");
    assert_eq!(
        texts(&exec(
            &mut cluster.client(2),
            &["INCR a", "INCR d", "INCR e"]
        )),
        "2 1 1"
    );
    let mut cautious = cluster.client(1);
    cautious.expect_ok("COTERIE.CONSISTENCY WRITE all");
    assert!(cautious.run("MSET a 9 b 9").is_error("NOREPLICAS"));
    assert_eq!(texts(&cautious.run("MGET a b")), "2 1");
}

#[test]
fn prepared_changes_survive_moves_checkpoints_and_restarts() {
    let mut cluster = sharded();
    let keys = |name| Vec::from_iter((0..40).map(|number| format!("{name}{number}")));
    let decide = |cluster: &Cluster, name| {
        pause(
            cluster,
            "DECIDED",
            &[&format!("MSET {} 1", keys(name).join(" 1 "))],
        )
    };
    let _saved = decide(&cluster, "saved");
    cluster.add();
    cluster.wait_until_settled(4);
    cluster.wait_until_all_lead();
    (0..4).for_each(|node| cluster.client(node).expect_ok("DEBUG RELOAD"));
    let _logged = decide(&cluster, "logged");
    (0..4).rev().for_each(|node| cluster.kill(node));
    (0..4).for_each(|node| cluster.restart(node));
    for name in ["saved", "logged"] {
        assert_eq!(
            settled(&cluster, 3, &format!("MGET {}", keys(name).join(" "))),
            ["1"; 40].join(" ")
        );
    }
}

#[test]
fn keys_that_expire_before_the_commit_end_as_if_it_had_come_first() {
    let cluster = sharded();
    let mut client = cluster.client(1);
    exec(
        &mut client,
        &[
            "RPUSH a 1",
            "RPUSH c 1",
            "EXPIRE a 1000",
            "EXPIRE c 1000",
            "SET {a}clock 1 EX 1000",
        ],
    );
    let (mut paused, owner) = pause(
        &cluster,
        "DECIDED",
        &["SET b 1", "RPUSH a 2", "PERSIST a", "RPUSH c 2"],
    );
    (0..3).for_each(|node| cluster.client(node).expect_ok("DEBUG CLOCK-OFFSET 2000000"));
    wait_until("the time has passed", || {
        client.run("GET {a}clock") == Reply::Null
    });
    drop(owner);
    assert_eq!(texts(&paused.read()), "OK 2 1 2");
    assert_eq!(texts(&client.run("LRANGE a 0 -1")), "1 2");
    wait_until("c has expired", || {
        client.run("LLEN c") == Reply::Integer(0)
    });
}

#[test]
fn blocked_clients_are_served_from_any_partition() {
    let cluster = sharded();
    let mut other = cluster.client(1);
    let queued = || {
        (0..3)
            .map(|node| cluster.client(node).info("clients_in_queues"))
            .sum::<u64>()
    };
    let mut client = cluster.client(0);
    let unblock = format!("CLIENT UNBLOCK {} ERROR", client.run("CLIENT ID").text());
    for (blocking, keys, change, expected) in [
        ("BLPOP a b c 0", 3, "RPUSH c first", "first"),
        ("BLMOVE a d LEFT LEFT 0", 1, "RPUSH a moved", "moved"),
        ("BLPOP b 0", 1, "RENAME d b", "moved"),
        ("BZPOPMIN a b 0", 2, "ZADD b 1 least", "least"),
        ("BRPOP a b 0", 2, &unblock, "UNBLOCKED"),
        (
            "XREAD BLOCK 0 STREAMS a b $ $",
            2,
            "XADD b * field entry",
            "entry",
        ),
    ] {
        wait_until("nobody waits", || queued() == 0);
        send(&mut client, blocking);
        wait_until(blocking, || queued() == keys);
        cluster.client(0).run(change);
        let reply = client.read().to_string();
        assert!(reply.contains(expected), "{blocking}: {reply}");
    }
    assert_eq!(other.run("BLPOP c d 0.01"), Reply::Null);
    let mut workers = [0, 0, 0, 1, 2].map(|node| cluster.client(node));
    workers
        .iter_mut()
        .for_each(|worker| send(worker, "BLPOP c d 0"));
    exec(&mut other, &["RPUSH c 1 2", "RPUSH d 3 4 5"]);
    let mut jobs = workers.map(|mut worker| worker.read().items()[1].text());
    jobs.sort();
    assert_eq!(jobs, ["1", "2", "3", "4", "5"]);
}

#[test]
fn large_collections_stay_where_they_are_and_events_are_published() {
    let cluster = sharded();
    let (mut client, mut listener) = (cluster.client(0), cluster.client(1));
    let elements: String = (0..100).map(|number| format!(" {number:010000}")).collect();
    for start in ["RPUSH a", "RPUSH b", "SADD c member", "SADD d"] {
        client.run(&format!("{start}{elements}"));
    }
    cluster.wait_until_replicas_agree(3);
    let sent = || {
        (0..3)
            .map(|node| cluster.client(node).info("total_net_repl_output_bytes"))
            .sum::<u64>()
    };
    let before = sent();
    assert!(before > 8_000_000);
    let lines = [
        "RPUSH a x",
        "RPOPLPUSH a b",
        "SMOVE c d member",
        "SINTERSTORE a c e",
        "BLPOP e b 0",
    ];
    assert_eq!(texts(&exec(&mut client, &lines).items()[4]), "b x");
    client.run("SADD e member other");
    assert_eq!(texts(&client.run("SDIFF e c d")), "other");
    assert_eq!(client.run("SINTERCARD 3 c d missing"), Reply::Integer(0));
    client.run("SADD c member");
    assert_eq!(texts(&client.run("SINTER c d e")), "member");
    assert_eq!(
        texts(&client.run("ZINTER 3 c d e WEIGHTS 1 2 4 WITHSCORES")),
        "member 7"
    );
    assert!(sent() - before < 900_000);

    (0..3).for_each(|node| {
        cluster
            .client(node)
            .expect_ok("CONFIG SET notify-keyspace-events KA")
    });
    listener.run("SUBSCRIBE __keyspace@0__:a");
    client.run("RPOPLPUSH b a");
    assert_eq!(listener.read().items()[2].text(), "lpush");
}

#[test]
fn paused_writes_hold_no_locks() {
    let cluster = sharded();
    let mut reader = cluster.client(1);
    for phase in ["EXECUTED", "PREPARED"] {
        reader.expect_ok("MSET a 0 b 0 c 0");
        let (mut writer, owner) = pause(&cluster, phase, &["INCR a", "INCR b", "INCR c"]);
        (0..3).for_each(|node| cluster.client(node).expect_ok("CLIENT PAUSE 600000 WRITE"));
        drop(owner);
        assert_eq!(texts(&reader.run("MGET a b c")), "0 0 0");
        (0..3).for_each(|node| cluster.client(node).expect_ok("CLIENT UNPAUSE"));
        assert_eq!(texts(&writer.read()), "1 1 1");
    }
}

#[test]
fn the_coordinator_shows_and_counts_commands() {
    let cluster = sharded();
    let (mut client, mut monitor) = (cluster.client(0), cluster.client(0));
    client.expect_ok("CONFIG SET slowlog-log-slower-than 0");
    monitor.expect_ok("MONITOR");
    client.expect_ok("WATCH a");
    client.expect_ok("MSET a 1 b 1");
    assert_eq!(exec(&mut client, &["INCR a", "INCR b"]), Reply::Null);
    exec(&mut client, &["INCR a", "INCR b"]);
    client.call(&["EVAL", "return redis.call('DECR', 'a')", "2", "a", "b"]);
    assert!(
        client
            .run("INFO commandstats")
            .text()
            .contains("cmdstat_incr:calls=2,")
    );
    let slow = client.run("SLOWLOG GET 100").to_string();
    for name in ["MSET", "INCR", "INCR", "EVAL", "DECR"] {
        assert!(slow.contains(name), "{name}: {slow}");
        while !monitor.read().text().contains(&format!("] \"{name}\"")) {}
    }
}

#[test]
fn a_pipeline_keeps_its_order_around_undeclared_keys() {
    let cluster = sharded();
    let pipeline: [&[&str]; 5] = [
        &["SET", "b", "1"],
        &["EVAL", "return redis.call('append', 'b', 2)", "1", "a"],
        &["APPEND", "b", "3"],
        &["EVAL", "return redis.call('append', 'b', 4)", "1", "a"],
        &["EVAL", "return redis.call('get', KEYS[1])", "1", "b"],
    ];
    for node in 0..3 {
        let mut client = cluster.client(node);
        client.send(&pipeline.map(encode_command).concat()).unwrap();
        assert_eq!(
            pipeline.map(|_| client.read().text()),
            ["OK", "2", "3", "4", "1234"]
        );
    }
}
