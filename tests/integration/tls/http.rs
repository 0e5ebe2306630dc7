//! The HTTP port of a node that has certificates.

use std::io::{Read, Write};
use std::net::TcpStream;

use coterie_harness::process::without_plain_port;
use coterie_harness::{Authority, free_port, wait_until};

use super::client::Client;

const REQUEST: &[u8] = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// Returns what arrives until the connection ends, however it does.
fn answer(stream: &mut (impl Read + Write)) -> String {
    answer_to(REQUEST, stream)
}

fn answer_to(request: &[u8], stream: &mut (impl Read + Write)) -> String {
    let mut answer = Vec::new();
    let _ = stream
        .write_all(request)
        .and_then(|()| stream.read_to_end(&mut answer));
    String::from_utf8_lossy(&answer).into_owned()
}

fn plain(port: u16) -> String {
    answer(&mut TcpStream::connect(("127.0.0.1", port)).expect("a connection"))
}

#[test]
fn tls_http_serves_only_those_with_a_certificate() {
    let (authority, port) = (Authority::new("ours"), free_port());
    let flags = [("tls-http", "yes"), ("http-port", &port.to_string())];
    let _server = authority.issue("server").serve(&flags);
    let trusted = authority.issue("client");
    let asked = |identity| answer(&mut Client::open(port, &trusted.authority, identity).stream);
    assert!(asked(Some(&trusted)).contains("redis_up 1"));
    assert_eq!(asked(None), "");
    assert!(!plain(port).contains("redis_up"));
}

#[test]
fn plain_http_is_no_way_around_certificates() {
    let authority = Authority::new("ours");
    let (identity, port) = (authority.issue("node"), free_port());
    let server = without_plain_port(&identity, &format!("--http-port {port}"));
    wait_until("HTTP is served", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    assert!(plain(port).starts_with("HTTP/1.1 403"));
    let mut client = Client::new(server.port, &identity);
    assert!(client.run("CONFIG SET tls-auth-clients optional").is_ok());
    assert!(plain(port).contains("redis_up 1"));
}

/// Returns a request of the user `default` with the password `secret`, whose body asks for `GET note`.
fn logged_in(route: &str) -> Vec<u8> {
    let body = r#"{"commands":[["R0VU","bm90ZQ=="]]}"#;
    let head = "Host: localhost\r\nConnection: close\r\nAuthorization: Basic ZGVmYXVsdDpzZWNyZXQ=\r\nContent-Type: application/json";
    format!(
        "{route} HTTP/1.1\r\n{head}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .into()
}

#[test]
fn a_node_without_a_plain_port_gives_data_only_over_tls() {
    let authority = Authority::new("ours");
    let (identity, port) = (authority.issue("node"), free_port());
    let flags = format!(
        "--http-port {port} --requirepass secret --console-writes yes --slowlog-log-slower-than 0"
    );
    let server = without_plain_port(&identity, &flags);
    let mut client = Client::new(server.port, &identity);
    assert!(client.run("AUTH secret").is_ok() && client.run("SET note confidential").is_ok());
    let plain = |route: &str| {
        answer_to(
            &logged_in(route),
            &mut TcpStream::connect(("127.0.0.1", port)).unwrap(),
        )
    };
    let encrypted = |own| {
        answer_to(
            &logged_in("POST /api/commands"),
            &mut Client::open(port, &identity.authority, own).stream,
        )
    };
    wait_until("it is ready", || {
        plain("GET /health/ready").starts_with("HTTP/1.1 200")
    });
    for certificates in ["yes", "no"] {
        assert!(
            client
                .run(&format!("CONFIG SET tls-auth-clients {certificates}"))
                .is_ok()
        );
        for route in [
            "POST /api/commands",
            "POST /api/node-command",
            "POST /api/try",
            "GET /",
            "GET /api/keys",
            "GET /api/value?key=note",
            "GET /api/slow-log",
            "GET /api/audit",
            "GET /api/findings",
            "GET /api/events",
            "GET /api/session",
        ] {
            let text = plain(route);
            assert!(
                text.starts_with("HTTP/1.1 403") && text.contains("only over TLS"),
                "{route}: {text}"
            );
        }
        for path in [
            "health/live",
            "metrics",
            "api/cluster",
            "api/nodes",
            "api/load",
            "api/cluster-load",
        ] {
            let text = plain(&format!("GET /{path}"));
            assert!(
                text.starts_with("HTTP/1.1 200") && !text.contains("confidential"),
                "{path}: {text}"
            );
        }
        assert!(encrypted(Some(&identity)).contains("confidential"));
        assert_eq!(
            encrypted(None).contains("confidential"),
            certificates == "no"
        );
    }
}

#[test]
fn the_api_port_has_tls_on_request_and_where_it_is_the_only_way_in() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let (asked, implied) = (free_port(), free_port());
    let _first = identity.serve(&[("tls-api", "yes"), ("api-port", &asked.to_string())]);
    let _second = without_plain_port(&identity, &format!("--api-port {implied}"));
    for port in [asked, implied] {
        let mut client = Client::new(port, &identity);
        assert!(answer(&mut client.stream).contains("no command at /metrics"));
        assert_eq!(client.negotiate(port, &["h2", "http/1.1"]), b"h2");
        assert_eq!(
            answer(&mut Client::open(port, &identity.authority, None).stream),
            ""
        );
        assert!(!plain(port).contains("HTTP"));
    }
}
