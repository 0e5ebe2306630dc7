//! Registering and calling compute functions.

use coterie_harness::Connection;
use coterie_harness::api::{Api, Response};
use serde_json::json;

fn register(api: &Api, name: &str, script: &str) -> Response {
    api.post(
        "/functions",
        json!({"name": name, "script": script}).to_string(),
    )
}

pub fn read(api: &Api, redis: &mut Connection) {
    redis.run(r#"HSET bill "" text a 1.5 b 20 c 300"#);
    let total = "local sum = 0 for item in next_item do sum = sum + item.data end return sum";
    register(api, "total", "return 0").ok();
    assert_eq!(
        register(api, "total", total).ok(),
        json!({"functions": ["total"]})
    );
    assert_eq!(
        register(api, "echo", "return ARGV").ok()["functions"],
        json!(["echo", "total"])
    );
    assert_eq!(register(api, "broken", "return (").status, 400);
    assert_eq!(api.get("/functions/total").ok()["script"], total);
    for (query, result) in [
        ("total", json!(321.5)),
        ("total&to=b", json!(21.5)),
        ("total&reverse&limit=2", json!(320)),
        ("echo&arg=a+b&arg=LIMIT", json!(["a b", "LIMIT"])),
    ] {
        let reply = api.get(&format!("/items/bill?fn={query}")).ok();
        assert_eq!(reply, json!({"success": {"result": result}, "error": null}));
    }
    assert_eq!(
        api.delete("/functions/echo").ok(),
        json!({"functions": ["total"]})
    );
    api.get("/items/bill?fn=echo")
        .expect_error(404, "NOFUNCTION");
    assert_eq!(api.get("/functions/echo").status, 404);
    assert_eq!(api.delete("/functions/echo").status, 404);
}

pub fn write(api: &Api, redis: &mut Connection) {
    let script = "put_item('state', 'paid') assert(ARGV[1] == 'card', 'declined')";
    register(api, "pay", script).ok();
    api.get("/items/bill?fn=pay&arg=card")
        .expect_error(422, "COMPUTE");
    api.post("/items/bill?fn=pay", "")
        .expect_error(422, "declined");
    assert_eq!(redis.run("HEXISTS bill state").integer(), Some(0));
    api.post("/items/bill?fn=pay", r#"{"args":["card"]}"#).ok();
    assert_eq!(redis.run("HGET bill state").text(), "paid");
}
