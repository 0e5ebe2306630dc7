//! Limits on requests and connections, clients that leave, HTTP/2 and shutdown.

use std::io::Write as _;

use bytes::Bytes;
use coterie_harness::{api, wait_until};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn a_bad_body_is_refused_with_its_cause() {
    const LIMIT: usize = 2 << 20;
    let (server, api) = api::server(&[("api-max-body-size", "2mb")]);
    let mut client = server.connect();
    let (large, compressed) = (vec![b'x'; 8 * LIMIT], api.with("Content-Encoding", "gzip"));
    api.post("/set/k", &large)
        .expect_error(413, "api-max-body-size");
    compressed
        .post("/set/k", gzip(&large[..=LIMIT]))
        .expect_error(413, "decompression");
    let chunk = [&b"ffffff\r\n"[..], &large[..=LIMIT]].concat();
    api.with("Transfer-Encoding", "chunked")
        .post("/set/k", chunk)
        .expect_error(413, "api-max-body-size");
    compressed
        .post("/set/k", &gzip(b"value")[..20])
        .expect_error(400, "gzip");
    api.with("Content-Encoding", "br")
        .post("/set/k", "v")
        .expect_error(415, "gzip");
    api.post("/", "[".repeat(10_000))
        .expect_error(400, "nested");
    api.post("/", b"[\"SET\",\"k\",\"\xff\"]")
        .expect_error(400, "not valid JSON");
    api.post("/pipeline", format!("[{}[1]]", "[1],".repeat(100_000)))
        .expect_error(400, "100000 commands");
    let mut cut = api.connect();
    cut.send(
        &api.with("Content-Length", "9")
            .encode("POST", "/set/k", b"half"),
    );
    cut.hang_up();
    cut.read_to_end();
    assert_eq!(client.run("DBSIZE").integer(), Some(0));

    compressed.post("/set/k", gzip(&large[..LIMIT])).ok();
    assert_eq!(
        api.get("/get/k").ok()["result"].as_str().unwrap().len(),
        LIMIT
    );
    client.expect_ok("CONFIG SET proto-max-bulk-len 1mb");
    api.post("/set/k", &large[..LIMIT])
        .expect_error(413, "proto-max-bulk-len");
    client.expect_ok("CONFIG SET client-query-buffer-limit 1mb");
    api.post("/set/k", &large[..LIMIT])
        .expect_error(503, "client-query-buffer-limit");
    assert!(
        client
            .info("total_net_input_bytes")
            .min(client.info("total_net_output_bytes"))
            > LIMIT as u64
    );
    let mut http = api.connect();
    for _ in 0..6 {
        http.post(&api, "/echo", &"x".repeat(200_000)).ok();
    }
}

#[test]
fn slow_senders_are_cut_off_but_idle_clients_stay() {
    let (server, api) = api::server(&[]);
    let mut client = server.connect();
    let [mut idle, mut head, mut body] = [(); 3].map(|()| {
        let mut http = api.connect();
        http.post(&api, "/ping", "").ok();
        http
    });
    client.expect_ok("CONFIG SET api-request-timeout-ms 50");
    idle.post(&api, "/ping", "").ok();
    head.send(b"GET /ping HTTP/1.1\r\nHo");
    body.send(
        &api.with("Content-Length", "9")
            .encode("POST", "/set/k", b"half"),
    );
    for mut slow in [head, body, api.connect()] {
        slow.read().expect_error(408, "api-request-timeout-ms");
        assert_eq!(slow.read_to_end(), b"");
    }
    // The preface of HTTP/2 and half a frame, with and without the client's settings before it.
    for frames in [&b"\0\0\0\x04\0\0\0\0\0\0\0\x09\x01"[..], b"\0\0"] {
        let mut stalled = api.connect();
        stalled.send(&[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], frames].concat());
        stalled.read_to_end();
    }
    assert_eq!(idle.post(&api, "/exists/k", "").ok()["result"], 0);

    client.expect_ok("CONFIG SET maxclients 2");
    api.connect()
        .read()
        .expect_error(503, "max number of clients");
}

#[test]
fn a_request_is_completed_after_its_client_has_left_unless_it_waits_for_data() {
    let (server, api) = api::server(&[]);
    let (mut client, mut http) = (server.connect(), api.connect());
    client.expect_ok("CLIENT PAUSE 600000 WRITE");
    http.send(&api.encode("POST", "/pipeline", br#"[["GET","n"],["INCR","n"]]"#));
    wait_until("the pipeline has begun", || {
        client.info("keyspace_misses") == 1
    });
    drop(http);
    client.expect_ok("CLIENT UNPAUSE");
    wait_until("it has ended", || {
        client.run("EXISTS n").integer() == Some(1)
    });

    let (mut http, misses) = (api.connect(), client.info("keyspace_misses"));
    client.expect_ok("CLIENT PAUSE 600000 WRITE");
    http.send(&api.encode(
        "POST",
        "/pipeline",
        br#"[["GET","killed"],["INCR","killed"]]"#,
    ));
    wait_until("the next pipeline has begun", || {
        client.info("keyspace_misses") > misses
    });
    http.hang_up();
    client.run("CLIENT KILL TYPE normal");
    assert_eq!(http.read_to_end(), b"");
    client.expect_ok("CLIENT UNPAUSE");

    let mut http = api.connect();
    http.send(&api.encode("POST", "/blpop/jobs/0", b""));
    wait_until("it blocks", || client.info("total_blocking_keys") == 1);
    drop(http);
    wait_until("both have left", || client.info("connected_clients") == 1);
    client.run("RPUSH jobs a");
    assert_eq!(client.run("LLEN jobs").integer(), Some(1));
    assert_eq!(client.run("EXISTS killed").integer(), Some(0));
}

#[test]
fn a_shutdown_waits_for_requests_in_progress() {
    let (mut server, api) = api::server(&[]);
    let (mut idle, mut busy) = (api.connect(), api.connect());
    idle.post(&api, "/ping", "").ok();
    let waiting = api
        .with("Expect", "100-continue")
        .with("Content-Length", "1");
    assert_eq!(busy.post(&waiting, "/set/k", "").status, 100);
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(server.terminate().success()));
        assert_eq!(idle.read_to_end(), b"");
        busy.send(b"v");
        assert_eq!(busy.read().ok()["result"], "OK");
    });
}

#[tokio::test]
async fn streams_of_http2_do_not_wait_for_each_other() {
    let (_server, api) = api::server(&[]);
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", api.port))
        .await
        .unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    let responses = ["/blpop/a/60", "/blmove/b/a/LEFT/LEFT/60", "/rpush/b/x"].map(|path| {
        let request = hyper::Request::post(api.url() + path).body(Empty::<Bytes>::new());
        sender.send_request(request.unwrap())
    });
    for (response, result) in responses.into_iter().zip([r#"["a","x"]"#, r#""x""#, "1"]) {
        let body = response.await.unwrap().into_body().collect().await.unwrap();
        assert_eq!(body.to_bytes(), format!(r#"{{"result":{result}}}"#));
    }
}

#[tokio::test]
async fn reads_that_arrive_together_keep_to_the_limit_of_their_connection() {
    let (server, api) = api::server(&[("client-query-buffer-limit", "4mb")]);
    server.connect().run("SETRANGE v 2000000 x");
    let stream = tokio::net::TcpStream::connect(("127.0.0.1", api.port))
        .await
        .unwrap();
    let (mut sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    let pending = [(); 40].map(|()| {
        let request = hyper::Request::get(api.url() + "/get/v").body(Empty::<Bytes>::new());
        sender.send_request(request.unwrap())
    });
    let mut unread = Vec::new();
    for response in pending {
        unread.push(response.await.unwrap());
    }
    let count = |status: u16| unread.iter().filter(|it| it.status() == status).count();
    assert!((1..=4).contains(&count(200)), "{} are held", count(200));
    assert_eq!(count(200) + count(503), unread.len());
}
