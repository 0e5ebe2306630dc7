//! Executes one request to completion, waiting where necessary.

use std::sync::Arc;

use coterie_protocol::{OwnedRequest, Request};

use super::conclude::conclude;
use super::delay::Delay;
use super::execute::{Batch, Outcome, execute};
use super::record::Pending;
use super::session::Session;
use crate::node::Node;

/// Tries to execute a request as a batch of its own.
pub(crate) fn execute_alone(
    node: &Arc<Node>,
    session: &mut Session,
    request: Request<'_>,
    out: &mut Vec<u8>,
) -> Outcome {
    let mut batch = Batch::begin(node);
    let outcome = execute(node, session, request, out, &mut batch);
    batch.tally.flush(&node.statistics);
    outcome
}

/// Repeats an attempt until the request is executed, and waits for the delays in between.
pub async fn retry<T>(
    node: &Node,
    session: &mut Session,
    mut attempt: impl FnMut(&mut Session, &mut Batch) -> Result<T, Delay>,
) -> T {
    loop {
        let mut batch = Batch::begin(node);
        let tried = attempt(session, &mut batch);
        batch.tally.flush(&node.statistics);
        // Ends the use of the epoch's routes, which must not last as long as the delay.
        drop(batch);
        match tried {
            Ok(done) => return done,
            Err(delay) => delay.over(node).await,
        }
    }
}

/// Executes a request once that is possible, appending its reply to `out`. Returns the reply instead if it is deferred.
pub async fn execute_once_ready(
    node: &Arc<Node>,
    session: &mut Session,
    request: &OwnedRequest,
    out: &mut Vec<u8>,
) -> Option<Pending> {
    loop {
        match execute_alone(node, session, request.request(), out) {
            Outcome::Replied => return None,
            Outcome::Deferred(pending) => return Some(pending),
            Outcome::Later(delay) => delay.over(node).await,
        }
    }
}

/// Waits for a deferred reply, and appends it.
pub async fn append_reply(pending: Pending, node: &Node, session: &mut Session, out: &mut Vec<u8>) {
    // The reply may take arbitrarily long. The replicas of partitions may change meanwhile.
    session.outstanding.release();
    out.extend_from_slice(&pending.wait(node).await);
}

/// Executes a request for a caller without a connection. Returns the encoded reply once it may be sent.
pub async fn perform(node: &Arc<Node>, session: &mut Session, request: &OwnedRequest) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(pending) = execute_once_ready(node, session, request, &mut out).await {
        append_reply(pending, node, session, &mut out).await;
    }
    let outstanding = std::mem::take(&mut session.outstanding);
    if !outstanding.is_empty() {
        conclude(outstanding, node, &session.origin, &mut out).await;
    }
    out
}
