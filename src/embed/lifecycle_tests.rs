//! A node that has stopped, or failed to start, releases its memory, ports and directory.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use coterie_config::Config;
use coterie_harness::{DEADLINE, free_port};
use coterie_protocol::api::Commands;
use tokio::time::timeout;

use super::{Builder, Node};

fn free_address() -> SocketAddr {
    ([127, 0, 0, 1], free_port()).into()
}

fn builder(address: SocketAddr) -> Builder {
    let mut config = Config::default();
    config.partitions = 4;
    config.log_segment_size = 1 << 20;
    config.shutdown_timeout = 0;
    Node::builder().config(config).address(address)
}

async fn stop_and_expect_freed(node: Node) {
    let shared = Arc::downgrade(&node.shared);
    let engine = Arc::downgrade(&node.shared.engine);
    let log = Arc::downgrade(node.shared.engine.log());
    let transport = Arc::downgrade(&node.shared.replication().unwrap().transport);
    node.stop().await.unwrap();
    let owners = || {
        [
            shared.strong_count(),
            engine.strong_count(),
            log.strong_count(),
            transport.strong_count(),
        ]
    };
    // A sample of the disk space may still be running on the blocking pool.
    let freed = async {
        while owners() != [0; 4] {
            tokio::task::yield_now().await;
        }
    };
    assert!(timeout(DEADLINE, freed).await.is_ok(), "{:?}", owners());
}

#[tokio::test]
async fn a_lone_node_is_freed_and_restarts_at_its_address() {
    let (directory, address) = (tempfile::tempdir().unwrap(), free_address());
    let builder = || builder(address).directory(directory.path());
    for run in 1..=2 {
        let taken = TcpListener::bind(address).unwrap();
        let error = builder().start().err().unwrap().to_string();
        assert!(error.contains(&address.to_string()), "{error}");
        drop(taken);
        let error = builder().join([free_address()]).start().err().unwrap();
        assert!(error.to_string().contains("used before"), "{error}");

        let node = builder().start().unwrap();
        assert_eq!(node.database(0).increment("runs", 1).await, Ok(run));
        stop_and_expect_freed(node).await;
    }
}

#[tokio::test]
async fn the_members_of_a_cluster_are_freed() {
    let first = free_address();
    let joining = || builder(free_address()).join([first]);
    let nodes = [builder(first), joining(), joining()].map(|it| it.ephemeral().start().unwrap());
    for node in &nodes {
        node.wait_until_ready(3, DEADLINE).await.unwrap();
    }
    for (node, count) in nodes.iter().zip(1..) {
        let database = node.database(0);
        assert_eq!(database.increment("n", 1).await, Ok(count));
        let across_partitions = ["MSETNX", "a", "1", "b", "2", "c", "3"];
        database.command(&across_partitions).await.unwrap();
    }
    for node in nodes {
        stop_and_expect_freed(node).await;
    }
}

#[tokio::test]
async fn writes_and_waits_fail_after_a_stop_even_if_nobody_waits_for_it() {
    let node = builder(free_address()).ephemeral().start().unwrap();
    let (database, shared) = (node.database(0), Arc::downgrade(&node.shared));
    let begin_stop = async {
        tokio::select! {
            biased;
            _ = node.stop() => panic!("stopped without waiting"),
            () = std::future::ready(()) => {}
        }
    };
    let blocked = timeout(DEADLINE, database.command(&["BLPOP", "jobs", "0"]));
    let (reply, ()) = tokio::join!(blocked, begin_stop);
    let error = reply.unwrap().unwrap_err().to_string();
    assert!(error.contains("stopped during the call"), "{error}");
    database.set("k", "v").await.unwrap_err();
    assert_eq!(database.get("k").await, Ok(None));
    let is_closed = shared.upgrade().unwrap().engine.log().room(0).is_err();
    assert!(is_closed);
}
