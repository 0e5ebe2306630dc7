//! Applies the feed of one link in batches. Each has all that arrived while the one before it was being committed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coterie_cluster::transport::endpoint::encode;
use coterie_protocol::{DatabaseId, PartitionId};

use super::ApplyError;
use super::change::{Change, Stage, Target};
use super::fencing::{Claimant, Progress, claim, position_in};
use super::leaders::{FIRST, Leaders, merging};
use super::message::{Blob, Message, Part, Reset, Round};
use super::sequencer::{Sequencer, Step};
use crate::changes::{Batch, Cursor};
use crate::node::Node;
use crate::seams::batch_limit;
use crate::store::region::Token;

/// Size at which a batch is full, in bytes of memory.
const BATCH_BYTES: usize = 2 << 20;
/// Number of changes in a batch that may bring cold values into memory. Spilling catches up between batches.
const COLD_EDITS_MAX: usize = 256;
/// Memory of the changes that wait for other partitions, besides the largest.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Interval at which an idle link stores the primary's time, in milliseconds.
const STORED_EVERY_MS: u64 = 1000;

/// The changes of a batch.
#[derive(Default)]
struct Gathered {
    parts: BTreeMap<PartitionId, Part<'static>>,
    merged: BTreeMap<DatabaseId, BTreeMap<PartitionId, Vec<u8>>>,
    /// The partitions whose parts must all take effect if one does.
    linked: BTreeSet<PartitionId>,
    /// Whether each part needs a record of its own.
    is_wide: bool,
    bytes: usize,
    edits: usize,
    /// Whether it only marks partitions as incomplete, or as complete.
    resets: bool,
    completes: bool,
    heartbeat_ms: u64,
}

impl Gathered {
    /// Returns whether a step can join it. Resets and completions are committed apart from the data that they guard.
    fn takes(&self, step: &Step, is_cold: bool) -> bool {
        let is_full = self.completes
            || self.bytes >= batch_limit(BATCH_BYTES)
            || is_cold && self.edits >= COLD_EDITS_MAX;
        match step {
            Step::Heartbeat(_) => true,
            _ if self.parts.is_empty() => true,
            Step::Complete => false,
            Step::Change(change) => {
                !is_full
                    && change.pieces.iter().all(|it| match it.reset {
                        Some(_) => self.resets && !self.parts.contains_key(&it.partition),
                        None => !self.resets,
                    })
            }
        }
    }

    fn add(&mut self, change: Change, cursor: &mut Cursor) {
        let is_linked = change.is_linked();
        self.bytes += change.bytes();
        for piece in change.pieces {
            cursor.set(piece.partition, Some(piece.progress));
            self.linked.extend(is_linked.then_some(piece.partition));
            self.resets = piece.reset.is_some();
            self.is_wide |= piece.is_wide || self.resets;
            self.edits += usize::from(piece.edits);
            let part = self.parts.entry(piece.partition).or_default();
            part.reset = piece.reset;
            part.effects.0.to_mut().extend(piece.effects);
            for (database, effects) in piece.merged {
                self.merged
                    .entry(database)
                    .or_default()
                    .entry(piece.partition)
                    .or_default()
                    .extend(effects);
            }
        }
    }
}

/// The owner of a standby's partitions. After an error, only a new one can go on.
pub struct Applier {
    leaders: Leaders,
    token: Token,
    /// By partition.
    sequences: Vec<u64>,
    sequencer: Sequencer,
    received: Cursor,
    applied: Cursor,
    largest_bytes: usize,
    stored_until_ms: u64,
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
                    .map(|(id, status)| ((partition, *id), Stage::of(status, layout))),
            );
        }
        let progress = Progress::of(&views);
        let cursor = progress
            .cursor
            .unwrap_or_else(|| Cursor::new(0, layout.count()));
        Ok(Applier {
            leaders,
            token,
            sequences: views.iter().map(|it| it.mark.sequence).collect(),
            sequencer: Sequencer::new(progress.is_complete, intents),
            received: cursor.clone(),
            applied: cursor,
            largest_bytes: 0,
            stored_until_ms: progress.applied_until_ms,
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
        self.sequencer.peek().is_some()
    }

    /// Returns whether the next batch has room for more.
    pub fn has_room(&self) -> bool {
        self.sequencer.ready_bytes() < BATCH_BYTES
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
            merging: merging(&self.leaders.node),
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

    /// Commits the next batch. Returns the number of partitions whose whole copy it begins.
    pub async fn apply(&mut self) -> Result<usize, ApplyError> {
        let mut batch = self.gather();
        let resets = batch
            .parts
            .values()
            .filter(|it| it.reset == Some(Reset::DropKeys))
            .count();
        self.is_complete &= !batch.resets;
        if batch.resets && !batch.merged.is_empty() {
            self.invalidate(&batch).await?;
        }
        for (database, partitions) in std::mem::take(&mut batch.merged) {
            let mut requests = Vec::new();
            for (id, effects) in partitions {
                requests.push(
                    self.leaders
                        .request(&Message::Merge(self.token, Blob(effects.into())), &[id]),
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
        Ok(resets)
    }

    fn gather(&mut self) -> Gathered {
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
        if batch.completes || batch.parts.is_empty() {
            // It has no data that its heartbeat would have to wait for.
            self.applied_until_ms = self.applied_until_ms.max(batch.heartbeat_ms);
            if self.applied_until_ms - self.stored_until_ms >= STORED_EVERY_MS {
                batch.parts.entry(FIRST).or_default();
            }
        }
        batch
    }

    /// Drops the positions of partitions whose eventually consistent databases are about to be flushed by other records.
    async fn invalidate(&mut self, batch: &Gathered) -> Result<(), ApplyError> {
        let mut parts = Vec::new();
        for (id, part) in &batch.parts {
            parts.push(self.number(
                *id,
                Part {
                    reset: part.reset,
                    ..Part::default()
                },
            ));
        }
        self.leaders.apply(self.round(false), parts, false).await
    }

    async fn commit(&mut self, batch: Gathered) -> Result<(), ApplyError> {
        let mut parts = Vec::new();
        for (id, mut part) in batch.parts {
            part.position = position_in(&self.applied, id);
            part.completes = batch.completes;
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
    fn number(&mut self, partition: PartitionId, part: Part<'static>) -> Part<'static> {
        let sequence = self.sequences[partition.index()];
        self.sequences[partition.index()] += 1;
        Part {
            partition,
            sequence,
            history: self.applied.history(),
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
