//! Reboots all machines in turn under load.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use coterie_harness::visible::{self, Snapshot};
use coterie_harness::{Cluster, Connection, Link, Setup, pages, repository};

/// Returns the arguments of the guide's command that tells when to go on, without its address.
fn check_of_the_guide() -> Vec<String> {
    let page = pages::text(&repository().join("docs/guides/operations.md"));
    let line = pages::blocks(page.split_once("## Reboot machines").unwrap().1, "sh").remove(0);
    let words = line.split(' ').skip(1).take_while(|it| *it != "--address");
    words.map(str::to_owned).collect()
}

/// Counts on until told to stop. Each increment must succeed and be applied once.
fn count_on(mut client: Connection, mut count: i64, is_over: &AtomicBool) -> i64 {
    client.expect_ok("SELECT 1");
    while !is_over.load(Relaxed) {
        count += 1;
        let reply = client.run("INCR load");
        assert_eq!(reply.integer(), Some(count), "{reply}");
    }
    count
}

#[test]
fn all_machines_reboot_in_turn_under_load() {
    let mut cluster = Cluster::start(Setup::new(3, Link::Loopback).flag("durability", "everysec"));
    visible::fill(&mut cluster.client(0));
    let (before, check) = (Snapshot::take(&mut cluster.client(0)), check_of_the_guide());
    let (check, mut count) = (Vec::from_iter(check.iter().map(String::as_str)), 0);
    for node in 0..3 {
        let (client, is_over) = (
            cluster.client((node + 1) % 3),
            Arc::new(AtomicBool::new(false)),
        );
        let load = thread::spawn({
            let is_over = is_over.clone();
            move || count_on(client, count, &is_over)
        });
        cluster.terminate(node);
        cluster.reboot(node);
        cluster.restart(node);
        cluster.eventually(|| {
            let output = cluster.ctl(node, &check);
            output
                .status
                .success()
                .then_some(())
                .ok_or(format!("{output:?}"))
        });
        before.assert_seen_by(&mut cluster.client(node));
        is_over.store(true, Relaxed);
        count = load.join().unwrap();
    }
    assert!(count > 0);
    cluster.wait_until_replicas_agree(3);
}
