//! Connections at the port for TLS: who is let in, and that all replies arrive.

use std::io::Read;

use coterie_harness::{
    Authority, Connection, Identity, Protocol, Reply, encode_command, wait_until,
};
use rustls::version::{TLS12, TLS13};

use super::client::Client;
use super::wait_for_log;

#[test]
fn tls_auth_clients_decides_who_is_served() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (server, port) = ours.issue("server").serve(&[]);
    let trusted = ours.issue("client");
    let (expired, foreign) = (ours.issue_for("old", 2020, 2021), theirs.issue("client"));
    let is_served =
        |identity: Option<&Identity>| Client::open(port, &trusted.authority, identity).is_served();
    let served = || [Some(&trusted), None, Some(&foreign), Some(&expired)].map(is_served);
    assert_eq!(served(), [true, false, false, false]);
    for reason in ["no certificate", "not signed by a CA", "has expired"] {
        wait_for_log(&server, reason);
    }
    let mut plain = server.connect();
    assert!(plain.run("CONFIG SET tls-auth-clients optional").is_ok());
    assert_eq!(served(), [true, true, false, false]);
    assert!(plain.run("CONFIG SET tls-auth-clients no").is_ok());
    assert_eq!(served(), [true; 4]);
}

#[test]
fn a_trusted_certificate_logs_in_the_user_that_it_names() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (server, port) = ours
        .issue("server")
        .serve(&[("tls-auth-clients", "optional")]);
    let (app, foreign) = (ours.issue("app"), theirs.issue("app"));
    let open = |identity: Option<&Identity>| Client::open(port, &app.authority, identity);
    let is_anonymous =
        |identity: Option<&Identity>| open(identity).run("ACL WHOAMI").is_error("NOAUTH");
    let mut admin = server.connect();
    admin.expect_ok("ACL SETUSER app on +acl|whoami");
    admin.expect_ok("ACL SETUSER disabled off +@all");
    admin.expect_ok("CONFIG SET requirepass secret");
    admin.expect_ok("AUTH secret");
    assert!(is_anonymous(Some(&app)));

    admin.expect_ok("CONFIG SET tls-auth-clients-user CN");
    let mut client = open(Some(&app));
    assert_eq!(client.run("ACL WHOAMI").text(), "app");
    assert!(client.run("GET key").is_error("NOPERM"));
    client.run("RESET");
    assert!(client.run("ACL WHOAMI").is_error("NOAUTH"));
    for name in ["disabled", "unknown"] {
        assert!(is_anonymous(Some(&ours.issue(name))), "{name}");
    }
    assert!(is_anonymous(None));
    assert!(open(Some(&foreign)).try_run("ACL WHOAMI").is_err());

    admin.expect_ok("CONFIG SET tls-auth-clients no");
    assert!(is_anonymous(Some(&foreign)));
}

#[test]
fn plain_bytes_are_not_executed_and_not_logged() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("server").serve(&[("loglevel", "debug")]);
    let mut plain = Connection::open(port, Protocol::Resp2).expect("a connection");
    assert!(plain.try_run("SET key hunter2").is_err());
    wait_for_log(&server, "does not speak TLS");
    assert!(!server.log_tail().contains("hunter2"));
    let mut client = Client::new(port, &authority.issue("client"));
    assert_eq!(client.run("GET key"), Reply::Null);
}

/// The replies are larger than the sockets' buffers, so that their end waits inside TLS.
#[test]
fn large_values_and_pipelines_arrive_whole() {
    let authority = Authority::new("ours");
    let (_server, port) = authority.issue("server").serve(&[]);
    let mut client = Client::new(port, &authority.issue("client"));
    // With a limit, the server goes on with other work while replies are unsent.
    for limit in ["0", "1gb"] {
        let set = format!("CONFIG SET client-output-buffer-limit \"normal {limit} 0 0\"");
        assert!(client.run(&set).is_ok());
        for bytes in [1, 16_384, 70_000, 1 << 20, (6 << 20) + 1] {
            let value: Vec<u8> = (0..bytes).map(|at| (at % 251) as u8).collect();
            let set = encode_command(&[b"SET".as_slice(), b"key", &value]);
            let gets = encode_command(&["GET", "key"]).repeat(3);
            client.send(&[set, gets].concat()).expect("it reads");
            assert!(client.read().expect("a reply").is_ok());
            for _ in 0..3 {
                let reply = client.read().expect("a reply");
                assert!(reply.bytes() == Some(&value), "{bytes} bytes");
            }
        }
        let pipeline = encode_command(&["INCR", limit]).repeat(5000);
        client.send(&pipeline).expect("it reads");
        for count in 1..=5000 {
            assert_eq!(client.read().expect("a reply"), Reply::Integer(count));
        }
    }
}

#[test]
fn subscribers_and_blocked_clients_are_woken() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("server").serve(&[]);
    let mut client = Client::new(port, &authority.issue("client"));
    let mut plain = server.connect();
    client.send(b"BLPOP list 0\r\n").expect("it reads");
    plain.run("RPUSH list job");
    assert_eq!(client.read().expect("a reply").items()[1].text(), "job");
    client.run("SUBSCRIBE news");
    let message = "m".repeat(5 << 20);
    assert_eq!(
        plain.call(&["PUBLISH", "news", &message]),
        Reply::Integer(1)
    );
    assert!(client.read().expect("a message").items()[2].text() == message);
}

#[test]
fn quit_ends_tls_in_good_order() {
    let authority = Authority::new("ours");
    let (_server, port) = authority.issue("server").serve(&[]);
    let mut client = Client::new(port, &authority.issue("client"));
    assert!(client.run("QUIT").is_ok());
    assert_eq!(client.stream.read(&mut [0]).expect("no cut connection"), 0);
}

#[test]
fn a_silent_handshake_counts_as_a_client_until_its_time_is_over() {
    let authority = Authority::new("ours");
    let identity = authority.issue("client");
    let (server, port) = authority.issue("server").serve(&[("threads", "1")]);
    let mut plain = server.connect();
    let mut silent = Connection::open(port, Protocol::Resp2).expect("a connection");
    let address = format!(" addr={} ", silent.local_address());
    let is_listed = |plain: &mut Connection| plain.run("CLIENT LIST").text().contains(&address);
    wait_until("it is listed", || is_listed(&mut plain));
    let mut served = Client::new(port, &identity);
    assert!(served.is_served(), "it holds up nobody");
    assert!(silent.is_closed());
    wait_until("it has left", || !is_listed(&mut plain));

    assert!(plain.run("CONFIG SET maxclients 2").is_ok());
    assert!(!Client::new(port, &identity).is_served());
    let statistics = plain.run("INFO stats").text();
    assert!(
        statistics.contains("rejected_connections:1\r"),
        "{statistics}"
    );
    drop(served);
    wait_until("there is room", || Client::new(port, &identity).is_served());
}

#[test]
fn the_ports_are_settled_at_the_start() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("server").serve(&[]);
    let mut plain = server.connect();
    let same = format!("CONFIG SET tls-port {port} tls-cluster no");
    assert!(plain.run(&same).is_ok());
    for line in ["CONFIG SET tls-port 0", "CONFIG SET tls-cluster yes"] {
        assert!(plain.run(line).to_string().contains("immutable"), "{line}");
    }
    let told = format!("tcp_port:{}\r", server.port());
    assert!(plain.run("INFO server").text().contains(&told));
}

#[test]
fn tls_protocols_decides_which_versions_are_spoken() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let (server, port) = identity.serve(&[("tls-protocols", "TLSv1.3")]);
    let open = |version| Client::speaking(&[version], port, &identity.authority, Some(&identity));
    let served = || [&TLS12, &TLS13].map(|version| open(version).is_served());
    assert_eq!(served(), [false, true]);
    let mut plain = server.connect();
    let mut set = |words| plain.run(&format!("CONFIG SET tls-protocols \"{words}\""));
    assert!(set("TLSv1.1 tlsv1.2").is_ok());
    assert_eq!(served(), [true, false]);
    for unfit in ["TLSv1.1", "TLSv1.3 SSLv3", " "] {
        assert!(set(unfit).to_string().contains("must name TLSv1.2"));
    }
    assert_eq!(served(), [true, false]);
    assert!(set("").is_ok());
    assert_eq!(served(), [true, true]);
}

#[test]
fn sessions_are_not_resumed() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let (_server, port) = identity.serve(&[]);
    for version in [&TLS12, &TLS13] {
        let mut first = Client::speaking(&[version], port, &identity.authority, Some(&identity));
        assert!(first.is_served());
        let mut second = first.again(port);
        assert!(second.is_served());
        let kind = second.stream.conn.handshake_kind();
        assert_eq!(kind, Some(rustls::HandshakeKind::Full), "{version:?}");
    }
}
