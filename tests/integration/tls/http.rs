//! The HTTP port of a node that has certificates.

use std::io::{Read, Write};
use std::net::TcpStream;

use coterie_harness::process::without_plain_port;
use coterie_harness::{Authority, free_port, wait_until};

use super::client::Client;

const REQUEST: &[u8] = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

/// Returns what arrives until the connection ends, however it does.
fn answer(stream: &mut (impl Read + Write)) -> String {
    let mut answer = Vec::new();
    let _ = stream
        .write_all(REQUEST)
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
