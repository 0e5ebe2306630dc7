//! `MULTI`, `WATCH` and `EXEC` through any node.

use std::thread;

use coterie_harness::{Cluster, Connection, Door, Link, Protocol, Reply, Setup};

const CLIENTS: usize = 6;
const INCREMENTS: usize = 25;

fn three(link: Link) -> Cluster {
    Cluster::start(Setup::new(3, link))
}

fn sharded() -> Cluster {
    Cluster::start(Setup::new(3, Link::Loopback).sharded())
}

fn run_all(client: &mut Connection, lines: &[&str]) -> Vec<Reply> {
    lines.iter().map(|line| client.run(line)).collect()
}

/// Increments a number with optimistic locking. Returns `false` if somebody else has changed it meanwhile.
fn increment(client: &mut Connection, key: &str) -> bool {
    assert!(client.run(&format!("WATCH {key}")).is_ok());
    let value = client.run(&format!("GET {key}"));
    let number: u64 = match &value {
        Reply::Null => 0,
        value => value.text().parse().unwrap_or_else(|_| panic!("{value}")),
    };
    let replies = run_all(
        client,
        &[
            "MULTI",
            &format!("SET {key} {}", number + 1),
            &format!("HINCRBY {{{key}}}:hash {key} 1"),
            "EXEC",
        ],
    );
    match &replies[3] {
        Reply::Null => false,
        Reply::Array(parts) => {
            assert_eq!(parts.len(), 2);
            assert!(parts[0].is_ok(), "{}", replies[3]);
            true
        }
        other => panic!("EXEC: {other}"),
    }
}

#[test]
fn optimistic_increments_are_never_lost() {
    let cluster = three(Link::Loopback);
    let doors: Vec<Door> = (0..CLIENTS).map(|n| cluster.door(n % 3)).collect();
    let workers: Vec<_> = doors
        .into_iter()
        .map(|door| {
            thread::spawn(move || {
                let mut client = door.enter().expect("a connection");
                let mut refused = 0;
                for n in 0..INCREMENTS {
                    let key = ["counter", "other"][n % 2];
                    while !increment(&mut client, key) {
                        refused += 1;
                    }
                }
                refused
            })
        })
        .collect();
    let refused: u32 = workers
        .into_iter()
        .map(|w| w.join().expect("a client"))
        .sum();
    println!("{refused} transactions did nothing");
    let total: i64 = ["counter", "other"]
        .iter()
        .map(|key| {
            let value = cluster.client(0).run(&format!("GET {key}")).text();
            let counted = cluster.client(1).run(&format!("HGET {{{key}}}:hash {key}"));
            assert_eq!(value, counted.text(), "{key}");
            value.parse::<i64>().expect("a number")
        })
        .sum();
    assert_eq!(total, (CLIENTS * INCREMENTS) as i64);
    cluster.wait_until_replicas_agree(3);
}

#[test]
fn a_transaction_is_executed_as_one_through_any_node() {
    let cluster = sharded();
    for n in 0..60 {
        let mut client = cluster.client(n % 3);
        let (a, b) = (format!("{{key:{n}}}a"), format!("{{key:{n}}}b"));
        let replies = run_all(
            &mut client,
            &[
                "MULTI",
                &format!("SET {a} 1"),
                "PING",
                &format!("INCR {a}"),
                "CLIENT SETNAME me",
                &format!("RENAME {a} {b}"),
                &format!("INCR {b}"),
                &format!("HGET {b} f"),
                &format!("EXISTS {a} {b}"),
                "CLIENT GETNAME",
                "EXEC",
            ],
        );
        let texts: Vec<_> = replies[10].items().iter().map(Reply::text).collect();
        assert_eq!(texts[..6], ["OK", "PONG", "2", "OK", "OK", "3"], "{n}");
        assert!(texts[6].contains("WRONGTYPE"), "{}", texts[6]);
        assert_eq!(texts[7..], ["1", "me"]);
        let mut other = cluster.client((n + 1) % 3);
        assert_eq!(other.run(&format!("GET {b}")).text(), "3");
    }
}

#[test]
fn what_cannot_be_one_transaction_is_refused_when_it_is_queued() {
    let cluster = sharded();
    let mut client = cluster.client(1);

    for line in ["FLUSHALL", "DBSIZE", "KEYS *"] {
        let replies = run_all(&mut client, &["MULTI", line, "EXEC"]);
        assert!(
            replies[1].text().contains("layout single"),
            "{line}: {}",
            replies[1]
        );
        assert!(replies[2].is_error("EXECABORT"), "{line}: {}", replies[2]);
    }

    for line in ["COTERIE.UNIT x a", "COTERIE.SEEN a", "COTERIE.LOG x a"] {
        assert!(client.run(line).is_error("ERR"), "{line}");
    }
    let replies = run_all(&mut client, &["MULTI", "EXEC", "EXEC"]);
    assert_eq!(replies[1].items().len(), 0);
    assert!(replies[2].is_error("ERR EXEC without MULTI"));
}

#[test]
fn a_watched_key_is_watched_through_any_node() {
    let cluster = sharded();
    let (mut one, mut two) = (cluster.client(0), cluster.client(1));
    one.set_protocol(Protocol::Resp2);
    for n in 0..30 {
        let key = format!("key:{n}");
        let watch = format!("WATCH {key}");
        let cases: [(&[String], bool); 7] = [
            (&[], true),
            (&[format!("SET {key} 1")], false),
            (&[format!("GET {key}")], true),
            (&[format!("SET {key} 1")], false),
            (&[format!("DEL {key}")], false),
            (&[], true),
            (&[format!("SET {key} 1"), format!("DEL {key}")], false),
        ];
        for (between, passes) in cases {
            assert!(one.run(&watch).is_ok());
            for line in between {
                two.run(line);
            }
            let replies = run_all(&mut one, &["MULTI", &format!("TYPE {key}"), "EXEC"]);
            assert_eq!(replies[2] != Reply::Null, passes, "{key}: {between:?}");
        }
    }
}

#[test]
fn messages_of_a_transaction_are_published_once_it_has_happened() {
    let cluster = three(Link::Loopback);
    let mut listener = cluster.client(2);
    listener.run("SUBSCRIBE news");
    let (mut client, mut other) = (cluster.client(1), cluster.client(0));
    for (value, is_done) in [("1", false), ("2", true)] {
        assert!(client.run("WATCH key").is_ok());
        if !is_done {
            assert!(other.run("SET key changed").is_ok());
        }
        let publish = format!("PUBLISH news {value}");
        let lines = ["MULTI", &publish, &format!("SET key {value}"), "EXEC"];
        let replies = run_all(&mut client, &lines);
        assert_eq!(replies[3] != Reply::Null, is_done, "{}", replies[3]);
    }
    assert_eq!(listener.read().items()[2].text(), "2");
    assert_eq!(client.run("GET key").text(), "2");
}

#[test]
fn a_transaction_goes_on_when_its_first_replica_dies() {
    let mut cluster = three(Link::Loopback);
    let leader = cluster.only_leader();
    let mut client = cluster.client((leader + 1) % 3);
    for n in 0..30 {
        assert!(increment(&mut client, &format!("key:{n}")));
    }
    cluster.kill(leader);
    cluster.wait_until_seen_down(leader);
    for n in 0..30 {
        let key = format!("key:{n}");
        assert!(increment(&mut client, &key));
        assert_eq!(client.run(&format!("GET {key}")).text(), "2");
    }
}

#[test]
fn scripts_are_part_of_a_transaction() {
    // Most of the keys are in another partition than `elsewhere`.
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).sharded());
    for n in 0..12 {
        let mut client = cluster.client(n % 3);
        let key = format!("key:{n}");
        let add = "return redis.call('incrby', KEYS[1], ARGV[1])";
        let name = client.call(&["SCRIPT", "LOAD", add]).text();
        assert!(client.run("MULTI").is_ok());
        client.run(&format!("SET {key} 1"));
        client.call(&["EVAL", add, "1", &key, "2"]);
        client.call(&["EVALSHA", &name, "1", &key, "3"]);
        client.call(&["EVAL", "return 'no keys'", "0"]);
        client.call(&[
            "EVAL",
            "return redis.call('set', 'elsewhere', 1)",
            "1",
            &key,
        ]);
        client.run(&format!("GET {key}"));
        let replies = client.run("EXEC");
        let replies = replies.items();
        assert_eq!(replies.len(), 6);
        assert_eq!(replies[1..3], [Reply::Integer(3), Reply::Integer(6)]);
        assert_eq!(replies[3].text(), "no keys");
        assert!(replies[4].is_ok(), "{}", replies[4]);
        assert_eq!(replies[5].text(), "6");
    }
    assert_eq!(cluster.client(0).run("GET elsewhere").text(), "1");
}

#[test]
fn a_script_is_known_at_the_node_that_was_sent_it() {
    let cluster = sharded();
    let mut client = cluster.client(0);
    // Other nodes execute some of these scripts.
    for n in 0..12 {
        let text = format!("return {{KEYS[1], {n}}}");
        client.call(&["EVAL", &text, "1", &format!("key:{n}")]);
        let name = cluster.client(1).call(&["SCRIPT", "LOAD", &text]).text();
        let known = client.call(&["SCRIPT", "EXISTS", &name]);
        assert_eq!(known.items(), [Reply::Integer(1)], "{n}");
        for key in ["a", "b", "c", "d"] {
            assert!(client.run("MULTI").is_ok());
            client.call(&["EVALSHA", &name, "1", key]);
            let replies = client.run("EXEC");
            assert_eq!(replies.items()[0].items()[0].text(), key, "{n}");
        }
    }
}

/// Commands without keys that change the connection or the server.
const WITHOUT_KEYS: [&str; 7] = [
    "SELECT 1",
    "HELLO 3 SETNAME first",
    "CLIENT SETNAME second",
    "CLIENT NO-EVICT on",
    "CONFIG SET slowlog-max-len 7",
    "ACL SETUSER added",
    "CLIENT TRACKING on",
];

/// Returns which of [`WITHOUT_KEYS`] have taken effect.
fn effects(client: &mut Connection) -> [bool; 7] {
    let info = client.run("CLIENT INFO").text().to_string();
    let flags = info.split(' ').find(|it| it.starts_with("flags="));
    let flags = &flags.expect("flags")["flags=".len()..];
    [
        info.contains(" db=1 "),
        info.contains(" resp=3 "),
        !info.contains(" name= "),
        flags.contains('e'),
        (client.run("CONFIG GET slowlog-max-len").to_string()).contains('7'),
        client.run("ACL GETUSER added") != Reply::Null,
        flags.contains('t'),
    ]
}

/// Executes a transaction that watches a key, which has been changed if it is `to_abort`.
fn watched(client: &mut Connection, to_abort: bool, lines: &[&str]) -> Reply {
    assert!(client.run("WATCH key").is_ok());
    if to_abort {
        client.run("INCR key");
    }
    assert!(client.run("MULTI").is_ok());
    for reply in run_all(client, lines) {
        assert_eq!(reply.text(), "QUEUED");
    }
    client.run("EXEC")
}

#[test]
fn commands_without_keys_take_effect_only_if_no_watched_key_has_changed() {
    for cluster in [three(Link::Loopback), sharded()] {
        let (early, late) = WITHOUT_KEYS.split_at(6);
        let lines = [&["SET {key}0 a"], early, &["SET {key}1 b"], late].concat();
        for node in 0..3 {
            let mut client = cluster.client(node);
            client.set_protocol(Protocol::Resp2);
            assert_eq!(watched(&mut client, true, &lines), Reply::Null);
            assert_eq!(effects(&mut client), [false; 7], "at node {node}");
        }
        let mut client = cluster.client(0);
        client.set_protocol(Protocol::Resp3);
        let Reply::Array(replies) = watched(&mut client, false, &lines) else {
            panic!("the transaction was aborted");
        };
        let oks: Vec<bool> = replies.iter().map(Reply::is_ok).collect();
        assert_eq!(oks, [true, true, false, true, true, true, true, true, true]);
        assert_eq!(effects(&mut client), [true; 7]);
        assert_eq!(client.run("CLIENT GETNAME").text(), "second");
        assert_eq!(client.run("EXISTS {key}0"), Reply::Integer(0));
        assert_eq!(client.run("GET {key}1").text(), "b");
    }
}

#[test]
fn a_refused_transaction_selects_no_database() {
    let cluster = three(Link::Loopback);
    // An eventually consistent database can't share a transaction with another.
    cluster.set_policy("1", "consistency available");
    for node in 0..3 {
        let mut client = cluster.client(node);
        let replies = run_all(
            &mut client,
            &["MULTI", "SET a 1", "SELECT 1", "SET a 2", "EXEC"],
        );
        assert!(matches!(replies[4], Reply::Error(_)), "{}", replies[4]);
        assert!(client.run("CLIENT INFO").text().contains(" db=0 "));
    }
}

#[test]
fn a_watched_transaction_keeps_the_order_that_its_commands_need() {
    let cluster = three(Link::Loopback);
    for node in 0..3 {
        let mut client = cluster.client(node);
        let script = format!("return({node})");
        let digest = client.run(&format!("SCRIPT LOAD {script}"));
        assert!(client.run("SCRIPT FLUSH").is_ok());
        let load = format!("SCRIPT LOAD {script}");
        let call = format!("EVALSHA {} 1 key", digest.text());
        assert_eq!(
            watched(&mut client, false, &[&load, &call]),
            Reply::Array(vec![digest, Reply::Integer(node as i64)])
        );
        for lines in [
            ["FUNCTION FLUSH", "FCALL f 1 key"],
            ["CLIENT TRACKING on", "GET key"],
        ] {
            assert!(watched(&mut client, false, &lines).items()[0].is_ok());
            let error = watched(&mut client, true, &lines).to_string();
            assert!(error.contains("EXECABORT A watched key"), "{error}");
        }
    }
}

#[test]
fn a_watched_transaction_can_turn_replies_on() {
    let cluster = three(Link::Loopback);
    for node in 0..3 {
        let mut client = cluster.client(node);
        let lines = [
            "CLIENT REPLY OFF",
            "WATCH key",
            "MULTI",
            "CLIENT REPLY ON",
            "SET key 1",
        ];
        for line in lines {
            client.send(format!("{line}\r\n").as_bytes()).unwrap();
        }
        assert_eq!(client.run("EXEC").items().len(), 2);
    }
}
