//! Watches and subscriptions: their logins, and the other calls of their connection.

use bytes::Bytes;
use coterie_harness::api::{self, Api, HttpConnection};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};

const STREAMS: [&str; 2] = ["/api/v1/watch?key=a", "/subscribe/a"];

fn open(api: &Api, path: &str) -> HttpConnection {
    let mut http = api.connect();
    http.send(&api.encode("GET", path, b""));
    let response = http.read();
    assert_eq!(
        (response.status, response.header("x-accel-buffering")),
        (200, Some("no"))
    );
    http.read_chunk();
    http
}

#[test]
fn a_stream_ends_with_its_login() {
    let (server, api) = api::server(&[("change-log-size", "64mb")]);
    let (mut client, alice) = (server.connect(), api.as_user("alice", "old"));
    for (sender, change) in [
        (&alice, "ACL SETUSER alice off"),
        (&alice, "ACL SETUSER alice -@all"),
        (&alice, "ACL SETUSER alice resetpass >new"),
        (&alice, "CLIENT KILL USER alice"),
        (&api, "CONFIG SET requirepass new"),
    ] {
        client.expect_ok("ACL SETUSER alice reset on >old ~* &* +@all");
        let streams = STREAMS.map(|path| open(sender, path));
        assert!(!client.run(change).is_error(""));
        client.expect_ok("SET a later");
        client.run("PUBLISH a later");
        for mut stream in streams {
            let mut chunks =
                std::iter::repeat_with(|| stream.read_chunk()).take_while(|it| !it.is_empty());
            assert!(chunks.all(|it| !it.contains("later")), "{change}");
        }
    }
    // An `EventSource` can't send a header.
    open(&api, "/api/v1/watch?_token=new");
    api.get("/api/v1/watch?_token=old")
        .expect_error(401, "WRONGPASS");
}

#[tokio::test]
async fn watches_leave_streams_for_other_calls() {
    let (_server, api) = api::server(&[("change-log-size", "64mb")]);
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", api.port))
        .await
        .unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    let mut get = |path: &str| {
        let request = hyper::Request::get(api.url() + path).body(Empty::<Bytes>::new());
        sender.send_request(request.unwrap())
    };
    let mut open = vec![get(STREAMS[0]).await.unwrap()];
    while open.last().unwrap().status() == 200 {
        open.push(get(STREAMS[1]).await.unwrap());
    }
    assert_eq!(
        (open.len(), open.last().unwrap().status().as_u16()),
        (401, 429)
    );
    let pong = get("/ping")
        .await
        .unwrap()
        .into_body()
        .collect()
        .await
        .unwrap();
    assert_eq!(pong.to_bytes(), r#"{"result":"PONG"}"#);
}

fn frame(kind: u8, flags: u8, stream: u32, body: &[u8]) -> Vec<u8> {
    [
        &(body.len() as u32).to_be_bytes()[1..],
        &[kind, flags],
        &stream.to_be_bytes(),
        body,
    ]
    .concat()
}

#[test]
fn calls_that_are_cancelled_during_a_stall_leave_the_connection_open() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_OF_ALL: u8 = 5;
    // `GET http://localhost/ping` in HPACK.
    const PING: &[u8] = b"\x82\x86\x01\x09localhost\x04\x05/ping";
    let (server, api) = api::server(&[]);
    let mut bytes = [
        &b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..],
        &frame(SETTINGS, 0, 0, b""),
    ]
    .concat();
    for stream in (1..400).step_by(2) {
        bytes.extend(frame(HEADERS, END_OF_ALL, stream, PING));
        bytes.extend(frame(RESET, 0, stream, &8_u32.to_be_bytes()));
    }
    bytes.extend(frame(HEADERS, END_OF_ALL, 401, PING));
    let mut http = api.connect();
    server.frozen(|| http.send(&bytes));
    http.read_until(b"PONG");
}
