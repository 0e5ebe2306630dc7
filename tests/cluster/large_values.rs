//! Values of many megabytes, while other clients go on.

use std::time::{Duration, Instant};

use crate::common::{Cluster, Link, Setup};
use crate::workload::Workload;

const NODES: [usize; 3] = [0, 1, 2];

/// Nodes still hear each other while they send and receive a large value, and other clients go on.
#[test]
fn a_large_value_disturbs_nobody() {
    // The machine may be busy with other tests: a slow node isn't dead.
    let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "20000");
    let cluster = Cluster::start(setup);
    let mut workload = Workload::new(true, 7);
    for home in NODES {
        workload.add(home, cluster.door(home));
    }
    workload.wait_for_progress(&NODES, 200);
    let begins = NODES.map(|node| cluster.log(node).len());
    let value = vec![b'x'; 64_000_000];
    for (number, home) in NODES.into_iter().enumerate() {
        let key = format!("large:{number}");
        let mut client = cluster.client(home);
        let reply = client.call(&[b"SET", key.as_bytes(), &value]);
        assert!(
            reply.is_ok(),
            "{reply} from node {home}\n{}",
            cluster.logs()
        );
        for other in NODES {
            let reply = cluster.client(other).call(&["GET", &key]);
            let length = reply.bytes().map(<[u8]>::len);
            assert_eq!(length, Some(value.len()), "{key} from node {other}");
        }
        workload.wait_for_progress(&NODES, 50);
    }
    for (node, begin) in NODES.into_iter().zip(begins) {
        let log = cluster.log(node).split_off(begin);
        for trouble in ["link down", "node is down", "disconnect"] {
            assert!(!log.contains(trouble), "{}", cluster.log_tail(node));
        }
    }
    workload.finish();
}

/// A short freeze stands for a machine that takes long to copy the value. One that stays frozen is replaced all the same.
#[test]
fn a_node_may_be_slow_with_a_large_value() {
    let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "20000");
    let partitions = setup.partitions();
    let cluster = Cluster::start(setup);
    cluster.wait_until_all_lead();
    let led_by_others = || {
        let led = |node| cluster.statistic(node, "led_partitions");
        led(0).zip(led(2)).map(|(first, last)| first + last)
    };
    let (before, value) = (led_by_others(), vec![b'x'; 64_000_000]);
    let sent = Instant::now();
    let reply = cluster
        .client(0)
        .call(&[b"SET", b"large".as_slice(), &value]);
    assert!(reply.is_ok(), "{reply}");
    cluster.stop(1);
    let frozen = Instant::now();
    std::thread::sleep(Duration::from_millis(500));
    let is_kept = led_by_others() == before;
    // This test may have been held up itself, beyond the grace.
    let is_late = sent.elapsed().as_secs() >= 6 || frozen.elapsed().as_secs() >= 1;
    assert!(is_kept || is_late, "{}", cluster.logs());
    cluster.eventually(|| match led_by_others() {
        Some(led) if led == partitions => Ok(()),
        led => Err(format!("the others lead {led:?}")),
    });
}

/// An edit of a replicated string sends the whole value, but all edits of one command together send it once.
#[test]
fn many_edits_of_a_large_value_are_one() {
    let cluster = Cluster::start(Setup::new(NODES.len(), Link::Loopback));
    let mut client = cluster.client(0);
    let length = 30_000_000;
    let last = (length - 1).to_string();
    assert_eq!(
        client.call(&["SETRANGE", "k", &last, "x"]).integer(),
        Some(length)
    );
    // Sent one by one, these edits would be larger than a record can be.
    let mut edits = vec!["BITFIELD".to_owned(), "k".to_owned()];
    for number in 0..60 {
        edits.extend(["SET", "u8"].map(str::to_owned));
        edits.extend([(number * 4_000_000).to_string(), "65".to_owned()]);
    }
    let reply = client.call(&edits);
    assert_eq!(reply.items().len(), 60, "{reply}");
    assert_eq!(client.run("APPEND k yz").integer(), Some(length + 2));
    assert_eq!(client.run("GETRANGE k 500000 500001").text(), "A\0");
    let end = cluster.client(1).run("GETRANGE k -3 -1");
    assert_eq!(end.text(), "xyz");
}
