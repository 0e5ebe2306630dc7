//! `coterie-ctl` over TLS: to all nodes of a cluster, and with certificates that don't fit.

use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

use coterie_harness::site::Site;
use coterie_harness::{Authority, Cluster, Identity, free_port, wait_until};
use serde_json::Value;

use super::nodes::only_tls;

pub fn ctl(port: u16, words: &[&str]) -> Command {
    let mut command = Cluster::ctl_command();
    command.args(words);
    command.args(["--address", &format!("127.0.0.1:{port}")]);
    command
}

pub fn flags(identity: &Identity) -> Vec<&str> {
    let files = [
        ["--cacert", &identity.authority],
        ["--cert", &identity.certificate],
        ["--key", &identity.key],
    ];
    [&["--tls"], files.as_flattened()].concat()
}

#[track_caller]
pub fn expect_failure(port: u16, flags: &[&str], message: &str) {
    let output = ctl(port, &["doctor"])
        .args(flags)
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.code() == Some(1) && said.contains(message),
        "{output:?}"
    );
}

#[test]
fn a_full_node_is_reached_over_tls() {
    let authority = Authority::new("ours");
    let (server, port) = authority.issue("server").serve(&[]);
    let mut plain = server.connect();
    plain.expect_ok("CLIENT SETNAME leaky");
    plain.expect_ok("CONFIG SET maxclients 1");
    let (mut clients, operator) = (ctl(port, &["clients"]), authority.issue("operator"));
    let output = clients.args(flags(&operator)).output().expect("it runs");
    let table = String::from_utf8_lossy(&output.stdout);
    assert!(table.contains(" leaky "), "{output:?}");
}

#[test]
fn all_nodes_are_asked_and_restarted_over_tls() {
    let authority = Authority::new("ours");
    let (node, operator) = (authority.issue("node"), authority.issue("operator"));
    let first = only_tls(&node, "");
    let second = only_tls(&node, &format!("--join 127.0.0.1:{}", first.port));
    let mut other = String::new();
    wait_until("both nodes answer", || {
        let mut command = ctl(first.port, &["cluster", "status", "--json"]);
        let output = command.args(flags(&operator)).output().expect("it runs");
        let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let address = format!("127.0.0.1:{}", second.port);
        let mut found = nodes.filter(|it| it["address"] == address);
        other = found
            .find_map(|it| it["id"].as_str())
            .unwrap_or_default()
            .to_owned();
        output.status.success() && !other.is_empty() && status["moving"] == 0
    });

    let mut restart = ctl(first.port, &["node", "restart", &other, "--allow-downtime"]);
    restart.args(["--timeout", "60"]).envs([
        ("COTERIE_CTL_TLS", "yes"),
        ("COTERIE_CTL_CACERT", &operator.authority),
        ("COTERIE_CTL_CERT", &operator.certificate),
        ("COTERIE_CTL_KEY", &operator.key),
        ("COTERIE_CTL_SNI", "localhost"),
    ]);
    let output = restart.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    assert!(second.log().contains("restarting"));
}

#[test]
fn certificates_that_do_not_fit_are_explained() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (own, foreign) = (ours.issue("operator"), theirs.issue("operator"));
    let (server, port) = ours.issue("node").serve(&[]);
    let mixed = |change: &dyn Fn(&mut Identity)| {
        let mut identity = own.clone();
        change(&mut identity);
        identity
    };
    let refused = Identity {
        authority: own.authority.clone(),
        ..foreign.clone()
    };
    for (identity, message) in [
        (foreign.clone(), "not signed by a CA in --cacert"),
        (refused, "the node refuses the certificate in --cert"),
        (
            ours.issue_for("old", 2001, 2002),
            "old.crt holds a certificate that has expired",
        ),
        (
            mixed(&|it| it.key.clone_from(&foreign.key)),
            "does not belong to the certificate in --cert",
        ),
        (
            mixed(&|it| it.authority = ours.path("missing")),
            "missing can't be read",
        ),
    ] {
        expect_failure(port, &flags(&identity), message);
    }
    expect_failure(port, &flags(&own)[..3], "give --cert and --key");
    expect_failure(port, &["--tls"], "--tls needs --cacert");
    expect_failure(port, &[], "this port needs TLS");
    expect_failure(server.port(), &flags(&own), "Is it the tls-port?");

    let mut plain = ctl(server.port(), &["doctor", "--cacert", &own.authority]);
    let output = plain
        .env("COTERIE_CTL_TLS", "no")
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && said.contains("--tls"),
        "{output:?}"
    );
}

#[test]
fn a_backup_is_made_and_restored_over_tls() {
    let authority = Authority::new("ours");
    let (node, operator) = (authority.issue("node"), authority.issue("operator"));
    let [(original, from), (copy, to)] = [(); 2].map(|()| node.serve(&[("partitions", "4")]));
    assert!(original.connect().run("SET key value").is_ok());
    let folder = tempfile::tempdir().expect("a folder");
    for (word, port) in [("backup", from), ("restore", to)] {
        let mut command = ctl(port, &[word]);
        command.arg(folder.path()).args(flags(&operator));
        let output = command.output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(copy.connect().run("GET key").text(), "value");
}

#[test]
fn the_password_goes_only_to_a_server_with_the_name() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let (_server, port) = identity.serve(&[]);
    let named = |names| [&flags(&identity)[..], &["--server-name", names]].concat();
    expect_failure(
        port,
        &named("db.example"),
        "does not have the name in --server-name",
    );
    expect_failure(port, &named("localhost:1"), "without ports");
    let output = ctl(port, &["cluster", "status"])
        .args(named("db.example,localhost"))
        .output();
    assert!(output.as_ref().unwrap().status.success(), "{output:?}");
}

#[test]
fn a_ca_that_will_expire_has_a_metric_and_a_finding() {
    const DAY: Duration = Duration::from_secs(86_400);
    let authority = Authority::with("ours", |it| {
        it.not_after = (SystemTime::now() + 3 * DAY).into()
    });
    let (identity, site) = (authority.issue("node"), Site::at(free_port()));
    // Another CA in the same file has nothing to do with this certificate.
    let expired = Authority::with("old", |it| it.not_after = (SystemTime::now() - DAY).into());
    let both = [&expired, &authority].map(|it| fs::read_to_string(it.path("ca.crt")).unwrap());
    authority.write("ca.crt", &both.concat());
    let (_server, port) = identity.serve(&[("http-port", &site.port.to_string())]);
    let days = |it| {
        let series = format!(r#"coterie_tls_certificate_expires_in_seconds{{certificate="{it}"}}"#);
        (site.metric(&series).unwrap() / DAY.as_secs_f64()).ceil()
    };
    assert!(days("ca") == 3.0 && days("server") > 1000.0);
    let output = ctl(port, &["doctor"])
        .args(flags(&identity))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        !output.status.success() && said.contains("whose CA expires within 3 days"),
        "{said}"
    );
}
