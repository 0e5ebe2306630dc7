//! Keeps a transaction from the observers of a partition until it commits, and tentative work for good.

use std::mem::take;

use coterie_protocol::{DatabaseId, Version};

use super::Partition;
use super::observers::Removal;
use crate::{Departure, Kind};

/// The expiries since a transaction's first change. Its Redis commands wait in the tap, and end with this too.
pub(crate) struct Journal {
    pub removals: Vec<Removal>,
    /// The partition's version and counts of expiries before the transaction.
    version: Version,
    counts: (u64, u64),
}

impl Partition {
    /// Must precede the first change that may be undone.
    pub fn begin_journal(&mut self) {
        self.observers.journal.get_or_insert(Journal {
            removals: Vec::new(),
            version: self.clock.last(),
            counts: self.observers.counts,
        });
    }

    /// Makes this a scratch partition until the rollback: it has the same keys, and neither observers nor indexes.
    pub fn begin_scratch(&mut self) {
        let real = Box::new(take(&mut self.observers));
        let indexes = self
            .databases()
            .filter_map(|id| self.change(id, |it, _| (id, take(&mut it.subscribers))));
        let indexes = indexes.collect();
        self.observers.noted = real.noted;
        self.observers.detached = Some((real, indexes));
        self.begin_journal();
    }

    /// Returns whether a version is older than all changes that may be undone.
    pub fn precedes_journal(&self, version: Version) -> bool {
        self.observers
            .journal
            .as_ref()
            .is_none_or(|it| version <= it.version)
    }

    pub fn commit_journal(&mut self) {
        if let Some(journal) = self.observers.journal.take() {
            for removal in &journal.removals {
                self.observers.publish(removal, !self.follows);
            }
        }
    }

    /// Drops the journal after the changes were undone. Only expiries of committed data that is still gone remain, as after a read.
    /// Returns, for each one that has caused an event, the database in which it remains.
    pub fn roll_back_journal(&mut self) -> Vec<Option<DatabaseId>> {
        let mut outcomes = Vec::new();
        let Some(journal) = self.observers.journal.take() else {
            return outcomes;
        };
        self.take_back_told();
        self.observers.counts = journal.counts;
        if let Some((real, indexes)) = self.observers.detached.take() {
            self.observers = *real;
            for (database, subscribers) in indexes {
                self.change(database, |it, _| it.subscribers = subscribers);
            }
        }
        for removal in journal.removals {
            let is_gone = |field| self.is_absent(removal.database, &removal.key, field);
            let remains = removal.version <= journal.version && removal.parts().all(is_gone);
            if self.observers.has_event(&removal) {
                outcomes.push(remains.then_some(removal.database));
            }
            if remains {
                self.mark_removed(&removal);
                self.observers.record(removal, !self.follows);
            }
        }
        outcomes
    }

    /// Tells the indexes, which a scratch partition lacks.
    fn mark_removed(&mut self, removal: &Removal) {
        let (database, key) = (removal.database, &removal.key[..]);
        if removal.what == Departure::Fields(Kind::Hash) && self.marks_items(database, key) {
            let fields = Vec::from_iter(removal.detail.fields.names());
            return self.changing_items((database, key), &fields, |it| it.mark_removed(removal));
        }
        self.change(database, |it, _| it.subscribers.mark(key, &|_| true));
    }
}
