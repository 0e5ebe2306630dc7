//! `REPLICAOF`: a node or a cluster follows real servers, and made-up ones that misbehave.

mod alone;
mod bad_input;
mod boundaries;
mod boundary_values;
mod cluster;
mod data;
mod every_write;
mod replacement;
mod series;

use std::time::{Duration, Instant};

use coterie_harness::{Connection, DEADLINE, Options, Program, Server, wait_until};

/// Returns the options of a source that sends its copy at once.
fn source(program: Program) -> Options {
    // Without pings, a follower and a replica that have the same writes have the same offset.
    let options = Options::new(program).flag("repl-ping-replica-period", "50");
    options.flag("repl-diskless-sync-delay", "0")
}

/// Runs commands that must succeed.
fn run_all(connection: &mut Connection, lines: &str) {
    for line in lines.lines().filter(|line| !line.trim().is_empty()) {
        let reply = connection.run(line.trim());
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// Returns a field of `INFO`; empty if there is none.
fn info(connection: &mut Connection, field: &str) -> String {
    let text = connection.run("INFO replication stats").text();
    let mut values = text.lines().filter_map(|line| line.strip_prefix(field));
    let value = values.find_map(|rest| rest.strip_prefix(':'));
    value.unwrap_or_default().to_owned()
}

/// Waits until a field of `INFO` contains a text.
fn wait_for(connection: &mut Connection, field: &str, text: &str) {
    let began = Instant::now();
    while !info(connection, field).contains(text) {
        let all = connection.run("INFO replication").text();
        assert!(began.elapsed() < DEADLINE, "{field} lacks {text:?}:\n{all}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Begins to follow the server at a port.
fn begin(target: &mut Connection, port: u16) {
    // The nodes of a new cluster take a moment until they agree on settings.
    wait_until("REPLICAOF", || {
        let reply = target.run(&format!("REPLICAOF 127.0.0.1 {port}"));
        assert!(reply.is_ok() || reply.is_error("TRYAGAIN"), "{reply:?}");
        reply.is_ok()
    });
}

/// Follows the server at a port, and waits for the whole copy.
fn follow(target: &mut Connection, port: u16) {
    begin(target, port);
    wait_for(target, "master_link_status", "up");
}

/// Ends following without `FORCE`. A slow machine may not catch up within the time of one command.
fn switch(target: &mut Connection) {
    let began = Instant::now();
    loop {
        let reply = target.run("REPLICAOF NO ONE");
        if reply.is_ok() {
            return;
        }
        let may_pass = reply.is_error("") && reply.text().contains("FORCE");
        assert!(may_pass && began.elapsed() < DEADLINE, "{reply:?}");
    }
}

/// Waits until the follower has committed all writes of a connection to the source.
fn settle(source: &mut Connection, target: &mut Connection) {
    let began = Instant::now();
    while source.run("WAIT 1 1000").integer() != Some(1) {
        let all = target.run("INFO replication").text();
        assert!(began.elapsed() < DEADLINE, "no acknowledgement:\n{all}");
    }
}

/// Asserts that a command is refused with these words.
fn refused(connection: &mut Connection, line: &str, words: &str) {
    let reply = connection.run(line);
    assert!(
        reply.is_error("") && reply.text().contains(words),
        "{line}: {reply:?}"
    );
}

/// Returns a connection to each of two servers.
fn both(source: &Server, target: &Server) -> (Connection, Connection) {
    (source.connect(), target.connect())
}
