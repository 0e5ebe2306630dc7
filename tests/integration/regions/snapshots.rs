//! A primary that goes back to a snapshot of its disk leaves its newer standby alone.

use coterie_harness::Cluster;

use super::{caught_up, client, follow, side, wait_for_error};

#[test]
fn a_standby_keeps_the_writes_that_a_snapshot_lacks() {
    for (nodes, reboots) in [(1, false), (1, true), (3, true)] {
        let (mut primary, standby) = (side(nodes), side(1));
        let restart = |primary: &mut Cluster| {
            (0..nodes).for_each(|node| primary.restart(node));
            (0..nodes).for_each(|node| primary.wait_until_healthy(node));
        };
        follow(&standby, &primary);
        (0..nodes).for_each(|node| primary.terminate(node));
        let snapshots = Vec::from_iter((0..nodes).map(|node| primary.snapshot_disk(node)));
        restart(&mut primary);
        client(&primary).expect_ok("SET newer 1");
        caught_up(&primary);
        for (node, put_back) in snapshots.into_iter().enumerate() {
            primary.kill(node);
            put_back();
            primary.hide_copy_on_disk(node);
            if reboots {
                primary.reboot(node);
            }
        }
        restart(&mut primary);
        wait_for_error(&standby, "delete the file RESTORED");
        (0..nodes).for_each(|node| primary.kill(node));
        standby.operate(0, &["region", "promote"]);
        assert_eq!(client(&standby).run("GET newer").text(), "1");
    }
}
