//! The browser of keys: every type, any bytes, bounded answers.

use std::collections::BTreeSet;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use coterie_harness::site::{Site, cluster, server};
use serde_json::{Value, json};

fn value(site: &Site, key: &[u8]) -> Value {
    site.json(&format!(
        "/api/value?id={}",
        BASE64_URL_SAFE_NO_PAD.encode(key)
    ))
}

#[test]
fn values_of_every_type_are_rows_of_text() {
    let (server, site) = server(&[]);
    let mut client = server.connect();
    for (line, kind, rows) in [
        ("SET k é", "string", json!([["é"]])),
        ("BF.ADD k a", "MBbloom--", json!([])),
        ("RPUSH k a b", "list", json!([["a"], ["b"]])),
        ("SADD k a", "set", json!([["a"]])),
        ("HSET k f v", "hash", json!([["f", "v"]])),
        ("ZADD k 1.5 a", "zset", json!([["a", "1.5"]])),
        (
            "XADD k 1-1 f v g w",
            "stream",
            json!([["1-1", "f: v\ng: w"]]),
        ),
    ] {
        client.run("DEL k");
        client.run(line);
        let shown = value(&site, b"k");
        assert_eq!((&shown["type"], &shown["rows"]), (&json!(kind), &rows));
        assert!(shown["ttlMs"].is_null());
    }
    let key = b"\xff\0<b>\xe2\x80\xae";
    client.run("FLUSHALL");
    client.call(&[&b"SETEX"[..], key, b"1000", key]);
    let text = r"\xff\x00<b>\xe2\x80\xae";
    assert_eq!(site.json("/api/keys")["keys"][0]["name"], text);
    assert_eq!(value(&site, key)["rows"][0][0], text);
    assert!(value(&site, key)["ttlMs"].is_u64());
    assert_eq!(site.json("/api/keys?db=1")["keys"], json!([]));
}

#[test]
fn large_values_are_cut() {
    let (server, site) = server(&[]);
    let mut client = server.connect();
    let long = "x".repeat(100_000);
    client.call(&["SET", &long, "1"]);
    assert!(site.json("/api/keys")["keys"][0]["id"].is_null());
    client.call(&["SET", "string", &long]);
    let string = value(&site, b"string");
    assert_eq!(string["size"], 100_000);
    assert_eq!(string["rows"][0][0], long[..64 * 1024]);
    client.call(&["RPUSH", "list", &long]);
    for number in (0..300).map(|number| number.to_string()) {
        client.call(&["RPUSH", "list", &number]);
        client.call(&["HSET", "hash", &number, "v"]);
    }
    let list = value(&site, b"list");
    assert_eq!(
        list["rows"][0][0],
        format!("{}… (98976 more bytes)", &long[..1024])
    );
    assert_eq!(list["rows"].as_array().map(Vec::len), Some(100));
    let hash = value(&site, b"hash");
    let rows = hash["rows"].as_array().expect("rows");
    assert!(hash["size"] == 300 && (50..=100).contains(&rows.len()));
}

#[test]
fn bad_parameters_are_refused() {
    let (_server, site) = server(&[]);
    for path in [
        "keys?db=16",
        "keys?db=-1",
        "keys?cursor=x",
        "value",
        "value?id=%ff",
    ] {
        assert_eq!(site.get(&format!("/api/{path}")).status, 400, "{path}");
    }
    assert_eq!(site.get("/api/value?id=a2V5").status, 404);
    assert_eq!(site.request("DELETE", "/api/value?id=a2V5").status, 405);
}

#[test]
fn any_node_shows_the_keys_of_all() {
    let (cluster, sites) = cluster("sharded", 16);
    let mut client = cluster.client(1);
    let keys: BTreeSet<String> = (0..250).map(|number| format!("key:{number}")).collect();
    for key in &keys {
        assert!(client.call(&["SET", key, key]).is_ok());
    }
    let (mut found, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let answer = sites[0].json(&format!("/api/keys?pattern=key:*&cursor={cursor}"));
        for key in answer["keys"].as_array().expect("keys") {
            let name = key["name"].as_str().expect("a name");
            assert_eq!(value(&sites[0], name.as_bytes())["rows"][0][0], name);
            found.insert(name.to_owned());
        }
        cursor = answer["cursor"].as_str().expect("a cursor").to_owned();
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, keys);
}

#[test]
fn of_large_elements_only_a_few_are_read() {
    let (server, site) = coterie_harness::site::server(&[]);
    let (mut client, large) = (server.connect(), "x".repeat(3 << 20));
    for _ in 0..10 {
        client.call(&["RPUSH", "list", &large]);
    }
    let list = value(&site, b"list");
    assert_eq!(list["size"], 10);
    assert_eq!(list["rows"].as_array().map(Vec::len), Some(3));
}
