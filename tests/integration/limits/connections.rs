//! Who may connect, for how long, and what clients may do before they authenticate.

use std::io::{Read, Write};
use std::net::SocketAddr;

use coterie_harness::{Connection, Options, Program, Protocol, Reply, Server, escape, wait_until};
use socket2::{Domain, Socket, Type};

#[test]
fn maxclients() {
    let server = Server::start(Options::new(Program::Subject).flag("maxclients", "4"));
    let mut first = server.connect();
    // The connections that waited for the server's start must be closed first.
    wait_until("one client", || first.info("connected_clients") == 1);
    let rejected = first.info("rejected_connections");
    let mut others: Vec<_> = (0..3).map(|_| server.connect()).collect();
    for other in &mut others {
        assert_eq!(other.run("PING").text(), "PONG");
    }
    let mut refused = Connection::open(server.port(), Protocol::Resp2).expect("the system accepts");
    let (bytes, closed) = refused.read_bytes_until(|_| false);
    assert_eq!(escape(&bytes), "-ERR max number of clients reached\\r\\n");
    assert!(closed);
    assert_eq!(first.info("rejected_connections"), rejected + 1);
    drop(others.pop());
    wait_until("room for a client", || first.info("connected_clients") == 3);
    assert_eq!(server.connect().run("PING").text(), "PONG");
    assert!(first.run("CONFIG SET maxclients 20").is_ok());
    let mut many: Vec<_> = (0..10).map(|_| server.connect()).collect();
    assert!(
        many.iter_mut()
            .all(|client| client.run("PING").text() == "PONG")
    );
}

#[test]
fn many_clients_at_once() {
    let server = Server::subject();
    let mut clients: Vec<_> = (0..500).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.send(b"INCR n\r\n").expect("the server listens");
    }
    let mut numbers: Vec<_> = clients
        .iter_mut()
        .map(|client| client.read().integer())
        .collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (1..=500).map(Some).collect::<Vec<_>>());
}

#[test]
fn idle_clients_are_disconnected() {
    let server = Server::subject();
    let mut idle = server.connect();
    let mut monitor = server.connect();
    assert!(monitor.run("MONITOR").is_ok());
    assert!(server.connect().run("CONFIG SET timeout 1").is_ok());
    let (bytes, closed) = idle.read_bytes_until(|_| false);
    assert_eq!(escape(&bytes), "");
    assert!(closed, "an idle client stays connected");
    wait_until("MONITOR shows that it isn't idle", || {
        // A pause before its request makes this client idle, too.
        server.connect().try_run("PING hello").is_ok() && monitor.read().text().contains("hello")
    });
}

/// Redis considers only 127.0.0.1 its own machine.
#[test]
fn every_loopback_address_is_this_machine() {
    let server = Server::subject();
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    let [from, to] = [([127, 0, 0, 9], 0), ([127, 0, 0, 1], server.port())].map(SocketAddr::from);
    socket
        .bind(&from.into())
        .expect("an address of this machine");
    socket.connect(&to.into()).expect("the server listens");
    socket.write_all(b"PING\r\n").expect("it is open");
    let mut answer = [0; 5];
    socket.read_exact(&mut answer).expect("an answer");
    assert_eq!(&answer, b"+PONG");
}

#[test]
fn concurrent_increments_all_count() {
    let server = Server::subject();
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let mut c = server.connect();
                let increments: Vec<_> = (0..500).map(|_| vec!["INCR", "n"]).collect();
                let replies = c.pipeline(&increments);
                // Each client sees its own increments in order.
                let numbers: Vec<_> = replies.iter().map(Reply::integer).collect();
                assert!(numbers.is_sorted() && numbers.iter().all(Option::is_some));
            });
        }
    });
    assert_eq!(server.connect().run("GET n").text(), "4000");
}
