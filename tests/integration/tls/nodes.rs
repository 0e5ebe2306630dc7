//! Clusters whose nodes speak TLS with each other.

use std::fs;

use coterie_client::{Commands, Tls};
use coterie_harness::process::{Process, without_plain_port};
use coterie_harness::{
    Authority, Cluster, Detection, Identity, Link, Setup, free_port, wait_until,
};
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::SanType;

use super::client::Client;

pub fn encrypted(nodes: usize, identity: &Identity) -> Setup {
    let setup = Setup::new(nodes, Link::Loopback)
        .flag("partitions", "16")
        .flag("tls-cluster", "yes");
    let flags = identity.flags().into_iter();
    flags.fold(setup, |setup, (name, value)| setup.flag(name, value))
}

#[test]
fn three_nodes_replicate_and_come_back_with_renewed_certificates() {
    let authority = Authority::new("ours");
    let own = authority.issue("node");
    let setup = encrypted(3, &own);
    let mut cluster = Cluster::start(setup);
    // Larger than the sockets' buffers, so that the end of a frame waits inside TLS.
    let large = "v".repeat(3 << 20);
    for node in 0..3 {
        let key = format!("key:{node}");
        assert!(cluster.client(node).call(&["SET", &key, &large]).is_ok());
        let read = cluster.client((node + 1) % 3).call(&["GET", &key]);
        assert!(read.text() == large);
    }
    cluster.kill(2);
    cluster.wait_until_seen_down(2);

    // The node that comes back knows only the new authority.
    let next = Authority::new("next");
    for ((_, new), (_, old)) in next.issue("node").flags().into_iter().zip(own.flags()) {
        fs::copy(new, old).expect("a copy");
    }
    for node in 0..2 {
        let again = ["CONFIG", "SET", "tls-cert-file", &own.certificate];
        assert!(cluster.client(node).call(&again).is_ok());
    }
    assert!(cluster.client(0).run("SET missed 1").is_ok());
    cluster.restart(2);
    cluster.wait_until_settled(3);
    let mut client = cluster.client(2);
    wait_until("it reads what it missed", || {
        client.run("GET missed").text() == "1"
    });
    assert!(
        client
            .run("COTERIE.CONSISTENCY READ majority WRITE all")
            .is_ok()
    );
    client.expect_ok("SET key value");
}

#[test]
fn nodes_with_a_foreign_certificate_or_without_tls_are_refused() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let (own, foreign) = (ours.issue("node"), theirs.issue("node"));
    let setup = encrypted(3, &own)
        // It trusts the cluster, which does not trust it.
        .node_flag(3, "tls-cert-file", &foreign.certificate)
        .node_flag(3, "tls-key-file", &foreign.key)
        // The cluster would trust it, but it does not trust the cluster.
        .node_flag(4, "tls-ca-cert-file", &foreign.authority)
        .node_flag(5, "tls-cluster", "no");
    let mut cluster = Cluster::start(setup);
    for words in [
        "refused with the alert",
        "not signed by a CA",
        "the peer speaks TLS",
    ] {
        let log = cluster.try_add().expect_err("it is refused");
        assert!(log.contains(words), "{log}");
    }
    cluster.wait_for_log(0, &["refused a node", "not signed by a ca"]);
    cluster.wait_for_log(0, &["refused a node", "does not speak tls"]);
    cluster.wait_until_settled(3);
    assert!(cluster.client(1).run("SET key value").is_ok());
}

#[test]
fn nodes_trust_only_certificates_with_a_listed_name() {
    let authority = Authority::new("ours");
    let other = authority.issue_with("other", |it| {
        it.subject_alt_names = vec![SanType::DnsName("web.example".try_into().unwrap())];
    });
    let setup = encrypted(2, &authority.issue("node"))
        .flag("tls-cluster-server-names", "db.example localhost")
        .node_flag(2, "tls-cert-file", &other.certificate)
        .node_flag(2, "tls-key-file", &other.key)
        // This one accepts its own certificate, but not those of the cluster.
        .node_flag(3, "tls-cert-file", &other.certificate)
        .node_flag(3, "tls-key-file", &other.key)
        .node_flag(3, "tls-cluster-server-names", "web.example");
    let mut cluster = Cluster::start(setup);
    for whose in ["other nodes would refuse", "the peer's certificate"] {
        let log = cluster.try_add().expect_err("it is refused");
        assert!(
            log.contains(whose) && log.contains("none of the names"),
            "{log}"
        );
    }
    for (names, problem) in [
        ("web.example", "none of the names"),
        ("a:1", "without ports"),
    ] {
        let refusal =
            (cluster.client(0)).call(&["CONFIG", "SET", "tls-cluster-server-names", names]);
        assert!(refusal.text().contains(problem), "{refusal}");
    }
    cluster.client(1).expect_ok("SET key value");
}

#[test]
fn nodes_connect_with_their_client_certificates() {
    let authority = Authority::new("ours");
    let server = authority.issue_with("server", |it| it.extended_key_usages = vec![ServerAuth]);
    let client = authority.issue_with("client", |it| it.extended_key_usages = vec![ClientAuth]);
    let setup = encrypted(2, &server)
        .flag("tls-client-cert-file", &client.certificate)
        .flag("tls-client-key-file", &client.key);
    Cluster::start(setup).client(1).expect_ok("SET key value");
}

#[test]
fn a_node_with_tls_does_not_join_a_cluster_without() {
    let authority = Authority::new("ours");
    let setup = encrypted(1, &authority.issue("node")).node_flag(0, "tls-cluster", "no");
    let mut cluster = Cluster::start(setup);
    let log = cluster.try_add().expect_err("it is refused");
    assert!(log.contains("'tls-cluster' must be the same"), "{log}");
    cluster.wait_for_log(0, &["the peer speaks tls"]);
}

/// Starts a node of a cluster without a plain port, and waits until it serves.
pub fn only_tls(identity: &Identity, more: &str) -> Process {
    let port = free_port();
    let timeout = Detection::Generous.timeout().as_millis();
    let flags = format!(
        "--cluster-port {port} --tls-cluster yes --redirect moved --replicas 1 --failure-timeout-ms {timeout} {more}"
    );
    without_plain_port(identity, &flags)
}

#[test]
fn nodes_without_a_plain_port_find_each_other_and_redirect_to_tls() {
    let authority = Authority::new("ours");
    let identity = authority.issue("node");
    let first = only_tls(&identity, "");
    let second = only_tls(&identity, &format!("--join 127.0.0.1:{}", first.port));
    let mut client = Client::new(first.port, &identity);
    let told = format!("tcp_port:{}\r", first.port);
    assert!(client.run("INFO server").text().contains(&told));
    let there = format!(" 127.0.0.1:{}", second.port);
    wait_until("a key has moved", || {
        let mut replies = (0..20).map(|key| client.run(&format!("GET {key}")));
        replies.any(|reply| reply.is_error("MOVED") && reply.to_string().contains(&there))
    });
    assert!(Client::new(second.port, &identity).is_served());

    let own = authority.issue_with("application", |it| {
        it.extended_key_usages = vec![ClientAuth]
    });
    let [ca, certificate, key] =
        [own.authority, own.certificate, own.key].map(|it| fs::read(it).unwrap());
    let tls = Tls::new(ca).unwrap().identity(certificate, key).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let native = coterie_client::Client::connect(crate::native_users::at(first.port).tls(tls));
        assert_eq!(
            native.await.unwrap().database(0).get("k").await.unwrap(),
            None
        );
    });
}
