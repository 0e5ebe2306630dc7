//! Clients that ask for notices of maintenance move before their node leaves.

use std::net::{IpAddr, SocketAddr};
use std::process::{Child, Command, Stdio};
use std::time::UNIX_EPOCH;

use coterie_harness::install::run;
use coterie_harness::{Connection, Options, Program, Protocol, Reply, Server, wait_until};
use tempfile::TempDir;

use super::packages::{node_script, python_script, run_script};

/// Two nodes with the same port for clients, of which the first is at 127.0.0.1.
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
        Pair::with_second_at("127.0.0.2", "second.example")
    }

    fn with_second_at(ip: &str, hostname: &str) -> Pair {
        let first = Options::new(Program::Subject)
            .flag("cluster-enabled", "yes")
            .flag("redirect", "proxy")
            .flag("bind", "127.0.0.1")
            .flag("partitions", "16")
            .flag("failure-timeout-ms", "20000")
            .flag("cluster-secret", "for a test")
            // Longer than any wait of a test: a stop must end when the clients are gone.
            .flag("maintenance-notice", "600");
        let first = Server::start(first);
        let (port, directory) = (first.port(), tempfile::tempdir().expect("a directory"));
        let mut second = Command::new(env!("CARGO_BIN_EXE_coterie"));
        second.args(["--bind", ip, "--port", &port.to_string()]);
        second.args(["--cluster-bind", "127.0.0.2"]);
        second.args(["--partitions", "16", "--failure-timeout-ms", "20000"]);
        second.args([
            "--cluster-secret",
            "for a test",
            "--log-segment-size",
            "4mb",
        ]);
        second.args(["--cluster-announce-hostname", hostname]);
        second.args(["--join", &format!("127.0.0.1:{port}"), "--dir"]);
        let second = second.arg(directory.path()).stdout(Stdio::null()).spawn();
        let pair = Pair {
            first,
            second: second.expect("the server"),
            _directory: directory,
        };
        wait_until("the second node is a member that serves", || {
            let nodes = pair.first.connect().run("CLUSTER NODES").text();
            let address = SocketAddr::new(ip.parse::<IpAddr>().expect("an address"), port);
            nodes.contains(ip)
                && !nodes.contains("fail")
                && Connection::open_at(address, Protocol::Resp2).is_ok()
        });
        pair
    }

    fn asking(&self, kind: &str) -> Connection {
        let mut client = self.first.connect_as(Protocol::Resp3);
        client.expect_ok(&format!(
            "CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type {kind}"
        ));
        client
    }

    fn drain_first(&self) {
        let mut operator = self.first.connect();
        let drain = format!("COTERIE.NODE DRAIN {}", operator.run("CLUSTER MYID").text());
        wait_until("the drain", || operator.run(&drain).integer().is_some());
    }

    /// Runs a script with the port as its last argument, and stops the first node when it prints `leave`.
    fn stop_first_for(&mut self, script: &mut Command) {
        run_script(script.arg(self.first.port().to_string()), |line| {
            let is_asked = line == "leave";
            if is_asked {
                self.signal_first();
            }
            is_asked
        });
        assert!(self.first.wait_exit().success());
    }

    fn signal_first(&self) {
        let signal = format!("kill {}", self.first.pid());
        run(
            Command::new("sh").args(["-c", &signal]),
            "a shell is needed",
        );
    }
}

/// Reads a notice, and returns its number and its endpoint.
fn read_notice(client: &mut Connection) -> (i64, String) {
    let notice = client.read();
    assert!(matches!(notice, Reply::Push(_)), "{notice}");
    let [name, number, seconds, endpoint] = &notice.items()[..] else {
        panic!("{notice}");
    };
    assert_eq!((&name.text()[..], seconds.integer()), ("MOVING", Some(600)));
    (number.integer().expect("a number"), endpoint.text())
}

#[test]
fn redis_py_leaves_a_node_that_stops() {
    Pair::start().stop_first_for(&mut python_script("moving.py"));
}

#[test]
fn node_redis_leaves_a_node_that_stops() {
    Pair::start().stop_first_for(node_script("moving.mjs").arg("moves"));
}

#[test]
fn node_redis_outlives_a_node_that_can_name_no_other() {
    Pair::with_second_at("127.0.0.2", "").stop_first_for(node_script("moving.mjs").arg("stays"));
}

#[test]
fn a_drained_node_names_another_as_each_client_wants_it() {
    let pair = Pair::start();
    let port = pair.first.port();
    let mut withdrawn = pair.asking("none");
    assert!(withdrawn.run("CLIENT MAINT_NOTIFICATIONS OFF").is_ok());
    let clients = [
        (pair.asking("internal-ip"), format!("127.0.0.2:{port}")),
        (
            pair.asking("external-fqdn"),
            format!("second.example:{port}"),
        ),
        (pair.asking("none"), Reply::Null.text()),
    ];
    pair.drain_first();
    for (mut client, endpoint) in clients {
        assert_eq!(read_notice(&mut client).1, endpoint);
    }
    assert_eq!(withdrawn.run("PING").text(), "PONG");
}

#[test]
fn a_node_with_an_ipv6_address_is_named_by_its_hostname() {
    let pair = Pair::with_second_at("::1", "second.example");
    let mut client = pair.asking("internal-ip");
    pair.drain_first();
    let endpoint = format!("second.example:{}", pair.first.port());
    assert_eq!(read_notice(&mut client).1, endpoint);
}

#[test]
fn the_number_of_a_notice_is_its_time_and_so_rises_across_nodes() {
    let now_ms = || UNIX_EPOCH.elapsed().expect("a later time").as_millis() as i64;
    for leave in [Pair::signal_first, Pair::drain_first] {
        let pair = Pair::start();
        let (mut client, before) = (pair.asking("none"), now_ms());
        leave(&pair);
        let (number, _) = read_notice(&mut client);
        assert!((before..=now_ms()).contains(&number), "{number}");
    }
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
