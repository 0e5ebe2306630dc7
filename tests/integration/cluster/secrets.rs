//! The cluster secret is changed while clients go on.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;

use coterie_client::{Client, Commands, Error, Options};
use coterie_harness::{Cluster, DEADLINE, Link, Setup};
use coterie_protocol::internal::Reason;

const KEYS: usize = 16;
const OLD: &str = "the old secret\nof two lines";
const NEW: &str = "the new secret";

/// Stops the writing client, also when the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Writes through a new native client, and returns whether the node accepts its secret.
fn accepts(cluster: &Cluster, node: usize, secret: &str) -> bool {
    let options = Options::new([cluster.cluster_address(node).to_string()]);
    let options = options.secret(secret).deadline(DEADLINE);
    let options = options.connect_timeout(DEADLINE).broken_after(DEADLINE);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    match runtime.block_on(Client::connect(options)) {
        Ok(client) => runtime.block_on(client.database(0).set("k", "v")).is_ok(),
        Err(Error::Refused(refusal)) if refusal.reason == Reason::Secret => false,
        Err(error) => panic!("{error}"),
    }
}

/// Waits until a node has put changed secrets in force so many times.
fn wait_for_reading(cluster: &Cluster, node: usize, times: usize) {
    cluster.eventually(
        || match cluster.log(node).matches("were reloaded").count() {
            count if count == times => Ok(()),
            count => Err(format!("node {node} has read new secrets {count} times")),
        },
    );
}

#[test]
fn the_secret_is_changed_under_a_writing_client() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, node: usize| -> PathBuf { folder.path().join(format!("{name}{node}")) };
    let mut setup = Setup::new(3, Link::Loopback).flag("partitions", "4");
    for node in 0..3 {
        fs::write(file("first", node), OLD).unwrap();
        for (name, flag) in [
            ("first", "cluster-secret-file"),
            ("second", "cluster-second-secret-file"),
        ] {
            setup = setup.node_flag(node, flag, file(name, node).to_str().unwrap());
        }
    }
    let mut cluster = Cluster::start(setup);
    assert!(!accepts(&cluster, 0, NEW));
    let (stops, mut client) = (AtomicBool::new(false), cluster.client(0));
    let errors: Vec<String> = thread::scope(|scope| {
        let stop = Stop(&stops);
        let writer = scope.spawn(|| {
            let numbers = (0..).take_while(|_| !stops.load(Relaxed));
            let replies = numbers.map(|n| client.run(&format!("SET key:{} v", n % KEYS)));
            let errors = replies.filter(|reply| !reply.is_ok());
            errors.map(|error| error.to_string()).collect()
        });
        (0..3).for_each(|node| fs::write(file("second", node), NEW).unwrap());
        (0..3).for_each(|node| wait_for_reading(&cluster, node, 1));
        assert!(accepts(&cluster, 0, OLD) && accepts(&cluster, 0, NEW));
        for node in 0..3 {
            fs::write(file("first", node), NEW).unwrap();
            cluster.wait_for_log(node, &["could not be reloaded", "the same secret"]);
            assert!(accepts(&cluster, node, OLD));
            fs::write(file("second", node), OLD).unwrap();
            wait_for_reading(&cluster, node, 2);
        }
        (0..3).for_each(|node| fs::remove_file(file("second", node)).unwrap());
        (0..3).for_each(|node| wait_for_reading(&cluster, node, 3));
        drop(stop);
        writer.join().expect("no panic")
    });
    fs::write(file("first", 0), "").unwrap();
    cluster.wait_for_log(0, &["could not be reloaded", "is empty"]);
    fs::write(file("first", 0), "x".repeat(1 << 20)).unwrap();
    cluster.wait_for_log(
        0,
        &["could not be reloaded", "not a regular file of at most"],
    );
    let refused = cluster
        .client(0)
        .run("CONFIG SET cluster-second-secret-file other");
    assert!(refused.is_error("ERR CONFIG SET failed"), "{refused}");
    for node in 0..3 {
        assert!(accepts(&cluster, node, NEW));
        assert!(!accepts(&cluster, node, OLD) && !accepts(&cluster, node, ""));
        let log = cluster.log(node);
        for words in ["forged", "the old secret", NEW] {
            assert!(!log.contains(words), "{log}");
        }
    }
    // New links are made with the new secret.
    cluster.kill(2);
    cluster.restart(2);
    cluster.wait_until_settled(3);
    assert!(errors.is_empty(), "{errors:?}");
}
