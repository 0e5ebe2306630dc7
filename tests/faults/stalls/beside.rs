//! Requests go on beside a long command in its own partition, unless they need its keys.

use coterie_harness::{Connection, Options, Program, Server, wait_until};

const ELEMENTS: i64 = 400_000;
const SORT: &str = "SORT {a}list ALPHA STORE {a}sorted";

/// Starts a server with one worker and a long list.
fn with_long_list() -> Server {
    let options = Options::new(Program::Subject).flag("threads", "1");
    // On a slow machine, a long script exceeds the default limit.
    let server = Server::start(options.flag("lua-time-limit", "600000"));
    server
        .connect()
        .add_numbers("RPUSH", "{a}list", ELEMENTS as usize);
    server
}

fn send(client: &mut Connection, request: &str) {
    client.send(format!("{request}\r\n").as_bytes()).unwrap();
}

#[test]
fn other_keys_of_the_partition_are_read_and_written_and_survive_a_kill() {
    let mut server = with_long_list();
    let [mut long, mut other, mut worker] = [(); 3].map(|()| server.connect());
    assert_eq!(long.run("EXPIRE {a}list 9000").integer(), Some(1));
    let rounds = server.during(&mut long, SORT, |round| {
        assert_eq!(other.run("INCR {a}n").integer(), Some(3 * round - 2));
        let script = r#"EVAL "return redis.call('INCR', KEYS[1])" 1 {a}n"#;
        assert_eq!(other.run(script).integer(), Some(3 * round - 1));
        for request in ["WATCH {a}n", "MULTI", "INCR {a}n", "MSET {a}m 1 b 2 c 3"] {
            other.run(request);
        }
        assert_eq!(other.run("EXEC").items()[0].integer(), Some(3 * round));
        send(&mut worker, "BRPOP {a}jobs b:jobs 0");
        assert_eq!(other.run("LPUSH b:jobs job").integer(), Some(1));
        assert_eq!(worker.read().items()[1].text(), "job");
    });
    let digest = other.run("DEBUG DIGEST");
    server.kill();
    server.restart();
    let mut client = server.connect();
    assert_eq!(client.run("GET {a}n").text(), (3 * rounds).to_string());
    assert_eq!(client.run("LLEN {a}sorted").integer(), Some(ELEMENTS));
    assert!(client.run("TTL {a}list").integer() > Some(0));
    assert_eq!(client.run("DEBUG DIGEST"), digest);
}

#[test]
fn requests_that_need_the_keys_of_a_long_transaction_see_all_of_it() {
    let server = with_long_list();
    let [mut long, mut other, mut watcher] = [(); 3].map(|()| server.connect());
    let undeclared = r#"EVAL "return redis.call('LLEN', '{a}list')" 1 {a}n"#;
    let requests = [
        ("LLEN {a}list", ELEMENTS),
        ("EXISTS {a}n {a}list b", 2),
        (undeclared, ELEMENTS),
        (r#"EVAL "return #redis.call('KEYS', '{a}list')" 1 {a}n"#, 1),
    ];
    let mut waiting = requests.map(|_| server.connect());
    assert!(watcher.run("WATCH {a}sorted").is_ok());
    for request in ["MULTI", SORT, "DEL {a}sorted"] {
        long.run(request);
    }
    server.during(&mut long, "EXEC", |round| {
        assert_eq!(other.run("INCR {a}n").integer(), Some(round));
        for (client, (request, _)) in waiting.iter_mut().zip(requests).filter(|_| round == 5) {
            send(client, request);
        }
    });
    for (client, (request, expected)) in waiting.iter_mut().zip(requests) {
        assert_eq!(client.read().integer(), Some(expected), "{request}");
    }
    assert!(watcher.run("MULTI").is_ok());
    assert!(
        watcher.run("EXEC").kind() == "null",
        "the key was created in between"
    );
}

#[test]
fn a_checkpoint_has_both_parts_of_the_partition_and_memory_is_accounted() {
    let mut server = with_long_list();
    let [mut long, mut other, mut saver] = [(); 3].map(|()| server.connect());
    server.during(&mut long, SORT, |round| {
        assert!(other.run(&format!("SET {{a}}{round} value")).is_ok());
        if round == 5 {
            send(&mut saver, "DEBUG RELOAD");
        }
    });
    assert!(saver.read().is_ok());
    let digest = other.run("DEBUG DIGEST");
    server.kill();
    server.restart();
    let [mut long, mut other] = [(); 2].map(|()| server.connect());
    assert_eq!(other.run("DEBUG DIGEST"), digest);
    server.during(&mut long, SORT, |round| {
        other.run(&format!("DEL {{a}}{round}"));
        other.run("APPEND {a}text some-more-bytes");
    });
    assert!(other.run("FLUSHALL").is_ok());
    wait_until("no memory is in use", || {
        (other.run("INFO memory").text()).contains("used_memory_dataset:0\r\n")
    });
}

#[test]
fn clients_that_also_need_a_key_of_the_long_command_hold_up_no_others() {
    let server = with_long_list();
    let [mut long, mut other, mut mover, mut pusher, mut watcher] =
        [(); 5].map(|()| server.connect());
    send(&mut mover, "BLMOVE {a}jobs {a}list LEFT LEFT 0");
    wait_until("it is blocked", || {
        (other.run("INFO clients").text()).contains("blocked_clients:1\r\n")
    });
    for request in ["WATCH {a}list", "MULTI", "INCR b"] {
        watcher.run(request);
    }
    server.during(&mut long, SORT, |round| {
        assert_eq!(other.run("INCR {a}n").integer(), Some(round));
        if round == 5 {
            send(&mut pusher, "LPUSH {a}jobs job");
            send(&mut watcher, "EXEC");
        }
    });
    assert_eq!(pusher.read().integer(), Some(1));
    assert_eq!(mover.read().text(), "job");
    assert!(!watcher.read().is_error(""));
    assert_eq!(other.run("LLEN {a}sorted").integer(), Some(ELEMENTS));
    assert_eq!(other.run("LLEN {a}list").integer(), Some(ELEMENTS + 1));
}

#[test]
fn work_on_many_pending_entries_holds_up_no_others() {
    let server = with_long_list();
    let [mut long, mut other] = [(); 2].map(|()| server.connect());
    let fill = r#"EVAL "for i = 1, 40000 do redis.call('XADD', KEYS[1], i, 'f', i) end" 1 {a}x"#;
    assert!(!long.run(fill).is_error(""));
    long.expect_ok("XGROUP CREATE {a}x g 0");
    // Its reply would take this client longer than all else.
    send(
        &mut long,
        "CLIENT REPLY SKIP\r\nXREADGROUP GROUP g c STREAMS {a}x >",
    );
    assert_eq!(
        long.run("XPENDING {a}x g").items()[0].integer(),
        Some(40_000)
    );
    for request in [
        "XAUTOCLAIM {a}x g d 0 0 COUNT 20000 JUSTID",
        "XGROUP DELCONSUMER {a}x g d",
        "XGROUP DESTROY {a}x g",
    ] {
        server.during(&mut long, request, |_| other.expect_ok("SET {a}n 1"));
    }
}
