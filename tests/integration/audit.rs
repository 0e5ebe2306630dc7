//! The audit log: who has changed what, who has failed to log in, and why the leader has changed.

use coterie_harness::process::Process;
use coterie_harness::{Cluster, Link, Setup, wait_until};
use serde_json::{Value, json};

/// Returns the fields of the audit events in a log in the format `json`.
fn events(log: &str, kind: &str) -> Vec<Value> {
    let lines = log
        .lines()
        .filter_map(|it| serde_json::from_str::<Value>(it).ok());
    let audited = lines.filter(|it| it["target"] == "coterie::audit");
    let fields = audited.map(|it| it["fields"].clone());
    fields.filter(|it| it["kind"] == kind).collect()
}

fn column(events: &[Value], field: &str) -> Value {
    events.iter().map(|it| it[field].clone()).collect()
}

fn server() -> Process {
    Process::start(
        "--port {port} --log-format json --loglevel warning",
        &[],
        "",
    )
}

fn three(layout: &str) -> Cluster {
    let setup = Setup::new(3, Link::Loopback).flag("layout", layout);
    Cluster::start(setup.flag("log-format", "json"))
}

#[test]
fn changes_name_their_user_and_no_secret() {
    let server = server();
    let mut client = server.connect().unwrap();
    client.expect_ok("ACL SETUSER contractor on >hunter1 >hunter2 <hunter1 ~* +@all");
    assert!(client.run("ACL SETUSER contractor hunter3").is_error("ERR"));
    client.expect_ok("AUTH contractor hunter2");
    client.expect_ok("CONFIG SET maxmemory 1gb requirepass hunter4");
    client.expect_ok("SET key hunter5");
    client.run("CONFIG GET maxmemory");
    client.expect_ok("SELECT 3");
    client.expect_ok("FLUSHDB");
    client.call(&["EVAL", "return redis.call('flushall')", "0"]);
    let address = client.local_address().to_string();
    client.run("ACL DELUSER contractor");

    let log = server.log();
    assert!(!log.contains("hunter"), "{log}");
    let users = events(&log, "users");
    let expected = json!([
        "ACL SETUSER contractor on >(redacted) >(redacted) <(redacted) ~* +@all",
        "ACL SETUSER",
        "ACL DELUSER contractor",
    ]);
    assert_eq!(column(&users, "command"), expected);
    assert_eq!(
        column(&users, "user"),
        json!(["default", "default", "contractor"])
    );
    assert_eq!(column(&users, "error"), json!([null, "ERR", null]));
    let expected = json!({
        "message": "a client ran CONFIG SET",
        "kind": "settings",
        "user": "contractor",
        "client": address,
        "command": "CONFIG SET maxmemory 1gb requirepass (redacted)",
    });
    assert_eq!(events(&log, "settings"), [expected]);
    let flushes = events(&log, "flush");
    let expected = json!(["a client ran FLUSHDB", "a script ran FLUSHALL"]);
    assert_eq!(column(&flushes, "message"), expected);
    assert_eq!(column(&flushes, "database"), json!([3, 3]));
}

#[test]
fn a_shutdown_is_audited() {
    let mut server = server();
    assert!(server.connect().unwrap().try_run("SHUTDOWN").is_err());
    server.wait();
    let stops = events(&server.log(), "cluster");
    assert_eq!(column(&stops, "command"), json!(["SHUTDOWN"]));
}

#[test]
fn failed_logins_are_bounded_and_hide_no_other_event() {
    let server = server();
    let mut client = server.connect().unwrap();
    client.expect_ok("ACL SETUSER app on >right");
    assert!(client.run("AUTH right app").is_error("WRONGPASS"));
    client.pipeline(&vec![vec!["AUTH", "app", "wrong"]; 5000]);
    client.expect_ok("FLUSHALL");
    let reported = |event: &Value| -> usize {
        let words = event["message"].as_str().unwrap().strip_prefix("dropped ");
        words.map_or(1, |it| it.split(' ').next().unwrap().parse().unwrap())
    };
    wait_until("each failure is logged or counted", || {
        events(&server.log(), "login")
            .iter()
            .map(reported)
            .sum::<usize>()
            == 5001
    });
    let log = server.log();
    let logins = events(&log, "login");
    assert!(logins.len() < 1000 && !log.contains("right"), "{log}");
    assert_eq!(column(&logins[..2], "user"), json!([null, "app"]));
    let reasons = json!(["there is no such user", "the password is wrong"]);
    assert_eq!(column(&logins[..2], "reason"), reasons);
    assert_eq!(events(&log, "flush").len(), 1);
}

#[test]
fn a_cluster_logs_each_change_once_at_the_node_of_its_client() {
    for layout in ["single", "sharded"] {
        let cluster = three(layout);
        cluster.wait_for_layout(layout);
        for node in 0..3 {
            let mut client = cluster.client(node);
            client.expect_ok(&format!("ACL SETUSER user{node} on nopass ~* +@all"));
            client.expect_ok(&format!("AUTH user{node} any"));
            client.expect_ok("FLUSHALL");
            client.expect_ok("FT.CREATE index SCHEMA text TEXT");
            client.expect_ok("FLUSHDB");
            if layout == "single" {
                client.pipeline(&[vec!["MULTI"], vec!["FLUSHALL"], vec!["EXEC"]]);
            }
        }
        for node in 0..3 {
            let (log, count) = (cluster.log(node), if layout == "single" { 3 } else { 2 });
            let users = column(&events(&log, "flush"), "user");
            assert_eq!(
                users,
                json!(vec![format!("user{node}"); count]),
                "{layout}: {log}"
            );
            assert_eq!(events(&log, "users").len(), 1, "{log}");
        }
    }
}

#[test]
fn each_change_of_leader_has_its_reason() {
    let mut cluster = three("single");
    let first = cluster.only_leader();
    cluster.terminate(first);
    cluster.wait_for_log(
        first,
        &["hands the leadership of 16 of 16", "shutting down"],
    );
    cluster.restart(first);
    cluster.wait_until_settled(3);
    let second = cluster.only_leader();
    let after = |node| {
        format!(
            "now the leader of 16 of 16 partitions, after {}",
            cluster.address(node)
        )
    };
    let (after_first, after_second) = (after(first), after(second));
    cluster.wait_for_log(second, &[&after_first, "handed over"]);

    cluster.kill(second);
    cluster.eventually(|| {
        let all = (0..3).flat_map(|node| events(&cluster.log(node), "leader"));
        let mut found = all.filter(|it| it["message"].as_str().unwrap().ends_with(&after_second));
        let reason = found.next().ok_or("no node has taken over")?["reason"].clone();
        assert_eq!(reason, "the connection to the previous leader was lost");
        Ok(())
    });
}
