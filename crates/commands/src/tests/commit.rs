//! Replies and messages of a single node wait for its disk.

use std::sync::Arc;

use coterie_executor::batch::Batch;
use coterie_executor::messaging::messages::deliver;
use coterie_executor::node::Node;
use coterie_executor::pipeline::attempt::attempt;
use coterie_executor::reply::Replies;
use coterie_executor::session::Session;
use coterie_executor::{Pipeline, begin, execute_one};
use coterie_protocol::OwnedRequest;

use super::{durable_node, session};

#[tokio::test]
async fn with_always_a_message_follows_the_sync_of_its_write() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    tokio::spawn(deliver(node.clone()));
    let run = |session: &mut Session, words: &[&str]| {
        let (request, batch) = (OwnedRequest::new(words), &mut Batch::begin(&node));
        attempt(&node, session, request.request(), &mut Vec::new(), batch);
    };
    let (mut writer, mut listener) = (session(1), session(2));
    run(&mut listener, &["SUBSCRIBE", "news"]);
    let outbox = &listener.origin.client.outbox;
    for is_transaction in [false, true].repeat(5) {
        outbox.take_all();
        let all: [&[&str]; 4] = [
            &["MULTI"],
            &["SET", "k", "v"],
            &["PUBLISH", "news", "x"],
            &["EXEC"],
        ];
        for words in if is_transaction { &all[..] } else { &all[1..3] } {
            run(&mut writer, words);
        }
        std::future::poll_fn(|context| outbox.poll_busy(context)).await;
        assert!(node.engine.log().durable() >= writer.last_write.unwrap());
    }
    node.engine.close().unwrap();
}

#[tokio::test]
async fn with_always_a_write_waits_for_its_sync_and_later_reads_for_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    let (mut session, mut replies) = (session(1), Replies::default());
    for value in ["long", "v"] {
        let set = OwnedRequest::new(&["SET", "k", value]);
        execute_one(&node, &mut session, &set).await;
        assert!(node.engine.log().durable() >= session.last_write.unwrap());
        let get = Pipeline::new(vec![OwnedRequest::new(&["GET", "k"])]);
        assert!(begin(&node, &mut session, get, &mut replies).is_none());
    }
    assert_eq!(replies.into_bytes(), b"$1\r\nv\r\n");
    node.engine.close().unwrap();
}

fn run(node: &Arc<Node>, session: &mut Session, arguments: &[&str]) -> Vec<u8> {
    let request = OwnedRequest::new(arguments);
    let mut out = Vec::new();
    let mut batch = Batch::begin(node);
    attempt(node, session, request.request(), &mut out, &mut batch);
    out
}

/// A reader of data that is not durable yet waits for it like the writer.
#[test]
fn with_always_a_read_waits_for_the_writes_it_saw() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    let (mut writer, mut reader) = (session(1), session(2));
    assert_eq!(run(&node, &mut writer, &["SET", "k", "v"]), b"+OK\r\n");
    assert_eq!(run(&node, &mut reader, &["GET", "k"]), b"$1\r\nv\r\n");
    let waits_for = |session: &Session| session.outstanding.barrier.local().synced;
    assert!(waits_for(&writer).is_some() && waits_for(&reader) >= waits_for(&writer));
    let mut loser = session(3);
    assert_eq!(run(&node, &mut loser, &["SETNX", "k", "w"]), b":0\r\n");
    assert!(waits_for(&loser) >= waits_for(&writer));
    node.engine.close().unwrap();
}
