//! Saves state before a change, to undo it.

use coterie_protocol::{DatabaseId, Version};

use super::{Partition, discard};
use crate::effect::{Effect, Kind};
use crate::value::collection::SavedElements;
use crate::value::collection::undo::ElementsBefore;
use crate::value::entry::{Entry, SavedText};

/// State before a change: that of the whole key, or only of the elements that the change affects.
pub struct UndoImage(Before);

enum Before {
    /// With the pinned count of a watched key, so that a creation that is undone aborts no transaction.
    Key(KeyBefore, Option<u32>),
    Elements(Box<ElementsBefore>),
    Packed(Box<SavedElements>),
    Text(Box<SavedText>),
}

/// State of a whole key.
#[derive(Default)]
pub(crate) struct KeyBefore {
    pub live: Option<Entry>,
    pub remembered: Option<Entry>,
}

impl UndoImage {
    /// Whether this is the state of the whole key, so that it also covers further changes of the key.
    pub fn is_whole(&self) -> bool {
        matches!(self.0, Before::Key(..))
    }
}

impl Partition {
    /// Saves the state of a key before a change with this version. Of a collection or a long string, only the
    /// affected part is saved if possible. Otherwise this is a copy of the entry; or the entry itself,
    /// which is then removed, if the change does not need it and copying would take long. In an eventually consistent partition
    /// it is always a copy.
    pub fn save_undo_image(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
    ) -> UndoImage {
        let Some(key) = effect.key() else {
            return UndoImage(Before::Key(KeyBefore::default(), None));
        };
        // The change will also remove expired fields, and possibly the key with them.
        let now_ms = self.time_of(version);
        if self.may_have_stubs()
            && effect.needs_value()
            && self
                .find_stub(database, key)
                .is_some_and(|it| !it.is_expired(now_ms))
        {
            self.require_for(database, effect);
        }
        self.require_pages(database, effect);
        let hash = self.hash(key);
        let found = self.keyspace(database).and_then(|k| k.find(key, hash));
        // After an expiry in the past, the next lookup removes the key, or a field that may be its last.
        let ends = match *effect {
            Effect::ExpireAt { at: Some(at), .. }
            | Effect::FieldUntil { at, .. }
            | Effect::FieldExpireAt { at: Some(at), .. } => at < now_ms,
            _ => false,
        };
        let found_unexpired =
            found.filter(|entry| !ends && !entry.is_expired(now_ms) && !entry.has_lapsed(now_ms));
        // A stub is cheap to copy.
        let resident = found_unexpired.filter(|entry| !entry.is_stub());
        if let Some(before) = resident.and_then(|entry| ElementsBefore::of(entry, effect)) {
            return UndoImage(Before::Elements(Box::new(before)));
        }
        if let Some(before) = resident.and_then(|entry| SavedElements::of(entry, effect)) {
            return UndoImage(Before::Packed(Box::new(before)));
        }
        let found_plain = resident.filter(|_| !self.is_eventually_consistent());
        if let Some(before) = found_plain.and_then(|entry| SavedText::of(entry, effect)) {
            return UndoImage(Before::Text(Box::new(before)));
        }
        let beside = self.merge_state.as_ref().and_then(|r| r.get(database));
        let remembered = beside.and_then(|beside| beside.remembered.find(key, hash));
        let remembered = remembered.map(Entry::duplicate);
        let is_moved =
            !self.is_eventually_consistent() && found.is_some_and(|it| is_dispensable(it, effect));
        let creations = self.creations.pinned(database, hash);
        let live = if is_moved {
            self.propagate(database, &Effect::Delete { key });
            let removed = self.change(database, |keyspace, _| keyspace.remove(key, hash));
            removed.flatten()
        } else {
            found.map(Entry::duplicate)
        };
        UndoImage(Before::Key(KeyBefore { live, remembered }, creations))
    }

    /// Puts another entry in the place of a key, until that is undone. `None` if the database has no keyspace for it.
    pub fn substitute(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        entry: Option<Entry>,
    ) -> Option<UndoImage> {
        // At the next change, a snapshot would take the substitute for the key.
        self.preserve(database, key);
        let (hash, live) = (self.hash(key), self.detach(database, key));
        if let Some(mut entry) = entry {
            // The journal tells uncommitted data by its version.
            entry.set_version(self.version().successor());
            self.change(database, |keyspace, _| {
                keyspace.insert(hash, entry);
            })?;
        }
        let creations = self.creations.pinned(database, hash);
        Some(UndoImage(Before::Key(
            KeyBefore {
                live,
                remembered: None,
            },
            creations,
        )))
    }

    /// Takes an entry out, which is no change that anyone is told of.
    pub fn detach(&mut self, database: DatabaseId, key: &[u8]) -> Option<Entry> {
        let hash = self.hash(key);
        self.change(database, |keyspace, _| keyspace.remove(key, hash))?
    }

    /// Undoes the changes of a key, given the state that [`Partition::save_undo_image`] has saved.
    pub fn undo(&mut self, database: DatabaseId, key: &[u8], before: UndoImage) {
        if let Before::Elements(elements) = &before.0
            && self.marks_items(database, key)
        {
            let names = Vec::from_iter(elements.registers.iter().map(|it| it.0.clone()));
            let fields = Vec::from_iter(names.iter().map(Vec::as_slice));
            let undo = |it: &mut Self| it.undo(database, key, before);
            return self.changing_items((database, key), &fields, undo);
        }
        let hash = self.hash(key);
        let is_eventually_consistent = self.is_eventually_consistent();
        match before.0 {
            Before::Key(before, _) if is_eventually_consistent => {
                self.undo_merge(database, key, before)
            }
            Before::Key(before, creations) => {
                if let Some(creations) = creations {
                    self.creations.pin(database, hash, creations);
                }
                self.change(database, |keyspace, _| {
                    keyspace.remove(key, hash);
                    if let Some(entry) = before.live {
                        keyspace.insert(hash, entry);
                    }
                });
                self.note_module(database, key);
            }
            Before::Packed(before) => {
                let seed = self.seed;
                self.change(database, |keyspace, _| {
                    keyspace.update(key, hash, |entry| before.put_back(entry, seed))
                });
            }
            Before::Text(before) => {
                self.change(database, |keyspace, _| {
                    keyspace.update(key, hash, |entry| before.put_back(entry))
                });
            }
            Before::Elements(before) if is_eventually_consistent => {
                self.undo_merged_elements(database, key, *before);
            }
            Before::Elements(mut before) => {
                let found = self.change(database, |keyspace, _| {
                    keyspace.update(key, hash, |entry| {
                        if let Some(collection) = entry.collection_mut() {
                            before.put_back(collection);
                        }
                        entry.set_expire_at(before.expire_at);
                        entry.set_version(before.stamp.version);
                        entry.set_access(before.access);
                    })
                });
                debug_assert!(found.flatten().is_some());
            }
        }
    }

    /// Returns whether a key, or else a field of it, is not even there as an expired one.
    pub fn is_absent(
        &self,
        database: DatabaseId,
        key: &[u8],
        field: Option<(Kind, &[u8])>,
    ) -> bool {
        self.entry(database, key).is_none_or(|entry| {
            field.is_some_and(|(kind, field)| {
                !entry.is_stub()
                    && entry
                        .as_fields(kind)
                        .is_some_and(|it| it.value(field).is_none())
            })
        })
    }

    /// Discards saved state that is no longer needed.
    pub fn discard(&mut self, undo_image: UndoImage) {
        if let Before::Key(before, _) = undo_image.0
            && let Some(entry) = before.live
        {
            discard(&mut self.garbage, entry);
        }
    }
}

/// Returns whether a change needs nothing of an entry, which is then better moved into the undo image than copied.
fn is_dispensable(entry: &Entry, effect: &Effect<'_>) -> bool {
    match effect {
        Effect::Delete { .. } => true,
        Effect::Put { .. } | Effect::PutPadded { .. } | Effect::ModulePut { .. } => {
            entry.is_costly_to_free() || entry.kind() != Kind::String
        }
        // The key is of another type, which the change replaces.
        Effect::ElementSet { kind, .. }
        | Effect::FieldUntil { kind, .. }
        | Effect::BlockSet { kind, .. } => entry.kind() != *kind,
        Effect::Copy { .. } => entry.kind() != Kind::String,
        Effect::AttributeSet { .. } => entry.kind() != Kind::Stream,
        _ => false,
    }
}

#[cfg(test)]
mod tests;
