//! Active expiry: removes expired keys, hash fields and set members that no command has accessed.

use coterie_protocol::DatabaseId;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Cause, Partition, Removal, discard};

/// Maximum number of fields to remove from one hash in a step.
const STEP: usize = 64;

impl Partition {
    /// No key or field expires before this time, Unix milliseconds.
    pub fn due_at(&self) -> u64 {
        self.due_at
    }

    /// Returns whether a key, or one of its fields, expires between the partition's time and a later one.
    #[inline]
    pub fn is_due(&self, database: DatabaseId, key: &[u8], by_ms: u64) -> bool {
        let entry = || self.find(database, key, self.time());
        self.due_at < by_ms
            && entry().is_some_and(|it| it.is_expired(by_ms) || it.has_lapsed(by_ms))
    }

    /// Visits about `count` keys and fields and removes the expired ones. Returns the number visited, which is
    /// `count` if there may be more.
    pub fn collect_due(&mut self, count: usize, now_ms: u64) -> usize {
        let mut left = count;
        for database in self.databases() {
            self.collect_of(database, &mut left, now_ms);
        }
        let keyspaces = self.databases.iter().flatten();
        let due_at = keyspaces.map(|keyspace| keyspace.due_at()).min();
        self.due_at = due_at.unwrap_or(u64::MAX);
        count - left
    }

    /// Removes all expired keys and fields of a database.
    pub(crate) fn take_out_expired(&mut self, database: DatabaseId, now_ms: u64) {
        let mut all = usize::MAX;
        self.collect_of(database, &mut all, now_ms);
    }

    fn collect_of(&mut self, database: DatabaseId, left: &mut usize, now_ms: u64) {
        let is_due = |partition: &Partition| {
            let keyspace = partition.keyspace(database);
            keyspace.is_some_and(|keyspace| keyspace.due_at() < now_ms)
        };
        while *left > 0 && is_due(self) {
            if !self.collect_key(database, left, now_ms)
                && !self.collect_fields(database, left, now_ms)
            {
                return;
            }
        }
    }

    /// Removes one expired key. Returns whether there was one.
    fn collect_key(&mut self, database: DatabaseId, left: &mut usize, now_ms: u64) -> bool {
        let expired = self.change(database, |keyspace, _| keyspace.take_expired(now_ms, left));
        let Some(entry) = expired.flatten() else {
            return false;
        };
        let removal = Removal::of(database, &entry, Cause::Lookup);
        self.observers.note(removal, !self.follows);
        match &mut self.merge_state {
            Some(merge_state) => {
                let hash = xxh3_64_with_seed(entry.key(), self.seed);
                let grown = merge_state.remember(database, hash, entry);
                self.allocated_bytes = self.allocated_bytes.wrapping_add_signed(grown);
            }
            None => {
                self.note_removal(now_ms);
                discard(&mut self.garbage, entry);
            }
        }
        true
    }

    /// Removes up to [`STEP`] expired fields of one hash. Returns whether there was a hash to check.
    fn collect_fields(&mut self, database: DatabaseId, left: &mut usize, now_ms: u64) -> bool {
        let keyspace = self.keyspace(database);
        let Some((hash, entry)) = keyspace.and_then(|keyspace| keyspace.next_lapsing(now_ms))
        else {
            return false;
        };
        let key = entry.map(|entry| entry.key().to_vec());
        // Followers and recovery remove all that are due with the first logged one, and could not log the rest.
        let max = if !self.is_eventually_consistent() && self.observers.unlogged.is_wanted() {
            usize::MAX
        } else {
            STEP
        };
        let removed = key.map_or(0, |key| self.lapse(database, &key, hash, now_ms, max));
        *left = left.saturating_sub(removed.max(1));
        self.change(database, |keyspace, _| keyspace.correct_lapsing());
        true
    }
}
