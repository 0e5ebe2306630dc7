//! Plain keys, their siblings, and the conditions that they share with items.

use coterie_harness::Connection;
use coterie_harness::api::Api;
use serde_json::json;

use super::RAW;

pub fn are_strings(api: &Api, redis: &mut Connection) {
    let path = "/api/v1/kv/city";
    api.get(path).expect_error(404, "does not exist");
    let stored = api.put(&format!("{path}?ttl=1000"), r#"{"value":"Oslo"}"#);
    assert_eq!(
        stored.ok(),
        json!({"key": "city", "value": "Oslo", "status": "stored"})
    );
    assert_eq!(redis.run("GET city").text(), "Oslo");
    assert!(matches!(redis.run("TTL city").integer(), Some(500..=1000)));
    let digest = format!("\"{}\"", redis.run("DIGEST city").text());
    assert_eq!(stored.header("etag"), Some(digest.as_str()));

    assert!(redis.call(&["SET", "city", "\"Tromsø\"\r\n"]).is_ok());
    assert_eq!(
        api.get(path).ok(),
        json!({"key": "city", "value": "\"Tromsø\"\r\n"})
    );
    let other = "/api/v1/kv/city?db=1&write=all&read=one";
    let typed = api.with("Content-Type", "Application/JSON; charset=utf-8");
    typed.put(other, r#"{"value":""}"#).ok();
    for existed in [true, false] {
        assert_eq!(
            api.delete(path).ok(),
            json!({"key": "city", "status": "deleted", "existed": existed})
        );
    }
    assert_eq!(api.get(other).ok()["value"], "");
}

pub fn hold_any_bytes(api: &Api, redis: &mut Connection) {
    let raw = api.with("Content-Type", RAW).with("Accept", RAW);
    let key = Vec::from_iter(0..=255_u8);
    let path = key.iter().fold("/api/v1/kv/".to_owned(), |path, byte| {
        format!("{path}%{byte:02x}")
    });
    let value = key.repeat(4100);
    raw.put(&path, &value).ok();
    assert!(redis.call(&[b"GET".as_slice(), &key]).bytes() == Some(&value[..]));
    assert!(raw.get(&path).body == value);

    api.put("/api/v1/kv/%ff", r#"{"value_base64":"/gA="}"#).ok();
    assert_eq!(raw.get("/api/v1/kv/%ff").body, b"\xfe\0");
    assert_eq!(
        api.get("/api/v1/kv/%FF").ok(),
        json!({"key_base64": "/w==", "value_base64": "/gA="})
    );
    assert_eq!(raw.put("/api/v1/kv/a/b+c%2Fd", "1").ok()["key"], "a/b+c/d");
}

pub fn travel_in_the_query(api: &Api, redis: &mut Connection) {
    api.put("/api/v1/kv?key=..&ttl=1000", r#"{"value":"up"}"#)
        .ok();
    assert_eq!(redis.run("GET ..").text(), "up");
    let expires_at = redis.run("PEXPIRETIME ..").integer();
    assert_eq!(
        api.get("/api/v1/kv?key=..&expiry").ok(),
        json!({"key": "..", "value": "up", "expires_at": expires_at})
    );
    assert_eq!(api.delete("/api/v1/kv?key=..").ok()["existed"], true);
    api.delete("/api/v1/kv")
        .expect_error(400, "'key' is missing");
    api.get("/api/v1/kv/a?key=b").expect_error(400, "'key'");

    let item = "/api/v1/item?partition_key=..&range_key=flushall";
    api.put(item, r#"{"message":"Oslo"}"#).ok();
    assert_eq!(redis.run("HGET .. flushall").text(), "Oslo");
    assert_eq!(
        api.get("/api/v1/items?partition_key=..&prefix=f").ok(),
        api.get(item).ok()
    );
    api.delete(item).ok();
    assert_eq!(api.get(item).status, 404);
}

pub fn several_at_once(api: &Api, redis: &mut Connection) {
    let entries = (0..30).map(
        |it| json!({"key": format!("*:{it}"), "value": "v", "ttl": (it == 0).then_some(1000)}),
    );
    api.post(
        "/api/v1/keys/write",
        json!({"keys": Vec::from_iter(entries)}).to_string(),
    )
    .ok();
    redis.run("SADD *:set a");
    redis.expect_ok("SET a:0 unlisted");
    let expires_at = redis.run("PEXPIRETIME *:0").integer();
    let names = r#"{"keys":[{"key":"*:0"},{"key_base64":"/wE="},{"key":"*:set"}]}"#;
    let mut expected = json!({"keys": [
        {"key": "*:0", "value": "v"}, {"key_base64": "/wE=", "value": null}, {"key": "*:set", "value": null}
    ]});
    assert_eq!(api.post("/api/v1/keys/read", names).ok(), expected);
    expected["keys"][0]["expires_at"] = json!(expires_at);
    assert_eq!(api.post("/api/v1/keys/read?expiry", names).ok(), expected);
    let half = r#"{"keys":[{"key":"*:new","value":"v"},{"key":"*:0"}]}"#;
    api.post("/api/v1/keys/write", half)
        .expect_error(400, "keys[1]");

    let (first, mut listed) = ("/api/v1/keys?prefix=*:&count=7", Vec::new());
    let mut next = Some(first.to_owned());
    while let Some(path) = next {
        let page = api.get(&path).ok();
        listed.extend(page["keys"].as_array().unwrap().clone());
        next = page["cursor"]
            .as_str()
            .map(|it| format!("{first}&cursor={it}"));
    }
    assert_eq!(listed.len(), 31);
    assert!(listed.contains(&json!({"key": "*:set", "type": "set"})));
    assert!(listed.contains(&json!({"key": "*:0", "type": "string", "expires_at": expires_at})));
    redis.expect_ok("ACL SETUSER narrow on >secret ~a:* +@read");
    let visible = api
        .as_user("narrow", "secret")
        .get("/api/v1/keys?count=1000")
        .ok();
    assert_eq!(visible["keys"], json!([{"key": "a:0", "type": "string"}]));
}

pub fn conditions(api: &Api, path: &str) {
    let api = api.with("Content-Type", RAW).with("Accept", RAW);
    let matching = |etag: &str| api.with("If-Match", etag);
    let differing = |etag: &str| api.with("If-None-Match", etag);
    let refuses = |api: Api| {
        api.put(path, "lost").expect_error(412, "CONDITION");
        api.delete(path).expect_error(412, "CONDITION");
    };
    refuses(matching("*"));
    let first = differing("*").put(path, "first");
    let old = first.header("etag").expect("an ETag");
    let second = matching(old).put(path, "second");
    let new = second.header("etag").expect("an ETag");
    refuses(differing("*"));
    refuses(differing(new));
    refuses(matching(old));
    matching(old).get(path).expect_error(412, "ETag");
    assert_eq!(differing(old).get(path).text(), "second");
    let unchanged = differing(&format!("{old}, W/{new}")).get(path);
    assert_eq!(
        (unchanged.status, unchanged.header("etag")),
        (304, Some(new))
    );

    matching("nonsense")
        .delete(path)
        .expect_error(400, "If-Match");
    refuses(matching(&format!("{old}, W/{new}, \"v1\"")));
    refuses(matching("\"v1\""));
    refuses(differing(&format!("W/{new}")));
    refuses(differing(&format!("{old}, {new}")));
    refuses(matching(new).with("If-None-Match", new));
    for met in [
        matching(&format!("{old}, {new}")),
        differing("\"v1\""),
        matching("*").with("If-None-Match", old),
    ] {
        met.put(path, "second").ok();
    }
    matching(new.trim_matches('"')).delete(path).ok();
    refuses(matching(new));
    assert_eq!(api.get(path).status, 404);
}

pub fn siblings(api: &Api, path: &str) {
    let api = api.with("Content-Type", RAW);
    let after = |reply: &serde_json::Value| {
        format!("{path}&context={}", reply["context"].as_str().unwrap())
    };
    api.put(path, "empty").ok();
    let seen = after(&api.get(path).ok());
    api.put(&seen, "milk").ok();
    api.put(&seen, "eggs").ok();
    let conflict = api.with("If-None-Match", "*").get(path).ok();
    assert_eq!(
        conflict["siblings"],
        json!([{"value": "eggs"}, {"value": "milk"}])
    );
    assert_eq!(conflict["value"], "eggs");

    let resolved = api.put(&after(&conflict), "both").ok();
    assert_eq!(api.delete(&seen).ok()["existed"], false);
    assert_eq!(api.get(path).ok()["siblings"], json!([{"value": "both"}]));
    api.put(&seen.replace("/cart", "/other"), "x")
        .expect_error(400, "context");
    api.with("If-Match", "*")
        .put(&seen, "x")
        .expect_error(400, "not both");
    assert_eq!(api.delete(&after(&resolved)).ok()["existed"], true);
    assert_eq!(api.get(path).status, 404);
}
