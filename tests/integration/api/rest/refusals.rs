//! Requests that are refused with their cause.

use coterie_harness::Connection;
use coterie_harness::api::Api;

use super::STATISTICS;

const VALUE: &str = r#"{"value":"v"}"#;

pub fn bad_targets(api: &Api) {
    for (query, cause) in [
        ("tll=5", "'tll'"),
        ("ttl=5&ttl=6", "twice"),
        ("ttl=0", "'ttl'"),
        ("ttl=99999999999999999999", "'ttl'"),
        ("if_version=1", "'if_version'"),
        ("write=most", "quorum"),
        ("context=", "siblings"),
    ] {
        api.put(&format!("/api/v1/kv/k?{query}"), VALUE)
            .expect_error(400, cause);
    }
    for (query, cause) in [
        ("limit=-1", "'limit'"),
        ("limit=10001", "limit"),
        ("reverse=maybe", "'reverse'"),
        ("cursor=%ff", "cursor"),
        ("fn=f&cursor=c", "'cursor'"),
    ] {
        api.get(&format!("/items/p?{query}"))
            .expect_error(400, cause);
    }
    api.delete("/items/p?prefix=a")
        .expect_error(400, "'prefix'");
    api.post("/items/p", r#"{"message":"m"}"#)
        .expect_error(400, "'fn'");
    api.with("If-Match", "*")
        .post("/batch", "{}")
        .expect_error(400, "If-Match");
    api.get("/api/v2/kv/k").expect_error(404, "route");
    let wrong = api.get("/batch");
    assert_eq!((wrong.status, wrong.header("allow")), (405, Some("POST")));
}

pub fn bad_bodies(api: &Api) {
    for (body, cause) in [
        (r#"{"value":"v""#, "JSON"),
        (r#"["v",null]"#, "object"),
        ("{}", "'value' is missing"),
        (r#"{"value":7}"#, "string"),
        (r#"{"value":"v","tll":1}"#, "tll"),
        (r#"{"value":"v","value":"w"}"#, "duplicate"),
        (r#"{"value":"v","value_base64":""}"#, "not both"),
        (r#"{"value_base64":"?"}"#, "not base64"),
    ] {
        api.put("/api/v1/kv/k", body).expect_error(400, cause);
    }
    api.post("/items", r#"{"message":"m"}"#)
        .expect_error(400, "partition_key");
    for (operations, cause) in [
        (String::new(), "at least one"),
        (["{}"; 1001].join(","), "1000"),
        ("[".repeat(10_000) + &"]".repeat(10_000), "128"),
        (
            r#"{"op":"delete","partition_key":"p","ttl":1}"#.to_owned(),
            "ttl",
        ),
    ] {
        api.post("/batch", format!(r#"{{"operations":[{operations}]}}"#))
            .expect_error(400, cause);
    }
}

pub fn wrong_types(api: &Api, redis: &mut Connection) {
    redis.run("RPUSH list a");
    for path in ["/api/v1/kv/list", "/items/list", "/items/list/a"] {
        api.get(path).expect_error(409, "WRONGTYPE");
        let guarded = api.with("If-Match", "0123456789abcdef");
        assert_eq!(guarded.delete(path).status, 409, "{path}");
    }
}

pub fn permissions(api: &Api, redis: &mut Connection) {
    redis.expect_ok("ACL SETUSER app on >secret ~app:* +@string +@hash -@scripting");
    let app = api.as_user("app", "secret");
    app.put("/api/v1/kv/app:k", VALUE).ok();
    app.get("/items/app:p").ok();
    for path in [
        "/api/v1/kv/k",
        "/api/v1/kv/app:k?db=1",
        "/items/p",
        "/items/app:p?fn=total",
        "/functions",
        "/api/v1/admin/stats",
        STATISTICS,
    ] {
        assert_eq!(app.get(path).status, 403, "{path}");
    }
    let batch = r#"{"operations":[{"op":"put","partition_key":"app:p","message":"m"},{"op":"check","partition_key":"p"}]}"#;
    app.post("/batch", batch).expect_error(403, "NOPERM");
    assert_eq!(redis.run("EXISTS app:p").integer(), Some(0));
    redis.expect_ok("ACL SETUSER app +info +coterie.topology");
    app.get(STATISTICS).ok();
}
