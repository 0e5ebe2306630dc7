//! Items, ranges and batches.

use coterie_harness::Connection;
use coterie_harness::api::Api;
use serde_json::{Value, json};

use super::RAW;

pub fn are_fields(api: &Api, redis: &mut Connection) {
    let new = json!({"partition_key": "cart", "range_key": "line", "message": r#"{"price":30}"#});
    let stored = api
        .post("/items?ttl=1000&if_version=0", new.to_string())
        .ok();
    let item = &stored["success"][0];
    let version: u64 = item["version"].as_str().unwrap().parse().unwrap();
    let expected = json!({
        "partition_key": "cart", "range_key": "line", "message": "eyJwcmljZSI6MzB9", "value": {"price": 30},
        "message_text": r#"{"price":30}"#,
        "status": "Active", "etag": redis.run("ITEM.GET cart line").items()[2].text(),
        "version": version.to_string(), "hlc": {"timestamp": version >> 16, "counter": version & 0xffff},
        "expires_at": redis.run("HPEXPIRETIME cart FIELDS 1 line").items()[0].integer(),
    });
    assert_eq!(stored, json!({"success": [expected], "error": null}));
    assert_eq!(api.get("/items/cart/line").ok(), stored);
    assert_eq!(api.get("/items/cart").ok(), stored);
    assert_eq!(redis.run("HGET cart line").text(), r#"{"price":30}"#);

    let put = || {
        api.put(
            &format!("/items/cart?if_version={version}"),
            r#"{"message":"open"}"#,
        )
    };
    assert_eq!(
        put().ok()["success"][0].get("range_key"),
        Some(&Value::Null)
    );
    put().expect_error(412, "version");
    assert_eq!(api.with("Accept", RAW).get("/items/cart/").text(), "open");
    assert_eq!(
        api.delete("/items/cart").ok()["success"][0]["status"],
        "Deleted"
    );
    assert_eq!(api.delete("/items/cart").ok()["success"], json!([]));
    assert_eq!(redis.run("HLEN cart").integer(), Some(1));
    assert_eq!(api.get("/items/nothing").ok()["success"], json!([]));
}

pub fn hold_any_bytes(api: &Api, redis: &mut Connection) {
    let new =
        r#"{"partition_key_base64":"/y8=","range_key_base64":"/gA=","message_base64":"/Q=="}"#;
    api.post("/items", new).ok();
    let stored = redis.call(&[b"HGET".as_slice(), b"\xff/", b"\xfe\0"]);
    assert_eq!(stored.bytes(), Some(b"\xfd".as_slice()));
    for path in ["/items/%ff%2f/%fe%00", "/items/%ff%2f?prefix=%fe"] {
        assert_eq!(api.get(path).ok()["success"][0]["range_key_base64"], "/gA=");
    }
    // None of these may reach the reply as JSON.
    let deep = "[".repeat(500) + &"]".repeat(500);
    for message in [
        deep.as_bytes(),
        b"\"\xff\"",
        br#"1,"status":"x""#,
        b"{",
        b"",
    ] {
        let reply = api.with("Content-Type", RAW).put("/items/odd/one", message);
        assert_eq!(reply.ok()["success"][0].get("value"), None);
    }
}

/// Returns the range keys of all pages, with a bar between pages.
pub fn can_be_posted_back(api: &Api, redis: &mut Connection) {
    for (value, field, shown) in [
        (&b"Oslo"[..], "message_text", "Oslo"),
        (b"\xff", "message_base64", "/w=="),
    ] {
        redis.call(&[&b"HSET"[..], b"notes", b"1", value]);
        let item = api.get("/items/notes/1").ok()["success"][0].take();
        assert_eq!(item[field], shown);
        let mut echo = json!({"partition_key": "notes", "range_key": "2", "message": item["message"], field: shown});
        api.post("/items", echo.to_string()).ok();
        assert_eq!(redis.run("HGET notes 2").bytes(), Some(value));
        echo[field] = json!("AAAA");
        api.post("/items", echo.to_string())
            .expect_error(400, "differs");
    }
}

fn pages(api: &Api, query: &str) -> String {
    let (mut path, mut pages) = (format!("/items/log?{query}"), Vec::new());
    while pages.len() < 10 {
        let page = api.get(&path).ok();
        let items = page["success"].as_array().unwrap().iter();
        pages.push(
            Vec::from_iter(items.map(|it| it["range_key"].as_str().unwrap_or("-"))).join(" "),
        );
        let Some(cursor) = page["cursor"].as_str() else {
            break;
        };
        path = format!("/items/log?{query}&cursor={cursor}");
    }
    pages.join("|")
}

pub fn ranges(api: &Api, redis: &mut Connection) {
    assert_eq!(
        redis
            .run(r#"HSET log b2 . a . "" . c . b1 . b3 ."#)
            .integer(),
        Some(6)
    );
    for (query, expected) in [
        ("", "- a b1 b2 b3 c"),
        ("limit=1", "-|a|b1|b2|b3|c"),
        ("limit=4&reverse", "c b3 b2 b1|a -"),
        ("prefix=b&limit=2&reverse=false", "b1 b2|b3"),
        ("from=a&to=b2&reverse=true&limit=2", "b2 b1|a"),
        ("from=c&to=a", ""),
    ] {
        assert_eq!(pages(api, query), expected, "{query}");
    }
    let first = api.get("/items/log?prefix=b&limit=1").ok();
    let resume = |query: &str| {
        api.get(&format!(
            "/items/{query}&cursor={}",
            first["cursor"].as_str().unwrap()
        ))
    };
    for foreign in [
        "cart?prefix=b",
        "log?from=b",
        "log?prefix=b&reverse",
        "log?prefix=b&db=1",
    ] {
        resume(foreign).expect_error(400, "cursor");
    }
    api.delete("/items/log/b1").ok();
    assert_eq!(resume("log?prefix=b").ok()["success"][0]["range_key"], "b2");
}

pub fn batches(api: &Api, redis: &mut Connection) {
    redis.run("HSET stock apple 1");
    redis.expect_ok("SET text x");
    let send = |last: Value| {
        let put = json!({"op": "put", "partition_key": "orders", "range_key": "1", "message": "apple", "ttl": 1000});
        let delete = json!({"op": "delete", "partition_key": "stock", "range_key": "apple", "if_match": "*"});
        api.post(
            "/batch",
            json!({"operations": [put, delete, last]}).to_string(),
        )
    };
    send(json!({"op": "check", "partition_key": "shop", "if_match": "*"}))
        .expect_error(412, "shop");
    send(json!({"op": "check", "partition_key": "stock", "if_version": "1"}))
        .expect_error(412, "version");
    send(json!({"op": "delete", "partition_key": "text"})).expect_error(409, "WRONGTYPE");
    send(json!({"op": "put", "partition_key": "shop"})).expect_error(400, "operations[2]");
    assert_eq!(redis.run("EXISTS orders").integer(), Some(0));

    let done = send(json!({"op": "check", "partition_key": "shop", "if_none_match": "*"})).ok();
    let order = &api.get("/items/orders/1").ok()["success"][0];
    assert_eq!(
        done["success"],
        json!([{"etag": order["etag"]}, {"existed": true}, {"existed": false}])
    );
    assert!(order["expires_at"].is_u64());
    assert_eq!(redis.run("EXISTS stock").integer(), Some(0));
}
