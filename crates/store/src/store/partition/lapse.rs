//! Expiry of hash fields.
//!
//! As for keys, this needs no log record: the time is stored in the field, so that every replica and every
//! recovery comes to the same result. Expired fields are removed before a lookup of the hash.

use coterie_protocol::DatabaseId;

use super::Partition;
use crate::store::departed::{Departure, ExpiryDetail};
use crate::store::events::Subkeys;
use crate::store::state::KeyState;

impl Partition {
    /// Removes the expired fields of a hash, and the key together with its last field.
    #[inline]
    pub(super) fn lapse_fields(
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
    pub(super) fn lapse(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        now_ms: u64,
        max: usize,
    ) -> usize {
        let found = self
            .keyspace(database)
            .and_then(|keyspace| keyspace.find(key, hash));
        // If the whole key has expired, it is removed as such instead.
        let is_due =
            found.is_some_and(|entry| entry.has_lapsed(now_ms) && !entry.is_expired(now_ms));
        if !is_due {
            return 0;
        }
        if let Some(entry) = found.filter(|_| self.marks_items(database, key)) {
            let due = entry.lapsed_fields(now_ms, max);
            let fields = Vec::from_iter(due.iter().map(Vec::as_slice));
            let lapse = |it: &mut Self| it.lapse(database, key, hash, now_ms, max);
            return self.changing_items((database, key), &fields, lapse);
        }
        let due = found.filter(|_| {
            self.is_tapped() || self.unlogged.is_wanted() || self.notes_departed.fields
        });
        let due = due.map(|entry| (entry.lapsed_fields(now_ms, max), entry.version()));
        let count = if self.is_replicated() {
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
        self.expired_fields += count as u64;
        if let Some((fields, version)) = &due {
            for field in fields {
                self.note_expired(database, key, Some(field), *version);
            }
            self.tell_lapsed(database, key, fields);
        }
        if self.notes_departed.keys && count > 0 {
            let due = due.filter(|_| self.notes_departed.fields);
            self.note_departed_fields(database, key, hash, due.map_or(Vec::new(), |it| it.0));
        }
        count
    }

    /// Records that fields have expired. Some of those that are `due` may be left for a later step.
    fn note_departed_fields(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        hash: u64,
        mut due: Vec<Vec<u8>>,
    ) {
        let found = self
            .keyspace(database)
            .and_then(|keyspace| keyspace.find(key, hash));
        let what = found.map_or(Departure::LastField, |_| Departure::Fields);
        due.retain(|field| found.and_then(|it| it.hash()?.value(field)).is_none());
        let detail = ExpiryDetail {
            fields: Subkeys::of(due),
            ..ExpiryDetail::default()
        };
        self.departed.push((database, key.into(), what, detail));
    }

    /// Number of expired fields that were removed since the start.
    pub fn expired_fields(&self) -> u64 {
        self.expired_fields
    }

    /// Hides expired fields of a replicated hash, which keeps them in its history.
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
