//! A node embedded in the test's own process.

use std::path::PathBuf;
use std::time::Duration;

use coterie::config::{Durability, Quorum};
use coterie::{Batch, CallError, Commands, Frame, Level, Node};
use coterie_harness::{DEADLINE, free_port};

#[tokio::test]
async fn commands_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let start = |durability| {
        let builder = Node::builder().directory(directory.path()).listen(false);
        builder.durability(durability).start().unwrap()
    };
    let node = start(Durability::Always);
    let database = node.database(3);
    database.set("k", [0, 159, 146, 150]).await.unwrap();
    assert_eq!(database.increment("n", 5).await.unwrap(), 5);
    assert!(!database.delete("nothing").await.unwrap());
    assert_eq!(node.database(0).get("k").await.unwrap(), None);
    let error = database.increment("k", 1).await.unwrap_err();
    assert!(matches!(error, CallError::Command(text) if text.contains("not an integer")));
    node.stop().await.unwrap();

    let node = start(Durability::Everysec);
    let database = node.database(3);
    assert_eq!(
        database.get("k").await.unwrap(),
        Some(vec![0, 159, 146, 150])
    );
    assert_eq!(database.increment("n", 1).await.unwrap(), 6);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_batch_has_a_reply_for_each_command() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder().directory(directory.path()).listen(false);
    let node = builder.start().unwrap();
    let database = node.database(0).reading(Level::One).writing(Level::All);
    let batch = Batch::new()
        .set("a", "1")
        .command(&["SELECT", "1"])
        .command(&["POST"])
        .increment("a", 1)
        .command(&["HGET", "a", "f"]);
    let replies = database.batch(batch).await;
    assert_eq!(replies.len(), 5);
    assert!(replies[0].is_ok());
    for refused in [1, 2, 4] {
        assert!(matches!(&replies[refused], Err(CallError::Command(_))));
    }
    assert_eq!(database.get("a").await.unwrap(), Some(b"2".to_vec()));
    assert!(database.hash_set("h", "f", "v").await.unwrap());
    assert_eq!(
        database.hash_get("h", "f").await.unwrap(),
        Some(b"v".to_vec())
    );
    assert_eq!(database.hash_get("h", "g").await.unwrap(), None);
    node.stop().await.unwrap();
}

/// Returns a field of the map that a command replies with.
async fn field(node: &Node, command: &[&str], name: &str) -> String {
    let text = |frame: &Frame| match frame {
        Frame::BlobString { data, .. } | Frame::SimpleString { data, .. } => {
            String::from_utf8_lossy(data).into_owned()
        }
        Frame::Number { data, .. } => data.to_string(),
        other => panic!("{other:?}"),
    };
    let Ok(Frame::Map { data, .. }) = node.database(0).command(command).await else {
        panic!("no map");
    };
    text(data.iter().find(|(key, _)| text(key) == name).unwrap().1)
}

#[tokio::test]
async fn an_ephemeral_node_starts_empty_and_leaves_no_files() {
    for (listens, is_stopped) in [(false, true), (false, false), (true, true), (true, false)] {
        let builder = Node::builder().address(([127, 0, 0, 1], free_port()).into());
        let node = builder.ephemeral().listen(listens).start().unwrap();
        assert_eq!(node.database(0).increment("runs", 1).await, Ok(1));
        let data = PathBuf::from(field(&node, &["CONFIG", "GET", "dir"], "dir").await);
        assert!(data.exists());
        match is_stopped {
            true => node.stop().await.unwrap(),
            false => drop(node),
        }
        assert!(!data.parent().unwrap().exists());
    }
}

#[tokio::test]
async fn a_call_inherits_no_transaction() {
    let node = Node::builder().ephemeral().listen(false).start().unwrap();
    let database = node.database(0);
    for command in [&["MULTI"][..], &["WATCH", "n"]] {
        database.command(command).await.unwrap();
        database.increment("n", 1).await.unwrap();
    }
    let batch = Batch::new()
        .command(&["MULTI"])
        .increment("n", 1)
        .command(&["EXEC"]);
    database.batch(batch).await;
    assert_eq!(database.increment("n", 0).await, Ok(3));
}

#[tokio::test]
async fn the_builder_sets_the_policy_of_a_new_cluster() {
    let builder = || {
        Node::builder()
            .ephemeral()
            .address(([127, 0, 0, 1], free_port()).into())
    };
    let error = builder().replicas(0).start().err().unwrap().to_string();
    assert!(error.starts_with("'replicas' is invalid"), "{error}");

    let builder = builder().replicas(5).read_quorum(Quorum::Count(2));
    let node = builder.write_quorum(Level::All).start().unwrap();
    for (name, value) in [
        ("replicas", "5"),
        ("read_quorum", "2"),
        ("write_quorum", "all"),
    ] {
        assert_eq!(
            field(&node, &["COTERIE.POLICY", "GET", "0"], name).await,
            value
        );
    }
    node.wait_until_ready(1, DEADLINE).await.unwrap();
    let error = node.wait_until_ready(2, Duration::ZERO).await.unwrap_err();
    assert_eq!(error.reasons, ["The cluster has 1 of 2 members."]);
}
