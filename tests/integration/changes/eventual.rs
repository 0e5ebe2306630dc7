//! A watch of an eventually consistent database, through switches of its mode and a failover.

use coterie_harness::{Cluster, Link, Setup};
use coterie_protocol::watch::EventType;

use super::{Watcher, run_all, summary};

#[test]
fn a_watch_converges_without_a_reset() {
    let setup = Setup::new(3, Link::Loopback)
        .flag("partitions", "4")
        .flag("anti-entropy-interval", "1");
    let mut cluster = Cluster::start(setup);
    run_all(&mut cluster.client(0), "CONFIG SET change-log-size 64mb");
    let mut watcher = Watcher::new("");
    watcher.catch_up(&mut cluster.client(1));
    let mut follows = |cluster: &Cluster, commands: &str, last: &str| {
        let (client, mut events) = (&mut cluster.client(2), Vec::new());
        cluster.eventually(|| match client.run("MGET a b c d") {
            reply if reply.is_error("") => Err(reply.to_string()),
            _ => Ok(()),
        });
        run_all(client, commands);
        cluster.eventually(|| {
            events.extend(watcher.catch_up(client));
            watcher.compare(client, "*")?;
            summary(&events)
                .contains(last)
                .then_some(())
                .ok_or_else(|| summary(&events))
        });
        assert!(
            events.iter().all(|it| it.kind() != EventType::Reset),
            "{commands}"
        );
    };
    run_all(&mut cluster.client(1), "SET a 1; RPUSH list x");
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let all_types = "INCR a; RPUSH list y; HINCRBY b f 2; ZADD c 1 m; SADD d m; XADD s * f v; PFADD h m; SET e v PX 50";
    follows(&cluster, all_types, "expired e");
    run_all(&mut cluster.client(1), "DEL c; LPOP list");
    cluster.kill(0);
    // Here, an increment that is forwarded to a dead node has an unknown outcome, and is not repeated.
    cluster.wait_until_seen_down(0);
    follows(&cluster, "INCRBY a 2", "del c");
    cluster.restart(0);
    cluster.wait_until_replicas_agree(3);
    follows(&cluster, "FLUSHDB; SET b 1", "set b");
    // A read repair that is not delivered before the switch would cause a reset.
    cluster.wait_until_replicas_agree(3);
    follows(&cluster, "PING", "");
    cluster.set_policy("0", "consistency strict");
    cluster.wait_for_eventual_mode(false);
    follows(&cluster, "APPEND b 2", "b");
}

#[test]
fn a_watch_resumes_at_a_node_that_was_fully_resynchronized() {
    let setup = Setup::new(3, Link::Loopback).sharded();
    let mut cluster = Cluster::start(setup.flag("partitions", "4"));
    run_all(&mut cluster.client(0), "CONFIG SET change-log-size 64mb");
    cluster.set_policy("0", "consistency available");
    cluster.wait_for_eventual_mode(true);
    let mut watcher = Watcher::new("");
    watcher.catch_up(&mut cluster.client(0));
    run_all(&mut cluster.client(0), "SET a 1");
    cluster.wait_until_replicas_agree(3);

    // Nobody trusts the log of a node that starts from a copy.
    cluster.terminate(2);
    cluster.snapshot_disk(2)();
    cluster.restart(2);
    cluster.wait_until_all_lead();
    let sent = [0, 1].map(|node| cluster.statistic(node, "resync_full"));
    assert_ne!(sent, [Some(0); 2]);

    let client = &mut cluster.client(0);
    cluster.eventually(|| {
        let events = watcher.catch_up(client);
        assert!(events.iter().all(|it| it.kind() != EventType::Reset));
        watcher.compare(client, "*")
    });
}
