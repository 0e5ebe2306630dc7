//! The log goes on when its file is rotated, or when the reader of the output is gone.

use std::process::Stdio;

use coterie_harness::process::{Process, program};
use coterie_harness::{Connection, Protocol, free_port, wait_until};
use rustix::process::Signal;

#[test]
fn a_log_that_is_moved_away_is_begun_anew() {
    let process = Process::start("--port {port} --dir data --logfile log", &[], "");
    let rotate = |to: &str| {
        let path = |name: &str| process.directory.path().join(name);
        std::fs::rename(path("log"), path(to)).expect("a log");
    };
    assert!(process.read("log").contains("ready to accept connections"));
    // Logrotate as configured for Redis: the server gets no signal.
    rotate("log.1");
    let mut connection = process.connect().expect("it answers");
    let script = "redis.log(redis.LOG_WARNING, 'after the rotation')";
    connection.call(&["EVAL", script, "0"]);
    assert!(process.read("log").contains("after the rotation"));
    assert!(!process.read("log.1").contains("after the rotation"));
    // Logrotate as configured for other programs: the server gets a SIGHUP.
    rotate("log.2");
    process.signal(Signal::HUP);
    wait_until("there is a log again", || {
        process.directory.path().join("log").exists()
    });
    assert!(process.connect().is_some());
}

#[test]
fn the_end_of_a_terminal_is_not_the_servers() {
    let directory = tempfile::tempdir().expect("a directory");
    let port = free_port();
    let words = "--port {port} --dir data --loglevel debug";
    let mut child = program(&directory, port, words, &[])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program");
    // Every write to the output fails from now on.
    drop((child.stdout.take(), child.stderr.take()));
    let mut connection = None;
    wait_until("it answers", || {
        connection = Connection::open(port, Protocol::Resp2).ok();
        connection.is_some()
    });
    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, Signal::HUP).expect("the process is ours");
    let mut connection = connection.expect("a connection");
    let script = "redis.log(redis.LOG_WARNING, 'nobody reads this')";
    for _ in 0..20 {
        connection.call(&["EVAL", script, "0"]);
        let mut other = Connection::open(port, Protocol::Resp2).expect("it listens");
        assert_eq!(other.run("PING").text(), "PONG");
    }
    child.kill().expect("it runs");
    child.wait().expect("its end");
}
