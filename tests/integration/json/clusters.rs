//! Documents in clusters of three nodes.

use coterie_harness::{Cluster, Connection, Protocol, Reply};

use super::{assert_replies_as_recorded, expect};
use crate::regions::setup;

/// Reads a member of the documents `k0` to `k11`, which lie in all partitions.
fn members(client: &mut Connection, path: &str) -> Vec<String> {
    let keys = String::from_iter((0..12).map(|it| format!("k{it} ")));
    Vec::from_iter(
        client
            .run(&format!("JSON.MGET {keys} {path}"))
            .items()
            .iter()
            .map(Reply::text),
    )
}

fn set_all(path: &str, value: impl Fn(usize) -> String) -> String {
    let triples = (0..12).map(|it| format!("k{it} {path} '{}' ", value(it)));
    format!("JSON.MSET {}", String::from_iter(triples))
}

#[test]
fn a_follower_serves_every_acknowledged_edit_after_the_leader_is_killed() {
    let mut cluster = Cluster::start(setup(3));
    let leader = cluster.only_leader();
    let client = &mut cluster.client((leader + 1) % 3);
    assert_replies_as_recorded(client);
    client.expect_ok(r#"JSON.SET k $ '{"log":[]}'"#);
    for number in 0..100 {
        if number == 50 {
            cluster.kill(leader);
        }
        expect(
            client,
            &[(
                &format!("JSON.ARRAPPEND k log {number}"),
                &(number + 1).to_string(),
            )],
        );
    }
    let all = format!(
        "[{}]",
        Vec::from_iter((0..100).map(|it| it.to_string())).join(",")
    );
    expect(
        &mut cluster.client((leader + 2) % 3),
        &[("JSON.GET k log", &all)],
    );
}

#[test]
fn commands_span_the_partitions_of_a_sharded_cluster() {
    let cluster = Cluster::start(setup(3).sharded());
    let client = &mut cluster.client(1);
    client.set_protocol(Protocol::Resp3);
    client.run("HELLO 3");
    assert_replies_as_recorded(client);
    let numbers = |offset: usize| Vec::from_iter((0..12).map(|it| (it + offset).to_string()));
    client.expect_ok(&set_all("$", |it| format!(r#"{{"id":{it}}}"#)));
    client.run("PEXPIREAT k5 9000000000000");
    client.expect_ok(&set_all("$.n", |it| (it + 100).to_string()));
    let failing = set_all("$.n", |_| "0".into()) + "missing $.n 0";
    assert!(
        client
            .run(&failing)
            .is_error("ERR new objects must be created at the root")
    );
    for node in 0..3 {
        assert_eq!(members(&mut cluster.client(node), "id"), numbers(0));
        assert_eq!(members(&mut cluster.client(node), "n"), numbers(100));
    }
    expect(client, &[("PEXPIRETIME k5", "9000000000000")]);
}

#[test]
fn eventually_consistent_replicas_converge() {
    let cluster = Cluster::start(setup(3));
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    for number in 0..12 {
        let client = &mut cluster.client(number % 3);
        client.expect_ok(&format!("JSON.SET k{number} $ [0,1]"));
        cluster.wait_until_replicas_agree(3);
        client.run(&format!("JSON.NUMINCRBY k{number} $[0] {number}"));
    }
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        assert_eq!(
            members(&mut cluster.client(node), "[0]"),
            Vec::from_iter((0..12).map(|it| it.to_string()))
        );
    }
    expect(&mut cluster.client(0), &[("JSON.DEL k0 $[*]", "2")]);
    cluster.wait_until_replicas_agree(3);
    expect(&mut cluster.client(1), &[("EXISTS k0", "0")]);
}
