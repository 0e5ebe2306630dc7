//! Messages of a server that can't start as configured, or that ignores existing data of Redis.

use coterie_harness::process::{Process, failure};

#[test]
fn a_fatal_error_is_said_once() {
    let said = failure(
        "--port {port} --dir file --maxclients 100",
        &[("file", "no directory")],
    );
    assert_eq!(said.matches("file").count(), 1, "{said}");
    let mut process = Process::spawn(
        "--port {port} --dir file --logfile log --maxclients 100",
        &[("file", "no directory")],
        "",
    );
    process.wait();
    for text in [process.log(), process.read("log")] {
        assert_eq!(text.matches("file").count(), 1, "{text}");
    }
}

#[test]
fn data_of_redis_is_not_passed_over_in_silence() {
    let files = [("dump.rdb", "REDIS0011")];
    let process = Process::start("--port {port} --dir elsewhere", &files, "");
    let said = process.log();
    assert!(said.contains("dump.rdb contains Redis data"), "{said}");
    let mut connection = process.connect().expect("it answers");
    assert!(connection.run("SET key value").is_ok());
    drop(connection);
    let quiet = Process::start("--port {port} --dir data", &[], "");
    assert!(!quiet.log().contains("Redis data"));
}

#[test]
fn a_join_goes_on_past_a_name_that_does_not_resolve() {
    let first = Process::start("--port {port} --partitions 4", &[], "");
    // An empty label fails without a question to a name server.
    let seeds = format!("no..name:6379 127.0.0.1:{}", first.port);
    let words = format!("--port {{port}} --partitions 4 --join {seeds}");
    let log = Process::start(&words, &[], "").log();
    assert!(
        log.contains("not joined yet") && log.contains("no..name"),
        "{log}"
    );
    assert!(log.contains("joined the cluster"), "{log}");
}
