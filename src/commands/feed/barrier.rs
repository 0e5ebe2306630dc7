//! Waits until the Redis replicas of this node have all writes that were acknowledged so far, by any node.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

use super::leaders;
use crate::commands::CommandError;
use crate::node::Node;
use crate::node::feed::{Feed, Wish};
use crate::node::pause::PauseMode;

/// Pause before leaders are asked again that could not vouch for their partitions.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Waits before a stop until the replicas have all writes, for at most `shutdown-timeout`.
pub async fn wait_before_stop(node: &Arc<Node>) {
    let wanted = node.feeds.followers().len();
    if wanted == 0 || node.failure().is_some() {
        return;
    }
    // A member of a cluster must not hold up the writes of other nodes' clients.
    if node.others().is_none() {
        node.pause.start(u64::MAX, PauseMode::Writes, node.now_ms());
    }
    let limit = Duration::from_secs(node.config.load().shutdown_timeout.into());
    let have = wait(node, wanted, Some(Instant::now() + limit)).await;
    if !have.is_ok_and(|have| have >= wanted) {
        tracing::warn!("a replica has not confirmed the last writes within shutdown-timeout");
    }
}

/// Waits until enough replicas have all writes so far, or until a deadline. Returns how many have them.
pub async fn wait(
    node: &Arc<Node>,
    wanted: usize,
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

/// Keeps in `have` how many replicas have the writes, until they are enough.
async fn count(node: &Arc<Node>, wanted: usize, have: &mut usize) -> Result<(), CommandError> {
    let mut changed = node.feeds.acknowledged.subscribe();
    // The number of a feed, and the offset in it that replicas have to reach.
    let mut goal: Option<(u64, u64)> = None;
    loop {
        *have = 0;
        if let Some(feed) = node.feeds.current() {
            if goal.is_none_or(|(number, _)| number != feed.number) {
                goal = end_of(node, &feed).await?.map(|end| (feed.number, end));
            }
            if let Some((_, end)) = goal {
                let replicas = feed.replicas();
                *have = (replicas.iter().filter(|it| it.offset() >= Some(end))).count();
            } else if wanted > 0 {
                sleep(RETRY_PAUSE).await;
                continue;
            }
        }
        if *have >= wanted || changed.changed().await.is_err() {
            return Ok(());
        }
    }
}

/// Returns an offset before which the stream has all writes so far; `None` if that can't be told now.
async fn end_of(node: &Arc<Node>, feed: &Feed) -> Result<Option<u64>, CommandError> {
    match leaders::vouch(node, feed.number).await {
        Ok(0) => {}
        Ok(unheard) => {
            return Err(CommandError::err(format!(
                "A node with {unheard} partitions is away, and may be the only one with writes to databases that stay available. Start it, or remove it from the cluster"
            )));
        }
        Err(error) => {
            tracing::debug!(%error, "the leaders don't vouch for the stream");
            return Ok(None);
        }
    }
    let (answer, answered) = oneshot::channel();
    // A feed that ends drops its wishes.
    let _ = feed.wishes.send(Wish::Acknowledgements(answer)).await;
    Ok(answered.await.ok())
}
