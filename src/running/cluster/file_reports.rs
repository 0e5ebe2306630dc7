//! Keeps the cluster informed of what this member's files, flags and environment say.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_commands::config::edits;
use coterie_executor::node::Node;
use tokio::time::{Instant, sleep};

use super::upkeep::Upkeep;

/// First and longest pause between attempts.
const PAUSE: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Time after which a node that can't report its edits becomes ready all the same: it may have no majority.
const READY_WITHIN: Duration = Duration::from_secs(10);

/// Reports at the start, and whenever the files, the members, their states or the metadata have changed.
pub(super) async fn keep_reported(upkeep: Upkeep) {
    let (node, mut topologies) = (upkeep.cluster.node(), upkeep.topology.watch());
    // An operator who waits for readiness must find the edits in force, and its next command must be the later change.
    let is_awaited = edits::is_edited(&node);
    node.file_reports()
        .delays_readiness
        .store(is_awaited, Relaxed);
    node.agreed.reached(1).await;
    let mut states = upkeep.membership.watch();
    loop {
        let (known, revision) = (upkeep.topology.current(), node.agreed.in_force().revision);
        report(&node).await;
        node.file_reports().delays_readiness.store(false, Relaxed);
        let members = topologies.wait_for(|it| it.members.keys().ne(known.members.keys()));
        tokio::select! {
            () = node.file_reports().due.notified() => {}
            () = node.agreed.reached(revision + 1) => {}
            Ok(()) = states.changed() => {}
            changed = members => if changed.is_err() {
                return;
            },
        }
    }
}

/// Repeats a report until it is made.
async fn report(node: &Node) {
    let (mut pause, mut warn_at) = (PAUSE, Some(Instant::now() + READY_WITHIN));
    loop {
        if let Err(error) = edits::report(node).await {
            if warn_at.take_if(|it| *it < Instant::now()).is_some() {
                node.file_reports().delays_readiness.store(false, Relaxed);
                let reason = String::from_utf8_lossy(&error.to_line()).into_owned();
                tracing::warn!(
                    reason,
                    "edits of this node's configuration can't take effect in the cluster yet"
                );
            }
        } else {
            return;
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}
