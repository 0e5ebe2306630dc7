//! A system clock that was wrong and is set back: keys written afterwards live as long as they should.

use coterie_harness::{Options, Program, Reply, Server};

/// How far the clock was ahead, in milliseconds.
const HOUR_MS: &str = "3600000";
/// Enough keys for every partition to have some.
const KEYS: usize = 400;

#[test]
fn what_is_written_after_a_clock_was_set_back_outlives_restarts() {
    let options = Options::new(Program::Subject).flag("debug-clock-offset-ms", HOUR_MS);
    let mut server = Server::start(options);
    let mut client = server.connect();
    // Some partitions now have a change whose time is still to come once the clock is right.
    for number in 0..20 {
        assert!(client.run(&format!("SET early:{number} x")).is_ok());
    }
    server.kill();
    server.restart_with(|options| options.flags.clear());
    let mut client = server.connect();
    for number in 0..KEYS {
        client.run(&format!("SET text:{number} x EX 600"));
        client.run(&format!("APPEND text:{number} y"));
        client.run(&format!("HSET hash:{number} gone 1 kept 1"));
        client.run(&format!("HEXPIRE hash:{number} 600 FIELDS 1 gone"));
        client.run(&format!("EXPIRE hash:{number} 600"));
        client.run(&format!("HINCRBY hash:{number} kept 1"));
    }
    for _ in 0..2 {
        server.kill();
        server.restart();
        let mut client = server.connect();
        for number in 0..KEYS {
            let text = client.run(&format!("GET text:{number}"));
            assert_eq!(text.text(), "xy", "text:{number}");
            let fields = client.run(&format!("HLEN hash:{number}"));
            assert_eq!(fields, Reply::Integer(2), "hash:{number}");
            for key in [format!("text:{number}"), format!("hash:{number}")] {
                let left = client.run(&format!("TTL {key}")).integer();
                assert!(left.is_some_and(|left| left > 500), "{key}: {left:?}");
            }
        }
    }
}

#[test]
fn keys_that_expired_by_a_wrong_clock_stay_gone() {
    let mut server = Server::start(Options::new(Program::Subject));
    let mut client = server.connect();
    client.run("HSET {a}doomed old 1");
    client.run("EXPIRE {a}doomed 600");
    client.expect_ok("SET {a}unread 1 EX 600");
    client.expect_ok(&format!("DEBUG CLOCK-OFFSET {HOUR_MS}"));
    client.expect_ok("SET {a}traffic 1");
    client.expect_ok("DEBUG CLOCK-OFFSET 0");
    client.run("HSET {a}doomed new 1");
    for is_saved in [false, true] {
        if is_saved {
            server.connect().expect_ok("SAVE");
        }
        server.kill();
        server.restart();
        let mut client = server.connect();
        assert_eq!(client.run("HLEN {a}doomed"), Reply::Integer(1));
        assert_eq!(client.run("TTL {a}doomed"), Reply::Integer(-1));
        assert_eq!(client.run("GET {a}unread"), Reply::Null);
    }
}
