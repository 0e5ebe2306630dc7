//! Keeps a source open at each leader of a subscription's partitions, and merges their deliveries.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use coterie_cluster::topology::BoxFuture;
use coterie_executor::forward::leaders::{Host, by_leader};
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use tokio::time::{Instant, timeout_at};

use super::backfill::Backfill;
use super::client::{Fetched, RETRIED_FOR, SourceHandle, hosts, is_worth_retrying};
use super::message::{Gap, Plan, Targets};
use super::{ChangesError, Copied, Cursor, Item, Items, Scope};

/// Pause before the leaders are looked up again after a failure.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The consumer is told when a partition has had no source for this long.
pub(super) const PATIENCE: Duration = RETRIED_FOR.saturating_mul(2);

/// Items, and the time before which they complete all commits.
pub(super) type Update = (Bytes, Option<Instant>);

struct Open {
    source: Arc<SourceHandle>,
    partitions: Vec<PartitionId>,
    next: BoxFuture<'static, Fetched>,
    has_answered: bool,
    held_bytes: usize,
    complete_at: Option<Instant>,
}

pub(super) struct Fetcher {
    pub node: Arc<Node>,
    pub scope: Scope,
    pub cursor: Cursor,
    pub heartbeat: Duration,
    partitions: Vec<PartitionId>,
    open: Vec<Open>,
    /// While there is one, only its source is open.
    backfill: Option<Backfill>,
    /// The last backfill's targets, and the digest of the cursor before it.
    last_backfill: Option<(Targets, [u8; 8])>,
    /// The time to open sources; `None` while all are open.
    open_at: Option<Instant>,
    failing_since: Option<Instant>,
    complete_at: Option<Instant>,
}

impl Fetcher {
    pub fn new(node: Arc<Node>, scope: Scope, cursor: &Cursor, heartbeat: Duration) -> Fetcher {
        let partitions = scope.partitions(node.engine.store());
        Fetcher {
            cursor: cursor.only(&partitions),
            node,
            scope,
            heartbeat,
            partitions,
            open: Vec::new(),
            backfill: None,
            last_backfill: None,
            open_at: Some(Instant::now()),
            failing_since: None,
            complete_at: None,
        }
    }

    pub fn held_bytes(&self) -> usize {
        self.open.iter().map(|it| it.held_bytes).sum()
    }

    /// Closes the sources. The next update opens others at the cursor.
    pub fn close(&mut self) {
        self.open.clear();
        (self.backfill, self.open_at) = (None, Some(Instant::now()));
    }

    /// Waits for items or a heartbeat. Cancel-safe.
    pub async fn next(&mut self) -> Result<Update, ChangesError> {
        loop {
            if !self.node.engine.keeps_changes() {
                return Err(ChangesError::Disabled);
            }
            if self.open_at.take_if(|at| *at <= Instant::now()).is_some() {
                self.open_sources()?;
            }
            let answered = poll_fn(|context| {
                let mut polled = self
                    .open
                    .iter_mut()
                    .map(|it| it.next.as_mut().poll(context))
                    .enumerate();
                let ready = polled.find(|(_, it)| it.is_ready());
                ready.map_or(Poll::Pending, |(index, it)| {
                    it.map(|fetched| (index, fetched))
                })
            });
            let answered = match self.open_at {
                Some(at) => timeout_at(at, answered).await.ok(),
                None => Some(answered.await),
            };
            if let Some((index, fetched)) = answered {
                let update = self.receive(index, fetched)?;
                if !update.0.is_empty() || update.1.is_some() {
                    return Ok(update);
                }
            }
        }
    }

    fn open_sources(&mut self) -> Result<(), ChangesError> {
        if let Some(mut backfill) = self.backfill.take() {
            backfill.targets.retain(|id, _| self.can_resume(*id));
            let partitions: Vec<_> = backfill.targets.keys().copied().collect();
            if let Some(host) = backfill.next_host() {
                self.backfill = Some(backfill);
                self.open_source(host, partitions);
                return Ok(());
            }
            self.forget(&partitions);
            self.failing_since = None;
        }
        let mut led = by_leader(&self.node, &self.partitions);
        let count: usize = led.values().map(Vec::len).sum();
        self.open
            .retain(|it| led.get(&it.source.host) == Some(&it.partitions));
        led.retain(|host, _| self.open.iter().all(|it| it.source.host != *host));
        led.into_iter()
            .for_each(|(host, partitions)| self.open_source(host, partitions));
        match count < self.partitions.len() {
            true => self.retry(),
            false => Ok(()),
        }
    }

    /// Returns whether a new source can go on from a partition's entry.
    fn can_resume(&self, partition: PartitionId) -> bool {
        let is_named = self.scope.named.contains_key(&partition);
        let snapshot = self.cursor.get(partition).map(|it| it.snapshot);
        snapshot.is_some_and(|it| {
            it.is_none_or(|it| {
                if is_named {
                    it == Copied::NAMED
                } else {
                    !it.needs_reader
                }
            })
        })
    }

    /// Has partitions start with a reset.
    fn forget(&mut self, partitions: &[PartitionId]) {
        for partition in partitions {
            self.cursor.set(*partition, None);
            self.scope.named.remove(partition);
        }
    }

    fn open_source(&mut self, host: Host, partitions: Vec<PartitionId>) {
        let stale: Vec<_> = partitions
            .iter()
            .copied()
            .filter(|it| !self.can_resume(*it))
            .collect();
        self.forget(&stale);
        let (mut scope, backfill) = (self.scope.clone(), self.backfill.as_ref());
        scope
            .named
            .retain(|id, _| partitions.binary_search(id).is_ok());
        let plan = Plan {
            scope,
            partitions: partitions.clone(),
            cursor: self.cursor.only(&partitions),
            until: backfill.map(|it| it.targets.clone()),
            is_whole: backfill.map_or(partitions == self.partitions, Backfill::is_grouped),
            heartbeat: self.heartbeat,
        };
        let source = SourceHandle::new(self.node.clone(), host);
        let next = Box::pin(source.clone().fetch(Some(Box::new(plan))));
        self.open.push(Open {
            source,
            partitions,
            next,
            has_answered: false,
            held_bytes: 0,
            complete_at: None,
        });
    }

    /// Plans another attempt. Fails if there have been too many.
    fn retry(&mut self) -> Result<(), ChangesError> {
        self.open_at.get_or_insert(Instant::now() + RETRY_AFTER);
        self.failing_since.get_or_insert_with(Instant::now);
        let expired = self.failing_since.take_if(|it| it.elapsed() > PATIENCE);
        expired.map_or(Ok(()), |_| Err(ChangesError::Unavailable))
    }

    fn receive(&mut self, index: usize, fetched: Fetched) -> Result<Update, ChangesError> {
        // It goes to the back, so that a busy source can't starve the others.
        let mut open = self.open.remove(index);
        let advanced = fetched.and_then(|it| self.advance(&it.0.items).map(|()| it));
        let (delivery, complete_at) = match advanced {
            Ok(fetched) => fetched,
            // The setting may not have reached that node yet.
            Err(ChangesError::Unavailable | ChangesError::Disabled) => {
                // A short silence, or a source that has waited too long for the consumer, must not cause a reset.
                let since = self.failing_since.unwrap_or_else(Instant::now);
                if let Some(backfill) = &mut self.backfill
                    && (open.has_answered || is_worth_retrying(&self.node, open.source.host, since))
                {
                    backfill.ask_again();
                }
                return self.retry().map(|()| Update::default());
            }
            Err(error) => return self.retry().and(Err(error)),
        };
        if let Some(gap) = delivery.end {
            let (host, from) = (
                open.source.host,
                self.cursor.iter().map(|it| it.1.position).min(),
            );
            tracing::debug!(?host, ?from, ?gap, "a source of the change feed has ended");
            self.bridge(gap);
            return Ok((delivery.items, None));
        }
        self.cursor.is_cut = delivery.is_cut && open.partitions.len() == self.partitions.len();
        open.next = Box::pin(open.source.clone().fetch(None));
        open.held_bytes = delivery.held_bytes;
        (open.has_answered, open.complete_at) = (true, complete_at.max(open.complete_at));
        self.open.push(open);
        if self.open_at.is_some() || self.open.iter().any(|it| !it.has_answered) {
            return Ok((delivery.items, None));
        }
        self.failing_since = None;
        let all_at = self.open.iter().map(|it| it.complete_at).min().flatten();
        // The time may stay the same, since an idle source reports less often.
        let has_caught_up = complete_at.is_some() && !delivery.items.is_empty();
        let heartbeat = all_at.filter(|_| all_at > self.complete_at || has_caught_up);
        self.complete_at = self.complete_at.max(all_at);
        Ok((delivery.items, heartbeat))
    }

    /// Moves the cursor past all of some items, or none.
    pub fn advance(&mut self, items: &[u8]) -> Result<(), ChangesError> {
        Items::new(items).try_for_each(|item| item.map(drop))?;
        for item in Items::new(items).flatten() {
            self.cursor.advance(&item);
            if let Item::SnapshotEnd { partition, .. } = item {
                self.scope.named.remove(&partition);
            }
        }
        Ok(())
    }

    /// Decides how to go on after a source has ended.
    fn bridge(&mut self, gap: Gap) {
        self.open_at = Some(Instant::now());
        self.forget(&gap.swapped);
        if let Some(backfill) = &mut self.backfill {
            return backfill.ended(&gap, &self.cursor);
        }
        self.forget(&gap.lost);
        if gap.elsewhere.is_empty() {
            return;
        }
        self.open.clear();
        let attempt = Some((gap.elsewhere.clone(), self.cursor.digest()));
        // A search that has brought nothing is not repeated.
        let hosts = if attempt == self.last_backfill {
            Vec::new()
        } else {
            hosts(&self.node)
        };
        self.backfill = Some(Backfill::new(gap.elsewhere, &self.cursor, hosts));
        (self.last_backfill, self.failing_since) = (attempt, None);
    }
}
