//! Leaves the values of temporary keys out of a record: all effects on a key before its deletion.
//!
//! The deletion stays, so notifications and replies wait for a commit as usual. Clients see versions, so the remaining effects
//! keep theirs.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::DatabaseId;
use coterie_store::effect::{Effect, Effects, Timing, encode_database, encode_skip};

use super::Transaction;

/// Size of the smallest record that is worth a search.
const RECORD_BYTES_MIN: usize = 256;
/// A record is copied only to save at least one in this many bytes.
const SAVING_MIN: usize = 8;

/// The index of the last effect that deletes each key.
struct Deletions<'p>(BTreeMap<(DatabaseId, &'p [u8]), usize>);

impl<'p> Deletions<'p> {
    /// Returns `None` if there are none, or if effects depend on other keys than their own.
    fn among(effects: Effects<'p>) -> Option<Self> {
        let (mut last, mut read) = (BTreeMap::new(), BTreeSet::new());
        for (index, (database, effect)) in effects.flatten().enumerate() {
            let name = (database, effect.key().filter(|_| !effect.moves_values())?);
            match effect {
                // Replicas take part of a reply from this key.
                Effect::Operation { .. } => _ = read.insert(name),
                Effect::Delete { .. } if !read.contains(&name) => _ = last.insert(name, index),
                _ => {}
            }
        }
        (!last.is_empty()).then_some(Deletions(last))
    }

    fn supersede(&self, index: usize, database: DatabaseId, effect: &Effect<'p>) -> bool {
        let last = effect.key().and_then(|key| self.0.get(&(database, key)));
        last.is_some_and(|last| index < *last)
    }

    fn superseded_bytes(&self, mut effects: Effects<'p>) -> usize {
        let (mut bytes, mut index, mut start) = (0, 0, effects.consumed());
        while let Some(Ok((database, effect))) = effects.next() {
            if self.supersede(index, database, &effect) {
                bytes += effects.consumed() - start;
            }
            (index, start) = (index + 1, effects.consumed());
        }
        bytes
    }
}

impl Transaction<'_> {
    /// Returns whether the record may lack values that replicas don't need.
    pub fn may_omit_values(&self) -> bool {
        !self.is_eventually_consistent()
            // A field may expire before a staged change of it is committed.
            && !self.is_tentative
            // Watchers get every value, such as a message in an outbox that is deleted at once.
            && !self.engine.keeps_changes()
    }

    /// Drops the effects that a later deletion supersedes. It is called once, after the last command.
    pub fn omit_temporary_keys(&mut self) {
        if self.payload.len() >= RECORD_BYTES_MIN
            && self.may_omit_values()
            && let Some(payload) = self.without_temporary_keys()
        {
            *self.payload = payload;
        }
    }

    /// Also drops the markers of moved values, whose effects may be gone. Followers then build those values from the record.
    fn without_temporary_keys(&self) -> Option<Vec<u8>> {
        let effects = || Effects::new(self.record_database, self.payload);
        let deletions = Deletions::among(effects())?;
        let saved = deletions.superseded_bytes(effects());
        if saved < self.payload.len() / SAVING_MIN {
            return None;
        }
        let mut payload = Vec::with_capacity(self.payload.len() - saved + RECORD_BYTES_MIN);
        Timing::of(self.payload).encode(&mut payload);
        let (mut skipped, mut last) = (vec![0; self.guards.len()], self.record_database);
        for (index, (database, effect)) in effects().flatten().enumerate() {
            // Each section numbers its own effects.
            let section = if self.has_sections() {
                self.guard(effect.key()?)
            } else {
                0
            };
            if deletions.supersede(index, database, &effect) {
                skipped[section] += 1;
                continue;
            }
            if std::mem::replace(&mut last, database) != database {
                encode_database(database, &mut payload);
            }
            encode_skip(std::mem::take(&mut skipped[section]), &mut payload);
            effect.encode(&mut payload);
        }
        Some(payload)
    }
}
