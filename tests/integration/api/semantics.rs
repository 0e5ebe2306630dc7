//! The rules of RFC 9110 and RFC 9112, and bodies as people save them.

use coterie_harness::{api, wait_until};

const KEY: &str = "/api/v1/kv/k";

#[test]
fn a_header_that_changes_the_meaning_of_a_body_is_not_ignored() {
    let (server, api) = api::server(&[]);
    let mut client = server.connect();
    client.expect_ok("SET k whole");
    let resumed = api
        .with("Content-Range", "bytes 3-4/5")
        .with("Content-Type", "text/plain");
    for path in [KEY, "/set/k", "/items/p/r"] {
        resumed.put(path, "le").expect_error(400, "Content-Range");
    }
    let coded = api.with("Transfer-Encoding", "gzip, chunked");
    coded
        .put("/set/k", "1\r\nx\r\n0\r\n\r\n")
        .expect_error(501, "Transfer-Encoding");
    api.with("Content-Encoding", "gzip, gzip")
        .put(KEY, "x")
        .expect_error(415, "gzip");
    api.with("Content-Encoding", "x-gzip")
        .put(KEY, "x")
        .expect_error(400, "not valid gzip");
    api.with("If-None-Match", "*")
        .put("/set/k", "x")
        .expect_error(400, "If-None-Match");
    api.with("X", "y\r\nHost: other")
        .put("/set/k", "x")
        .expect_error(400, "twice");
    assert_eq!(client.run("GET k").text(), "whole");
    assert_eq!(client.run("DBSIZE").integer(), Some(1));
}

#[test]
fn a_client_that_closes_its_sending_side_gets_its_response() {
    let (server, api) = api::server(&[]);
    let (mut client, mut http) = (server.connect(), api.connect());
    client.expect_ok("CLIENT PAUSE 600000 WRITE");
    http.send(&api.encode("POST", "/pipeline", br#"[["GET","n"],["INCR","n"]]"#));
    http.hang_up();
    wait_until("the pipeline has begun", || {
        client.info("keyspace_misses") == 1
    });
    client.expect_ok("CLIENT UNPAUSE");
    assert_eq!(http.read().ok()[1]["result"], 1);
}

#[test]
fn a_request_behind_a_blocked_one_stays_whole() {
    let (server, api) = api::server(&[]);
    let (mut client, mut http) = (server.connect(), api.connect());
    http.send(&api.encode("POST", "/blpop/jobs/0", b""));
    wait_until("it blocks", || client.info("total_blocking_keys") == 1);
    http.send(&api.encode("POST", "/ping", b""));
    client.run("RPUSH jobs a");
    assert_eq!(http.read().ok()["result"][1], "a");
    assert_eq!(http.read().ok()["result"], "PONG");
}

#[test]
fn a_refusal_announces_that_it_closes_the_connection() {
    let (server, api) = api::server(&[("requirepass", "secret")]);
    let (mut http, late) = (api.connect(), api.with("Content-Length", "3"));
    let whole = http.post(&api, "/set/k", "abc");
    assert_eq!((whole.status, whole.header("connection")), (401, None));
    let early = http.post(&late, "/set/k", "");
    assert_eq!(
        (early.status, early.header("connection")),
        (401, Some("close"))
    );

    let mut client = server.connect();
    client.expect_ok("AUTH secret");
    client.expect_ok("CONFIG SET maxclients 1");
    // It is larger than the buffers of the sockets, so the client is still sending when it is refused.
    api.put(KEY, vec![b'x'; 16 << 20])
        .expect_error(503, "max number of clients");
}

#[test]
fn json_may_have_a_byte_order_mark_or_be_utf_16() {
    let (_server, api) = api::server(&[]);
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    for (path, json) in [
        (KEY, "{\"value\":\"Tromsø\"}\r\n"),
        ("/", "[\"SET\",\"k\",\"Tromsø\"]\r\n"),
    ] {
        let marked = format!("\u{feff}{json}");
        for body in [utf16(&marked), marked.into_bytes()] {
            api.put(path, body).ok();
            assert_eq!(api.post("/getdel/k", "").ok()["result"], "Tromsø");
        }
        (api.put(path, utf16(json))).expect_error(400, "without a byte-order mark");
    }
    api.put(KEY, "'{value:Oslo}'")
        .expect_error(400, "double quotes");
}
