//! The work on partitions and settings that goes with a change of roles. Any node may do it, also twice.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::encode;
use coterie_executor::feeds::region::{Fork, Region, Role};
use coterie_executor::node::Node;
use tokio::time::{Instant, sleep, timeout};

use super::message::Sender;
use super::storage::{change_log_size, current, latest};
use super::upkeep::POLL_EVERY;
use super::{ControlError, Refusal, Step, change, run};
use crate::redis_replication::inbound::trouble::shown;
use crate::regions::apply::{self, ApplyError};
use crate::regions::link;

/// Time that a standby is given to catch up.
const REACHED_WITHIN: Duration = Duration::from_secs(10);
/// A promotion waits one part in this many longer than `region-max-lag-ms`, since clocks run at different rates.
const LEASE_MARGIN_FRACTION: u32 = 10;

/// Checks that this side can be linked.
pub(super) fn check_fit(node: &Node) -> Result<(), Refusal> {
    match node.inbound.is_on() {
        true => Err(Refusal::FollowsRedis),
        false => Ok(()),
    }
}

/// Turns the change log on, on all nodes.
pub(super) async fn keep_changes(node: &Arc<Node>) -> Result<(), ControlError> {
    let bytes = change_log_size(&node.config.load()).to_string();
    run(
        node,
        &[b"CONFIG", b"SET", b"change-log-size", bytes.as_bytes()],
    )
    .await
}

/// Waits until this standby has all that its primary committed before the call.
pub async fn catch_up(node: &Arc<Node>) -> Result<(), ControlError> {
    let reached = timeout(REACHED_WITHIN, link::reached(node)).await;
    Ok(reached.map_err(|_| Refusal::Behind)?)
}

/// Records the other side's state, and acts on it.
pub(super) async fn hear(node: &Arc<Node>, other: &Sender) -> Result<(), ControlError> {
    let (before, step) = (current(node), Step::Hear(other.report.clone()));
    let next = before.after(&step)?;
    node.region.update_contact(|contact| {
        contact.heard_ms = node.now_ms();
        contact.peer_error = shown(other.error.as_bytes());
        if let Some(until_ms) = other
            .report
            .applied_until_ms
            .filter(|_| next.is_followed_by(&other.report))
        {
            contact.applied_until_ms = contact.applied_until_ms.max(until_ms);
            contact.complete_ms = contact.heard_ms;
        }
    });
    if next != *before && change(node, step).await?.role != before.role {
        settle(node).await?;
    }
    Ok(())
}

/// Finishes the change of roles that is under way, if there is one.
pub(super) async fn settle(node: &Arc<Node>) -> Result<(), ControlError> {
    loop {
        let region = current(node);
        let epoch = region.epoch;
        let step = match region.role {
            Role::Promoting => stop(node, &region)
                .await
                .map(|fork| Step::Stopped { epoch, fork }),
            Role::Opening => apply::open(node, epoch)
                .await
                .map(|()| Step::Opened { epoch }),
            Role::Fenced => match apply::seal(node, epoch).await {
                Ok(()) => return Ok(()),
                Err(error) => Err(error),
            },
            Role::Primary | Role::Sealed | Role::Standby => return Ok(()),
        };
        match step {
            Ok(step) => drop(change(node, step).await?),
            Err(error) => {
                // Otherwise another node was faster.
                if latest(node).await?.epoch == epoch {
                    return Err(error.into());
                }
            }
        }
    }
}

/// Stops applying changes (S4). Returns how far they were applied, unless the copy is incomplete.
async fn stop(node: &Arc<Node>, promoting: &Region) -> Result<Option<Fork>, ApplyError> {
    let applied_until_ms = apply::progress(node).await?.applied_until_ms;
    let (applied, origin) = match apply::fence(node, promoting.epoch).await {
        Err(ApplyError::Incomplete) => return Ok(None),
        fenced => fenced?,
    };
    // A side that ends the link does not replace the other.
    if !promoting.is_planned && promoting.link.is_some() {
        wait_out_lag_limit(node).await;
    }
    Ok(Some(Fork {
        applied: encode(&applied),
        origin: encode(&origin),
        applied_until_ms,
        promoted_ms: node.now_ms(),
        ..Fork::default()
    }))
}

/// Waits until `region-max-lag-ms` has stopped a primary that is cut off. That limit is a lease, which this side has last
/// renewed before it stopped applying changes.
async fn wait_out_lag_limit(node: &Node) {
    let began = Instant::now();
    loop {
        // An operator who knows that the primary is gone may lower it meanwhile.
        let limit = Duration::from_millis(node.config.load().region_max_lag_ms.into());
        let Some(left) = (limit + limit / LEASE_MARGIN_FRACTION)
            .checked_sub(began.elapsed())
            .filter(|it| !it.is_zero())
        else {
            return;
        };
        sleep(left.min(POLL_EVERY)).await;
    }
}
