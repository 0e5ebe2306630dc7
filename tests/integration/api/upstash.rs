//! Upstash's REST protocol.

use coterie_harness::{Link, Options, Program, Server, Setup, api, free_port, wait_until};
use serde_json::json;

#[test]
fn commands_come_as_json_or_as_paths() {
    let (server, api) = api::server(&[]);
    let mut client = server.connect();
    let result = |path, body: &str| api.post(path, body).ok()["result"].clone();
    assert_eq!(
        result(
            "/",
            r#"["RPUSH", "l", 12345678901234567890123 ,1.50,true,"\"\u00e9\n",""]"#
        ),
        5
    );
    assert_eq!(
        result("/lrange/l/0/-1", ""),
        json!(["12345678901234567890123", "1.50", "true", "\"é\n", ""])
    );
    let nested =
        r##"["EVAL","#!lua flags=allow-key-locking\nreturn {{1,{}},false,{{{ok='OK'}}},'a'}",0]"##;
    assert_eq!(result("/", nested), json!([[1, []], null, [["OK"]], "a"]));
    assert_eq!(api.get("/get/none").text(), r#"{"result":null}"#);
    assert_eq!(result("/?db=3&write=all", r#"["SET","l","three"]"#), "OK");
    assert_eq!(result("/type/l", ""), "list");

    let encoded = api.with("Upstash-Encoding", "base64");
    assert_eq!(
        encoded.post("/set/a%2F%FF+?EX=1000&NX", b"\xff\0").ok()["result"],
        "OK"
    );
    assert!(client.call(&[&b"TTL"[..], b"a/\xff+"]).integer() > Some(0));
    assert_eq!(encoded.get("/get/a%2F%FF+").ok()["result"], "/wA=");
    assert_eq!(
        encoded.post("/", nested).ok()["result"],
        json!([[1, []], null, [["T0s="]], "YQ=="])
    );
    assert_eq!(api.get("/get/a%2F%FF+").ok()["result"], "\u{fffd}\0");
    let raw = api.with("Upstash-Response-Format", "resp2");
    assert_eq!(raw.get("/get/a%2F%FF+").body, b"$2\r\n\xff\0\r\n");

    api.get("/get/l").expect_error(400, "WRONGTYPE");
    api.get("/get")
        .expect_error(400, "wrong number of arguments");
    api.get("/nothing").expect_error(404, "no command");
    api.get("/pipeline").expect_error(405, "Post a command");
    api.post("/?db=16", r#"["PING"]"#)
        .expect_error(400, "out of range");
    api.post("/?read=most", r#"["PING"]"#)
        .expect_error(400, "'read'");
    for command in ["select/1", "multi", "watch/k", "hello/3", "monitor", "quit"] {
        api.post(&format!("/{command}"), "")
            .expect_error(400, "needs a connection");
    }
}

#[test]
fn a_pipeline_goes_on_after_an_error_and_a_refused_transaction_does_nothing() {
    let (server, api) = api::server(&[]);
    let mut http = api.connect();
    for (path, first) in [("/pipeline", 1), ("/multi-exec", 3)] {
        let replies = http
            .post(&api, path, r#"[["INCR","n"],["LPOP","n"],["INCR","n"]]"#)
            .ok();
        assert_eq!(
            (&replies[0], &replies[2]),
            (&json!({"result": first}), &json!({"result": first + 1}))
        );
        assert!(
            replies[1]["error"]
                .as_str()
                .unwrap()
                .starts_with("WRONGTYPE")
        );
        assert_eq!(http.post(&api, path, "[]").ok(), json!([]));
    }
    for (path, second, cause) in [
        ("/multi-exec", r#"["NOTHING"]"#, "unknown command"),
        ("/multi-exec", r#"["SELECT",1]"#, "needs a connection"),
        ("/multi-exec", r#"["EXEC"]"#, "needs a connection"),
        ("/pipeline", r#"["MULTI"]"#, "/multi-exec"),
        ("/multi-exec", r#"["GET",null]"#, "must be a string"),
        ("/multi-exec", "[]", "empty"),
        ("/pipeline", "[x", "not valid JSON"),
    ] {
        http.post(&api, path, &format!(r#"[["INCR","n"],{second}]"#))
            .expect_error(400, cause);
    }
    for rule in ["-multi", "-exec"] {
        server
            .connect()
            .expect_ok(&format!("ACL SETUSER u on >p ~* +@all {rule}"));
        http.post(&api.as_user("u", "p"), "/multi-exec", r#"[["INCR","n"]]"#)
            .expect_error(403, "NOPERM");
    }
    http.post(&api, "/?db=1", r#"["INCR","n"]"#).ok();
    assert_eq!(http.post(&api, "/get/n", "").ok()["result"], "4");
}

#[test]
fn subscriptions_are_event_streams() {
    let (server, api) = api::server(&[]);
    let mut client = server.connect();
    client.expect_ok("ACL SETUSER u on >p &news +@all");
    let (user, mut channel, mut pattern) = (api.as_user("u", "p"), api.connect(), api.connect());
    user.get("/subscribe/other").expect_error(403, "NOPERM");
    let response = channel.post(&user, "/subscribe/news", "[]");
    assert_eq!(response.header("content-type"), Some("text/event-stream"));
    assert_eq!(channel.read_chunk(), "data: subscribe,news,1\n\n");
    pattern.post(&api, "/psubscribe/n*", "");
    assert_eq!(pattern.read_chunk(), "data: psubscribe,n*,1\n\n");

    client.call(&["PUBLISH", "news", "a\r\n\nmessage,other,b\n c"]);
    let lines = "news,a\ndata:\ndata:message,other,b\ndata:  c\n\n";
    assert_eq!(channel.read_chunk(), format!("data: message,{lines}"));
    assert_eq!(pattern.read_chunk(), format!("data: pmessage,n*,{lines}"));

    client.expect_ok("ACL SETUSER u resetchannels");
    assert_eq!(channel.read_chunk(), "");
    drop(pattern);
    wait_until("nobody listens", || {
        client.run("PUBLISH news x").integer() == Some(0)
    });

    let (mut stalled, large) = (api.connect(), "x".repeat(500_000));
    client.expect_ok("CONFIG SET client-output-buffer-limit \"pubsub 4mb 0 0\"");
    stalled.post(&api, "/subscribe/news", "");
    wait_until("a client that doesn't read is dropped", || {
        client.call(&["PUBLISH", "news", &large]).integer() == Some(0)
    });
}

#[test]
fn a_bad_argument_fails_only_its_own_command() {
    let (_server, api) = api::server(&[]);
    let commands = r#"[["SET","a","cut \ud83d"],["GET",null],[],["GET","a"],["scan",0,"match","withtype"],["scan",0,"withtype"]]"#;
    let replies = api.post("/pipeline", commands).ok();
    assert!(replies[1]["error"].is_string() && replies[2]["error"].is_string());
    let results = [0, 3, 4, 5].map(|at| replies[at]["result"].clone());
    let scanned = json!(["0", ["a", "string"]]);
    assert_eq!(
        results,
        [
            json!("OK"),
            json!("cut \u{fffd}"),
            json!(["0", []]),
            scanned.clone()
        ]
    );
    assert_eq!(
        api.post("/", r#"["scan",0,"count",1000,"withtype"]"#).ok()["result"],
        scanned
    );
    let raw = api.with("Upstash-Response-Format", "resp2");
    assert_eq!(
        raw.post("/multi-exec", r#"[["DEL","a"]]"#).ok(),
        json!([{"result": 1}])
    );
}

#[test]
fn by_default_no_path_that_keys_can_lead_to_runs_a_command() {
    let api = api::Api::at(free_port());
    let options = Options::new(Program::Subject).flag("api-port", &api.port.to_string());
    let _server = Server::start(options.flag("requirepass", "secret"));
    let api = api.with("Authorization", "Bearer secret");
    api.post("/", r#"["SET","a","1"]"#).ok();
    for method in ["GET", "PUT", "POST"] {
        for path in ["/flushall", "/get/a", "/psubscribe/*"] {
            api.request(method, path, b"")
                .expect_error(403, "api-path-commands");
        }
    }
    for (path, value) in [("/", r#"["FLUSHALL"]"#), ("/pipeline", r#"[["FLUSHALL"]]"#)] {
        api.request("PUT", path, value.as_bytes())
            .expect_error(403, "api-path-commands");
    }
    assert_eq!(api.post("/", r#"["DBSIZE"]"#).ok()["result"], 1);
    let mut events = api.connect();
    events.post(&api.with("Accept", "text/event-stream"), "/subscribe/a", "");
    assert_eq!(events.read_chunk(), "data: subscribe,a,1\n\n");
}

#[test]
fn a_script_s_own_error_is_no_refusal_whatever_its_code() {
    let (cluster, apis) = api::cluster(Setup::new(2, Link::Loopback));
    cluster.set_policy("1", "consistency available");
    cluster.wait_for_eventual_mode(true);
    for (node, database) in [(0, 0), (1, 0), (0, 1), (1, 1)] {
        let mut client = cluster.client(node);
        client.expect_ok(&format!("SELECT {database}"));
        client.expect_ok("COTERIE.CONSISTENCY WRITE all");
        for code in [
            "BUSY",
            "TRYAGAIN",
            "CLUSTERDOWN",
            "NOREPLICAS",
            "NOQUORUM",
            "OOM",
            "READONLY",
        ] {
            let (key, line) = (format!("{code}{node}"), format!("{code} the job is locked"));
            let script = format!("redis.call('INCR', KEYS[1]) return redis.error_reply('{line}')");
            let command = ["EVAL", &script, "1", &key];
            assert!(client.call(&command).is_error(&line), "{line} at {node}");
            let path = format!("/?db={database}&write=all");
            apis[node]
                .post(&path, json!(command).to_string())
                .expect_error(400, &line);
            assert_eq!(client.call(&["GET", &key]).text(), "2", "{line} at {node}");
        }
    }
}
