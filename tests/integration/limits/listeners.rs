//! Subscribers: many of them, and some that don't read.

use coterie_harness::{
    Connection, Options, Program, Protocol, Reply, Server, encode_command, wait_until,
};

fn message(channel: &str, message: &str) -> Reply {
    let words = ["message", channel, message];
    Reply::Array(
        words
            .iter()
            .map(|word| Reply::Bulk(word.as_bytes().to_vec()))
            .collect(),
    )
}

#[test]
fn a_thousand_listeners_get_every_message_in_order() {
    const LISTENERS: usize = 1000;
    const MESSAGES: usize = 20;
    let server = Server::subject();
    let mut listeners: Vec<Connection> = (0..LISTENERS).map(|_| server.connect()).collect();
    for listener in &mut listeners {
        let reply = listener.run("SUBSCRIBE news");
        assert_eq!(reply.items().len(), 3, "{reply}");
    }
    let mut c = server.connect();
    let numbers = c.run("PUBSUB NUMSUB news").items();
    assert_eq!(numbers[1], Reply::Integer(LISTENERS as i64));
    let commands: Vec<Vec<String>> = (0..MESSAGES)
        .map(|n| vec!["PUBLISH".into(), "news".into(), n.to_string()])
        .collect();
    for reply in c.pipeline(&commands) {
        assert_eq!(reply, Reply::Integer(LISTENERS as i64));
    }
    for listener in &mut listeners {
        for n in 0..MESSAGES {
            assert_eq!(listener.read(), message("news", &n.to_string()));
        }
    }
    drop(listeners);
    wait_until("nobody listens any more", || c.info("pubsub_channels") == 0);
}

#[test]
fn a_script_that_is_rolled_back_publishes_nothing() {
    let server = Server::subject();
    let (mut listener, mut c) = (server.connect(), server.connect());
    c.expect_ok("CONFIG SET max-working-memory 16mb");
    listener.run("SUBSCRIBE news");
    let script = "while true do redis.call('PUBLISH', 'news', string.rep('x', 100000)) end";
    assert!(c.call(&["EVAL", script, "0"]).is_error("OOM"));
    c.run("PUBLISH news end");
    assert!(listener.read() == message("news", "end"));
}

/// A script that needs more keys than it declared is restarted; its messages must not be sent twice.
#[test]
fn each_message_of_a_script_comes_once() {
    const MESSAGES: usize = 1500;
    let server = Server::subject();
    let mut listener = server.connect();
    listener.run("SUBSCRIBE news");
    let mut c = server.connect();
    let script = format!(
        "for n = 1, {MESSAGES} do redis.call('publish', 'news', n) end redis.call('publish', 'news', string.rep('x', 70000)) return redis.call('get', 'other')"
    );
    assert_eq!(c.call(&["EVAL", &script, "1", "key"]), Reply::Null);
    assert_eq!(c.run("PUBLISH news end"), Reply::Integer(1));
    for n in 1..=MESSAGES {
        assert_eq!(listener.read(), message("news", &n.to_string()));
    }
    assert_eq!(listener.read(), message("news", &"x".repeat(70_000)));
    assert_eq!(listener.read(), message("news", "end"));
}

/// Publishes until the one subscriber that doesn't read is disconnected; another one receives everything.
fn is_closed_with(limit: &str) {
    let server = Server::start(Options::new(Program::Subject));
    let mut c = server.connect();
    let set = ["CONFIG", "SET", "client-output-buffer-limit", limit];
    assert!(c.call(&set).is_ok());
    let mut lazy = server.connect();
    lazy.run("SUBSCRIBE news");
    let mut eager = server.connect();
    eager.run("SUBSCRIBE news");
    let text = "x".repeat(100_000);
    let mut sent = 0;
    wait_until("the listener that does not read is closed", || {
        let receivers = c.call(&["PUBLISH", "news", &text]);
        assert_eq!(eager.read(), message("news", &text));
        sent += 1;
        receivers == Reply::Integer(1)
    });
    let (bytes, closed) = lazy.read_bytes_until(|_| false);
    assert!(closed && bytes.len() < sent * text.len(), "{sent} messages");
    wait_until("two clients are left", || c.info("connected_clients") == 2);
}

#[test]
fn hard_limit() {
    is_closed_with("pubsub 1mb 0 0");
}

#[test]
fn soft_limit() {
    is_closed_with("pubsub 0 1mb 1");
}

/// The soft limit applies even if no further message is published.
#[test]
fn soft_limit_of_a_silent_channel() {
    let server = Server::start(Options::new(Program::Subject));
    let mut c = server.connect();
    let set = "CONFIG SET client-output-buffer-limit \"pubsub 0 1mb 1\"";
    assert!(c.run(set).is_ok());
    let mut lazy = server.connect();
    lazy.run("SUBSCRIBE news");
    let text = "x".repeat(100_000);
    for _ in 0..300 {
        c.call(&["PUBLISH", "news", &text]);
    }
    wait_until("the listener that does not read is closed", || {
        c.info("connected_clients") == 1
    });
}

#[test]
fn soft_limit_of_messages_that_wait_before_a_reply() {
    let server = Server::subject();
    let (mut c, mut lazy) = (server.connect(), server.connect_as(Protocol::Resp3));
    let set = "CONFIG SET client-output-buffer-limit \"pubsub 0 1mb 1\"";
    assert!(c.run(set).is_ok());
    lazy.run("SUBSCRIBE news");
    let publish = "EVAL \"redis.call('PUBLISH', 'news', string.rep('x', 3e7))\" 0\r\n";
    lazy.send(publish.as_bytes()).unwrap();
    wait_until("the listener that does not read is closed", || {
        c.info("connected_clients") == 1
    });
}

#[test]
fn a_blocked_client_gets_its_messages_and_holds_up_no_others() {
    let server = Server::start(Options::new(Program::Subject).flag("threads", "1"));
    let (mut blocked, mut other) = (server.connect_as(Protocol::Resp3), server.connect());
    assert!(blocked.run("CLIENT TRACKING ON").is_ok());
    assert_eq!(blocked.run("GET cached"), Reply::Null);
    assert_eq!(blocked.run("SUBSCRIBE news").items().len(), 3);
    blocked.send(b"BLPOP jobs 0\r\n").unwrap();
    wait_until("it is blocked", || other.info("blocked_clients") == 1);
    for (request, kind) in [
        ("SET cached 1", "invalidate"),
        ("PUBLISH news x", "message"),
    ] {
        assert!(!other.run(request).is_error(""));
        assert_eq!(blocked.read().items()[0].text(), kind);
    }
    assert_eq!(other.run("LPUSH jobs job").integer(), Some(1));
    assert_eq!(blocked.read().items()[1].text(), "job");
}

#[test]
fn a_reply_comes_after_all_confirmations() {
    const CHANNELS: usize = 50_000;
    let server = Server::subject();
    let mut c = server.connect();
    let mut words = vec!["SUBSCRIBE".to_owned()];
    words.extend((0..CHANNELS).map(|n| format!("channel:{n}")));
    c.send(
        &[
            encode_command(&words),
            b"PING\r\nUNSUBSCRIBE\r\nECHO clean\r\n".into(),
        ]
        .concat(),
    )
    .unwrap();
    for (kind, count) in [
        ("subscribe", CHANNELS),
        ("pong", 1),
        ("unsubscribe", CHANNELS),
    ] {
        (0..count).for_each(|_| assert_eq!(c.read().items()[0].text(), kind));
    }
    assert_eq!(c.read().text(), "clean");
}

#[test]
fn a_reply_comes_after_the_messages_that_were_published_before() {
    const MESSAGES: usize = 200;
    let server = Server::subject();
    let [mut listener, mut publisher] = [(); 2].map(|()| server.connect());
    listener.run("SUBSCRIBE news");
    // More than the sockets hold, and less than the limit.
    let text = "x".repeat(100_000);
    for _ in 0..MESSAGES {
        assert_eq!(
            publisher.call(&["PUBLISH", "news", &text]).integer(),
            Some(1)
        );
    }
    listener.send(b"RESET\r\n").unwrap();
    (0..MESSAGES).for_each(|_| assert!(listener.read() == message("news", &text)));
    assert_eq!(listener.read().text(), "RESET");
}
