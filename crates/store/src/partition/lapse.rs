//! Expiry of hash fields, and of set members, which count as fields here.
//!
//! As for keys, this needs no log record: the time is stored in the field, so that every replica and every
//! recovery comes to the same result. Expired fields are removed before a lookup of the hash.

use coterie_base::events::Subkeys;
use coterie_protocol::DatabaseId;

use super::{Cause, Partition, Removal};
use crate::effect::Kind;
use crate::partition::departed::Departure;
use crate::value::state::KeyState;

impl Partition {
    /// Removes the expired fields of a hash, and the key together with its last field.
    #[inline]
    pub(crate) fn lapse_fields(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        now_ms: u64,
    ) {
        let keyspace = self.keyspace(database);
        if keyspace.is_some_and(|keyspace| keyspace.has_lapsing()) {
            self.lapse(database, key, hash, now_ms, usize::MAX);
        }
    }

    /// Removes up to `max` expired fields of a hash. Returns the number of them.
    pub(crate) fn lapse(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        now_ms: u64,
        max: usize,
    ) -> usize {
        let found = self.keyspace(database).and_then(|it| it.find(key, hash));
        // If the whole key has expired, it is removed as such instead.
        let Some(entry) = found.filter(|it| it.has_lapsed(now_ms) && !it.is_expired(now_ms)) else {
            return 0;
        };
        let kind = entry.kind();
        if kind == Kind::Hash && self.marks_items(database, key) {
            let due = entry.lapsed_fields(now_ms, max);
            let fields = Vec::from_iter(due.iter().map(Vec::as_slice));
            let lapse = |it: &mut Self| it.lapse(database, key, hash, now_ms, max);
            return self.changing_items((database, key), &fields, lapse);
        }
        let mut removal = Removal::of(database, entry, Cause::Lookup);
        let due = (self.observers.wants_fields()).then(|| entry.lapsed_fields(now_ms, max));
        let count = if self.is_eventually_consistent() {
            self.hide_lapsed(database, key, hash, (now_ms, max))
        } else {
            let change = self.change(database, |keyspace, _| {
                let change = keyspace.update(key, hash, |entry| {
                    (entry.lapse(now_ms, max), entry.is_empty_collection())
                });
                if change.is_some_and(|(_, is_empty)| is_empty) {
                    keyspace.remove(key, hash);
                }
                change.map_or(0, |(count, _)| count)
            });
            self.note_removal(now_ms);
            self.time.is_untold = true;
            change.unwrap_or(0)
        };
        // Some of those that are due may be left for a later step.
        let is_gone = |field: &Vec<u8>| self.is_absent(database, key, Some((kind, &field[..])));
        let fields = Subkeys::of(due.into_iter().flatten().filter(is_gone));
        (removal.detail.deadline, removal.detail.fields) = (0, fields);
        removal.what = (self.entry(database, key))
            .map_or(Departure::LastField(kind), |_| Departure::Fields(kind));
        removal.count = count as u64;
        if count > 0 {
            self.observers.note(removal, !self.follows);
        }
        count
    }

    /// Number of expired fields that were removed since the start.
    pub fn expired_fields(&self) -> u64 {
        self.observers.counts.1
    }

    /// Hides expired fields of an eventually consistent hash, which keeps them in its history.
    fn hide_lapsed(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        (now_ms, max): (u64, usize),
    ) -> usize {
        let Some((entry, is_live)) = self.take(database, key, hash) else {
            return 0;
        };
        let mut state = KeyState::of(entry, is_live);
        let before = state.sums(self.context(database));
        let count = state.lapse_fields(now_ms, max);
        debug_assert!(state.sums(self.context(database)) == before);
        self.put_back(database, key, hash, state, before);
        count
    }

    /// Whether a field is absent only because it expired. `HINCRBY` must delete such a field before it counts.
    pub fn is_field_lapsed(&self, database: DatabaseId, key: &[u8], field: &[u8]) -> bool {
        let known = self.known(database, key);
        let collection = known.and_then(|(entry, _)| entry.own_collection());
        collection.is_some_and(|collection| collection.remembers_lapsed(field))
    }
}
