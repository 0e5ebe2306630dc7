//! The memory that is held for clients of the API port.

use coterie_harness::{api, wait_until};

const MIB: usize = 1 << 20;

#[test]
fn json_is_encoded_as_it_is_sent() {
    const BYTES: usize = 24 * MIB;
    let (server, api) = api::server(&[("change-log-size", "64mb")]);
    let mut client = server.connect();
    client.run(&format!("SETBIT bitmap {} 1", 8 * BYTES - 1));
    for path in [
        "/get/bitmap",
        "/api/v1/kv/bitmap",
        "/api/v1/watch?key=bitmap&cursor=snapshot",
    ] {
        let (before, mut http) = (client.info("used_memory") as usize, api.connect());
        http.send(&api.encode("GET", path, b""));
        http.read_until(br"\u0000");
        // In JSON, each zero takes six bytes.
        let held = (client.info("used_memory") as usize).saturating_sub(before);
        assert!(held < 5 * BYTES, "{path} holds {held} bytes");
        drop(http);
        wait_until("it has left", || client.info("connected_clients") == 1);
    }
    client.run("SETRANGE short 200000 é");
    let expected = "\0".repeat(200_000) + "é";
    assert!(api.get("/api/v1/kv/short").ok()["value"] == expected);
    assert!(
        api.post("/pipeline", r#"[["MGET","short","none","short"],["PING"]]"#)
            .ok()[0]["result"][2]
            == expected
    );
}

#[test]
fn stalled_watchers_are_evicted_and_free_their_memory() {
    let (server, api) = api::server(&[("change-log-size", "64mb")]);
    let (mut client, value) = (server.connect(), "x".repeat(100_000));
    for field in 0..200 {
        client.call(&["HSET", "routes", &field.to_string(), &value]);
    }
    let before = client.info("used_memory") as usize;
    let stalled = [(); 4].map(|()| {
        let mut http = api.connect();
        http.send(&api.encode("GET", "/api/v1/watch?key=routes&cursor=snapshot", b""));
        http.read_until(b"hset");
        http
    });
    let mut polling = server.connect();
    let page = polling.run("COTERIE.WATCH snapshot KEY routes");
    if !page.to_string().contains("hset") {
        polling.call(&["COTERIE.WATCH", &page.items()[0].text(), "KEY", "routes"]);
    }
    // Each holds only a part of the hash.
    assert!(client.info("working_memory_transfer") > 0);
    client.expect_ok("CLIENT NO-EVICT on");
    client.expect_ok("CONFIG SET maxmemory-clients 128kb");
    wait_until("the evictions", || {
        client.info("evicted_clients") > stalled.len() as u64
    });
    wait_until("their memory is free", || {
        client.info("working_memory_transfer") == 0
            && (client.info("used_memory") as usize) < before + 12 * MIB
    });
    assert!(polling.is_closed());
}
