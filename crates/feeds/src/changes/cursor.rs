//! How far a consumer has come in each partition.

use coterie_consensus::Position;
use coterie_protocol::{DatabaseId, PartitionId};
use serde::{Deserialize, Serialize};

use super::{Item, Mark};

/// How far the snapshot of a partition has come. Keys are copied in the order of their database and hash, which is the same
/// on all nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Copied {
    /// The keys before this place are complete.
    pub next: (DatabaseId, u64),
    /// Whether only the reader that began it can go on: it has sent part of a large key, or copies named keys.
    pub needs_reader: bool,
}

impl Copied {
    /// The state throughout a snapshot of named keys.
    pub const NAMED: Copied = Copied {
        next: (DatabaseId(u16::MAX), u64::MAX),
        needs_reader: true,
    };
}

/// How far a consumer has come in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// The last change of its linearizable databases.
    pub position: Position,
    /// `None` unless a snapshot is under way.
    pub snapshot: Option<Copied>,
    /// The consumer has all changes of eventually consistent databases up to this mark.
    pub mark: Mark,
}

/// The progress of some partitions. One without an entry starts with a reset.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Cursor {
    history: u64,
    entries: Vec<Option<Progress>>,
    /// Whether no partition has a change between its position and the highest one, which then stands for all.
    pub(super) is_cut: bool,
}

impl Cursor {
    /// Returns a cursor without entries.
    pub fn new(history: u64, partitions: u16) -> Cursor {
        Cursor {
            history,
            entries: vec![None; partitions.into()],
            is_cut: false,
        }
    }

    pub fn history(&self) -> u64 {
        self.history
    }

    /// Returns the number of partitions of its cluster.
    pub fn partitions(&self) -> u16 {
        u16::try_from(self.entries.len()).unwrap_or(u16::MAX)
    }

    pub fn get(&self, partition: PartitionId) -> Option<Progress> {
        *self.entries.get(partition.index())?
    }

    /// Replaces an entry. A partition that the cluster does not have is ignored.
    pub fn set(&mut self, partition: PartitionId, progress: Option<Progress>) {
        if let Some(entry) = self.entries.get_mut(partition.index()) {
            (*entry, self.is_cut) = (progress, false);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, Progress)> {
        let all = (0..self.partitions()).map(PartitionId);
        all.filter_map(|partition| Some((partition, self.get(partition)?)))
    }

    /// Returns a cursor with the entries of only some partitions.
    pub(super) fn only(&self, partitions: &[PartitionId]) -> Cursor {
        let mut only = Cursor::new(self.history, self.partitions());
        partitions
            .iter()
            .for_each(|id| only.set(*id, self.get(*id)));
        Cursor {
            is_cut: self.is_cut,
            ..only
        }
    }

    /// Returns whether a snapshot is under way.
    pub fn is_copying(&self) -> bool {
        self.iter().any(|(_, it)| it.snapshot.is_some())
    }

    /// Returns whether any partition has eventually consistent databases.
    pub(super) fn has_marks(&self) -> bool {
        self.iter().any(|(_, it)| it.mark != Mark::default())
    }

    /// Returns whether a new subscription would go on from it without repeating anything.
    pub(super) fn is_exact(&self) -> bool {
        let mut snapshots = self.iter().filter_map(|(_, it)| it.snapshot);
        !self.has_marks() && !snapshots.any(|it| it.needs_reader)
    }

    /// Returns the cursor with a snapshot of named keys under way in each partition.
    pub(crate) fn copying_named(mut self) -> Cursor {
        for progress in self.entries.iter_mut().flatten() {
            progress.snapshot = Some(Copied::NAMED);
        }
        self
    }

    /// Moves past an item.
    pub fn advance(&mut self, item: &Item<'_>) {
        match *item {
            Item::Transaction(sections) => {
                for section in sections.iter() {
                    self.change(section.partition, |it| it.position = section.position);
                }
            }
            Item::Reset {
                partition,
                position,
                mark,
                keeps_keys,
                ..
            } => {
                let progress = Progress {
                    position,
                    snapshot: Some(if keeps_keys {
                        Copied::NAMED
                    } else {
                        Copied::default()
                    }),
                    mark,
                };
                self.set(partition, Some(progress));
            }
            Item::Snapshot {
                partition, copied, ..
            } => self.change(partition, |it| it.snapshot = Some(copied)),
            Item::SnapshotEnd { partition, .. } => self.change(partition, |it| it.snapshot = None),
            Item::Eventual {
                partition, mark, ..
            } => self.change(partition, |it| it.mark = mark),
        }
    }

    pub fn change(&mut self, partition: PartitionId, change: impl FnOnce(&mut Progress)) {
        if let Some(Some(progress)) = self.entries.get_mut(partition.index()) {
            change(progress);
            self.is_cut = false;
        }
    }
}
