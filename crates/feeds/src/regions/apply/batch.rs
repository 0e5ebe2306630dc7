//! Gathers the steps of the sequencer into batches, which are committed or staged together.

use std::collections::{BTreeMap, BTreeSet};

use coterie_base::test_hooks::batch_limit;
use coterie_protocol::{DatabaseId, PartitionId};
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::message::{Blob, Part, Reset};
use super::sequencer::Step;
use crate::changes::Cursor;

/// Size at which a batch is full, in bytes of memory.
pub(super) const BATCH_BYTES: usize = 2 << 20;
/// Number of changes in a batch that may bring cold values into memory. Spilling catches up between batches.
const COLD_EDITS_MAX: usize = 256;

/// The changes of a batch. This is a stored format.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Gathered<'a> {
    #[serde(borrow)]
    pub parts: BTreeMap<PartitionId, Part<'a>>,
    #[serde(borrow)]
    pub eventual: BTreeMap<DatabaseId, BTreeMap<PartitionId, Blob<'a>>>,
    /// The partitions whose parts must all take effect if one does.
    pub linked: BTreeSet<PartitionId>,
    /// Whether each part needs a record of its own.
    pub is_wide: bool,
    /// Whether it only marks partitions as incomplete, or as complete.
    pub resets: bool,
    pub completes: bool,
    pub heartbeat_ms: u64,
    /// By partition, the least memory of the keys that its snapshots create.
    #[serde(skip)]
    pub least_bytes: BTreeMap<PartitionId, u64>,
    #[serde(skip)]
    bytes: usize,
    #[serde(skip)]
    edits: usize,
}

impl Gathered<'_> {
    /// Returns whether a step can join it. Resets and completions are committed apart from the data that they guard.
    pub fn takes(&self, step: &Step, is_cold: bool) -> bool {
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

    pub fn add(&mut self, change: Change, cursor: &mut Cursor) {
        let is_linked = change.is_linked();
        self.bytes += change.bytes();
        for piece in change.pieces {
            cursor.set(piece.partition, Some(piece.progress));
            self.linked.extend(is_linked.then_some(piece.partition));
            self.resets = piece.reset.is_some();
            self.is_wide |= piece.is_wide || self.resets;
            self.edits += usize::from(piece.edits);
            if piece.least_bytes > 0 {
                *self.least_bytes.entry(piece.partition).or_default() += piece.least_bytes;
            }
            let part = self.parts.entry(piece.partition).or_default();
            part.reset = piece.reset;
            part.effects.0.to_mut().extend(piece.effects);
            for (database, effects) in piece.eventual {
                let partitions = self.eventual.entry(database).or_default();
                let eventual = partitions.entry(piece.partition).or_default();
                eventual.0.to_mut().extend(effects);
            }
        }
    }

    /// Returns the partitions whose whole copy it begins.
    pub fn dropped(&self) -> impl Iterator<Item = PartitionId> {
        let parts = self.parts.iter();
        parts.filter_map(|(id, it)| (it.reset == Some(Reset::DropKeys)).then_some(*id))
    }

    /// Leaves out the changes of a partition.
    pub fn remove(&mut self, partition: PartitionId) {
        self.parts.remove(&partition);
        self.eventual.retain(|_, partitions| {
            partitions.remove(&partition);
            !partitions.is_empty()
        });
    }
}
