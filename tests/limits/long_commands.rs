//! Commands that take long run on other threads, with the same results. Judged by progress, not by time.

use std::time::Duration;

use crate::common::{Connection, Options, Program, Server, wait_until};
use crate::same_on_both;

fn one_worker(options: Options) -> Options {
    options.coterie_flag("threads", "1")
}

fn add_numbers(c: &mut Connection, command: &str, key: &str, count: usize) {
    let mut words = vec![command.to_owned(), key.to_owned()];
    words.extend((0..count).map(|n| (n * 7919 % count).to_string()));
    assert_eq!(c.call(&words).integer(), Some(count as i64));
}

#[test]
fn clients_of_the_same_worker_go_on_even_if_one_needs_the_key() {
    others_go_on(&[], "SORT list ALPHA STORE sorted");
}

#[test]
fn clients_of_the_same_worker_go_on_beside_a_long_script_or_transaction() {
    others_go_on(&["MULTI", "SORT list ALPHA STORE sorted"], "EXEC");
    others_go_on(
        &[],
        r#"EVAL "return redis.call('SORT', 'list', 'ALPHA', 'STORE', 'sorted')" 2 list sorted"#,
    );
}

fn others_go_on(before: &[&str], request: &str) {
    if !Program::Subject.is_coterie() {
        return eprintln!("not run: a Redis does stall");
    }
    let server = Server::start(one_worker(Options::new(Program::Subject)));
    let [mut long, mut same_key, mut other] = [(); 3].map(|()| server.connect());
    add_numbers(&mut long, "RPUSH", "list", 1_000_000);
    for request in before {
        long.run(request);
    }
    long.send(format!("{request}\r\n").as_bytes()).unwrap();
    let mut round_trips = 0;
    while long.read_within(Duration::from_millis(1)).is_none() {
        round_trips += 1;
        assert_eq!(other.run("INCR other").integer(), Some(round_trips));
        if round_trips == 3 {
            same_key.send(b"LLEN list\r\n").unwrap();
        }
    }
    assert!(round_trips > 10, "{round_trips}");
    assert_eq!(same_key.read().integer(), Some(1_000_000));
}

#[test]
fn a_pipeline_keeps_its_order_and_its_session_around_long_commands() {
    same_on_both(one_worker, |server| {
        let mut c = server.connect();
        assert!(c.run("SELECT 3").is_ok());
        add_numbers(&mut c, "SADD", "set", 100_000);
        let requests = [
            "WATCH copy",
            "SADD set -1",
            "SUNIONSTORE copy set",
            "SREM set 0",
            "CLIENT REPLY SKIP",
            "SMEMBERS set",
            "SDIFF copy set",
            "SORT copy LIMIT 0 3",
            "MULTI",
            "DEL set",
            "EXEC",
            "DBSIZE",
            "",
        ];
        c.send(requests.join("\r\n").as_bytes()).unwrap();
        let replies: Vec<_> = (0..10).map(|_| c.read()).collect();
        let counted = c.run("INFO commandstats").text();
        assert!(counted.contains("cmdstat_sort:calls=1,"), "{counted}");
        replies
    });
}

#[test]
fn work_that_begins_again_on_another_thread_has_its_effect_once() {
    let script =
        r#"EVAL "redis.call('INCR', 'n') return #redis.pcall('LPOP', 'list', 20000)" 2 n list"#;
    let fill = r#"EVAL "for i = 1, 20000 do redis.call('XADD', 'long', i, 'f', i) redis.call('ZADD', 'z', i, i) end" 2 long z"#;
    same_on_both(one_worker, |server| {
        let mut c = server.connect();
        add_numbers(&mut c, "RPUSH", "list", 100_000);
        [
            "WATCH n new",
            "MULTI",
            "INCR n",
            "SET new 1",
            "RPOP list 20000",
            "EXEC",
            "MULTI",
            script,
            "EXEC",
            script,
            "GET n",
            "BLMPOP 0 1 list LEFT COUNT 20000",
            "LLEN list", "COPY list copy", "RPUSH copy x", r#"EVAL "local n = 0 while redis.pcall('LPOP', 'copy', 20000) do n = n + 1 end return n" 1 copy"#, fill,
            "ZPOPMAX z 19000",
            "ZCARD z",
            "XADD short 1 f v",
            "XGROUP CREATE short g 0",
            "XGROUP CREATE long g 0",
            "XREADGROUP GROUP g c STREAMS short long > >",
            "XPENDING short g",
            "XREAD STREAMS long 0",
            "SETBIT bits 30000000 1",
            "SETRANGE bits 9000000 x",
            "APPEND bits y",
            "BITCOUNT bits",
            "BITPOS bits 1",
        ]
        .map(|request| c.run(request))
    });
}

#[test]
fn large_elements_are_taken_once() {
    let fill = r#"EVAL "for i = 1, 6 do local v = string.rep(i, 1100000) redis.call('RPUSH', 'l', v) redis.call('HSET', 'h', i, v) redis.call('ZADD', 'z', i, v) end" 3 l h z"#;
    same_on_both(one_worker, |server| {
        let mut c = server.connect();
        assert!(!c.run(fill).is_error(""));
        let requests = "LPOP l|BRPOP none l 0|BLMOVE l m LEFT LEFT 0|MULTI|INCR n|LMOVE l m LEFT LEFT|EXEC|\
            LLEN l|LRANGE m 0 -1|HMGET h none 1|HSCAN h 0 MATCH 2 COUNT 99|ZPOPMIN z|BZPOPMAX z 0|ZCARD z";
        Vec::from_iter(requests.split('|').map(|request| c.run(request)))
    });
}

fn peak_bytes(server: &Server) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid())).unwrap();
    let line = status
        .lines()
        .find(|line| line.starts_with("VmHWM:"))
        .unwrap();
    line.split_whitespace()
        .nth(1)
        .unwrap()
        .parse::<usize>()
        .unwrap()
        * 1024
}

#[test]
fn a_large_value_is_not_copied_and_survives_a_kill() {
    if !Program::Subject.is_coterie() {
        return eprintln!("not run: it is about Coterie's log");
    }
    for durability in ["everysec", "always"] {
        let mut server = Server::start(Options::new(Program::Subject).durability(durability));
        let mut value: Vec<u8> = (0..50_000_003).map(|n| (n % 251) as u8).collect();
        let (mut c, before) = (server.connect(), peak_bytes(&server));
        assert!(
            c.call(&[&b"SET"[..], b"large", &value, b"EX", b"1000"])
                .is_ok()
        );
        // One copy waits for the flusher, unless the log is mapped.
        let grown = peak_bytes(&server) - before;
        assert!(grown < value.len() * 5 / 2, "{grown}");
        value.push(b'!');
        assert_eq!(c.run("APPEND large !").integer(), Some(value.len() as i64));
        assert!(c.run("GET large").bytes() == Some(&value[..]));
        server.kill();
        server.restart();
        let mut c = server.connect();
        assert!(c.run("GET large").bytes() == Some(&value[..]));
        assert!(c.run("TTL large").integer() > Some(0));
    }
}

#[test]
fn a_long_reply_that_is_not_read_counts_for_its_client() {
    let server = Server::subject();
    let [mut slow, mut other] = [(); 2].map(|()| server.connect());
    assert_eq!(
        other.run("SETRANGE large 49999999 x").integer(),
        Some(50_000_000)
    );
    slow.send(b"GET large\r\n").unwrap();
    wait_until("CLIENT LIST shows the reply", || {
        let list = other.run("CLIENT LIST").text();
        let mut sizes = list
            .split(' ')
            .filter_map(|field| field.strip_prefix("tot-mem="));
        sizes.any(|bytes| bytes.parse::<u64>().unwrap() > 30_000_000)
    });
}
