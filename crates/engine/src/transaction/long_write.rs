//! Lets other changes of a leader overtake a long write, which takes its versions and its place in the log at its end.
//!
//! It still has the time at which it began. It locks its keys throughout, so the others can't tell.

use std::ops::Range;

use coterie_protocol::{DatabaseId, Version};
use coterie_store::effect::{Effect, Timing};

use super::Transaction;
use crate::Precopied;

impl Transaction<'_> {
    /// Makes this a long write, on a thread that may block. Comes after [`Transaction::narrow`], and before any change.
    ///
    /// If it `lets_others_write` in its partitions, it must not use their tables of requests, and must learn versions only from
    /// [`Transaction::final_version`].
    pub fn begin_long_write(&mut self, lets_others_write: bool) {
        debug_assert!(!self.has_changes());
        if !self.is_clustered() || self.is_eventually_consistent() {
            return;
        }
        let now_ms = self.moment.now_ms;
        let firsts = self.guards.iter().map(|it| it.next_version(now_ms));
        self.first_versions = Some(firsts.collect());
        if lets_others_write {
            self.guards.iter_mut().for_each(|it| it.let_rest_go_first());
        }
    }

    /// Returns the version that a key has after the commit, unless it is changed again. It is zero if the key is missing, and
    /// `None` in a distributed transaction, which gets its versions later.
    pub fn final_version(&mut self, database: DatabaseId, key: &[u8]) -> Option<Version> {
        self.go_last();
        let entry = (!self.is_tentative).then(|| self.find(database, key))?;
        Some(entry.map_or(Version::ZERO, |it| it.version()))
    }

    /// Returns what the record has to state about its time. The version of a long write can't tell, since it may change.
    #[inline(always)]
    pub(super) fn stated_timing(&self, timing: Timing) -> Timing {
        match self.first_versions {
            None => timing,
            Some(_) => Timing {
                time_ms: Some(self.moment.now_ms),
                set_back_from_ms: None,
            },
        }
    }

    /// Gives the changes so far their final versions, after which no other change of their partitions can come first.
    fn go_last(&mut self) {
        let firsts = self.first_versions.iter_mut().flatten();
        for (guard, first) in self.guards.iter_mut().zip(firsts) {
            if guard.version() >= *first {
                *first = guard.go_last(*first);
                let effects = self.next.0 - self.version.0;
                self.version = self.version.max(*first);
                self.next = Version(self.version.0 + effects);
            }
        }
    }

    /// Gets ready to append the record. Returns the indices of the locks whose partitions it concerns.
    #[cold]
    pub(super) fn end_long_write(&mut self) -> Range<usize> {
        let firsts = self.first_versions.iter().flatten();
        let is_changed = (self.guards.iter().zip(firsts)).map(|(it, first)| it.version() >= *first);
        let changed = Vec::from_iter((0..).zip(is_changed).filter(|it| it.1).map(|it| it.0));
        let [index] = changed[..] else {
            self.go_last();
            return 0..self.guards.len();
        };
        // The record needs no sections then, so its payload is final before its version is.
        let precopied = self.precopy(index);
        self.go_last();
        if self.has_sections() {
            let effects = self.next.0 - self.version.0;
            self.version = Version(self.guards[index].version().0 + 1 - effects);
        }
        if let Some(precopied) = precopied {
            precopied(self.version);
        }
        index..index + 1
    }

    fn precopy(&self, index: usize) -> Option<Precopied> {
        let partition = self.guards[index].id();
        let Some(value) = &self.large_value else {
            return self.engine.precopy(partition, [self.payload, &[]]);
        };
        let mut front = self.payload.clone();
        Effect::announce_value(&mut front, value.len());
        self.engine.precopy(partition, [&front, value])
    }
}
