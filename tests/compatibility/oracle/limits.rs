//! Limits, passwords and long commands give the same replies as in Redis.

use coterie_harness::{Options, Program, Server, escape};

/// Runs the same steps on the subject and on the oracle; the outcomes must be equal.
fn same_on_both<T: PartialEq + std::fmt::Debug>(
    options: impl Fn(Options) -> Options,
    steps: impl Fn(&Server) -> T,
) -> T {
    let ours = steps(&Server::start(options(Options::new(Program::Subject))));
    let theirs = steps(&Server::start(options(Options::new(Program::Redis8))));
    assert_eq!(
        ours, theirs,
        "the subject (left) does otherwise than the oracle (right)"
    );
    ours
}

fn one_worker(options: Options) -> Options {
    match options.program {
        Program::Subject => options.flag("threads", "1"),
        _ => options,
    }
}

#[test]
fn proto_max_bulk_len() {
    same_on_both(
        |options| options.flag("proto-max-bulk-len", "1mb"),
        |server| {
            let mut c = server.connect();
            let largest = "x".repeat(1 << 20);
            let mut replies = vec![c.call(&["SET", "k", &largest]), c.run("STRLEN k")];
            for line in [
                "APPEND k y",
                "SETRANGE k 1048576 y",
                "SETRANGE k 1048575 yy",
                "SETRANGE k 1048575 y",
                "SETBIT bits 8388608 1",
                "SETBIT bits 8388607 1",
                "BITFIELD bits SET u8 8388608 1",
                "STRLEN k",
            ] {
                replies.push(c.run(line));
            }
            c.send(b"*2\r\n$4\r\nECHO\r\n$1048577\r\n")
                .expect("the server listens");
            let (bytes, closed) = c.read_bytes_until(|_| false);
            (replies, escape(&bytes), closed)
        },
    );
}

#[test]
fn pause_everything_ends_by_itself() {
    same_on_both(
        |options| options,
        |server| {
            let mut admin = server.connect();
            let mut other = server.connect();
            let paused = admin.run("CLIENT PAUSE 300");
            (paused, other.run("PING"), admin.run("PING"))
        },
    );
}

#[test]
fn quit_and_reset_leave_monitor() {
    same_on_both(
        |options| options,
        |server| {
            let mut monitor = server.connect();
            let started = monitor.run("MONITOR");
            let reset = monitor.run("RESET");
            server.connect().run("PING unseen");
            (started, reset, monitor.run("PING seen"))
        },
    );
}

#[test]
fn password() {
    same_on_both(
        |options| options.flag("requirepass", "secret word"),
        |server| {
            let mut c = server.connect();
            let lines = [
                "PING",
                "GET k",
                "SET k v",
                "AUTH wrong",
                "AUTH default wrong",
                "AUTH \"secret word\"",
                "SET k v",
                "GET k",
                "CONFIG SET requirepass other",
                "GET k",
                "RESET",
                "GET k",
                "AUTH \"secret word\"",
                "AUTH other",
                "GET k",
            ];
            lines.map(|line| c.run(line))
        },
    );
}

#[test]
fn unauthenticated_clients_may_send_little() {
    same_on_both(
        |options| options.flag("requirepass", "secret"),
        |server| {
            let inputs: [Vec<u8>; 5] = [
                b"*10\r\n$4\r\nPING\r\n".to_vec(),
                b"*11\r\n$4\r\nPING\r\n".to_vec(),
                b"*2\r\n$4\r\nPING\r\n$16384\r\n".to_vec(),
                b"*2\r\n$4\r\nPING\r\n$16385\r\n".to_vec(),
                b"*1\r\n$4\r\nPING\r\nAUTH secret\r\n*11\r\n".to_vec(),
            ];
            inputs.map(|input| {
                let mut c = server.connect();
                c.send(&input).expect("the server listens");
                c.shutdown_write();
                let (bytes, closed) = c.read_bytes_until(|_| false);
                (escape(&bytes), closed)
            })
        },
    );
}

#[test]
fn a_pipeline_keeps_its_order_and_its_session_around_long_commands() {
    same_on_both(one_worker, |server| {
        let mut c = server.connect();
        assert!(c.run("SELECT 3").is_ok());
        c.add_numbers("SADD", "set", 100_000);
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
        // On a busy machine, the default would stop the script that fills the keys.
        c.expect_ok("CONFIG SET lua-time-limit 600000");
        c.add_numbers("RPUSH", "list", 100_000);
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

#[test]
fn an_error_of_a_script_keeps_what_it_has_changed() {
    for server in [Server::subject(), Server::follower(), Server::redis_8()] {
        let mut connection = server.connect();
        for body in [
            "local function f(n) return 1 + f(n + 1) end return f(1)",
            "error('not enough memory')",
        ] {
            let script = format!("redis.call('INCR', KEYS[1]) {body}");
            let reply = connection.call(&["EVAL", &script, "1", "key"]);
            assert!(reply.is_error("ERR"), "{body}: {reply}");
            assert_eq!(connection.run("GETDEL key").text(), "1", "{body}");
        }
    }
}
