//! Shares the runner's progress with the other nodes of the standby.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::feeds::region_link::LinkStatus;
use coterie_executor::node::Node;
use coterie_executor::{CommandError, CommandResult, Control, Deferred, forward};
use coterie_protocol::OwnedRequest;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use super::wire::Ack;
use crate::regions::apply::session;

/// The command by which the runner reports its status.
pub const STATUS: &str = "coterie.linked";
/// The command that waits for a barrier. Only the runner answers 1.
pub const BARRIER: &str = "coterie.reached";

const REPORT_EVERY: Duration = Duration::from_millis(200);
/// Interval at which a barrier looks for a runner with a link.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// Records the progress of a link that works.
pub(super) fn note_progress(node: &Node, ack: Ack) {
    let now_ms = node.now_ms();
    node.region_link.update(|it| {
        (it.is_up, it.error, it.heard_ms) = (true, None, now_ms);
        (it.is_complete, it.copied_partitions) = (ack.is_complete, ack.copied_partitions);
        it.applied_until_ms = it.applied_until_ms.max(ack.applied_until_ms);
    });
}

/// Reports the status to all nodes, for as long as it is polled.
pub(super) async fn report(node: &Node) {
    loop {
        sleep(REPORT_EVERY).await;
        let status = serde_json::to_vec(&node.region_link.status()).unwrap_or_default();
        let request = OwnedRequest::new(&[STATUS.as_bytes(), &status]);
        let answers = forward::ask_others(node, &session(node), request.request());
        for answer in answers {
            // A node that misses a report gets the next.
            let _ = timeout(REPORT_EVERY, answer).await;
        }
    }
}

/// Handles [`STATUS`].
pub fn hear(call: &mut Control<'_, '_>) -> CommandResult {
    let reported: LinkStatus =
        serde_json::from_slice(call.request.arg(1)).map_err(CommandError::err)?;
    call.node.region_link.update(|status| {
        if status.pairing == reported.pairing {
            *status = reported;
        }
    });
    call.reply.ok();
    Ok(())
}

/// Handles [`BARRIER`].
pub fn barrier(call: &mut Control<'_, '_>) -> Result<Deferred, CommandError> {
    let node = call.node.clone();
    Ok(Box::pin(async move {
        let is_passed = node.region_link.barrier().await;
        format!(":{}\r\n", u8::from(is_passed)).into_bytes()
    }))
}

/// Waits until the standby has a complete copy with all that the primary committed before this call. That takes a round
/// trip, and compares no clocks of different nodes.
pub async fn reached(node: &Arc<Node>) {
    let request = OwnedRequest::new(&[BARRIER]);
    while !node.region_link.barrier().await {
        let mut answers = FuturesUnordered::from_iter(forward::ask_others(
            node,
            &session(node),
            request.request(),
        ));
        while let Some(answer) = answers.next().await {
            if answer.is_ok_and(|reply| reply.starts_with(b":1")) {
                return;
            }
        }
        sleep(ASK_EVERY).await;
    }
}
