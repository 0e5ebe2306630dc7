//! Commands on cold values: their replies, what they read, and their errors.

use coterie_client::{Client, Commands};
use coterie_harness::scripts::{Script, compare_all};
use coterie_harness::{
    Cluster, Connection, Link, Options, Program, Protocol, Setup, api, cold, site, split_line,
    wait_until,
};

use super::{assert_never_blocked, damage, noise, reads, spill, tiered_cluster};

/// Follows a chain of undeclared keys to its end.
const WALK: &str = r#"EVAL "redis.call('INCR', 'walks') local k = ARGV[1] while redis.call('EXISTS', k) == 1 do k = redis.pcall('GET', k) end return k" 0"#;

/// Sends lines that are separated by semicolons as a pipeline. Returns the last reply.
fn last(client: &mut Connection, lines: &str) -> String {
    let commands = Vec::from_iter(lines.split(';').map(|it| split_line(it).unwrap()));
    client
        .pipeline(&commands)
        .pop()
        .unwrap()
        .to_string()
        .replace('"', "")
}

/// Checks the last reply to a pipeline on cold values, and how many of them it reads.
#[track_caller]
fn expect(client: &mut Connection, lines: &str, reply: &str, count: u64) {
    spill(client);
    let before = reads(client);
    let found = last(client, lines);
    assert_eq!((&*found, reads(client) - before), (reply, count), "{lines}");
}

/// `tests/run cold` runs all scripts.
#[test]
fn recorded_replies_are_the_same() {
    let scripts = ["redis8/sort", "redis8/hash_keys", "valkey/commands"].map(Script::named);
    compare_all(&scripts, |script| {
        let options = Options {
            is_cold: true,
            ..Options::new(Program::Subject).flag("partitions", "4")
        };
        script.differences_from_recording(options, Protocol::Resp3)
    });
}

#[test]
fn commands_read_only_what_they_need_and_only_once() {
    let (server, page) = site::server(&[cold::FLAGS[0], cold::FLAGS[1], ("partitions", "4")]);
    let client = &mut server.connect();
    last(
        client,
        "MSET a b b c c d d e e f f end w1 9 w2 8 x 1 y 1 z 1; RPUSH l 1 2; HSET h f v",
    );
    for (lines, reply, count) in [
        (
            "EXISTS a h; TOUCH a; MEMORY USAGE h; OBJECT IDLETIME a; WATCH l; UNWATCH; TYPE h",
            "+hash",
            0,
        ),
        ("STRLEN f", ":3", 0),
        ("EXPIRE h 1000; TTL h; EXPIRETIME h; PERSIST h", ":1", 0),
        (
            "KEYS *; RANDOMKEY; SCAN 0 TYPE list COUNT 1000",
            "[0, [l]]",
            0,
        ),
        ("SET x 2 XX KEEPTTL; SETNX y 2; MSET y 2; DEL z", ":1", 0),
        ("RENAME x y", "+OK", 1),
        ("SET y 3 GET", "2", 1),
        ("GET a; GET b; HGET h f; GET a", "b", 3),
        ("MGET a b nothing a", "[b, c, (nil), b]", 2),
        ("MULTI; INCR y; GET a; LLEN l; EXEC", "[:4, b, :2]", 3),
        (
            "SELECT 1; MULTI; INCR n; SELECT 0; GET a; EXEC",
            "[:1, +OK, b]",
            1,
        ),
        (
            "SELECT 1; MULTI; ACL SETUSER u; SELECT 0; GET a; EXEC",
            "[+OK, +OK, b]",
            1,
        ),
        (
            "SELECT 1; MULTI; ACL DELUSER u; SELECT 0; GET a; EXEC",
            "[:1, +OK, b]",
            1,
        ),
        ("SORT l BY w* GET w*", "[8, 9]", 3),
        ("ZUNIONSTORE d 2 a", "-ERR syntax error", 0),
        ("LCS d f", "e", 2),
        (
            "ITEM.FUNCTION SET one 'return 1'; ITEM.CALL_RO one h",
            "1",
            1,
        ),
        (&format!("CONFIG RESETSTAT; {WALK} e"), "end", 2),
        (&format!("{WALK} a"), "end", 7),
        ("GET walks", "2", 1),
    ] {
        expect(client, lines, reply, count);
    }
    let statistics = client.run("INFO commandstats").text();
    for calls in ["_eval:calls=2,", "_incr:calls=2,", "_get:calls=9,"] {
        assert!(statistics.contains(calls), "{statistics}");
    }
    let scripts = format!("CONFIG RESETSTAT; MULTI; EVAL 'return 1' 0; {WALK} e; EXEC");
    expect(client, &scripts, "[:1, end]", 3);
    let statistics = client.run("INFO commandstats").text();
    assert!(statistics.contains("_eval:calls=2,"), "{statistics}");

    spill(client);
    // The id is "h" in Base64.
    assert_eq!(page.json("/api/value?id=aA")["rows"][0][1], "v");

    // More than one load takes, and more than a transaction keeps.
    let value = "v".repeat(900_000);
    let keys = Vec::from_iter((0..20).map(|n| format!("large{n}")));
    keys.iter()
        .for_each(|key| assert!(client.call(&["SET", key, &value]).is_ok()));
    let ends = String::from_iter(keys.iter().map(|key| format!("GETRANGE {key} -1 -1;")));
    expect(client, &format!("{ends} PING"), "+PONG", 20);
    expect(
        client,
        &format!("MULTI; {ends} EXEC"),
        &format!("[{}]", ["v"; 20].join(", ")),
        20,
    );
    expect(client, "BITOP OR both large0 large1", ":900000", 2);

    // The writer's next command does not overtake a blocked client that needs a cold value.
    let mut blocked = server.connect();
    blocked.send(b"BLMOVE queue l LEFT RIGHT 0\r\n").unwrap();
    wait_until("it waits", || client.info("blocked_clients") == 1);
    spill(client);
    assert_eq!(last(client, "RPUSH queue 3; EXISTS queue"), ":0");
    assert_eq!(blocked.read().text(), "3");
    assert_never_blocked(client);
}

#[test]
fn rest_and_upstash_read_cold_values() {
    let (server, api) = api::server(&cold::FLAGS);
    let client = &mut server.connect();
    let (commands, replies) = (
        r#"[["APPEND","k","s"],["GET","k"]]"#,
        r#"[{"result":6},{"result":"values"}]"#,
    );
    for (path, body, expected) in [
        ("/api/v1/kv/k", None, r#"{"key":"k","value":"value"}"#),
        ("/get/k", None, r#"{"result":"value"}"#),
        ("/pipeline", Some(commands), replies),
        ("/multi-exec", Some(commands), replies),
    ] {
        client.expect_ok("SET k value");
        spill(client);
        let before = reads(client);
        let response = body.map_or_else(|| api.get(path), |body| api.post(path, body));
        assert_eq!(response.text(), expected);
        assert!(reads(client) > before, "{path}");
    }
    assert_never_blocked(client);
}

#[test]
fn a_damaged_value_fails_only_the_commands_that_need_it() {
    let (server, api) = api::server(&cold::FLAGS);
    let (client, value) = (&mut server.connect(), noise(1, 300));
    client.call(&[b"MSET", &b"bad"[..], &value, b"good", b"1"]);
    spill(client);
    damage(&server.dir(), &value);
    let error = "DAMAGED The value of key 'bad'";
    for line in [
        "GET bad",
        "APPEND bad x",
        "MGET good bad",
        "RENAME bad good",
        "DUMP bad",
        "LCS good bad",
        "DEBUG DIGEST",
        "MIGRATE 127.0.0.1 PORT bad 1 1000",
        r#"EVAL "return redis.call('GET', 'bad')" 0"#,
    ] {
        let reply = client.run(&line.replace("PORT", &server.port().to_string()));
        assert!(reply.is_error(error), "{line}: {reply}");
    }
    api.get("/api/v1/kv/bad").expect_error(500, error);
    let replies = last(client, "MULTI; INCR good; EXISTS bad; GET bad; EXEC");
    assert!(replies.starts_with("[:2, :1, -DAMAGED"), "{replies}");
    assert_eq!(last(client, "SET bad new; GET bad"), "new");
    assert_never_blocked(client);
}

#[test]
fn commands_span_leaders_and_merge() {
    let cluster = Cluster::start(tiered_cluster(Setup::new(2, Link::Loopback).sharded()));
    let (mut nodes, client) = ([0, 1].map(|it| cluster.client(it)), &mut cluster.client(0));
    let mut check = |cases: &[(&str, &str)]| {
        for (lines, reply) in cases {
            nodes.iter_mut().for_each(spill);
            assert_eq!(last(client, lines), *reply, "{lines}");
        }
    };
    check(&[
        (
            "MSET a b b c c d d end n 1; SADD s 1 2; SADD t 2 3; ZADD z 1 2; RPUSH l 1 2; RPUSH m 3; XADD x 1 f v",
            "1-0",
        ),
        ("GET a; GET b; GET c; GET d", "end"),
        ("MGET a b c d", "[b, c, d, end]"),
        (
            "MULTI; INCR n; HSET h f v; SADD s 4; GET a; SCARD s; EXEC",
            "[:2, :1, :1, b, :3]",
        ),
        (&format!("{WALK} a"), "end"),
        ("SINTERSTORE h s t", ":1"),
        ("ZUNIONSTORE z 2 z s", ":3"),
        ("SMOVE s t 1", ":1"),
        ("BLMOVE l m LEFT LEFT 0; LRANGE m 0 -1", "[1, 3]"),
        ("BLPOP none l 0", "[l, 2]"),
        ("XREAD BLOCK 10 STREAMS x none $ $", "(nil)"),
        ("LCS c d", "d"),
        ("COPY t z REPLACE; RENAME m x; LLEN x", ":2"),
    ]);
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let native = Client::connect(crate::native::options(&cluster, &[0, 1]))
            .await
            .unwrap();
        assert_eq!(native.database(0).get("d").await.unwrap().unwrap(), b"end");
    });
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    check(&[
        (
            "SELECT 1; COTERIE.CONSISTENCY WRITE all; SET a 1; SET b x; SET c x; SET d x",
            "+OK",
        ),
        ("INCR a", ":2"),
        ("APPEND b y; GET b", "xy"),
    ]);
    cluster.set_policy("1", "conflicts siblings");
    check(&[("SET c y; GET c", "y"), ("SIBLINGS.SET d '' y; GET d", "y")]);
    for node in &mut nodes {
        assert!(reads(node) > 0);
        assert_never_blocked(node);
    }
}
