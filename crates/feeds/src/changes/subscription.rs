//! A consumer's end of the change feed. Nothing is read until it asks, so a slow consumer holds no memory.

use std::sync::Arc;
use std::time::Duration;

use coterie_executor::node::Node;
use coterie_replication::linearizable::consumers::CaughtUp;

use super::fetcher::{Fetcher, Update};
use super::shared::{HEARTBEAT, Member};
use super::{Batch, ChangesError, Cursor, Feed, Scope, Start, start};

/// The committed changes of a scope, in order.
pub struct Subscription {
    fetcher: Fetcher,
    /// Counts it among those that could share a reader.
    candidate: Option<Arc<()>>,
    /// Present while it does. The fetcher then has no sources.
    pub(super) member: Option<Member>,
    caught_up: Arc<CaughtUp>,
}

impl Subscription {
    /// Returns whether it reads from the stream that the subscriptions of a node share.
    #[cfg(feature = "testing")]
    pub fn is_shared(&self) -> bool {
        self.member.is_some()
    }

    /// An idle feed has a heartbeat at the given interval.
    pub async fn open(
        node: &Arc<Node>,
        scope: Scope,
        start: Start,
        heartbeat: Duration,
    ) -> Result<Subscription, ChangesError> {
        if !node.engine.keeps_changes() {
            return Err(ChangesError::Disabled);
        }
        let cursor = start
            .cursor(node, &scope.partitions(node.engine.store()))
            .await?;
        if !scope.admits(&cursor, node.engine.store()) {
            return Err(ChangesError::DamagedCursor);
        }
        let caught_up = Arc::default();
        if let Some(replication) = node.replication() {
            replication.add_consumer(&caught_up);
        }
        let may_share = !scope.is_replica && heartbeat >= HEARTBEAT;
        Ok(Subscription {
            fetcher: Fetcher::new(node.clone(), scope, &cursor, heartbeat),
            candidate: may_share.then(|| Feed::of(node).shared.candidates.clone()),
            member: None,
            caught_up,
        })
    }

    /// Returns the cursor after the last batch.
    pub fn cursor(&self) -> &Cursor {
        &self.fetcher.cursor
    }

    /// Returns the memory that its sources held after their last deliveries.
    pub fn held_bytes(&self) -> usize {
        self.fetcher.held_bytes()
    }

    /// Returns the time of the last heartbeat by the monotonic clock.
    pub fn heartbeat_at(&self) -> Option<tokio::time::Instant> {
        *self.caught_up.lock()
    }

    /// Starts again with a reset and a snapshot of each partition.
    pub fn reset(&mut self) {
        self.member = None;
        self.fetcher.close();
        self.fetcher.cursor = start::empty(&self.fetcher.node);
    }

    /// Waits for items or a heartbeat. It may be cancelled, and called again after an error.
    pub async fn next(&mut self) -> Result<Batch, ChangesError> {
        let (items, complete_at) = self.next_update().await?;
        let heartbeat_ms = complete_at.map(|at| {
            *self.caught_up.lock() = Some(at);
            let now = self.fetcher.node.now_micros();
            now.saturating_sub(at.elapsed().as_micros() as u64) / 1000
        });
        Ok(Batch {
            items,
            heartbeat_ms,
        })
    }

    async fn next_update(&mut self) -> Result<Update, ChangesError> {
        if let Some(member) = &mut self.member
            && let Some(update) = member.next(&mut self.fetcher).await
        {
            return Ok(update);
        }
        self.member = None;
        let update = self.fetcher.next().await?;
        if let Some(complete_at) = update.1
            && self.candidate.is_some()
            && !self.cursor().is_copying()
            && !self.cursor().has_marks()
            && let Some(member) = Feed::of(&self.fetcher.node)
                .shared
                .join(&self.fetcher, complete_at)
        {
            self.member = Some(member);
            self.fetcher.close();
        }
        Ok(update)
    }
}
