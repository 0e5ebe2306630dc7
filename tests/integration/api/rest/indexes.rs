//! Creating and searching indexes.

use coterie_harness::Connection;
use coterie_harness::api::Api;
use serde_json::{Value, json};

pub fn search(api: &Api, redis: &mut Connection) {
    let vector = "FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2".split(' ');
    let definition = json!({"json": true, "prefixes": ["shoe:"], "fields": [
        {"name": "price", "path": "$.price", "type": "numeric", "options": ["SORTABLE"]},
        {"name": "look", "path": "$.look", "type": "vector", "options": Vec::from_iter(vector)},
    ]});
    api.put("/indexes/shoes", definition.to_string()).ok();
    (api.put("/indexes/shoes", definition.to_string())).expect_error(409, "already exists");
    for (key, price) in [
        ("shoe:a", json!(1)),
        ("shoe:b", json!(2)),
        ("shoe:c", json!(3)),
        ("shoe:bad", json!("x")),
    ] {
        let document = json!({"price": price, "look": [price, 0]}).to_string();
        assert!(redis.call(&["JSON.SET", key, "$", &document]).is_ok());
    }
    let search = |body: Value| api.post("/indexes/shoes/search", body.to_string());
    let page = json!({"query": "@price:[$least inf]", "params": {"least": 1}, "fields": ["price"],
                      "sort": "price", "descending": true, "offset": 1, "limit": 1});
    let found = search(page).ok();
    assert_eq!(
        (&found["total"], &found["documents"][0]["key"]),
        (&json!(3), &json!("shoe:b"))
    );
    assert_eq!(
        found["documents"][0]["fields"],
        json!([{"name": "price", "value": "2"}])
    );
    let nearest = json!({"query": "*=>[KNN 1 @look $like]", "params": {"like": [2.9, 0]}});
    assert_eq!(search(nearest).ok()["documents"][0]["key"], "shoe:c");
    search(json!({"query": "@price:["})).expect_error(400, "Syntax error");
    search(json!({"query": "*", "params": {"a": {}}})).expect_error(400, "array of numbers");
    let status = api.get("/indexes/shoes").ok();
    assert_eq!(
        (&status["documents"], &status["building"]),
        (&json!(3), &json!(false))
    );
    api.delete("/indexes/shoes").ok();
    search(json!({"query": "*"})).expect_error(404, "no such index");
    assert_eq!(redis.run("EXISTS shoe:a").integer(), Some(1));
}

pub fn search_items(api: &Api) {
    let definition = json!({"items": true, "prefixes": ["basket"], "fields": [{"name": "price", "path": "$.price", "type": "numeric"}]});
    api.put("/indexes/lines", definition.to_string()).ok();
    for (line, price) in [("a", 1), ("b%2F%20c", 2)] {
        api.put(
            &format!("/items/basket/{line}"),
            json!({"message": json!({"price": price}).to_string()}).to_string(),
        )
        .ok();
    }
    let found = api
        .post(
            "/indexes/lines/search",
            json!({"query": "@price>1"}).to_string(),
        )
        .ok();
    assert_eq!(found["total"], 1);
    let item = api
        .get(&format!(
            "/items/{}",
            found["documents"][0]["key"].as_str().unwrap()
        ))
        .ok();
    assert_eq!(item["success"][0]["range_key"], "b/ c");
    api.delete("/indexes/lines").ok();
}
