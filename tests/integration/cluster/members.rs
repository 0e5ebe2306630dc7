//! Who counts as a member, and whether the members say truly that they can serve.

use coterie_harness::{Cluster, Link, Setup, wait_until};

fn three() -> Cluster {
    Cluster::start(
        Setup::new(3, Link::Loopback)
            .flag("partitions", "4")
            .flag("layout", "single"),
    )
}

#[test]
fn a_copy_stays_outside_while_its_original_restarts() {
    let mut cluster = three();
    cluster.terminate(2);
    let copy = cluster.prepare_copy(2);
    cluster.restart(2);
    cluster.wait_until_settled(3);
    cluster.spawn_prepared(copy);
    for member in [0, 1] {
        cluster.wait_for_log(member, &["has run beside another"]);
    }
    cluster.terminate(2);
    wait_until("the original is missed", || {
        cluster.sees_down(0, 2) == Some(true)
    });
    cluster.client(0).expect_ok("SET later 1");
    cluster.restart(2);
    wait_until("the original serves", || {
        cluster.client(2).run("GET later").text() == "1"
    });
    let through_copy = cluster
        .try_client(copy)
        .and_then(|mut it| it.try_run("GET later"));
    assert!(!through_copy.is_ok_and(|reply| reply.text() == "1"));
}

#[test]
fn the_status_says_how_many_more_nodes_may_fail() {
    let mut cluster = three();
    let status = |cluster: &Cluster| {
        String::from_utf8(cluster.ctl(0, &["cluster", "status"]).stdout).unwrap()
    };
    wait_until("one may fail", || {
        status(&cluster).contains("the failure of 1 more")
    });
    cluster.kill(2);
    wait_until("none may fail", || {
        status(&cluster).contains("the failure of 0 more")
    });
}
