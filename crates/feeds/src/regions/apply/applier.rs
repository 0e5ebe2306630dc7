//! Applies the feed of one link in batches. Each has all that arrived while the one before it was being committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_cluster::transport::endpoint::encode;
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_store::linearizable::region::Token;
use tokio::sync::OwnedSemaphorePermit;

use super::ApplyError;
use super::batch::{BATCH_BYTES, Gathered};
use super::change::{Stage, Target};
use super::fencing::{Claimant, Progress, claim, position_in};
use super::leaders::{FIRST, Leaders, eventual};
use super::message::{Blob, Message, Part, Round};
use super::sequencer::{Sequencer, Step};
use super::staging::{self, Header, Loading, Staging};
use crate::changes::{Batch, Copied, Cursor};
use crate::regions::link::pairing;
use crate::staged_copy::{Reader, StagingError};

/// Memory of the changes that wait for other partitions, besides the largest.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Interval at which an idle link stores the primary's time, in milliseconds.
const STORED_EVERY_MS: u64 = 1000;

/// The owner of a standby's partitions. After an error, only a new one can go on.
pub struct Applier {
    leaders: Leaders,
    token: Token,
    /// By partition.
    sequences: Vec<u64>,
    sequencer: Sequencer,
    received: Cursor,
    /// It includes the batches that are staged.
    applied: Cursor,
    /// Present while a new copy arrives, and then while it replaces the complete one.
    staging: Option<Staging>,
    loading: Option<Loading>,
    /// Whether it has the data of a former primary, which is a whole copy too.
    awaits_rewind: bool,
    largest_bytes: usize,
    stored_until_ms: u64,
    /// The time of the last complete copy before the claim.
    pub(super) complete_until_ms: u64,
    pub is_complete: bool,
    /// All that the primary had committed at this time is committed here.
    pub applied_until_ms: u64,
    /// The same by the heartbeats of this link alone, since the clocks of the primary's nodes differ.
    pub heartbeat_ms: u64,
}

impl Applier {
    /// Takes the partitions over from any earlier link.
    pub async fn claim(node: &Arc<Node>, epoch: u64) -> Result<Self, ApplyError> {
        let (leaders, layout) = (Leaders::new(node), node.engine.store().layout());
        let (token, views) = claim(&leaders, epoch, Claimant::Link).await?;
        let mut intents = BTreeMap::new();
        for (partition, view) in leaders.partitions().zip(&views) {
            intents.extend(
                view.intents
                    .iter()
                    .map(|(id, phase)| ((partition, *id), Stage::of(phase, layout))),
            );
        }
        let progress = Progress::of(&views);
        let cursor = progress
            .cursor
            .unwrap_or_else(|| Cursor::new(0, layout.count()));
        let awaits_rewind = (cursor.iter()).any(|(_, it)| it.snapshot == Some(Copied::NAMED));
        Ok(Applier {
            leaders,
            token,
            sequences: views.iter().map(|it| it.mark.sequence).collect(),
            sequencer: Sequencer::new(progress.is_complete, intents),
            received: cursor.clone(),
            applied: cursor,
            staging: None,
            loading: None,
            awaits_rewind,
            largest_bytes: 0,
            stored_until_ms: progress.applied_until_ms,
            complete_until_ms: progress.complete_until_ms,
            is_complete: progress.is_complete,
            applied_until_ms: progress.applied_until_ms,
            heartbeat_ms: 0,
        })
    }

    /// Returns the positions that are committed. Without any, its history has no meaning.
    pub fn cursor(&self) -> &Cursor {
        &self.applied
    }

    pub fn copied_partitions(&self) -> u16 {
        copied(&self.applied)
    }

    pub fn has_work(&self) -> bool {
        self.loading.is_some() || self.sequencer.peek().is_some()
    }

    /// Returns whether the next batch has room for more.
    pub fn has_room(&self) -> bool {
        self.loading.is_none() && self.sequencer.ready_bytes() < BATCH_BYTES
    }

    /// Takes the next items of a history, which the primary sent at this time.
    pub fn receive(&mut self, history: u64, batch: &Batch, sent_ms: u64) -> Result<(), ApplyError> {
        if history != self.received.history() {
            if self.received.iter().next().is_some() {
                return Err(ApplyError::Malformed);
            }
            self.received = Cursor::new(history, self.received.partitions());
            self.applied = self.received.clone();
        }
        let store = self.leaders.node.engine.store();
        let target = Target {
            layout: store.layout(),
            databases: store.databases(),
            eventual: eventual(&self.leaders.node),
            keys: &self.leaders.keys,
        };
        for item in batch.items() {
            let change = target.change(&mut self.received, &item?, sent_ms)?;
            self.largest_bytes = self.largest_bytes.max(change.bytes());
            self.sequencer.push(change);
        }
        let is_copied = copied(&self.received) == self.received.partitions();
        self.sequencer
            .end_batch(sent_ms, batch.heartbeat_ms.filter(|_| is_copied));
        // The next link starts the waiting partitions again, and lets the others catch up.
        match self.sequencer.held_bytes() > HELD_BYTES_MAX + self.largest_bytes {
            true => Err(ApplyError::Backlog),
            false => Ok(()),
        }
    }

    /// Commits or stages the next batch. Returns the number of partitions whose whole copy it begins.
    pub async fn apply(&mut self) -> Result<usize, ApplyError> {
        if let Some(loading) = self.loading.take() {
            return self.load_next(loading).await.map(|()| 0);
        }
        let batch = self.gather();
        let resets = batch.dropped().count();
        let is_whole = self.is_complete || self.awaits_rewind;
        match self.staging.is_some() || is_whole && batch.resets {
            true => Box::pin(self.stage(batch)).await?,
            false => self.execute(batch).await?,
        }
        Ok(resets)
    }

    /// Adds a batch to the copy that will replace the complete one (S14).
    async fn stage(&mut self, batch: Gathered<'_>) -> Result<(), ApplyError> {
        let node = &self.leaders.node;
        let mut staging = match self.staging.take() {
            Some(staging) => staging,
            None => {
                let header = Header {
                    pairing: node.region.state().as_deref().and_then(pairing),
                    claim: self.token,
                    start: self.applied.clone(),
                    until_ms: self.applied_until_ms,
                };
                Staging::begin(node, header).await?
            }
        };
        let completes = batch.completes;
        staging.push(node, batch).await?;
        if completes {
            self.loading = Some(staging.finish(node).await?);
            self.awaits_rewind = false;
            tracing::info!(
                "the new copy from the primary region is whole, and replaces the old one"
            );
        } else {
            self.staging = Some(staging);
        }
        Ok(())
    }

    /// Makes an interrupted load the next work. A file that is of no use is deleted.
    pub(super) async fn resume(
        &mut self,
        opened: (Header, Reader),
        turn: OwnedSemaphorePermit,
    ) -> Result<(), ApplyError> {
        self.applied_until_ms = opened.0.until_ms;
        match Loading::resume(opened, &self.applied, turn).await {
            Ok(Some(loading)) => self.loading = Some(loading),
            Ok(None) | Err(StagingError::Damaged) => {
                tracing::warn!("the file of the new copy is damaged or outdated, so it is deleted");
                staging::file(&self.leaders.node).remove().await;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn load_next(&mut self, mut loading: Loading) -> Result<(), ApplyError> {
        let record = loading.reader.next_record().await?.unwrap_or_default();
        let mut batch: Gathered<'_> = staging::decode(&record)?;
        loading.ahead.skip(&mut batch);
        let completes = batch.completes;
        self.execute(batch).await.map_err(|error| match error {
            ApplyError::Failed(line) if line.starts_with("OOM") || line.starts_with("MISCONF") => {
                ApplyError::Overfull(line.trim_end_matches('.').to_owned())
            }
            other => other,
        })?;
        match completes {
            true => staging::file(&self.leaders.node).remove().await,
            false => self.loading = Some(loading),
        }
        Ok(())
    }

    async fn execute(&mut self, mut batch: Gathered<'_>) -> Result<(), ApplyError> {
        if batch.completes {
            // It has no data that its heartbeat would have to wait for.
            self.applied_until_ms = self.applied_until_ms.max(batch.heartbeat_ms);
        }
        self.is_complete &= !batch.resets;
        if batch.resets && !batch.eventual.is_empty() {
            self.invalidate(&batch).await?;
        }
        for (database, partitions) in std::mem::take(&mut batch.eventual) {
            let mut requests = Vec::new();
            for (id, effects) in partitions {
                requests.push(
                    self.leaders
                        .request(&Message::Merge(self.token, effects), &[id]),
                );
            }
            self.leaders.send_in(database, requests).await?;
        }
        let (completes, heartbeat_ms) = (batch.completes, batch.heartbeat_ms);
        if !batch.parts.is_empty() {
            self.commit(batch).await?;
        }
        self.is_complete |= completes;
        self.heartbeat_ms = self.heartbeat_ms.max(heartbeat_ms);
        self.applied_until_ms = self.applied_until_ms.max(heartbeat_ms);
        Ok(())
    }

    fn gather(&mut self) -> Gathered<'static> {
        let (mut batch, is_cold) = (
            Gathered::default(),
            self.leaders.node.engine.store().may_have_stubs(),
        );
        while self
            .sequencer
            .peek()
            .is_some_and(|it| batch.takes(it, is_cold))
            && let Some(step) = self.sequencer.pop()
        {
            match step {
                Step::Change(change) => batch.add(change, &mut self.applied),
                Step::Heartbeat(time_ms) => batch.heartbeat_ms = time_ms,
                Step::Complete => {
                    batch.completes = true;
                    batch
                        .parts
                        .extend(self.leaders.partitions().map(|id| (id, Part::default())));
                }
            }
        }
        if batch.parts.is_empty() && self.staging.is_none() {
            // It has no data that its heartbeat would have to wait for.
            self.applied_until_ms = self.applied_until_ms.max(batch.heartbeat_ms);
            if self.applied_until_ms - self.stored_until_ms >= STORED_EVERY_MS {
                batch.parts.entry(FIRST).or_default();
            }
        }
        for (id, part) in &mut batch.parts {
            (part.history, part.position) =
                (self.applied.history(), position_in(&self.applied, *id));
            part.completes = batch.completes;
        }
        batch
    }

    /// Drops the positions of partitions whose eventually consistent databases are about to be flushed by other records.
    async fn invalidate(&mut self, batch: &Gathered<'_>) -> Result<(), ApplyError> {
        let mut parts = Vec::new();
        for (id, part) in &batch.parts {
            parts.push(self.number(
                *id,
                Part {
                    history: part.history,
                    reset: part.reset,
                    ..Part::default()
                },
            ));
        }
        self.leaders.apply(self.round(false), parts, false).await
    }

    async fn commit(&mut self, batch: Gathered<'_>) -> Result<(), ApplyError> {
        let mut parts = Vec::new();
        for (id, part) in batch.parts {
            parts.push(self.number(id, part));
        }
        let is_one = !batch.is_wide && self.leaders.is_one();
        // Each partition of an incomplete copy resumes by itself.
        let is_staged = !is_one && batch.linked.len() > 1 && self.is_complete;
        if is_staged {
            let linked = encode(&Vec::from_iter(
                parts
                    .iter()
                    .filter(|it| batch.linked.contains(&it.partition)),
            ));
            let request = self
                .leaders
                .request(&Message::Stage(self.token, Blob(linked.into())), &[FIRST]);
            self.leaders.send::<()>(vec![request]).await?;
        }
        self.stored_until_ms = self.applied_until_ms;
        self.leaders
            .apply(self.round(is_staged), parts, is_one)
            .await
    }

    /// Makes a part the next one of a partition.
    fn number<'a>(&mut self, partition: PartitionId, part: Part<'a>) -> Part<'a> {
        let sequence = self.sequences[partition.index()];
        self.sequences[partition.index()] += 1;
        Part {
            partition,
            sequence,
            ..part
        }
    }

    fn round(&self, is_staged: bool) -> Round {
        Round {
            token: self.token,
            until_ms: self.applied_until_ms,
            is_staged,
            is_forced: false,
        }
    }
}

/// Returns the number of partitions whose snapshots have ended.
fn copied(cursor: &Cursor) -> u16 {
    cursor
        .iter()
        .filter(|(_, it)| it.snapshot.is_none())
        .count() as u16
}
