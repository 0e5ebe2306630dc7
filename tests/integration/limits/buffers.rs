//! Limits of what a client may send in one request, and of replies that it doesn't read.

use std::io::{Read as _, Write as _};
use std::time::Duration;

use coterie_harness::{Options, Program, Reply, Server, encode_command, escape, wait_until};

const MEGABYTE: usize = 1 << 20;

#[test]
fn query_buffer_limit() {
    let server =
        Server::start(Options::new(Program::Subject).flag("client-query-buffer-limit", "1mb"));
    let mut other = server.connect();
    let mut c = server.connect();
    assert!(c.call(&["SET", "k", &"x".repeat(900_000)]).is_ok());
    // The server may hang up while this is being written.
    let _ = c.send(&encode_command(&["SET", "k", &"y".repeat(5_000_000)]));
    let (bytes, closed) = c.read_bytes_until(|_| false);
    assert!(closed, "a client above the limit stays connected");
    assert_eq!(escape(&bytes), "");
    assert_eq!(other.run("STRLEN k").integer(), Some(900_000));
}

#[test]
fn announced_lengths_allocate_nothing() {
    let server = Server::subject();
    let mut other = server.connect();
    let before = other.info("used_memory");
    let mut sent = other.info("total_net_input_bytes");
    let inputs: [&[u8]; 2] = [
        b"*2\r\n$4\r\nECHO\r\n$536870912\r\nabc",
        b"*1000000\r\n$3\r\nDEL\r\n$1\r\n",
    ];
    let mut announcing = Vec::new();
    for input in inputs.iter().cycle().take(50) {
        let mut c = server.connect();
        c.send(input).expect("the server listens");
        sent += input.len() as u64;
        announcing.push(c);
    }
    wait_until("all of it has been read", || {
        other.info("total_net_input_bytes") >= sent
    });
    let after = other.info("used_memory");
    assert!(
        after < before + 20_000_000,
        "used_memory rose from {before} to {after}"
    );
    drop(announcing);
}

/// A connection that once wrote a large value keeps no buffer of that size, for which other data would be evicted.
#[test]
fn a_large_write_takes_no_room_from_others() {
    const LARGE: usize = 32 * MEGABYTE;
    const VALUE: usize = 10_000;
    const KEYS: usize = 3000;
    let server =
        Server::start(Options::new(Program::Subject).flag("maxmemory-policy", "allkeys-lru"));
    let mut c = server.connect();
    let before = c.info("used_memory") as usize;
    let mut writer = server.connect();
    assert!(writer.call(&["SET", "large", &"x".repeat(LARGE)]).is_ok());
    // Room for the large value, the keys to come, and a little more.
    let room = LARGE + KEYS * VALUE + 12 * MEGABYTE;
    wait_until("buffers are given back", || {
        c.info("used_memory") as usize <= before + LARGE + 4 * MEGABYTE
    });
    let limit = (before + room).to_string();
    assert!(c.call(&["CONFIG", "SET", "maxmemory", &limit]).is_ok());
    let value = "y".repeat(VALUE);
    for n in 0..KEYS {
        assert!(c.call(&["SET", &format!("key:{n}"), &value]).is_ok());
    }
    assert_eq!(c.info("evicted_keys"), 0);
    assert_eq!(writer.run("STRLEN large").integer(), Some(LARGE as i64));
}

#[test]
fn output_buffer_hard_limit() {
    let server = Server::subject();
    let mut other = server.connect();
    assert!(
        other
            .run("CONFIG SET client-output-buffer-limit \"normal 1mb 0 0\"")
            .is_ok()
    );
    assert!(other.call(&["SET", "big", &"x".repeat(100_000)]).is_ok());
    let mut c = server.connect();
    assert_eq!(c.run("PING").text(), "PONG");
    let _ = c.send(&"GET big\r\n".repeat(UNREAD).into_bytes());
    wait_until("the client is cut off", || {
        other.info("connected_clients") == 1
    });
    // Replies that were sent before the server hung up.
    let (bytes, closed) = c.read_bytes_until(|_| false);
    let received = bytes.len();
    assert!(closed);
    assert!(
        received < TOTAL_UNREAD,
        "all {received} bytes came, far above the limit"
    );
    assert_eq!(other.run("STRLEN big").integer(), Some(100_000));
}

#[test]
fn output_buffer_soft_limit() {
    let server = Server::subject();
    let mut other = server.connect();
    assert!(
        other
            .run("CONFIG SET client-output-buffer-limit \"normal 0 1mb 1\"")
            .is_ok()
    );
    assert!(other.call(&["SET", "big", &"x".repeat(100_000)]).is_ok());
    let mut c = server.connect();
    assert_eq!(c.run("PING").text(), "PONG");
    let _ = c.send(&"GET big\r\n".repeat(UNREAD).into_bytes());
    wait_until("the client is cut off", || {
        other.info("connected_clients") == 1
    });
}

/// Number of replies, of 100 kB each, that a client asks for and doesn't read: more than the socket's buffers hold.
const UNREAD: usize = 500;
const TOTAL_UNREAD: usize = UNREAD * 100_000;

/// Far more requests, and replies, than the sockets' buffers hold.
const DEPTH: usize = 30_000;

fn deep_pipeline() -> (Vec<u8>, Reply) {
    let word = "x".repeat(1000);
    let requests = encode_command(&["ECHO", &word]).repeat(DEPTH);
    (requests, Reply::Bulk(word.into()))
}

/// redis-py and others write a whole pipeline before they read anything.
#[test]
fn pipelines_of_any_depth() {
    let server = Server::subject();
    let (requests, reply) = deep_pipeline();
    let mut c = server.connect();
    for is_last in [false, true] {
        c.send(&requests)
            .expect("the server takes the whole pipeline");
        c.send(b"PING the-end\r\n").expect("and its end");
        if is_last {
            c.shutdown_write();
        }
        (0..DEPTH).for_each(|_| assert_eq!(c.read(), reply));
        assert_eq!(c.read().text(), "the-end");
    }
}

#[test]
fn replies_are_sent_while_a_later_request_waits() {
    let server = Server::subject();
    let [mut c, mut other] = [(); 2].map(|()| server.connect());
    let (echo, reply) = (
        encode_command(&["ECHO", &"x".repeat(1000)]),
        deep_pipeline().1,
    );
    // These requests are longer than their replies, so all are executed before the client reads.
    let pair = [echo, encode_command(&["EXISTS", &"k".repeat(1000)])].concat();
    c.send(&pair.repeat(DEPTH)).expect("it is all taken");
    c.send(b"SET last 1\r\nWAIT 9 0\r\n").expect("and its end");
    wait_until("all is executed", || {
        other.run("EXISTS last") == Reply::Integer(1)
    });
    for _ in 0..DEPTH {
        assert_eq!(c.read(), reply);
        assert_eq!(c.read(), Reply::Integer(0));
    }
    assert!(c.read().is_ok());
}

#[test]
fn a_request_that_arrives_behind_an_unread_reply_is_executed() {
    let server = Server::subject();
    let [mut c, mut other] = [(); 2].map(|()| server.connect());
    assert!(c.call(&["SET", "k", &"x".repeat(30 * MEGABYTE)]).is_ok());
    for (request, shown) in [("GET k\r\n", " cmd=get "), ("PING\r\n", " qbuf=6 ")] {
        c.send(request.as_bytes()).expect("the server listens");
        wait_until(shown, || other.run("CLIENT LIST").text().contains(shown));
    }
    assert_eq!(c.read().bytes().map(<[u8]>::len), Some(30 * MEGABYTE));
    assert_eq!(c.read().text(), "PONG");
}

#[test]
fn an_unread_pipeline_counts_against_the_query_buffer_limit() {
    let server =
        Server::start(Options::new(Program::Subject).flag("client-query-buffer-limit", "1mb"));
    let (requests, reply) = deep_pipeline();
    let mut c = server.connect();
    // A client that reads along stays, however far behind it is.
    let mut writer = c.writer();
    std::thread::scope(|scope| {
        scope.spawn(|| writer.write_all(&requests).expect("it is all taken"));
        (0..DEPTH).for_each(|_| assert_eq!(c.read(), reply));
    });
    // The sockets' buffers may have grown to hold all of one pipeline.
    let is_cut_off = (0..10).any(|_| c.send(&requests).is_err());
    assert!(is_cut_off, "the server hangs up");
    let closings = "client_query_buffer_limit_disconnections";
    assert_eq!(server.connect().info(closings), 1);
}

#[test]
fn large_values_come_back() {
    let server = Server::subject();
    let mut c = server.connect();
    for length in [1, 100, 16 * 1024, MEGABYTE - 1, 20 * MEGABYTE] {
        let value: Vec<u8> = (0..length).map(|n| (n % 251) as u8).collect();
        assert!(c.call(&[b"SET".as_slice(), b"k", &value]).is_ok());
        assert!(
            c.run("GET k").bytes() == Some(&value[..]),
            "a value of {length} bytes changed"
        );
    }
}

#[test]
fn memory_of_gone_clients_is_freed() {
    let server = Server::subject();
    let mut other = server.connect();
    let before = other.info("used_memory");
    for _ in 0..20 {
        let mut c = server.connect();
        assert_eq!(c.run("PING").text(), "PONG");
        let _ = c.send(b"*2\r\n$4\r\nECHO\r\n$5000000\r\n");
        let _ = c.send(&vec![b'x'; 2_000_000]);
    }
    wait_until("the clients are gone", || {
        other.info("connected_clients") == 1
    });
    wait_until("their memory is free", || {
        other.info("used_memory") < before + 5_000_000
    });
}

#[test]
fn a_blocked_client_is_read_from_and_seen_to_leave() {
    let server = Server::subject();
    let [mut blocked, mut other] = [(); 2].map(|()| server.connect());
    blocked.send(b"BLPOP jobs 0\r\n").unwrap();
    wait_until("it is blocked", || other.info("blocked_clients") == 1);
    blocked.send(&deep_pipeline().0).expect("it is all taken");
    drop(blocked);
    wait_until("it has left", || other.info("blocked_clients") == 0);
    assert_eq!(other.run("LPUSH jobs job").integer(), Some(1));
    assert_eq!(other.run("LLEN jobs").integer(), Some(1));
}

#[test]
fn writes_whose_replies_are_never_read_take_effect() {
    const WRITES: usize = 30_000;
    let server = Server::subject();
    let [mut writer, mut other] = [(); 2].map(|()| server.connect());
    let pair = [
        encode_command(&["ECHO", &"x".repeat(1000)]),
        encode_command(&["INCR", "n"]),
    ];
    writer
        .send(&pair.concat().repeat(WRITES))
        .expect("it is all taken");
    // Those at the very end may wait for the client to read.
    wait_until("nearly all are executed", || {
        other.run("INCRBY n 0").integer() > Some(WRITES as i64 - 1000)
    });
}

#[test]
fn all_replies_come_before_the_server_hangs_up() {
    for limit in ["normal 0 0 0", "normal 256mb 0 0"] {
        let server = Server::subject();
        let setting = ["CONFIG", "SET", "client-output-buffer-limit", limit];
        assert!(server.connect().call(&setting).is_ok());
        for (last, answer) in [("QUIT\r\n", "OK"), ("*x\r\n", "Protocol error")] {
            let (requests, reply) = deep_pipeline();
            let mut c = server.connect();
            c.send(&[&requests, last.as_bytes()].concat())
                .expect("it is all taken");
            (0..DEPTH).for_each(|_| assert_eq!(c.read(), reply));
            assert!(c.read().to_string().contains(answer));
            assert!(c.is_closed());
        }
    }
}

#[test]
fn a_client_that_is_below_the_soft_limit_in_time_gets_the_rest() {
    const SECONDS: u64 = 3;
    let server = Server::subject();
    let mut c = server.connect();
    assert!(c.call(&["SET", "k", &"x".repeat(MEGABYTE)]).is_ok());
    let limit = format!("normal 0 40mb {SECONDS}");
    assert!(
        c.call(&["CONFIG", "SET", "client-output-buffer-limit", &limit])
            .is_ok()
    );
    // One reply of 60 MB, of which half is read at once.
    let request: Vec<_> = ["MGET"].into_iter().chain(["k"; 60]).collect();
    let mut socket = c.writer();
    socket.write_all(&encode_command(&request)).unwrap();
    let mut half = vec![0; 30 * MEGABYTE];
    socket.read_exact(&mut half).unwrap();
    std::thread::sleep(Duration::from_secs(SECONDS + 1));
    socket.read_exact(&mut half).expect("the rest is sent");
}
