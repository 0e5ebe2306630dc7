//! Connections of silent and blocked clients: they take little memory, and go on as they were.

use std::sync::{Mutex, MutexGuard, PoisonError};

use coterie_harness::{Connection, Options, Program, Protocol, Server, wait_until};

const CLIENTS: u64 = 1000;
/// The least memory of a client in redis-server 8.2.3: its resident bytes, once it has given its buffers back.
const SILENT_BYTES: u64 = 1800;
const BLOCKED_BYTES: u64 = 2200;

fn start() -> Server {
    Server::start(Options::new(Program::Subject).flag("threads", "1"))
}

/// Allows one crowd at a time: all tests share the descriptors of this process, of which there may be only 4096.
fn room_for_a_crowd() -> MutexGuard<'static, ()> {
    static ROOM: Mutex<()> = Mutex::new(());
    ROOM.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Connects many clients, and waits until each takes less memory than this.
fn crowd(server: &Server, bytes: u64, begin: impl Fn(&mut Connection, u64)) -> Vec<Connection> {
    let mut watcher = server.connect();
    let before = watcher.info("used_memory");
    let clients = Vec::from_iter((0..CLIENTS).map(|number| {
        let mut client = server.connect();
        assert_eq!(client.run("PING").text(), "PONG");
        begin(&mut client, number);
        client
    }));
    wait_until("they take little memory", || {
        watcher.info("used_memory") < before + CLIENTS * bytes
    });
    clients
}

/// Waits until the connections so far are dormant, if they can be: only the memory of later ones shows that.
fn until_dormant(server: &Server) {
    let _room = room_for_a_crowd();
    crowd(server, SILENT_BYTES, |_, _| {});
}

fn client_after(server: &Server, lines: &[&str]) -> Connection {
    let mut client = server.connect_as(Protocol::Resp3);
    for line in lines {
        assert!(!client.run(line).is_error(""), "{line}");
    }
    client
}

#[test]
fn a_silent_client_takes_little_memory_whatever_it_did() {
    let server = start();
    let value = "v".repeat(3000);
    let _room = room_for_a_crowd();
    let clients = crowd(&server, SILENT_BYTES, |client, _| {
        assert!(client.call(&["SET", "key", &value]).is_ok());
        assert_eq!(client.call(&["EXISTS"; 300]).integer(), Some(0));
    });
    for mut client in clients {
        assert_eq!(client.run("GET key").text(), value);
    }
}

#[test]
fn a_blocked_client_takes_little_memory() {
    let server = start();
    let _room = room_for_a_crowd();
    let clients = crowd(&server, BLOCKED_BYTES, |client, number| {
        // The reply leaves once the request behind it waits.
        let requests = format!("PING\r\nBLPOP {number} 1000\r\nECHO behind\r\n");
        client.send(requests.as_bytes()).unwrap();
        assert_eq!(client.read().text(), "PONG");
    });
    let mut other = server.connect();
    wait_until("all are counted", || {
        let fields = [
            "blocked_clients",
            "total_blocking_keys",
            "clients_in_timeout_table",
        ];
        fields.map(|field| other.info(field)) == [CLIENTS; 3]
    });
    for (number, mut client) in clients.into_iter().enumerate() {
        other.run(&format!("LPUSH {number} job"));
        assert_eq!(client.read().items()[0].text(), number.to_string());
        assert_eq!(client.read().text(), "behind");
    }
    assert_eq!(other.info("total_blocking_keys"), 0);
}

#[test]
fn settings_and_logins_last() {
    let server = start();
    let lines = [
        "ACL SETUSER ann on >pw ~a* +@all",
        "AUTH ann pw",
        "SELECT 3",
        "SET a 1",
    ];
    let mut ann = client_after(&server, &lines);
    let mut quiet = server.connect();
    // It must be in before there is a password.
    assert_eq!(quiet.run("PING").text(), "PONG");
    quiet.send(b"CLIENT REPLY SKIP\r\n").unwrap();
    let mut owner = client_after(&server, &["CONFIG SET requirepass secret"]);
    let mut stranger = server.connect();
    assert!(stranger.run("GET a").is_error("NOAUTH"));
    assert!(owner.call(&["CONFIG", "SET", "requirepass", ""]).is_ok());
    until_dormant(&server);

    assert!(owner.run("CONFIG SET requirepass secret").is_ok());
    assert!(stranger.run("GET a").is_error("NOAUTH"));
    assert_eq!(ann.run("GET a").text(), "1");
    assert!(ann.run("GET b").is_error("NOPERM"));
    assert_eq!(ann.try_call_raw(&["GET", "absent"]).unwrap().1, b"_\r\n");
    quiet.send(b"ECHO skipped\r\n").unwrap();
    assert_eq!(quiet.run("ECHO heard").text(), "heard");
}

#[test]
fn unfinished_work_lasts() {
    let server = start();
    let mut queueing = client_after(&server, &["MULTI", "INCR count"]);
    let mut watching = client_after(&server, &["WATCH count"]);
    let mut halfway = server.connect();
    halfway.send(b"*2\r\n$4\r\nECHO\r\n$4\r\nha").unwrap();
    let mut slow = client_after(&server, &["SETRANGE long 150000 x"]);
    slow.send(&b"GET long\r\n".repeat(200)).unwrap();
    until_dormant(&server);

    assert_eq!(queueing.run("EXEC").items()[0].integer(), Some(1));
    assert!(watching.run("MULTI").is_ok());
    assert_eq!(watching.try_call_raw(&["EXEC"]).unwrap().1, b"_\r\n");
    halfway.send(b"lf\r\n").unwrap();
    assert_eq!(halfway.read().text(), "half");
    for _ in 0..200 {
        assert_eq!(slow.read().bytes().map(<[u8]>::len), Some(150_001));
    }
}

#[test]
fn messages_arrive() {
    let server = start();
    let [mut listener, mut blocked] = [(); 2].map(|()| {
        let mut client = client_after(&server, &["CLIENT TRACKING on", "GET cached"]);
        client.send(b"SUBSCRIBE news\r\n").unwrap();
        assert_eq!(client.read().items()[0].text(), "subscribe");
        client
    });
    blocked.send(b"BLPOP jobs jobs 0\r\n").unwrap();
    let mut monitor = client_after(&server, &["MONITOR"]);
    until_dormant(&server);

    let mut other = client_after(&server, &["PUBLISH news hello", "SET cached 1"]);
    for client in [&mut listener, &mut blocked] {
        assert_eq!(client.read().items()[2].text(), "hello");
        assert_eq!(client.read().items()[0].text(), "invalidate");
    }
    while !monitor.read().text().contains(r#""SET" "cached""#) {}
    assert_eq!(other.info("blocked_clients"), 1);
    blocked.send(b"ECHO behind\r\n").unwrap();
    other.run("LPUSH jobs job");
    assert_eq!(blocked.read().items()[1].text(), "job");
    assert_eq!(blocked.read().text(), "behind");
    assert_eq!(other.info("total_blocking_keys"), 0);
}

#[test]
fn either_side_can_end_the_connection() {
    let server = start();
    let [mut leaving, mut killed] = [(); 2].map(|()| [server.connect(), server.connect()]);
    for [silent, blocked] in [&mut leaving, &mut killed] {
        assert_eq!(silent.run("PING").text(), "PONG");
        blocked.send(b"BLPOP jobs 0\r\n").unwrap();
    }
    until_dormant(&server);

    drop(leaving);
    let mut other = server.connect();
    wait_until("two have left", || other.info("connected_clients") == 3);
    assert_eq!(other.run("CLIENT KILL TYPE normal").integer(), Some(2));
    assert!(killed.iter_mut().all(Connection::is_closed));
    other.run("LPUSH jobs job");
    assert_eq!(other.run("LLEN jobs").integer(), Some(1));
}
