//! Write groups: consecutive requests of a pipeline that are executed under one lock.

use std::sync::Arc;

use coterie_executor::batch::Batch;
use coterie_executor::context::Context;
use coterie_executor::node::Node;
use coterie_executor::pipeline::FrontEnd;
use coterie_executor::session::Session;
use coterie_protocol::OwnedRequest;

use super::{durable_node, session};

struct Successes(usize);

impl FrontEnd for Successes {
    fn end(&mut self, _: &mut Session, out: &mut Vec<u8>) {
        self.0 += usize::from(!String::from_utf8_lossy(out).contains("OOM"));
    }
}

/// Returns the number of replies before memory ran out, and their session.
fn run(node: &Arc<Node>, lines: &[&str]) -> (usize, Session) {
    let owned = |line: &&str| OwnedRequest::new(&Vec::from_iter(line.split(' ')));
    let owned = Vec::from_iter(lines.iter().map(owned));
    let (mut session, mut successes) = (session(1), Successes(0));
    let mut requests = owned.iter().map(OwnedRequest::request);
    let (out, batch) = (&mut Vec::new(), &mut Batch::begin(node));
    Context::new(node, &mut session, out, batch).prefetch_and_run(&mut requests, &mut successes);
    (successes.0, session)
}

#[test]
fn with_always_replies_wait_for_all_that_they_have_changed_or_seen() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    for lines in [
        ["INCR a", "INCR a", "GET a"],
        ["GET a", "INCR b", "LPOP b"],
        ["GET a"; 3],
    ] {
        let (executed, session) = run(&node, &lines);
        let awaited = session.outstanding.barrier.local().synced;
        assert_eq!((executed, awaited), (3, Some(node.engine.log().appended())));
    }
    node.engine.close().unwrap();
}

#[test]
fn a_write_group_ends_after_the_request_that_exceeds_the_memory_limit() {
    let directory = tempfile::tempdir().unwrap();
    let node = durable_node(directory.path());
    let mut config = (**node.config.load()).clone();
    config.maxmemory = node.engine.store().allocated_bytes() as u64 + 1;
    node.config.store(config.into());
    assert_eq!(run(&node, &["INCR a"; 3]).0, 1);
    node.engine.close().unwrap();
}
