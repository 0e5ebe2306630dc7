//! Valkey's `EXEC` with conditions, on one node and through any node of a cluster.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;

use coterie_harness::{Cluster, Connection, Link, Options, Program, Server, Setup, wait_until};

const DISCARDED: &str = "-EXECABORT Transaction discarded because of: ";

/// Queues commands, and returns the reply to an `EXEC` with these conditions.
fn exec(client: &mut Connection, commands: &[&str], conditions: &str) -> String {
    client.expect_ok("MULTI");
    for line in commands {
        assert_eq!(client.run(line).text(), "QUEUED", "{line}");
    }
    client.run(&format!("EXEC {conditions}")).to_string()
}

/// `a` to `d` are in different partitions.
fn check_conditions(mut client: Connection, mut other: Connection) {
    let client = &mut client;
    client.expect_ok("FLUSHALL");
    client.expect_ok("SET a 1");
    client.run("RPUSH b x");
    let mut count = 0;
    for (conditions, holds) in [
        ("IFEQ a 1", true),
        ("ifeq a 01", false),
        ("IFEQ c \"\"", false),
        ("IFNE a 2 IFNE c 1", true),
        ("IFNE a 1", false),
        ("NX c XX b XX a", true),
        ("XX a NX b", false),
        ("XX c", false),
        // The first one that fails decides.
        ("NX b IFEQ b x", false),
        ("NX nx IFNE xx ifeq", true),
    ] {
        count += i64::from(holds);
        let expected = match holds {
            true => format!("[:{count}, +PONG]"),
            false => "(nil)".to_owned(),
        };
        let reply = exec(client, &["INCR d", "PING"], conditions);
        assert_eq!(reply, expected, "{conditions}");
    }
    for (conditions, error) in [
        ("XX a IFNE b x", "WRONGTYPE"),
        ("XX c IFEQ a", "invalid check condition syntax"),
        ("NX", "invalid check condition syntax"),
        ("UNLESS a", "invalid check condition syntax"),
    ] {
        let reply = exec(client, &["INCR d"], conditions);
        assert!(reply.starts_with(&format!("{DISCARDED}{error}")), "{reply}");
    }
    assert_eq!(client.run("GET d").text(), count.to_string());
    assert_eq!(exec(client, &[], "XX a"), "[]");

    // Commands without keys depend on the conditions too, which concern the database of the start.
    let elsewhere = ["SELECT 1", "SET a 2"];
    assert_eq!(exec(client, &elsewhere, "NX a"), "(nil)");
    assert_eq!(client.run("GET a").text(), "1");
    assert_eq!(exec(client, &elsewhere, "IFEQ a 1"), "[+OK, +OK]");
    client.expect_ok("WATCH a");
    client.expect_ok("SELECT 0");
    assert_eq!(exec(client, &["GET a"], "IFEQ a 1"), "[\"1\"]");
    client.expect_ok("WATCH c");
    other.expect_ok("SET c 1");
    assert_eq!(exec(client, &["INCR d"], "IFEQ b x"), "(nil)");

    other.expect_ok("ACL SETUSER some reset on nopass +@all ~a ~d %W~c db=1");
    client.expect_ok("AUTH some any");
    let refusal = format!("{DISCARDED}NOPERM No permissions to access");
    let reply = exec(client, &["SELECT 1"], "XX a");
    assert_eq!(reply, format!("{refusal} database"));
    client.expect_ok("SELECT 1");
    let reply = exec(client, &["INCR d"], "IFEQ a 2 NX c");
    assert_eq!(reply, format!("{refusal} a key"));
    assert_eq!(exec(client, &["INCR d"], "IFEQ a 2"), "[:1]");
}

#[test]
fn conditions_decide_on_one_node_also_by_values_on_disk() {
    for is_cold in [false, true] {
        let server = Server::start(Options {
            is_cold,
            ..Options::new(Program::Subject)
        });
        check_conditions(server.connect(), server.connect());
        let keys = server.connect().run("COMMAND GETKEYS EXEC IFEQ a b NX c");
        assert_eq!(keys.to_string(), r#"["a", "c"]"#);
    }
}

#[test]
fn conditions_decide_in_both_layouts_and_once_through_a_failover() {
    let setup = || Setup::new(3, Link::Loopback);
    for setup in [setup(), setup().sharded()] {
        let mut cluster = Cluster::start(setup);
        for node in [0, 2] {
            check_conditions(cluster.client(node), cluster.client(1));
        }
        let (mut client, done) = (cluster.client(2), AtomicUsize::new(0));
        let has_ended = AtomicBool::new(false);
        thread::scope(|scope| {
            let counter = scope.spawn(|| count(&mut client, &done, &has_ended));
            let advance = || {
                let goal = done.load(Relaxed) + 20;
                wait_until("transactions commit", || {
                    done.load(Relaxed) >= goal || counter.is_finished()
                });
            };
            advance();
            cluster.kill(0);
            advance();
            has_ended.store(true, Relaxed);
        });
    }
}

/// Increments two keys as their only writer. A transaction that ran again would find its own change, and return null.
fn count(client: &mut Connection, done: &AtomicUsize, has_ended: &AtomicBool) {
    client.expect_ok("MSET a 0 b 0");
    let (mut value, mut is_in_doubt) = (0, false);
    // The limit ends it if the test has failed elsewhere.
    for _ in (0..100_000).take_while(|_| !has_ended.load(Relaxed)) {
        let conditions = format!("IFEQ a {value} IFEQ b {value}");
        let reply = exec(client, &["INCR a", "INCR b"], &conditions);
        if reply.starts_with("-NOQUORUM") {
            is_in_doubt = true;
        } else if !reply.contains("CLUSTERDOWN") && !reply.starts_with("-TRYAGAIN") {
            value += 1;
            // Null then means that the attempt in doubt has committed, which the next conditions check.
            if !(std::mem::take(&mut is_in_doubt) && reply == "(nil)") {
                assert_eq!(reply, format!("[:{value}, :{value}]"));
                done.fetch_add(1, Relaxed);
            }
        }
    }
    assert!(has_ended.load(Relaxed), "the attempts have run out");
}
