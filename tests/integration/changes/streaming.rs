//! Watches over server-sent events and gRPC.

use coterie_grpc::{CoterieClient, WatchRequest, WatchResponse, message};
use coterie_harness::api::{self, Api, HttpConnection};
use coterie_harness::{DEADLINE, wait_until};
use serde_json::{Value, json};
use tonic::transport::Endpoint;
use tonic::{Code, Status, Streaming};

use super::{FLAGS, run_all};

fn open(api: &Api, query: &str) -> HttpConnection {
    let mut stream = api.connect();
    stream.send(&api.encode("GET", &format!("/api/v1/watch?{query}"), b""));
    let response = stream.read();
    assert_eq!(
        response.header("content-type"),
        Some("text/event-stream"),
        "{response:?}"
    );
    stream
}

/// Returns the first line and the data of the next message that is not an empty page.
fn next_message(stream: &mut HttpConnection) -> (String, Value) {
    let mut message = String::new();
    wait_until("events arrive", || {
        message = stream.read_chunk();
        // A long message comes in several chunks.
        while !message.is_empty() && !message.ends_with("\n\n") {
            message += &stream.read_chunk();
        }
        !message.ends_with("data: []\n\n")
    });
    let (head, data) = message.split_once("\ndata: ").expect("a message");
    (head.to_owned(), serde_json::from_str(data).unwrap())
}

#[test]
fn server_sent_events_resume_and_end_with_a_reason() {
    let (mut server, api) = api::server(&FLAGS);
    let client = &mut server.connect();
    api.get("/api/v1/watch?key=a&prefix=b")
        .expect_error(400, "not both");
    api.get("/api/v1/watch?cursor=x")
        .expect_error(400, "damaged");

    let query = "db=1&prefix=a&cursor=now";
    let mut stream = open(&api, query);
    assert!(stream.read_chunk().ends_with("data: []\n\n"));
    run_all(
        client,
        r#"SET a 0; SELECT 1; SET b 0; HSET a "\n\nid: 1" "\xff""#,
    );
    let (id, events) = next_message(&mut stream);
    let time = events[0]["time_ms"].as_u64().unwrap();
    let expected = json!({"type": "hset", "key": "a", "element": "\n\nid: 1", "value_base64": "/w==", "slot": 15495, "time_ms": time});
    assert_eq!(events, json!([expected]));

    run_all(client, r#"XADD ax 1-1 f "\xff""#);
    stream = open(&api.with("Last-Event-ID", &id["id: ".len()..]), query);
    assert_eq!(
        next_message(&mut stream).1[0]["fields_base64"],
        json!(["Zg==", "/w=="])
    );

    for revocation in [
        "SETUSER ada -select",
        "SETUSER ada resetkeys",
        "SETUSER ada off",
        "DELUSER ada",
    ] {
        run_all(client, "ACL SETUSER ada on >word +coterie.watch +select ~b");
        let mut stream = open(&api.as_user("ada", "word"), "db=1&key=b");
        run_all(client, &format!("ACL {revocation}; INCR b"));
        let (head, problem) = next_message(&mut stream);
        assert!(
            head == "event: problem" && problem["status"] == 403,
            "{revocation}: {problem}"
        );
        assert_eq!(stream.read_chunk(), "");
    }

    assert!(server.terminate().success());
    assert_eq!(next_message(&mut stream).1["status"], 503);
}

async fn next_events(stream: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Status> {
    let found = async {
        loop {
            let response = stream.message().await?.expect("only an error ends a watch");
            if !response.events.is_empty() {
                return Ok(response);
            }
        }
    };
    tokio::time::timeout(DEADLINE, found)
        .await
        .expect("events arrive")
}

#[tokio::test]
async fn grpc_splits_large_pages_and_resumes() {
    let (server, api) = api::server(&FLAGS);
    let client = &mut server.connect();
    let mut grpc = CoterieClient::new(Endpoint::from_shared(api.url()).unwrap().connect_lazy());
    let after = |cursor: &str| {
        message!(WatchRequest {
            cursor: Some(cursor.to_owned())
        })
    };
    assert_eq!(
        grpc.watch(after("")).await.unwrap_err().code(),
        Code::InvalidArgument
    );

    let mut stream = grpc
        .watch(WatchRequest::default())
        .await
        .unwrap()
        .into_inner();
    let value = "v".repeat(1_100_000);
    assert!(client.call(&["MSET", "a", &value, "b", &value]).is_ok());
    let first = next_events(&mut stream).await.unwrap();
    let second = next_events(&mut stream).await.unwrap();
    assert!(first.cursor.is_empty() && first.events.len() == 1);
    assert!(second.events[0].value == value);

    run_all(client, "ZADD z -inf m");
    stream = grpc
        .watch(after(&second.cursor))
        .await
        .unwrap()
        .into_inner();
    let event = next_events(&mut stream).await.unwrap().events.remove(0);
    assert!(event.r#type == "zadd" && event.key == "z" && event.element == "m");
    assert_eq!(event.score, Some(f64::NEG_INFINITY));

    // Each element's event would repeat this key.
    client.add_numbers("RPUSH", "list", 1100);
    run_all(
        client,
        &format!(
            "MULTI; RENAME list {0}; DEL {0} a b; EXEC",
            &value[..70_000]
        ),
    );
    while !(next_events(&mut stream).await.unwrap().events.iter()).any(|it| it.r#type == "synced") {
    }

    client.send(b"SHUTDOWN\r\n").unwrap();
    assert_eq!(
        next_events(&mut stream).await.unwrap_err().code(),
        Code::Unavailable
    );
}

#[tokio::test]
async fn streams_that_are_not_read_buffer_little_and_get_a_reset() {
    const WRITES: usize = 400;
    let (server, api) = api::server(&[FLAGS[0], FLAGS[1], ("log-segment-size", "1mb")]);
    let client = &mut server.connect();
    let mut sse = open(&api, "cursor=now");
    let mut grpc = CoterieClient::new(Endpoint::from_shared(api.url()).unwrap().connect_lazy());
    let mut grpc = grpc
        .watch(WatchRequest::default())
        .await
        .unwrap()
        .into_inner();

    let value = "v".repeat(100_000);
    for _ in 0..WRITES {
        assert!(client.call(&["SET", "k", &value]).is_ok());
    }
    // Once the history is trimmed, only buffered events can precede the reset.
    run_all(client, "CONFIG SET change-log-size 1");
    wait_until("the history is trimmed", || {
        client.run("INCR other");
        client.run("SAVE");
        client.info("change_log_bytes") <= 2 << 20
    });

    let (mut by_sse, mut by_grpc) = (Vec::new(), Vec::new());
    let is_synced = |types: &[String]| types.iter().any(|it| it == "synced");
    while !is_synced(&by_sse) {
        let (_, events) = next_message(&mut sse);
        let events = events.as_array().unwrap().iter();
        by_sse.extend(events.map(|it| it["type"].as_str().unwrap().to_owned()));
    }
    while !is_synced(&by_grpc) {
        let events = next_events(&mut grpc).await.unwrap().events;
        by_grpc.extend(events.into_iter().map(|it| it.r#type));
    }
    for types in [by_sse, by_grpc] {
        let buffered = types.iter().position(|it| it == "reset").expect("a reset");
        assert!(buffered < WRITES / 2, "{buffered}");
    }
}
