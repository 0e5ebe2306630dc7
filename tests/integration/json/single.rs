//! Documents on one server.

use coterie_harness::{Connection, Protocol, Reply, wait_until};

use super::{assert_replies_as_recorded, expect, rows};
use crate::backup::tool::server;

#[test]
fn replies_are_those_of_redis() {
    for protocol in Protocol::BOTH {
        assert_replies_as_recorded(&mut server().connect_as(protocol));
    }
}

#[test]
fn transactions_and_scripts_see_their_own_edits() {
    let server = server();
    let (client, other) = (&mut server.connect(), &mut server.connect());
    for command in [
        "MULTI",
        r#"JSON.SET k $ '{"n":1}'"#,
        "JSON.NUMINCRBY k n 2",
        "JSON.TOGGLE k n",
        "JSON.GET k",
    ] {
        client.run(command);
    }
    let replies = client.run("EXEC").items();
    assert!(replies[2].is_error("ERR Path does not exist"));
    assert_eq!(replies[3].text(), r#"{"n":3}"#);

    let script = "redis.call('JSON.SET', KEYS[1], 'a', '[1]') redis.call('JSON.ARRAPPEND', KEYS[1], 'a', 2) \
        return cjson.decode(redis.call('JSON.GET', KEYS[1])).a[2]";
    assert_eq!(client.call(&["EVAL", script, "1", "k"]).integer(), Some(2));

    client.expect_ok("WATCH k");
    other.run("JSON.NUMINCRBY k n 1");
    client.expect_ok("MULTI");
    client.run("JSON.DEL k");
    client.run("EXEC");
    expect(client, &[("JSON.GET k", r#"{"n":4,"a":[1,2]}"#)]);
}

#[test]
fn copies_are_independent_and_survive_a_restart() {
    let mut server = server();
    let client = &mut server.connect();
    assert!(client.call(&["JSON.SET", "k", "$", &rows(2000)]).is_ok());
    let dump = client.run("DUMP k");
    assert!(
        client
            .call(&[&b"RESTORE"[..], b"restored", b"0", dump.bytes().unwrap()])
            .is_ok()
    );
    expect(
        client,
        &[
            ("COPY k copied", "1"),
            ("JSON.NUMINCRBY k [7].id 1", "8"),
            ("RENAME k renamed", "OK"),
        ],
    );
    server.kill();
    server.restart();
    let client = &mut server.connect();
    expect(
        client,
        &[
            ("JSON.GET copied", &rows(2000)),
            ("JSON.GET restored", &rows(2000)),
            ("JSON.GET renamed [7].id", "8"),
        ],
    );
}

/// Redis 8.8 saves documents in another encoding than earlier versions and Valkey.
#[test]
fn a_dump_of_redis_8_8_is_restored() {
    let payload = b"\x07\x81E\xe2R8\xdf\x91,\x04\x05\x13\xd8VP\0\0\0\0\0\x98\xf1?\xf1\xd4\xc8S\xfb!\t@\0\x0e\0\x87\xbdi\xf9b\xd4(\xb0";
    let server = server();
    let client = &mut server.connect();
    assert!(client.call(&[&b"RESTORE"[..], b"k", b"0", payload]).is_ok());
    expect(client, &[("JSON.GET k", "[1.099609375,3.14159265]")]);
}

#[test]
fn a_document_keeps_its_expiry_until_it_expires() {
    let server = server();
    let client = &mut server.connect();
    expect(
        client,
        &[
            ("JSON.SET k $ [1]", "OK"),
            ("PEXPIREAT k 9000000000000", "1"),
        ],
    );
    for command in [
        "JSON.ARRAPPEND k $ 2",
        "JSON.SET k $ {}",
        "JSON.MSET k $ [] k $ [3]",
        "JSON.MERGE k $ 1",
    ] {
        assert!(!client.run(command).is_error(""));
        expect(client, &[("PEXPIRETIME k", "9000000000000")]);
    }
    client.run("PEXPIRE k 1");
    wait_until("the key has expired", || {
        client.run("JSON.GET k").bytes().is_none()
    });
    assert!(
        client
            .run("JSON.SET k $.a 1")
            .is_error("ERR new objects must be created at the root")
    );
    expect(client, &[("JSON.SET k $ 1", "OK"), ("TTL k", "-1")]);
}

/// Returns the end of the WAL, which has to be in its first segment.
fn logged_bytes(client: &mut Connection) -> u64 {
    let info = client.run("INFO everything").text();
    let offset = info
        .lines()
        .find_map(|line| line.strip_prefix("log_appended:1:"));
    offset.unwrap().trim().parse().unwrap()
}

#[test]
fn the_log_grows_by_the_edit() {
    let server = server();
    let client = &mut server.connect();
    assert!(client.call(&["JSON.SET", "k", "$", &rows(100_000)]).is_ok());
    for command in [
        "JSON.NUMINCRBY k $[5].id 1",
        "JSON.ARRINSERT k $ 0 null",
        "JSON.DEL k $[50000]",
        r#"JSON.MERGE k $[9] '{"id":null,"new":1}'"#,
        r#"JSON.STRAPPEND k '$[?(@.id==77777)].tags[0]' '"x"'"#,
        "JSON.ARRTRIM k $ 10 -10",
    ] {
        let before = logged_bytes(client);
        assert!(!client.run(command).is_error(""), "{command}");
        let logged = logged_bytes(client) - before;
        assert!((1..200).contains(&logged), "{command} logs {logged} bytes");
    }
}

#[test]
fn a_command_that_fails_changes_nothing() {
    let server = server();
    let client = &mut server.connect();
    let deep = "[".repeat(100) + &"]".repeat(100);
    let document = format!(r#"{{"a":[1,2],"b":[],"m":1,"n":9223372036854775807,"deep":{deep}}}"#);
    assert!(client.call(&["JSON.SET", "k", "$", &document]).is_ok());
    let logged = logged_bytes(client);
    for (command, error) in [
        ("JSON.NUMINCRBY k $.* 1", "ERR numeric overflow"),
        ("JSON.ARRINSERT k $.* 2 0", "ERR index out of bounds"),
        (
            "JSON.MSET other $ 1 k $.m 2 k $.a[9] 3",
            "ERR array index out of range",
        ),
        (
            &format!("JSON.ARRAPPEND k $..* {deep}"),
            "ERR recursion limit exceeded",
        ),
        (
            &format!("JSON.SET k $ {}", "[".repeat(1_000_000)),
            "recursion limit exceeded",
        ),
        (
            "JSON.DEL k $..*..*..*..*..*..*..*",
            "ERR the path needs too much work",
        ),
        (
            &format!("JSON.DEL k $[?{}", "(".repeat(100_000)),
            "the path is nested more than 128",
        ),
        ("JSON.ARRPOP k $.a last", "Couldn't parse as integer"),
    ] {
        let reply = client.run(command);
        assert!(reply.is_error(error), "{command:.60}: {reply}");
    }
    expect(client, &[("JSON.GET k", &document), ("DBSIZE", "1")]);
    assert_eq!(logged_bytes(client), logged);
}

#[test]
fn changes_send_the_events_of_redis() {
    let server = server();
    let (client, listener) = (&mut server.connect(), &mut server.connect());
    client.expect_ok("CONFIG SET notify-keyspace-events Kd");
    listener.run("SUBSCRIBE __keyspace@0__:k");
    let mut check = |command: &str, event: &str| {
        client.run("JSON.DEL k $.missing");
        client.run(command);
        assert_eq!(listener.read().items()[2].text(), event);
    };
    check(
        r#"JSON.SET k $ '{"a":[1],"n":2,"s":"","b":true}'"#,
        "json.set",
    );
    for command in [
        "MSET k n 3",
        "MERGE k n 4",
        "NUMINCRBY k n 1",
        "NUMMULTBY k n 2",
        "NUMPOWBY k n 2",
        "TOGGLE k b",
        r#"STRAPPEND k s '"x"'"#,
        "ARRAPPEND k a 2 3",
        "ARRINSERT k a 0 0",
        "ARRPOP k a",
        "ARRTRIM k a 0 0",
        "CLEAR k a",
        "DEL k a",
    ] {
        let event = format!("json.{}", command.split(' ').next().unwrap().to_lowercase());
        check(&format!("JSON.{command}"), &event);
    }
    check("JSON.FORGET k", "json.del");
}

#[test]
fn permissions_cover_the_category_and_every_key() {
    let server = server();
    let client = &mut server.connect();
    client.expect_ok("ACL SETUSER app on >secret +@json ~own:* %W~inbox:*");
    client.expect_ok("AUTH app secret");
    let is_refused = |client: &mut Connection, command| client.run(command).is_error("NOPERM");
    expect(
        client,
        &[
            ("JSON.SET own:1 $ 1", "OK"),
            ("JSON.SET inbox:1 $ [1]", "OK"),
        ],
    );
    assert_eq!(
        Vec::from_iter(
            client
                .run("JSON.MGET own:1 .")
                .items()
                .iter()
                .map(Reply::text)
        ),
        ["1"]
    );
    for command in [
        "GET own:1",
        "JSON.GET inbox:1",
        "JSON.ARRPOP inbox:1",
        "JSON.MGET own:1 other $",
        "JSON.MSET own:1 $ 1 other $ 1",
        "JSON.DEBUG MEMORY other",
    ] {
        assert!(is_refused(client, command), "{command}");
    }
}
