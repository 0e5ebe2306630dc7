//! redis-cli, redis-py and ioredis over TLS, with certificates of their own.

use std::process::Command;

use coterie_harness::Authority;
use coterie_harness::install::run;

use super::packages::{node_script, python_script, run_script};

#[test]
fn redis_cli() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("server").serve(&[]);
    let user = authority.issue("client");
    let call = |words: &[&str]| {
        let mut command = Command::new("redis-cli");
        command.args([
            "--tls",
            "-p",
            &port.to_string(),
            "--cacert",
            &user.authority,
        ]);
        command.args(["--cert", &user.certificate, "--key", &user.key]);
        let output = run(
            command.args(words),
            "redis-cli (package redis-tools) is needed",
        );
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    assert_eq!(call(&["SET", "greeting", "hello"]), "OK\n");
    assert_eq!(call(&["GET", "greeting"]), "hello\n");
    assert_eq!(server.connect().run("GET greeting").text(), "hello");
}

/// Runs a script whose last arguments are the port and the client's files.
fn run_with_certificate(script: &mut Command) {
    let authority = Authority::new("ours");
    let (_server, port) = authority.issue("server").serve(&[]);
    let user = authority.issue("client");
    script.args([
        &port.to_string(),
        &user.authority,
        &user.certificate,
        &user.key,
    ]);
    run_script(script, |_| false);
}

#[test]
fn redis_py() {
    run_with_certificate(&mut python_script("encrypted.py"));
}

#[test]
fn ioredis() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        run_with_certificate(node_script("encrypted.mjs").arg(version));
    }
}
