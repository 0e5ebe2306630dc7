//! Upgrades from the last release.

mod load;
mod older_data;
mod rollback;

use std::fs;

use coterie_harness::{Options, Program, Server, wait_until};

use crate::torture::{figures, survive};

/// Returns the path of the last release's server, which `tests/run` has built.
fn last_release() -> String {
    std::env::var("COTERIE_TEST_LAST_RELEASE")
        .expect("COTERIE_TEST_LAST_RELEASE names a server: use tests/run faults")
}

/// Returns the options of that server with few partitions.
fn older() -> Options {
    let mut options = Options::new(Program::Subject).flag("partitions", "4");
    options.executable = Some(last_release());
    options
}

fn joining(options: Options, to: &Server) -> Options {
    options.flag("join", &format!("127.0.0.1:{}", to.port()))
}

/// Starts two nodes of the last release, and upgrades the first.
fn mixed_pair() -> (Server, Server) {
    let mut first = Server::start(older());
    first.connect().expect_ok("SET key before");
    let second = Server::start(joining(older(), &first));
    wait_for(&first, "CLUSTER INFO", "cluster_size:2");
    wait_for(&first, "CLUSTER INFO", "moving_partitions:0");
    upgrade(&mut first);
    wait_for(&first, "GET key", "before");
    (first, second)
}

/// Repeats a command until its reply contains a text.
fn wait_for(server: &Server, line: &str, text: &str) {
    wait_until(line, || {
        let reply = server.connect().run(line);
        // The display of a long string is shortened.
        reply.text().contains(text) || reply.to_string().contains(text)
    });
}

fn format_of(server: &Server) -> String {
    let text = fs::read_to_string(server.dir().join("FORMAT")).unwrap();
    text.lines().nth(1).unwrap().to_owned()
}

fn upgrade(server: &mut Server) {
    server.kill();
    server.restart_with(|options| options.executable = None);
}

#[test]
fn a_cluster_of_the_last_release_is_upgraded() {
    let text = survive("upgrade", &format!("--rounds 3 --older {}", last_release()));
    assert_eq!(figures(&text, "upgrade ")[0], 3);
}
