//! `coterie-ctl cluster recover` with one survivor of three. The faults tier has larger clusters and crashes.

use coterie_harness::{Cluster, Link, Setup, wait_until};

const LIBRARY: &str = "#!lua name=kept\nredis.register_function('seven', function() return 7 end)";

/// Runs a recovery that must fail, and returns all that it printed.
fn refused(cluster: &Cluster, options: &[&str]) -> String {
    let output = cluster.ctl(0, &[&["cluster", "recover"], options].concat());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn expect_everything(cluster: &Cluster, node: usize) {
    let mut client = cluster.client(node);
    client.expect_ok("AUTH alice secret");
    assert_eq!(client.run("GET key").text(), "after");
    assert_eq!(client.run("DBSIZE").integer(), Some(41));
    assert_eq!(client.run("FCALL seven 0").integer(), Some(7));
    assert_eq!(
        client.run("CONFIG GET failure-timeout-ms").items()[1].text(),
        "19000"
    );
    assert!(
        client
            .run("COTERIE.POLICY GET 1")
            .to_string()
            .contains("always")
    );
}

#[test]
fn one_survivor_continues_and_the_old_majority_is_fenced() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("partitions", "4"));
    cluster.set_policy("1", "durability always");
    let mut client = cluster.client(0);
    client.expect_ok("ACL SETUSER alice on >secret ~* +@all");
    client.expect_ok("CONFIG SET failure-timeout-ms 19000");
    assert_eq!(client.call(&["FUNCTION", "LOAD", LIBRARY]).text(), "kept");
    (0..40).for_each(|key| client.expect_ok(&format!("SET {key} value")));
    client.expect_ok("SET key before");
    cluster.wait_until_replicas_agree(3);

    cluster.kill(2);
    cluster.wait_until_seen_down(2);
    assert!(refused(&cluster, &["--yes"]).contains("A quorum is reachable"));
    cluster.kill(1);
    cluster.kill(0);
    cluster.restart(0);
    let told = refused(&cluster, &[]);
    assert!(
        told.contains("4 of 4 partitions may lack") && told.contains("nothing was changed"),
        "{told}"
    );
    let other_plan = cluster.client(0).run("COTERIE.NODE RECOVER 1234");
    assert!(
        other_plan.is_error("ERR The cluster has changed"),
        "{other_plan}"
    );

    cluster.operate(0, &["cluster", "recover", "--yes"]);
    cluster.client(0).expect_ok("SET key after");
    for old in [1, 2] {
        cluster.restart(old);
        wait_until("the old member refuses clients", || {
            let reply = cluster.client(old).run("SET key stale");
            reply
                .to_string()
                .contains("start it with an empty data directory")
        });
    }
    expect_everything(&cluster, 0);

    cluster.kill(1);
    cluster.kill(2);
    cluster.restart_empty(1);
    cluster.wait_until_replicas_agree(2);
    cluster.wait_until_settled(2);
    expect_everything(&cluster, 1);
}
