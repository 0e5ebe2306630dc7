//! Clients that ask for notices of maintenance move before their node leaves.

use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use coterie_harness::install::run;
use coterie_harness::{Connection, Options, Program, Protocol, Reply, Server, wait_until};
use tempfile::TempDir;

use super::packages::{python_script, run_script};

/// Two nodes with the same port for clients, at 127.0.0.1 and 127.0.0.2.
struct Pair {
    first: Server,
    second: Child,
    _directory: TempDir,
}

impl Drop for Pair {
    fn drop(&mut self) {
        let _ = self.second.kill();
        let _ = self.second.wait();
    }
}

impl Pair {
    fn start() -> Pair {
        let first = Options::new(Program::Subject)
            .flag("cluster-enabled", "yes")
            .flag("partitions", "16")
            .flag("failure-timeout-ms", "20000")
            .flag("cluster-secret", "for a test")
            // Longer than any wait of a test: a stop must end when the clients are gone.
            .flag("maintenance-notice", "600");
        let first = Server::start(first);
        let (port, directory) = (first.port(), tempfile::tempdir().expect("a directory"));
        let mut second = Command::new(env!("CARGO_BIN_EXE_coterie"));
        second.args(["--bind", "127.0.0.2", "--port", &port.to_string()]);
        second.args(["--partitions", "16", "--failure-timeout-ms", "20000"]);
        second.args([
            "--cluster-secret",
            "for a test",
            "--log-segment-size",
            "4mb",
        ]);
        second.args(["--cluster-announce-hostname", "second.example"]);
        second.args(["--join", &format!("127.0.0.1:{port}"), "--dir"]);
        let second = second.arg(directory.path()).stdout(Stdio::null()).spawn();
        let pair = Pair {
            first,
            second: second.expect("the server"),
            _directory: directory,
        };
        wait_until("the second node is a member that serves", || {
            let nodes = pair.first.connect().run("CLUSTER NODES").text();
            let address = SocketAddr::from(([127, 0, 0, 2], port));
            nodes.contains("127.0.0.2")
                && !nodes.contains("fail")
                && Connection::open_at(address, Protocol::Resp2).is_ok()
        });
        pair
    }
}

#[test]
fn redis_py_leaves_a_node_that_stops() {
    let mut pair = Pair::start();
    let mut script = python_script("moving.py");
    run_script(script.arg(pair.first.port().to_string()), |line| {
        let is_asked = line == "leave";
        if is_asked {
            let signal = format!("kill {}", pair.first.pid());
            run(
                Command::new("sh").args(["-c", &signal]),
                "a shell is needed",
            );
        }
        is_asked
    });
    assert!(pair.first.wait_exit().success());
}

#[test]
fn a_drained_node_names_another_as_each_client_wants_it() {
    let pair = Pair::start();
    let port = pair.first.port();
    let asking = |kind: &str| {
        let mut client = pair.first.connect_as(Protocol::Resp3);
        let ask = format!("CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type {kind}");
        assert!(client.run(&ask).is_ok());
        client
    };
    let mut withdrawn = asking("none");
    assert!(withdrawn.run("CLIENT MAINT_NOTIFICATIONS OFF").is_ok());
    let clients = [
        (asking("internal-ip"), format!("127.0.0.2:{port}")),
        (asking("external-fqdn"), format!("second.example:{port}")),
        (asking("none"), Reply::Null.text()),
    ];
    let mut operator = pair.first.connect();
    let drain = format!("COTERIE.NODE DRAIN {}", operator.run("CLUSTER MYID").text());
    wait_until("the drain", || operator.run(&drain).integer().is_some());
    for (mut client, endpoint) in clients {
        let notice = client.read();
        assert!(matches!(notice, Reply::Push(_)), "{notice}");
        let [name, number, seconds, named] = &notice.items()[..] else {
            panic!("{notice}");
        };
        assert!(name.text() == "MOVING" && number.integer().is_some());
        assert_eq!((seconds.integer(), named.text()), (Some(600), endpoint));
    }
    assert_eq!(withdrawn.run("PING").text(), "PONG");
}

#[test]
fn notices_need_the_setting_and_resp3() {
    let server = Server::subject();
    let mut client = server.connect_as(Protocol::Resp3);
    let ask = "CLIENT MAINT_NOTIFICATIONS ON";
    assert!(client.run(ask).text().contains("maintenance-notice"));
    assert!(client.run("CONFIG SET maintenance-notice 15").is_ok());
    assert!(client.run(ask).is_ok());
    assert!(server.connect().run(ask).text().contains("need RESP3"));
    for rest in ["x", "moving-endpoint-type", "moving-endpoint-type x"] {
        assert!(client.run(&format!("{ask} {rest}")).is_error("ERR syntax"));
    }
}
