//! Values of many megabytes, while other clients go on.

use std::time::Duration;

use crate::common::{Cluster, Link, Setup};
use crate::spared::{HELD_UP, despite_pauses, expect_spared};
use crate::workload::Workload;

const NODES: [usize; 3] = [0, 1, 2];
/// Longer than any time limit without grace.
const PAUSE: Duration = Duration::from_millis(750);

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

/// Starts nodes, and stores a large value through the first one.
fn with_large_value(setup: Setup) -> Result<Cluster, String> {
    let cluster = Cluster::start(setup);
    cluster.wait_until_all_lead();
    let value = vec![b'x'; 64_000_000];
    let reply = (cluster.client(0)).call(&[b"SET", b"large".as_slice(), &value]);
    match reply.is_ok() {
        true => Ok(cluster),
        false => Err(reply.to_string()),
    }
}

/// A short freeze stands for a machine that takes long to copy the value. One that stays frozen is replaced all the same.
#[test]
fn a_node_may_be_slow_with_a_large_value() {
    let trial = || {
        let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "20000");
        let partitions = setup.partitions();
        let cluster = with_large_value(setup)?;
        let led_by_others = || {
            let led = |node| cluster.statistic(node, "led_partitions");
            led(0).zip(led(2)).map(|(first, last)| first + last)
        };
        cluster.stop(1);
        std::thread::sleep(PAUSE);
        // Single partitions may still be on their way to the node that is to lead them.
        if led_by_others().is_none_or(|led| led >= partitions - 2) {
            return Err(format!("{HELD_UP}: it has lost its partitions"));
        }
        cluster.eventually(|| match led_by_others() {
            Some(led) if led == partitions => Ok(()),
            led => Err(format!("the others lead {led:?}")),
        });
        Ok(())
    };
    expect_spared("a slow node", || Vec::from_iter(trial().err()));
}

/// The leader gets no lease meanwhile.
#[test]
fn a_read_waits_for_replicas_that_are_slow_with_a_large_value() {
    let trial = || {
        let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "400");
        let cluster = with_large_value(setup.flag("partitions", "1"))?;
        let leads = |node: &usize| cluster.statistic(*node, "led_partitions") == Some(1);
        let (leaders, others): (Vec<_>, Vec<_>) = NODES.into_iter().partition(leads);
        let leader = leaders.first().ok_or(format!("{HELD_UP}: nobody leads"))?;
        let mut reader = cluster.client(*leader);
        others.iter().for_each(|node| cluster.stop(*node));
        // Longer than a lease.
        std::thread::sleep(Duration::from_millis(100));
        reader.send(b"EXISTS large\r\n").unwrap();
        std::thread::sleep(PAUSE);
        others.iter().for_each(|node| cluster.cont(*node));
        let reply = reader.read();
        match reply.integer() {
            Some(1) => Ok(()),
            _ => Err(reply.to_string()),
        }
    };
    expect_spared("slow replicas", || Vec::from_iter(trial().err()));
}

/// An edit of a replicated string sends the whole value, but all edits of one command together send it once.
#[test]
fn many_edits_of_a_large_value_are_one() {
    despite_pauses(|| {
        let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "20000");
        let cluster = Cluster::start(setup);
        cluster.wait_until_all_lead();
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
    });
}

/// The replies to one pipeline are together larger than what may wait for another node.
#[test]
fn a_pipeline_of_large_reads_keeps_the_link() {
    despite_pauses(|| {
        let setup = Setup::new(NODES.len(), Link::Loopback).flag("write-timeout-ms", "20000");
        let cluster = Cluster::start(setup);
        cluster.wait_until_all_lead();
        let (value, count) = (vec![b'x'; 1_000_000], 200);
        let reply = (cluster.client(0)).call(&[b"SET", b"large".as_slice(), &value]);
        assert!(reply.is_ok(), "{reply}");
        // At least one of two nodes does not lead the key.
        for home in [0, 1] {
            let mut client = cluster.client(home);
            client.send(&b"GET large\r\n".repeat(count)).unwrap();
            for _ in 0..count {
                let reply = client.read();
                assert!(reply.bytes() == Some(&value[..]), "{reply}");
            }
        }
        for node in NODES {
            let has_closed = cluster.log(node).contains("disconnecting a dialler");
            assert!(!has_closed, "{}", cluster.log_tail(node));
        }
    });
}
