//! The data commands and options of Redis 8.12 and Valkey 9.2, with the replies that those servers give.
//!
//! The keys `a` to `d` are in different partitions.

use coterie_harness::{
    Cluster, Connection, Link, Reply, Server, Setup, encode_command, wait_until,
};

const LISTS: &str = "
    RPUSH a 1 2 3 4 5 6 7 8 9 => 9
    LMOVEM a b LEFT RIGHT => [1]
    LMOVEM a b LEFT LEFT COUNT 2 OBO => [3 2]
    LMOVEM a b RIGHT LEFT COUNT 2 BULK => [8 9]
    BLMOVEM a b RIGHT RIGHT 0 EXACTLY 2 OBO => [7 6]
    LMOVEM a b LEFT LEFT EXACTLY 3 BULK => (nil)
    BLMOVEM a b LEFT LEFT 0.01 EXACTLY 3 BULK => (nil)
    LMOVEM a b left right count 9 obo => [4 5]
    EXISTS a => 0
    LMOVEM a b LEFT LEFT => (nil)
    LRANGE b 0 -1 => [8 9 3 2 1 7 6 4 5]
    PEXPIREAT b 4000000000000 => 1
    LMOVEM b b LEFT LEFT COUNT 99 OBO => [5 4 6 7 1 2 3 9 8]
    LMOVEM b b RIGHT RIGHT COUNT 2 OBO => [8 9]
    LMOVEM b b LEFT RIGHT COUNT 3 BULK => [5 4 6]
    LMOVEM b b RIGHT LEFT COUNT 2 OBO => [4 6]
    LRANGE b 0 -1 => [4 6 7 1 2 3 8 9 5]
    PEXPIRETIME b => 4000000000000
    SET c x => OK
    LMOVEM b c LEFT LEFT => -WRONGTYPE Operation against a key holding the wrong kind of value
    LMOVEM a c LEFT LEFT => (nil)
    BLMOVEM c b LEFT LEFT 0 => -WRONGTYPE Operation against a key holding the wrong kind of value
    LMOVEM b a LEFT LEFT COUNT 0 OBO => -ERR count should be greater than 0
    LMOVEM b a LEFT LEFT COUNT 1 => -ERR syntax error
    LMOVEM b a LEFT LEFT COUNT 1 ALL => -ERR syntax error
    BLMOVEM b a LEFT LEFT -1 => -ERR timeout is negative
    LLEN b => 9
";

const SORTED_SETS: &str = r#"
    ZADD a 0 "" 1 k 2 l 3 m 4 n 5 o 6 p 7 q 8 r => 9
    ZADD b 9 m 9 n 9 z => 3
    PEXPIREAT b 4000000000000 => 1
    ZMOVE a b MIN => [[ 0]]
    BZMOVE a b MAX 0 COUNT 2 => [[r 8] [q 7]]
    ZMOVEMEMBER a b NX MEMBERS 4 m k k x => [[k 1]]
    ZMOVEMEMBER a b MEMBERS 2 l n XX => [[n 4]]
    ZMOVEMEMBER a d XX MEMBERS 1 l => (nil)
    ZMOVE a b BYSCORE (2 6 COUNT 2 => [[m 3] [o 5]]
    ZMOVE a b BYSCORE 7 9 => (nil)
    ZMOVE a a MIN => (nil)
    BZMOVE d d MIN 0 => (nil)
    BZMOVE d a MIN 0.01 => (nil)
    SET c x => OK
    ZMOVE a c MIN => -WRONGTYPE Operation against a key holding the wrong kind of value
    ZMOVEMEMBER a c MEMBERS 1 l => -WRONGTYPE Operation against a key holding the wrong kind of value
    ZMOVE d c MIN => (nil)
    ZMOVE a b BYSCORE -inf +inf => [[l 2] [p 6]]
    EXISTS a d => 0
    ZRANGE b 0 -1 WITHSCORES => [ 0 k 1 l 2 m 3 n 4 o 5 p 6 q 7 r 8 z 9]
    PEXPIRETIME b => 4000000000000
    DEL c => 1
    ZADD c -0 b 0 a 0 c 1 d 1 e 1 f 2 g => 7
    ZMOVE c d MIN COUNT 2 => [[a 0] [b 0]]
    ZMOVE c d MAX COUNT 3 => [[g 2] [f 1] [e 1]]
    ZMOVE c d MIN COUNT 9 => [[c 0] [d 1]]
    ZRANGE d 0 -1 => [a b c d e f g]
    DEL c d => 1
    ZMOVE b a BYSCORE 1 => -ERR wrong number of arguments for 'zmove' command
    ZMOVE b a BYSCORE 1 x => -ERR min or max is not a float
    ZMOVE b a MIN COUNT 0 => -ERR count should be greater than 0
    ZMOVE b a MIN 1 => -ERR syntax error
    ZMOVEMEMBER b a MEMBERS 2 k => -ERR The `num-members` parameter must match the number of arguments
    ZMOVEMEMBER b a MEMBERS 0 k => -ERR Number of members must be a positive integer
    ZMOVEMEMBER b a NX XX MEMBERS 1 k => -ERR XX and NX options at the same time are not compatible
    ZMOVEMEMBER b a NX NX MEMBERS 1 k => -ERR syntax error
"#;

const SETS: &str = "
    SADD a 1 2 3 4 => 4
    SADD b 3 4 5 => 3
    SADD c 5 6 => 2
    SUNIONCARD 4 a b c d => 6
    SUNIONCARD 3 a b c LIMIT 5 => 5
    SUNIONCARD 2 a b APPROX LIMIT 0 => 5
    SUNIONCARD 2 a b LIMIT 2 => 2
    SDIFFCARD 3 a b d => 2
    SDIFFCARD 2 a c LIMIT 3 => 3
    SDIFFCARD 2 d a => 0
    SDIFFCARD 2 a a => 0
    SDIFFCARD 1 a APPROX => -ERR syntax error
    SUNIONCARD 1 a LIMIT -1 => -ERR LIMIT can't be negative
    SUNIONCARD 0 a => -ERR numkeys should be greater than 0
    SET d x => OK
    SUNIONCARD 2 a d LIMIT 1 => -WRONGTYPE Operation against a key holding the wrong kind of value
";

const BITMAPS: &str = "
    SET a ab => OK
    BITRANGEINTARRAY a 0 -1 => [1 2 7 9 10 14]
    BITRANGEINTARRAY a 0 -1 LIMIT 1 => [1 2 7]
    BITRANGEINTARRAY a 2 -2 LIMIT 3 BIT => [2 7 9]
    BITRANGEINTARRAY a 1 9 ZEROS => [8 11 12 13 15]
    BITRANGEINTARRAY a -5 -9 => []
    BITRANGEINTARRAY a -9 -5 => [1 2 7]
    BITRANGEINTARRAY a 0 1 LIMIT 0 => []
    BITRANGEINTARRAY b 0 -1 => []
    BITRANGEINTARRAY a 0 1 LIMIT -1 => -ERR LIMIT can't be negative
    BITRANGEINTARRAY a 0 1 LIMIT => -ERR syntax error
";

const STREAMS: &str = "
    XADD a 1 f v => 1-0
    XADD a 2 f v => 2-0
    XADD b 3 f v => 3-0
    XADD b 4 f v => 4-0
    XADD c 5 f v => 5-0
    XREAD MAXCOUNT 3 STREAMS d a b c 0 0 0 0 => [[a [[1-0 [f v]] [2-0 [f v]]]] [b [[3-0 [f v]]]]]
    XREAD COUNT 1 MAXCOUNT 2 STREAMS a b c 0 0 0 => [[a [[1-0 [f v]]]] [b [[3-0 [f v]]]]]
    XREAD MAXSIZE 1 STREAMS a b 0 0 => [[a [[1-0 [f v]]]]]
    XREAD MAXSIZE 42 STREAMS a b 0 0 => [[a [[1-0 [f v]]]]]
    XREAD MAXSIZE 43 STREAMS a b 0 0 => [[a [[1-0 [f v]] [2-0 [f v]]]]]
    XREAD MAXSIZE 119 STREAMS a b c 0 0 0 => [[a [[1-0 [f v]] [2-0 [f v]]]] [b [[3-0 [f v]]]]]
    XREAD MAXSIZE 120 STREAMS a b c 0 0 0 => [[a [[1-0 [f v]] [2-0 [f v]]]] [b [[3-0 [f v]] [4-0 [f v]]]]]
    XGROUP CREATE a g 0 => OK
    XGROUP CREATE b g 0 => OK
    XREADGROUP GROUP g x MAXCOUNT 1 STREAMS a c > > => -NOGROUP No such key 'c' or consumer group 'g' in XREADGROUP with GROUP option
    XREADGROUP GROUP g x MAXCOUNT 1 STREAMS a b > > => [[a [[1-0 [f v]]]]]
    XREADGROUP GROUP g x MAXSIZE 70 STREAMS a b > > => [[a [[2-0 [f v]]]] [b [[3-0 [f v]]]]]
    XREADGROUP GROUP g x MAXSIZE 1 STREAMS a b 0 0 => [[a [[1-0 [f v]]]]]
    XREADGROUP GROUP g x MAXCOUNT 9 STREAMS a b 0 0 => [[a [[1-0 [f v]] [2-0 [f v]]]] [b [[3-0 [f v]]]]]
    XREADGROUP GROUP g x MAXCOUNT 9 STREAMS a b > > => [[b [[4-0 [f v]]]]]
    XREAD MAXCOUNT 0 STREAMS a 0 => -ERR MAXCOUNT must be a positive integer
    XREAD MAXSIZE -1 STREAMS a 0 => -ERR MAXSIZE must be a positive integer
    XREAD COUNT 2 MAXCOUNT 1 STREAMS a 0 => -ERR MAXCOUNT must be greater than or equal to COUNT
";

const OF_VALKEY: &str = "
    SISMEMBER a x XX => -1
    SADD a x => 1
    SISMEMBER a x XX => 1
    SISMEMBER a y XX => 0
    ZRANGE b 0 -1 XX => (nil)
    ZREVRANGEBYLEX b + - XX => (nil)
    ZADD b 1 m => 1
    ZRANGEBYSCORE b 2 3 XX => []
    ZRANGE b 0 -1 XX WITHSCORES => [m 1]
    ZRANGESTORE c b 0 -1 XX => -ERR syntax error
    INCREX c XX => [0 0]
    EXISTS c => 0
    INCREX c NX BYINT 5 => [5 5]
    INCREX c NX BYFLOAT 1.5 => [5 0]
    INCREX c XX => [6 1]
    INCREX c NX XX => -ERR syntax error
    SELECT 1 => OK
    SET a old EX 999 => OK
    SELECT 0 => OK
    MOVE a 1 => 0
    MOVE a 1 REPLACE => 1
    MOVE a 1 REPLACE => 0
    SELECT 1 => OK
    SMEMBERS a => [x]
    TTL a => -1
    SELECT 0 => OK
";

fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(shown)).join(" ")),
        other => other.text(),
    }
}

fn check_replies(client: &mut Connection) {
    for table in [LISTS, SORTED_SETS, SETS, BITMAPS, STREAMS, OF_VALKEY] {
        for line in table.trim().lines() {
            let (request, reply) = line.trim().split_once(" => ").unwrap();
            assert_eq!(shown(&client.run(request)), reply, "{request}");
        }
        client.expect_ok("FLUSHALL");
    }
}

/// Has clients of one node wait for moves from a key, which a client of any node fills.
fn check_waiting(connect: impl Fn() -> Connection, queued: impl Fn() -> u64, from: &str, to: &str) {
    let wait = |line: String, count| {
        let mut client = connect();
        client
            .send(&encode_command(&Vec::from_iter(line.split(' '))))
            .unwrap();
        wait_until(&line, || queued() == count);
        client
    };
    let mut writer = connect();
    writer.run(&format!("RPUSH {from} 1"));
    let mut exact = wait(
        format!("BLMOVEM {from} {to} LEFT RIGHT 0 EXACTLY 3 BULK"),
        1,
    );
    assert_eq!(writer.run(&format!("LPOP {from}")).text(), "1");
    // A client that needs less overtakes it.
    let mut any = wait(format!("BLMOVEM {from} {to} LEFT RIGHT 0 COUNT 9 BULK"), 2);
    writer.run(&format!("RPUSH {from} 2 3"));
    assert_eq!(shown(&any.read()), "[2 3]");
    writer.run(&format!("RPUSH {from} 4 5"));
    writer.run(&format!("RPUSH {from} 6 7"));
    assert_eq!(shown(&exact.read()), "[4 5 6]");
    assert_eq!(
        shown(&writer.run(&format!("LRANGE {to} 0 -1"))),
        "[2 3 4 5 6]"
    );
    writer.run(&format!("DEL {from} {to}"));
    wait_until("nobody waits", || queued() == 0);

    let mut mover = wait(format!("BZMOVE {from} {to} MAX 0 COUNT 2"), 1);
    writer.run(&format!("ZADD {from} 1 k 2 l 3 m"));
    assert_eq!(shown(&mover.read()), "[[m 3] [l 2]]");
    assert_eq!(writer.run(&format!("DEL {from} {to}")), Reply::Integer(2));
    wait_until("nobody waits", || queued() == 0);
}

#[test]
fn on_one_server() {
    let server = Server::subject();
    let (mut client, mut listener) = (server.connect(), server.connect());
    check_replies(&mut client);
    let queued = || server.connect().info("clients_in_queues");
    check_waiting(|| server.connect(), queued, "a", "b");

    client.expect_ok("CONFIG SET notify-keyspace-events EA");
    listener.run("PSUBSCRIBE *");
    for line in [
        "RPUSH a 1 2",
        "LMOVEM a b LEFT RIGHT COUNT 2 BULK",
        "LMOVEM b b RIGHT LEFT COUNT 2 OBO",
        "ZADD c 1 k 2 l 3 m",
        "ZADD d 1 k",
        "ZMOVE c d MIN",
        "BZMOVE c d MAX 0",
        "ZMOVEMEMBER c d MEMBERS 1 l",
    ] {
        client.run(line);
    }
    for event in [
        "rpush a",
        "rpush b",
        "lpop a",
        "del a",
        "lpush b",
        "rpop b",
        "zadd c",
        "zadd d",
        "zpopmin c",
        "zpopmax c",
        "zadd d",
        "zrem c",
        "del c",
        "zadd d",
    ] {
        assert_eq!(
            shown(&listener.read()),
            format!("[pmessage * __keyevent@0__:{event}]")
        );
    }
}

#[test]
fn across_partitions_and_through_other_nodes() {
    let cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("layout", "sharded"));
    check_replies(&mut cluster.client(0));
    let queued = || {
        (0..3)
            .map(|node| cluster.client(node).info("clients_in_queues"))
            .sum::<u64>()
    };
    check_waiting(|| cluster.client(0), queued, "a", "b");
    // At least one of these nodes does not lead the partition.
    for node in [1, 2] {
        check_waiting(|| cluster.client(node), queued, "{a}1", "{a}2");
    }
}
