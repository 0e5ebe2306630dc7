//! TLS is turned on in a running cluster by two rolling restarts, during which every write succeeds.

use std::fs;

use coterie_harness::process::{Process, without_plain_port};
use coterie_harness::site::Site;
use coterie_harness::{Authority, Cluster, Connection, Detection, Protocol, free_port, wait_until};

use super::client::Client;

/// Runs `coterie-ctl` against a node, and returns whether it has succeeded, and its output.
fn ctl(node: &Process, words: &[&str]) -> (bool, String) {
    let address = format!("127.0.0.1:{}", node.port);
    let mut command = Cluster::ctl_command();
    let output = command.args(words).args(["--address", &address]).output();
    let output = output.expect("it runs");
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), said)
}

fn start(more: &str) -> Process {
    let timeout = Detection::Generous.timeout().as_millis();
    let flags = format!(
        "node.conf --cluster-port {} --failure-timeout-ms {timeout} {more}",
        free_port()
    );
    Process::start(&flags, &[("node.conf", "port {port}\npartitions 16\n")], "")
}

#[test]
fn a_running_cluster_turns_tls_on() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let first = start("");
    let join = format!("--join 127.0.0.1:{}", first.port);
    let nodes = [first, start(&join), start(&join)];
    let is_complete = || {
        let (is_healthy, status) = ctl(&nodes[0], &["cluster", "status"]);
        is_healthy && status.contains("3, 0 not up") && status.contains("0 moving")
    };
    wait_until("the cluster is formed", is_complete);
    let files = identity
        .flags()
        .map(|(name, path)| format!("{name} {path}\n"))
        .concat();
    let restart = |node: &Process, optional: &str, flags: &[&str]| {
        let port = node.port;
        let settings = format!(
            "partitions 16\nport 0\ntls-port {port}\ntls-cluster yes\ntls-cluster-server-names localhost\n\
             tls-optional {optional}\n{files}"
        );
        fs::write(node.directory.path().join("node.conf"), settings).unwrap();
        let address = format!("127.0.0.1:{port}");
        let (is_done, said) = ctl(node, &[&["node", "restart", &address], flags].concat());
        is_done.then_some(()).ok_or(said)
    };

    let refusal = restart(&nodes[0], "no", &[]).unwrap_err();
    assert!(refusal.contains("'tls-cluster'"), "{refusal}");
    let mut written = 0;
    for node in &nodes {
        restart(node, "yes", &[]).unwrap();
        for node in &nodes {
            let mut client = node.connect().expect("it takes plain connections");
            client.expect_ok("COTERIE.CONSISTENCY WRITE all");
            written += 1;
            assert_eq!(client.run("INCR count").integer(), Some(written));
        }
    }
    let advice = ctl(&nodes[0], &["doctor"]).1;
    assert!(
        advice.contains("accepts connections without TLS"),
        "{advice}"
    );

    let tls = [
        "--tls",
        "--server-name",
        "localhost",
        "--cacert",
        &identity.authority,
    ];
    let tls = [
        &tls[..],
        &["--cert", &identity.certificate, "--key", &identity.key],
    ]
    .concat();
    for node in &nodes {
        restart(node, "no", &tls).unwrap();
        assert!(node.connect().is_none());
        for node in &nodes {
            let mut client = Client::new(node.port, &identity);
            assert!(client.run("COTERIE.CONSISTENCY WRITE all").is_ok());
            written += 1;
            assert_eq!(client.run("INCR count").integer(), Some(written));
        }
    }
}

#[test]
fn clients_without_tls_are_counted_and_still_need_the_password() {
    let authority = Authority::new("ours");
    let (identity, api) = (authority.issue("node"), Site::at(free_port()));
    let flags = format!(
        "--tls-optional yes --requirepass secret --api-port {}",
        api.port
    );
    let server = without_plain_port(&identity, &flags);
    let mut plain = Connection::open(server.port, Protocol::Resp2).unwrap();
    assert!(plain.run("GET key").is_error("NOAUTH"));
    assert_eq!(api.get("/api/v1/keys").status, 401);
    assert_eq!(
        api.as_user("default", "secret").get("/api/v1/keys").status,
        200
    );
    let mut client = Client::new(server.port, &identity);
    assert!(client.run("AUTH secret").is_ok());
    let mut counts = |count| {
        let info = client.run("INFO server").text();
        info.contains(&format!("tls_optional_plain_clients:{count}\r"))
    };
    wait_until("only the open connection counts", || counts(1));
    drop(plain);
    wait_until("none counts", || counts(0));
}
