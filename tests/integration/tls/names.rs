//! Without a list of names, only the intended server's certificate passes.

use coterie_client::{Client, Tls};
use coterie_harness::{Authority, Cluster, Identity};
use rcgen::SanType;

use super::ctl::{ctl, expect_failure, flags};
use super::nodes::encrypted;
use crate::native_users::at;

/// Issues a certificate with these host names and addresses.
fn issue(authority: &Authority, common_name: &str, names: &str) -> Identity {
    let name = |text: &str| match text.parse() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) => SanType::DnsName(text.try_into().unwrap()),
    };
    authority.issue_with(common_name, |it| {
        it.subject_alt_names = names.split_whitespace().map(name).collect();
    })
}

/// Starts a node with one certificate, and has a node with the other join it.
fn join(first: &Identity, second: &Identity) -> Result<usize, String> {
    let setup = encrypted(1, first)
        .node_flag(1, "tls-cert-file", &second.certificate)
        .node_flag(1, "tls-key-file", &second.key);
    let mut cluster = Cluster::start(setup);
    let added = cluster.try_add()?;
    cluster.wait_until_settled(2);
    Ok(added)
}

#[test]
fn nodes_need_a_name_in_common_or_their_address() {
    let authority = Authority::new("ours");
    for [first, second] in [
        ["a.example db.example", "b.example db.example"],
        ["*.db.example", "*.db.example"],
        ["a.example 127.0.0.1", "b.example 127.0.0.1"],
    ] {
        let (a, b) = (
            issue(&authority, "a", first),
            issue(&authority, "b", second),
        );
        assert_eq!(join(&a, &b), Ok(1), "{first}");
    }
    let nameless = issue(&authority, "Generic certificate", "");
    assert_eq!(join(&nameless, &nameless), Ok(1));

    let web = issue(&authority, "web", "web.example");
    let log = join(&web, &issue(&authority, "db", "db.example")).unwrap_err();
    assert!(log.contains("none of the names"), "{log}");
}

#[test]
fn tools_and_replicas_refuse_the_certificate_of_another_service() {
    let authority = Authority::new("ours");
    let own = issue(&authority, "db", "db.example");
    let web = issue(&authority, "web", "web.example");
    let (_other, port) = web.serve(&[("tls-auth-clients", "no")]);
    expect_failure(port, &flags(&own), "does not have the name");
    let mut named = ctl(port, &["cluster", "status", "--server-name", "web.example"]);
    assert!(named.args(flags(&own)).output().unwrap().status.success());

    let tls = Tls::new(std::fs::read(&own.authority).unwrap()).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let refusal = runtime.block_on(Client::connect(at(port).tls(tls)));
    let refusal = refusal.map(drop).unwrap_err().to_string();
    assert!(refusal.contains("NotValidForName"), "{refusal}");

    let (server, _) = own.serve(&[("tls-replication", "yes")]);
    let mut client = server.connect();
    let refusal = client.run(&format!("COTERIE.REGION FOLLOW 127.0.0.1 {port}"));
    assert!(refusal.text().contains("none of the names"), "{refusal}");
    client.expect_ok(&format!("REPLICAOF 127.0.0.1 {port}"));
    super::wait_for_log(&server, "none of the names");
}
