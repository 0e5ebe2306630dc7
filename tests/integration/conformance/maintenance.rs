//! The derived state of module values, for which the graph of a vector set stands.

use coterie_harness::{Cluster, Connection, wait_until};

use super::large::run;
use crate::backup::tool::server;
use crate::regions;

fn fill(client: &mut Connection) {
    for it in 0..600 {
        run(
            client,
            &format!(
                "VADD v VALUES 3 {} {} 1 {it:0100} M 4 EF 8",
                it % 31,
                it / 31
            ),
        );
    }
}

/// `VINFO` shows the layers that a large set has so far, and links nothing.
#[track_caller]
fn assert_linked(client: &mut Connection, key: &str) {
    wait_until("nothing is pending", || {
        client.info("maintenance_pending_keys") == 0
    });
    let info = client.run(&format!("VINFO {key}")).items();
    let level = info.chunks(2).find(|it| it[0].text() == "max-level");
    assert!(level.unwrap()[1].integer() > Some(0));
}

#[test]
fn a_graph_is_built_after_copies_swaps_and_recovery() {
    let mut server = server();
    let client = &mut server.connect();
    fill(client);
    assert_linked(client, "v");
    run(client, "SAVE|MULTI|COPY v w|RENAME w x|SWAPDB 0 1|EXEC");
    for _ in 0..2 {
        let client = &mut server.connect();
        client.expect_ok("SELECT 1");
        assert_linked(client, "v");
        assert_linked(client, "x");
        server.kill();
        server.restart();
    }
}

#[test]
fn each_replica_has_a_graph() {
    let mut cluster = Cluster::start(regions::setup(3));
    fill(&mut cluster.client(0));
    cluster.kill(2);
    cluster.restart_empty(2);
    cluster.wait_until_settled(3);
    cluster.wait_until_replicas_agree(3);
    for node in 0..3 {
        let client = &mut cluster.client(node);
        client.expect_ok("COTERIE.CONSISTENCY READ one");
        assert_linked(client, "v");
    }
}
