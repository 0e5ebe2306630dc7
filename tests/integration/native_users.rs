//! The native client as an ACL user, at the plain and TLS ports of real processes.

use std::collections::BTreeMap;
use std::fs::read;
use std::time::Duration;

use coterie_client::{Client, Commands, Database, Error, Level, Options, Tls};
use coterie_harness::process::without_plain_port;
use coterie_harness::{
    Authority, Cluster, Connection, DEADLINE, Link, Server, Setup, free_port, wait_until,
};
use coterie_protocol::internal::client::{add_request, begin_execute, read_executed};
use coterie_protocol::internal::execute::ExecuteHead;
use coterie_protocol::internal::login::{SignedBlock, begin_signed};
use coterie_protocol::internal::request_id::{issue_call, read_issued, tags};
use coterie_protocol::internal::{Kind, PREAMBLE, Scan, Service, frame};
use coterie_protocol::{DatabaseId, OwnedRequest, Partitions, Slot};
use tokio::runtime::Runtime;

pub fn at(port: u16) -> Options {
    crate::native::patient(vec![format!("127.0.0.1:{port}")])
}

fn alice(port: u16) -> Options {
    at(port).user("alice", "hunter2")
}

fn assert_refused(runtime: &Runtime, options: Options, words: &str) {
    match runtime.block_on(Client::connect(options)).map(drop) {
        Err(Error::Refused(refusal)) => assert!(refusal.detail.contains(words), "{refusal}"),
        other => panic!("{words}: {other:?}"),
    }
}

fn assert_fails(runtime: &Runtime, database: &Database, line: &str, words: &str) {
    let result = runtime.block_on(database.command(&Vec::from_iter(line.split(' '))));
    let error = result.unwrap_err().to_string();
    assert!(error.contains(words), "{words}: {error}");
}

/// A connection for frames that the client would not send.
struct Raw(Connection);

impl Raw {
    fn new(mut connection: Connection, user: &str) -> Raw {
        connection.expect_ok(&format!("AUTH {user} hunter2"));
        connection.send(b"COTERIE.NATIVE\r\n").unwrap();
        connection.read_bytes_until(|bytes| bytes.ends_with(&PREAMBLE));
        Raw(connection)
    }

    fn send(&mut self, service: Service, body: &[u8]) {
        let mut bytes = Vec::new();
        frame::encode(Kind::Call, service as u8, 1, body, &mut bytes);
        // The node may close the connection before it has read everything.
        let _ = self.0.send(&bytes);
    }

    fn call(&mut self, body: &[u8]) -> Vec<u8> {
        self.send(Service::Client, body);
        let is_whole = |bytes: &[u8]| matches!(frame::scan(bytes, 1 << 20), Ok(Scan::Complete(_)));
        self.0.read_bytes_until(is_whole).0.split_off(frame::HEADER)
    }
}

fn execution(lines: &[&str]) -> Vec<u8> {
    let mut body = begin_execute(&ExecuteHead {
        touch: true,
        ..ExecuteHead::default()
    });
    for line in lines {
        add_request(
            OwnedRequest::new(&Vec::from_iter(line.split(' '))).request(),
            &mut body,
        );
    }
    body
}

#[test]
fn a_user_has_its_own_permissions_and_no_others() {
    let (server, runtime) = (Server::subject(), Runtime::new().unwrap());
    let (mut admin, port) = (server.connect(), server.port());
    admin.expect_ok("CONFIG SET requirepass other");
    admin.expect_ok("ACL SETUSER alice on >hunter2 ~app:* +get +set +eval +select|2");
    assert!(server.connect().run("COTERIE.NATIVE").is_error("NOAUTH"));
    assert_refused(&runtime, at(port).user("alice", "wrong"), "WRONGPASS");
    assert_refused(&runtime, alice(port).secret("both"), "can't be combined");
    assert!(format!("{:?}", alice(port)).contains("User(alice)"));

    let client = runtime.block_on(Client::connect(alice(port))).unwrap();
    let database = client.database(0);
    runtime.block_on(database.set("app:1", "v")).unwrap();
    runtime
        .block_on(client.database(2).set("app:1", "w"))
        .unwrap();
    assert_eq!(admin.run("GET app:1").text(), "v");
    for (line, words) in [
        ("FLUSHALL", "NOPERM"),
        ("EVAL return(redis.call('GET','private')) 0", "ACL failure"),
        ("AUTH default other", "needs a connection"),
        ("GET private", "NOPERM"),
    ] {
        assert_fails(&runtime, &database, line, words);
    }
    let entry = admin.run("ACL LOG 1").items()[0].items();
    for value in ["private", "alice"] {
        assert!(entry.iter().any(|it| it.text() == value), "{entry:?}");
    }
    assert_fails(&runtime, &client.database(1), "GET app:1", "'select'");
    assert_fails(
        &runtime,
        &database.reading(Level::One),
        "GET app:1",
        "'coterie.consistency'",
    );
    for service in Service::ALL.into_iter().filter(|it| *it != Service::Client) {
        let mut raw = Raw::new(server.connect(), "alice");
        raw.send(service, &execution(&["GET app:1"]));
        assert!(raw.0.is_closed(), "{service:?}");
    }

    admin.expect_ok("ACL SETUSER alice -get");
    assert_fails(&runtime, &database, "GET app:1", "NOPERM");
    let mut raw = Raw::new(server.connect(), "alice");
    admin.run("ACL DELUSER alice");
    assert!(raw.0.is_closed());
}

#[test]
fn the_limits_of_redis_clients_apply() {
    let (server, runtime) = (Server::subject(), Runtime::new().unwrap());
    let mut admin = server.connect();
    admin.expect_ok("ACL SETUSER alice on >hunter2 ~* +@all");
    admin.run("SETRANGE big 4000000 x");
    let raw = |lines: &[&str]| {
        let mut raw = Raw::new(server.connect(), "alice");
        raw.send(Service::Client, &execution(lines));
        raw
    };

    // A blocked call holds up no other, but its replies so far count, and it ends with its connection.
    let mut blocked = raw(&["GET big", "BLPOP list 0"]);
    assert!(blocked.call(&execution(&["PING"])).ends_with(b"+PONG\r\n"));
    admin.expect_ok("CONFIG SET maxclients 2");
    assert!(server.connect().read().is_error("ERR max number"));
    admin.expect_ok("CONFIG SET maxclients 100 maxmemory-clients 2mb");
    assert!(blocked.0.is_closed());
    admin.run("RPUSH list kept");
    assert_eq!(admin.run("LLEN list").integer(), Some(1));

    admin.expect_ok("CONFIG SET maxmemory-clients 0 client-output-buffer-limit \"normal 1mb 0 0\"");
    let _greedy = raw(&["GET big"]);
    wait_until("the output limit", || {
        admin.info("client_output_buffer_limit_disconnections") == 1
    });

    let long = format!("SET k {}", "v".repeat(3 << 20));
    let client = runtime
        .block_on(Client::connect(alice(server.port())))
        .unwrap();
    admin.expect_ok("CONFIG SET proto-max-bulk-len 1mb");
    assert_fails(&runtime, &client.database(0), &long, "proto-max-bulk-len");
    admin.expect_ok("CONFIG SET client-query-buffer-limit 1mb");
    assert!(raw(&[&long]).0.is_closed());
    assert_eq!(admin.info("client_query_buffer_limit_disconnections"), 1);
}

#[test]
fn certificates_are_checked_on_both_sides() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    // This server has no cluster port.
    let server = without_plain_port(&ours.issue("node"), "");
    let (port, runtime) = (server.port, Runtime::new().unwrap());
    let trusting =
        |authority: &Authority| Tls::new(read(authority.path("ca.crt")).unwrap()).unwrap();
    assert_refused(&runtime, alice(port), "needs TLS");
    assert_refused(&runtime, at(port).tls(trusting(&theirs)), "UnknownIssuer");
    assert_refused(
        &runtime,
        at(port).tls(trusting(&ours)),
        "CertificateRequired",
    );

    let own = ours.issue("client");
    let with_key =
        |key: &str| trusting(&ours).identity(read(&own.certificate).unwrap(), read(key).unwrap());
    assert!(Tls::new("ca.crt").is_err() && with_key(&ours.path("node.key")).is_err());
    let named = |name: &str| with_key(&own.key).unwrap().server_name(name);
    assert!(named("localhost:6379").is_err());
    assert_refused(
        &runtime,
        at(port).tls(named("other.example").unwrap()),
        "not valid for name",
    );
    let options = at(port).tls(named("localhost").unwrap());
    let database = runtime
        .block_on(Client::connect(options))
        .unwrap()
        .database(0);
    // Larger than the sockets' buffers, so that the end of a frame waits inside TLS.
    let large = vec![7; 6 << 20];
    runtime.block_on(database.set("k", &large)).unwrap();
    assert!(runtime.block_on(database.get("k")).unwrap() == Some(large));
}

/// Waits until reads of a key of each partition reach each node as often as it leads one.
fn wait_for_direct_calls(cluster: &Cluster, runtime: &Runtime, database: &Database) {
    let partition = |key: &str| {
        Partitions::new(8)
            .unwrap()
            .partition_of(Slot::of(key.as_bytes()))
            .0
    };
    let keys = BTreeMap::from_iter(
        (0..99)
            .map(|n| n.to_string())
            .map(|key| (partition(&key), key)),
    );
    let received = |node: usize| -> usize {
        let clients = cluster.client(node).run("CLIENT LIST").text();
        let own = clients.lines().filter(|line| line.contains("user=alice"));
        let fields = own.flat_map(|line| line.split(' '));
        fields
            .filter_map(|it| it.strip_prefix("tot-cmds=")?.parse::<usize>().ok())
            .sum()
    };
    cluster.eventually(|| {
        let before = Vec::from_iter(
            cluster
                .running()
                .into_iter()
                .map(|node| (node, received(node))),
        );
        for key in keys.values() {
            runtime.block_on(database.get(key)).unwrap();
        }
        before.into_iter().try_for_each(|(node, before)| {
            let (reads, led) = (
                received(node).checked_sub(before),
                cluster.statistic(node, "led_partitions"),
            );
            (reads == led).then_some(()).ok_or(format!(
                "node {node} got {reads:?} reads, and leads {led:?}"
            ))
        })
    });
}

/// Checks that a request id works at any node, but only for the user that it was issued to.
fn assert_ids_are_personal(cluster: &Cluster) {
    let issued = Raw::new(cluster.client(0), "alice").call(&issue_call(DatabaseId(0)));
    let unsigned = [tags(&[read_issued(&issued)]), execution(&["INCR once"])].concat();
    let signed = [
        begin_signed(vec![SignedBlock::decode(&issued).unwrap()]),
        unsigned.clone(),
    ]
    .concat();
    for (node, user, call, reply) in [
        (0, "alice", &signed, ":1"),
        (1, "alice", &signed, ":1"),
        (1, "default", &signed, "-NOID"),
        (0, "alice", &unsigned, "-NOID"),
    ] {
        let answer = Raw::new(cluster.client(node), user).call(call);
        let text = String::from_utf8_lossy(read_executed(&answer).unwrap().1);
        assert!(text.starts_with(reply), "{user} at {node}: {text}");
    }
}

/// The client uses TLS, and has neither a certificate nor the secret.
fn survives_a_killed_leader(layout: &str) {
    let (authority, runtime) = (Authority::new("ours"), Runtime::new().unwrap());
    let (own, ports) = (authority.issue("node"), [(); 3].map(|()| free_port()));
    let mut setup = Setup::new(3, Link::Loopback)
        .flag("layout", layout)
        .flag("partitions", "8")
        .flag("cluster-secret", "sixteen bytes or more")
        .flag("tls-auth-clients", "no");
    for (name, value) in own.flags() {
        setup = setup.flag(name, value);
    }
    for (node, port) in ports.iter().enumerate() {
        setup = setup.node_flag(node, "tls-port", &port.to_string());
    }
    let mut cluster = Cluster::start(setup);
    cluster
        .client(0)
        .expect_ok("ACL SETUSER alice on >hunter2 ~* +get +incr +incrby");
    assert_ids_are_personal(&cluster);
    let leader = cluster.only_leader();
    let options = alice(ports[leader]).tls(Tls::new(read(&own.authority).unwrap()).unwrap());
    let database = runtime
        .block_on(Client::connect(options))
        .unwrap()
        .database(0);
    wait_for_direct_calls(&cluster, &runtime, &database);

    // The leader dies with a write that it has not answered. The key is in its first partition.
    let key = "{06S}";
    assert_eq!(runtime.block_on(database.increment(key, 1)).unwrap(), 1);
    cluster
        .client(leader)
        .expect_ok("CLIENT PAUSE 600000 WRITE");
    let mut write = Box::pin(database.increment(key, 1));
    let mut wait = |time| runtime.block_on(async { tokio::time::timeout(time, &mut write).await });
    assert!(wait(Duration::from_millis(100)).is_err());
    cluster.kill(leader);
    assert_eq!(wait(DEADLINE).unwrap().unwrap(), 2);
    wait_for_direct_calls(&cluster, &runtime, &database);
}

#[test]
fn a_user_follows_the_single_leader() {
    survives_a_killed_leader("single");
}

#[test]
fn a_user_follows_sharded_leaders() {
    survives_a_killed_leader("sharded");
}
