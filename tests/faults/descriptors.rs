//! Limits of open files: as many clients as fit, and always enough descriptors for the log.

use coterie_harness::{Connection, Options, Program, Protocol, Server, escape, wait_until};

/// Starts a server with this soft and hard limit, and without the right to raise the hard one.
fn start(limits: &str) -> Server {
    let limits = format!("--nofile={limits}");
    let words = [
        "prlimit",
        &limits,
        "setpriv",
        "--bounding-set=-sys_resource",
    ];
    let options = Options::new(Program::Subject).flag("log-segment-size", "1mb");
    Server::start(options.launcher(&words))
}

fn maxclients(client: &mut Connection) -> usize {
    let reply = client.run("CONFIG GET maxclients");
    let text = reply.items()[1].text();
    text.parse().expect("a number")
}

#[test]
fn more_clients_than_fit_are_refused_and_writes_go_on() {
    let server = start("1024:1024");
    let mut first = server.connect();
    let fitted = maxclients(&mut first);
    assert!((800..1000).contains(&fitted), "{fitted}");
    let log = server.log_tail();
    assert!(
        log.contains(&format!("maxclients has been reduced to {fitted}")),
        "{log}"
    );
    let reply = first.run("CONFIG SET maxclients 5000");
    let reason = format!("handle the specified number of clients, try with {fitted}");
    assert!(reply.to_string().contains(&reason), "{reply}");

    // The connections that waited for the server's start must be closed first.
    wait_until("one client", || first.info("connected_clients") == 1);
    let mut others: Vec<_> = (1..fitted).map(|_| server.connect()).collect();
    for other in &mut others {
        assert_eq!(other.run("PING").text(), "PONG");
    }
    let value = "x".repeat(100_000);
    for _ in 0..100 {
        let reply = first.call(&["SET", "k", &value]);
        assert!(reply.is_ok(), "{reply}");
    }
    assert!(first.run("SAVE").is_ok());
    let refused: Vec<_> = (0..200)
        .map(|_| Connection::open(server.port(), Protocol::Resp2).expect("the system accepts"))
        .collect();
    for mut client in refused {
        let (bytes, closed) = client.read_bytes_until(|_| false);
        assert_eq!(escape(&bytes), "-ERR max number of clients reached\\r\\n");
        assert!(closed);
    }
    assert!(first.call(&["SET", "k", &value]).is_ok());
}

#[test]
fn a_soft_limit_is_raised() {
    let server = start("256:20000");
    assert_eq!(maxclients(&mut server.connect()), 10_000);
}
