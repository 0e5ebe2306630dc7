//! Waits until the Redis replicas of this node have all writes that were acknowledged so far, by any node.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::CommandError;
use coterie_executor::clients::pause::PauseMode;
use coterie_executor::feeds::outbound::{Module, Replica, ReplicationStream};
use coterie_executor::node::Node;
use tokio::time::{Instant, sleep, timeout_at};

use super::leaders;

/// Pause before leaders are asked again that could not vouch for their partitions.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The replicas that are waited for.
#[derive(Clone, Copy)]
enum Wanted {
    /// This many, with proof that they have all writes.
    AtLeast(usize),
    /// Those that are still there, with all writes that a stopping node can get for them.
    Attached,
}

/// Waits before a stop until the replicas have all writes, for at most `shutdown-timeout`.
pub async fn wait_before_stop(node: &Arc<Node>) {
    let before = acknowledging(node.feeds.current().as_deref()).len();
    if before == 0 || node.failure().is_some() {
        return;
    }
    // A member of a cluster must not hold up the writes of other nodes' clients.
    if node.others().is_none() {
        node.pause.start(u64::MAX, PauseMode::Writes, node.now_ms());
    }
    let limit = Duration::from_secs(node.config.load().shutdown_timeout.into());
    let have = wait_for(node, Wanted::Attached, Some(Instant::now() + limit)).await;
    if !have.is_ok_and(|have| have >= before) {
        tracing::warn!(
            "a replica disconnected, or did not acknowledge the last writes within shutdown-timeout"
        );
    }
}

/// Waits until enough replicas have all writes so far, or until a deadline. Returns how many have them.
pub async fn wait(
    node: &Arc<Node>,
    wanted: usize,
    deadline: Option<Instant>,
) -> Result<usize, CommandError> {
    wait_for(node, Wanted::AtLeast(wanted), deadline).await
}

async fn wait_for(
    node: &Arc<Node>,
    wanted: Wanted,
    deadline: Option<Instant>,
) -> Result<usize, CommandError> {
    let mut have = 0;
    let waiting = count(node, wanted, &mut have);
    match deadline {
        Some(deadline) => timeout_at(deadline, waiting).await.unwrap_or(Ok(()))?,
        None => waiting.await?,
    }
    Ok(have)
}

/// Returns the replicas of a replication stream that acknowledge their offsets, and can store all keys.
fn acknowledging(feed: Option<&ReplicationStream>) -> Vec<Arc<Replica>> {
    let mut replicas = feed.map(ReplicationStream::replicas).unwrap_or_default();
    let lacks_keys = |replica: &Replica| {
        feed.is_some_and(|it| {
            it.missing_modules(replica)
                .into_iter()
                .any(Module::has_types)
        })
    };
    replicas.retain(|replica| replica.acknowledges && !lacks_keys(replica));
    replicas
}

/// Keeps in `have` how many replicas have the writes, until they are enough.
async fn count(node: &Arc<Node>, wanted: Wanted, have: &mut usize) -> Result<(), CommandError> {
    let mut changed = node.feeds.acknowledged.subscribe();
    // The number of a replication stream, and the offset in it that replicas have to reach.
    let mut goal: Option<(u64, u64)> = None;
    loop {
        *have = 0;
        let feed = node.feeds.current();
        if let Some(feed) = &feed
            && goal.is_none_or(|(number, _)| number != feed.number)
        {
            goal = (end_of(node, feed, wanted).await?).map(|end| (feed.number, end));
        }
        let mut reached = acknowledging(feed.as_deref());
        reached.retain(|it| goal.is_some_and(|(_, end)| it.has_reached(end)));
        // The acknowledgement that reaches the goal may have shown that a module is missing.
        let replicas = acknowledging(feed.as_deref());
        reached.retain(|it| replicas.iter().any(|other| Arc::ptr_eq(it, other)));
        *have = reached.len();
        let enough = match wanted {
            Wanted::AtLeast(number) => number,
            Wanted::Attached => replicas.len(),
        };
        if *have >= enough {
            return Ok(());
        }
        if feed.is_some() && goal.is_none() {
            sleep(RETRY_PAUSE).await;
        } else if changed.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// Returns an offset before which the stream has all writes so far; `None` if that can't be told now.
async fn end_of(
    node: &Arc<Node>,
    feed: &ReplicationStream,
    wanted: Wanted,
) -> Result<Option<u64>, CommandError> {
    match leaders::vouch(node, feed.number).await {
        Ok(0) => {}
        // The writes of the nodes that are there are still worth handing over.
        Ok(_) if matches!(wanted, Wanted::Attached) => {}
        Ok(unheard) => {
            return Err(CommandError::err(format!(
                "A node that holds {unheard} partitions is unreachable, and may have writes to eventually \
                 consistent databases that no other node has. Start it, or remove it from the cluster"
            )));
        }
        Err(error) => {
            tracing::debug!(%error, "the partition leaders did not confirm that the replication stream is complete");
            return Ok(None);
        }
    }
    Ok(feed.catch_up().await)
}
