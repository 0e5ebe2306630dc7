//! Applies changes to a linearizable partition.

use std::cell::Cell;

use coterie_protocol::{DatabaseId, Incarnation, Version};

use super::{Cause, Partition, Removal, discard};
use crate::ConsistencyMode;
use crate::access::AccessClock;
use crate::effect::{Effect, Effects, Kind, MalformedEffect, StringEncoding};
use crate::keyspace::Keyspace;
use crate::value::blocks::BlockView;
use crate::value::collection::{Bounds, Collection, SmallMut};
use crate::value::entry::{Entry, Parts, element_effect};

impl Partition {
    /// Applies a change. The same effects in the same order result in the same state on any node. Versions
    /// increase for each key. Other keys may have later ones in a replay: from a checkpoint, or from requests
    /// that went on beside a long command.
    pub fn apply(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        version: Version,
        access: &AccessClock,
    ) {
        debug_assert!(!self.is_eventually_consistent());
        if let Some((key, field)) = effect.item()
            && self.marks_items(database, key)
        {
            // Fields that have expired get marks of their own.
            field.inspect(|_| self.remove_expired(database, key, version));
            let apply = |it: &mut Self| it.apply(database, effect, version, access);
            return self.changing_items((database, key), field.as_slice(), apply);
        }
        if self.is_tapped() {
            self.propagate_after_expiry(database, effect, version);
        }
        match *effect {
            Effect::Put {
                key,
                value,
                encoding,
                expire_at,
            } => {
                let parts = Parts {
                    key,
                    value,
                    encoding,
                    expire_at,
                    version,
                    incarnation: Incarnation::default(),
                    access: access.initial(),
                };
                self.put(database, &parts, access);
            }
            Effect::PutPadded { key, offset, bytes } => {
                let empty = Parts {
                    key,
                    value: &[],
                    encoding: StringEncoding::Raw,
                    expire_at: None,
                    version,
                    incarnation: Incarnation::default(),
                    access: access.initial(),
                };
                self.put(database, &empty, access);
                self.update(database, key, version, |entry| {
                    entry.splice(offset as usize, bytes)
                });
            }
            Effect::Splice { key, offset, bytes } => {
                self.require(database, key, Kind::String);
                self.update(database, key, version, |entry| {
                    entry.splice(offset as usize, bytes)
                });
            }
            Effect::Copy { key, within, from } => {
                self.copy_key((within, from), (database, key), version, access)
            }
            Effect::Rename { key, within, from } => {
                self.rename((within, from), (database, key), version)
            }
            Effect::ElementSet { key, .. }
            | Effect::BlockSet { key, .. }
            | Effect::FieldUntil { key, .. }
            | Effect::AttributeSet { key, .. } => {
                self.remove_expired(database, key, version);
                self.require_pages(database, effect);
                self.add(database, effect, (version, access));
            }
            Effect::ElementDelete { kind, key, element } => {
                self.remove_expired(database, key, version);
                self.require_pages(database, effect);
                let remove = |collection: &mut Collection| collection.remove(element);
                let from_packed = |mut small: SmallMut<'_>| small.remove_one_of_several(element);
                let remove = (remove, from_packed);
                if !self.edit_collection((database, key, kind), (version, None), remove) {
                    self.take_from(database, key, kind, version, |entry| {
                        entry.remove_element(element);
                    });
                }
            }
            Effect::AttributeDelete { key, name } => {
                self.remove_expired(database, key, version);
                self.take_from(database, key, Kind::Stream, version, |entry| {
                    let stream = entry.collection_mut().into_iter();
                    stream.for_each(|stream| stream.remove_attribute(name));
                });
            }
            Effect::StreamTrim { key, .. } => {
                self.remove_range(database, (key, Kind::Stream), effect, version)
            }
            Effect::RangeDelete { kind, key, .. } => {
                self.remove_range(database, (key, kind), effect, version)
            }
            Effect::Count { .. }
            | Effect::HashCount { .. }
            | Effect::Sketch { .. }
            | Effect::Assertion { .. }
            | Effect::Lapsed { .. }
            | Effect::Anew { .. } => {
                debug_assert!(false, "only in eventually consistent databases");
            }
            Effect::ModulePut { .. } | Effect::ModuleEdit { .. } => {
                self.apply_module(database, effect, (version, access));
            }
            Effect::Operation { .. } => self.note_operation(database, effect, version),
            Effect::FieldExpireAt { key, field, at } => {
                self.expire_field((database, key, field), at, (version, access))
            }
            Effect::ExpireAt { key, at } => {
                self.update(database, key, version, |entry| entry.set_expire_at(at));
            }
            Effect::Delete { key } => {
                let hash = self.hash(key);
                self.change(database, |keyspace, garbage| {
                    if let Some(entry) = keyspace.remove(key, hash) {
                        discard(garbage, entry);
                    }
                });
            }
            Effect::Clear => {
                if let Some(keyspace) = self.take_keyspace(database) {
                    self.discard_keyspace(keyspace);
                }
            }
            Effect::Swap { with } => self.swap(database, with),
        }
        self.clock.observe(version);
    }

    /// Applies [`Effect::ElementSet`]s of one key and kind with one lookup of the key. Their versions end with `last`, and
    /// must be of one millisecond, so that nothing expires between them. Returns the number of new elements.
    pub fn set_elements(
        &mut self,
        database: DatabaseId,
        effects: &[Effect<'_>],
        last: Version,
        access: &AccessClock,
    ) -> usize {
        let Some(&Effect::ElementSet { kind, key, .. }) = effects.first() else {
            return 0;
        };
        let (seed, added) = (self.seed, Cell::new(0));
        self.remove_expired(database, key, last);
        if kind == Kind::Hash && self.marks_items(database, key) {
            let fields = Vec::from_iter(effects.iter().filter_map(|it| it.item()?.1));
            let set = |it: &mut Self| it.set_elements(database, effects, last, access);
            return self.changing_items((database, key), &fields, set);
        }
        if self.is_tapped() {
            return self.set_one_by_one((database, key, kind), effects, (last, access));
        }
        if self.may_have_stubs() {
            effects
                .iter()
                .for_each(|effect| self.require_pages(database, effect));
        }
        let pairs = effects.iter().filter_map(|effect| match effect {
            Effect::ElementSet { element, value, .. } => Some((*element, *value)),
            _ => None,
        });
        let in_large = |all: &mut Collection| {
            let before = all.len();
            pairs.clone().for_each(|(name, value)| all.set(name, value));
            added.set(all.len() - before);
        };
        let in_packed = |mut small: SmallMut<'_>| {
            let [Effect::ElementSet { element, value, .. }] = effects else {
                return false;
            };
            let before = small.view().len();
            let is_set = small.set(element, value, None);
            added.set(small.view().len() - before);
            is_set
        };
        if !self.edit_collection(
            (database, key, kind),
            (last, Some(access)),
            (in_large, in_packed),
        ) {
            self.add_to(database, key, kind, (last, access), |entry| {
                let before = entry.element_count();
                entry.set_elements(pairs.clone(), seed);
                added.set(entry.element_count() - before);
            });
        }
        self.clock.observe(last);
        added.get()
    }

    /// The short way for the usual change of a collection: see [`Keyspace::edit_collection`]. Returns whether it applies.
    #[inline]
    fn edit_collection(
        &mut self,
        (database, key, kind): (DatabaseId, &[u8], Kind),
        stamp: (Version, Option<&AccessClock>),
        change: (
            impl FnOnce(&mut Collection),
            impl FnOnce(SmallMut<'_>) -> bool,
        ),
    ) -> bool {
        let hash = self.hash(key);
        let Some(Some(keyspace)) = self.databases.get_mut(database.index()) else {
            return false;
        };
        let grown = keyspace.edit_collection((key, hash, kind), stamp, change);
        self.allocated_bytes = self.allocated_bytes.wrapping_add_signed(grown.unwrap_or(0));
        grown.is_some()
    }

    /// Removes the key or fields that have expired at this version. Removals by expiry are not logged, so a
    /// replay may find what no longer existed when the change was made.
    #[inline(always)]
    pub fn remove_expired(&mut self, database: DatabaseId, key: &[u8], version: Version) {
        let expires = |keyspace: &Keyspace| keyspace.volatile_len() > 0 || keyspace.has_lapsing();
        if self.keyspace(database).is_some_and(expires) {
            self.remove_if_expired(database, key, version);
        }
    }

    #[inline(never)]
    fn remove_if_expired(&mut self, database: DatabaseId, key: &[u8], version: Version) {
        let (hash, now_ms) = (self.hash(key), self.time_of(version));
        let expired = self.change(database, |keyspace, _| {
            let found = keyspace.find(key, hash);
            let is_over = found.is_some_and(|entry| entry.is_expired(now_ms));
            is_over.then(|| keyspace.remove(key, hash)).flatten()
        });
        if let Some(entry) = expired.flatten() {
            let removal = Removal::of(database, &entry, Cause::Edit);
            self.observers.note(removal, !self.follows);
            self.note_removal(now_ms);
            discard(&mut self.garbage, entry);
        }
        self.lapse_fields(database, key, hash, now_ms);
    }

    /// Sets a field to its own value with another expiry, so that observers need no further case.
    #[inline(never)]
    fn expire_field(
        &mut self,
        (database, key, field): (DatabaseId, &[u8], &[u8]),
        at: Option<u64>,
        (version, access): (Version, &AccessClock),
    ) {
        self.remove_expired(database, key, version);
        self.require(database, key, Kind::Hash);
        let entry = self.entry(database, key).filter(|it| !it.is_cold());
        let Some(value) = entry.and_then(|it| Some(it.hash()?.value(field)?.to_vec())) else {
            // The key is damaged, or a replay lacks it.
            return self.update(database, key, version, |_| ());
        };
        let set = element_effect(Kind::Hash, key, (field, &value, at));
        self.apply(database, &set, version, access);
    }

    /// Applies an effect that deletes a range of elements.
    fn remove_range(
        &mut self,
        database: DatabaseId,
        (key, kind): (&[u8], Kind),
        effect: &Effect<'_>,
        version: Version,
    ) {
        self.remove_expired(database, key, version);
        self.require_pages(database, effect);
        let mut cut = None;
        self.take_from(database, key, kind, version, |entry| {
            cut = Bounds::of(effect).and_then(|bounds| entry.remove_range(bounds));
        });
        if let Some(cut) = cut {
            discard(&mut self.garbage, cut);
        }
    }

    /// Applies an effect that adds to a collection; returns `false` for any other effect.
    fn add(
        &mut self,
        database: DatabaseId,
        effect: &Effect<'_>,
        change: (Version, &AccessClock),
    ) -> bool {
        let seed = self.seed;
        match *effect {
            Effect::ElementSet {
                kind,
                key,
                element,
                value,
            } => self.add_to(database, key, kind, change, |entry| {
                entry.set_element(element, value, seed);
            }),
            Effect::FieldUntil {
                kind,
                key,
                field,
                value,
                at,
            } => self.add_to(database, key, kind, change, |entry| {
                entry.set_until(field, value, Some(at), seed);
            }),
            Effect::BlockSet { kind, key, block } => {
                if let Some(block) = effect.element_block() {
                    self.add_to(database, key, kind, change, |entry| {
                        block.for_each(|name, value, at| entry.set_until(name, value, at, seed));
                    });
                } else if let Some(block) = BlockView::checked(kind, block) {
                    self.add_to(database, key, kind, change, |entry| {
                        entry.set_block(block, seed);
                    });
                }
            }
            Effect::AttributeSet { key, name, value } => {
                self.add_to(database, key, Kind::Stream, change, |entry| {
                    entry.set_stream_attribute(name, value, change.0);
                });
            }
            _ => return false,
        }
        true
    }

    /// Adds to a collection. A key of another type is replaced.
    #[inline(never)]
    fn add_to(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        kind: Kind,
        (version, access): (Version, &AccessClock),
        mut add: impl FnMut(&mut Entry),
    ) {
        self.require(database, key, kind);
        let (hash, seed) = (self.hash(key), self.seed);
        let parts = Parts {
            key,
            value: &[],
            encoding: StringEncoding::Raw,
            expire_at: None,
            version,
            incarnation: Incarnation::default(),
            access: access.initial(),
        };
        self.make_keyspace(database);
        let is_new = self.change(database, |keyspace, garbage| {
            let make = || Entry::with_nothing(&parts, kind, seed);
            let found = keyspace.update(key, hash, |entry| {
                if entry.kind() != kind {
                    let access = entry.access();
                    discard(garbage, std::mem::replace(entry, make()));
                    entry.set_access(access);
                }
                if !entry.is_damaged() {
                    add(entry);
                }
                entry.set_version(version);
                Keyspace::touch(entry, access);
            });
            if found.is_none() {
                let mut entry = make();
                add(&mut entry);
                keyspace.insert(hash, entry);
            }
            found.is_none()
        });
        if is_new == Some(true) {
            self.count_creation(database, hash);
        }
    }

    /// Removes elements from a collection, if the key is one of this kind, and removes the key if it is empty
    /// then.
    #[inline(never)]
    fn take_from(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        kind: Kind,
        version: Version,
        take: impl FnOnce(&mut Entry),
    ) {
        self.require(database, key, kind);
        let hash = self.hash(key);
        self.change(database, |keyspace, _| {
            let is_empty = keyspace.update(key, hash, |entry| {
                if entry.kind() != kind {
                    return false;
                }
                entry.set_version(version);
                if entry.is_damaged() {
                    // This may have been the last element, and the key may be created again without an expiry.
                    entry.set_expire_at(None);
                    return false;
                }
                take(entry);
                entry.is_empty_collection()
            });
            if is_empty == Some(true) {
                keyspace.remove(key, hash);
            }
        });
    }

    #[inline(always)]
    pub(crate) fn put(&mut self, database: DatabaseId, parts: &Parts<'_>, access: &AccessClock) {
        let hash = self.hash(parts.key);
        if let Some(Some(keyspace)) = self.databases.get_mut(database.index())
            && keyspace.overwrite(hash, parts, access)
        {
            return;
        }
        self.put_anew(database, hash, parts, access);
    }

    #[inline(never)]
    fn put_anew(
        &mut self,
        database: DatabaseId,
        hash: u64,
        parts: &Parts<'_>,
        access: &AccessClock,
    ) {
        let (now_ms, mut expired) = (self.time_of(parts.version), None);
        self.make_keyspace(database);
        let is_new = self.change(database, |keyspace, garbage| {
            let replaced = keyspace.update(parts.key, hash, |entry| {
                let is_over = entry.is_expired(now_ms);
                expired = is_over.then(|| Box::new(Removal::of(database, entry, Cause::Overwrite)));
                if entry.is_costly_to_free() {
                    let access = entry.access();
                    let new = Entry::new(&Parts { access, ..*parts });
                    let old = std::mem::replace(entry, new);
                    discard(garbage, old);
                } else {
                    entry.replace(parts.value, parts.encoding, parts.expire_at);
                    entry.set_version(parts.version);
                }
                Keyspace::touch_written(entry, is_over, access);
                is_over
            });
            if replaced.is_none() {
                keyspace.insert(hash, Entry::new(parts));
            }
            replaced.unwrap_or(true)
        });
        if let Some(removal) = expired {
            self.observers.note(*removal, !self.follows);
        }
        if is_new == Some(true) {
            self.count_creation(database, hash);
        }
    }

    pub(crate) fn update(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        version: Version,
        change: impl FnOnce(&mut Entry),
    ) {
        self.update_marking(true, (database, key), version, change);
    }

    /// The same, but it `marks` the key for indexes only on request.
    #[inline(always)]
    pub(crate) fn update_marking(
        &mut self,
        marks: bool,
        (database, key): (DatabaseId, &[u8]),
        version: Version,
        change: impl FnOnce(&mut Entry),
    ) {
        let hash = self.hash(key);
        let change = |entry: &mut Entry| {
            change(entry);
            entry.set_version(version);
        };
        self.change(database, |keyspace, _| match marks {
            true => keyspace.update(key, hash, change),
            false => keyspace.convert(key, hash, change),
        });
    }

    /// Restores a key from a checkpoint, given the effects that recreate it.
    pub fn restore(
        &mut self,
        database: DatabaseId,
        effects: &[u8],
        version: Version,
        access: u32,
        clock: &AccessClock,
    ) -> Result<(), MalformedEffect> {
        for effect in Effects::new(database, effects).of(ConsistencyMode::Linearizable) {
            let (database, effect) = effect?;
            if self.is_stale_part(database, &effect) {
                break;
            }
            if let Effect::PutPadded { .. } = effect {
                // A large string is allocated at once, and there may be no room beside the value that it replaces.
                self.garbage.clear();
            }
            // The effects before this one may have created a key that has expired by now, which `apply` would
            // remove.
            if !self.add(database, &effect, (version, clock)) {
                self.apply(database, &effect, version, clock);
            }
            let key = effect.key().ok_or(MalformedEffect { at: 0 })?;
            self.update(database, key, version, |entry| entry.set_access(access));
        }
        self.clock.observe(version);
        Ok(())
    }
}
