//! The state of an eventually consistent key, and how changes are merged into it.
//!
//! A product of join semilattices (Shapiro, Preguiça, Baquero and Zawirski, "Conflict-free Replicated Data
//! Types", 2011): a mark (the stamp at or before which every write is deleted), the latest write and its type,
//! the string as a [`Register`], the expiry, and the elements of a collection. If writes of two types conflict,
//! the earlier one raises the mark. Anything that can have no effect any more is removed at once, so that the
//! same changes result in the same state whatever their order.

mod encode;
mod form;
mod known;

use std::sync::Arc;

use coterie_protocol::{Stamp, Version};

pub(crate) use self::encode::encode_slice;
use self::known::Known;
pub(crate) use self::known::{
    began_anew, latest_of, next_base, next_field_part, next_part, sums_of,
};
use crate::Merged;
use crate::access::AccessClock;
use crate::effect::{Effect, Kind, StringEncoding};
use crate::value::collection::Collection;
use crate::value::collection::undo::ElementsBefore;
use crate::value::digest::Sums;
use crate::value::metadata::Expiry;
use crate::value::module::{self, Tag};
use crate::value::register::{Content, NOBODY, Part, Register, before, behind};
use crate::value::stub::Stub;

/// Complete state of an eventually consistent key, unpacked from its entry to merge changes.
pub(crate) struct KeyState {
    mark: Stamp,
    kind: Option<(Stamp, Kind)>,
    register: Register,
    /// Stands for the text of the write with this stamp, which is empty in the register.
    stub: Option<(Stamp, Box<Stub>)>,
    /// The same for a module value.
    module: Option<(Stamp, Arc<dyn module::Value>)>,
    expiry: Option<Expiry>,
    collection: Option<Box<Collection>>,
    /// Highest stamp of a change that took effect.
    highest: Stamp,
    access: u32,
}

/// The part of a collection that an effect changes.
#[derive(Clone, Copy)]
enum Name<'a> {
    Element(&'a [u8]),
    Attribute(&'a [u8]),
}

impl Name<'_> {
    /// Calls `ask` with the collection or its attributes, if it exists.
    fn of<R>(
        self,
        collection: Option<&Collection>,
        ask: impl FnOnce(&Collection, &[u8]) -> R,
    ) -> Option<R> {
        match self {
            Name::Element(element) => Some(ask(collection?, element)),
            Name::Attribute(name) => Some(ask(collection?.attributes()?, name)),
        }
    }
}

/// State of the partition that affects how keys merge.
#[derive(Clone, Copy)]
pub(crate) struct Context {
    /// Every write to the database at or before this stamp is deleted.
    pub floor: Stamp,
    /// A change from at or before this version to an unknown key or element came too late, and is discarded.
    pub watermark: Version,
    /// Seed of the partition's hashes.
    pub seed: u64,
}

impl KeyState {
    /// The state of a key that never existed.
    pub fn new(access: u32) -> Self {
        KeyState {
            mark: Stamp::ZERO,
            kind: None,
            register: Register::default(),
            stub: None,
            module: None,
            expiry: None,
            collection: None,
            highest: Stamp::ZERO,
            access,
        }
    }

    /// The state of a key of which nothing is known: every write from before the GC watermark is deleted.
    pub fn unknown(access: u32, context: Context) -> Self {
        KeyState {
            mark: match context.watermark {
                Version::ZERO => Stamp::ZERO,
                watermark => behind(watermark),
            },
            ..KeyState::new(access)
        }
    }

    /// The stamp at or before which every write is deleted, by either the key's mark or the database's.
    fn mark(&self, context: Context) -> Stamp {
        self.mark.max(context.floor)
    }

    /// Whether the key has a value that clients see unless it has expired.
    fn is_live(&self, mark: Stamp) -> bool {
        self.register.has_value()
            || self.register.sum(&[], mark).is_some()
            || self.register.sketched(mark).is_some()
            || self.shows_collection()
    }

    fn shows_collection(&self) -> bool {
        let collection = self.collection.as_ref();
        collection.is_some_and(|collection| !collection.is_empty())
    }

    /// Whether the value was dropped because the key expired, or is damaged.
    pub(crate) fn lacks_value(&self) -> bool {
        matches!(self.register.last, Some((_, Content::Dropped { .. })))
            || self
                .stub
                .as_ref()
                .is_some_and(|(_, stub)| stub.is_damaged())
    }

    /// Merges an effect on this key. The result does not depend on the order of changes.
    pub fn merge(&mut self, effect: &Effect<'_>, stamp: Stamp, context: Context) -> Merged {
        let merged = match *effect {
            Effect::Put {
                value,
                encoding,
                expire_at,
                ..
            } => {
                self.forget_damage(stamp);
                let content = Content::Text(value.to_vec(), encoding);
                self.write(stamp, content, expire_at, context)
            }
            Effect::ModulePut {
                tag,
                value,
                expire_at,
                ..
            } => self.write_module(stamp, (tag, value), expire_at, context),
            Effect::Lapsed { at, .. } => {
                let content = Content::Dropped { at };
                self.write(stamp, content, Some(at), context)
            }
            Effect::Count { base, total, .. } => {
                self.begin_at(base);
                match self.claim(stamp, Kind::String, context) {
                    Ok(mark) => self.register.count(Part { base, stamp, total }, mark),
                    Err(lost) => lost,
                }
            }
            Effect::Sketch { base, value, .. } => {
                self.begin_at(base);
                match self.claim(stamp, Kind::String, context) {
                    Ok(mark) => self.register.sketch(base, stamp, value, mark),
                    Err(lost) => lost,
                }
            }
            Effect::Anew { settled, .. } => {
                let before = self.mark(context);
                self.mark = self.mark.max(behind(settled));
                match self.mark > before {
                    true => Merged::New,
                    false => Merged::Known,
                }
            }
            Effect::Assertion { kind, .. } => match self.claim(stamp, kind, context) {
                Ok(_) => Merged::New,
                Err(lost) => lost,
            },
            Effect::ElementSet {
                kind,
                element,
                value,
                ..
            } => {
                let content = Content::Text(value.to_vec(), StringEncoding::Raw);
                self.change(
                    stamp,
                    Some(kind),
                    Name::Element(element),
                    context,
                    |register, mark| register.write(stamp, content, mark),
                )
            }
            Effect::FieldUntil {
                kind,
                field,
                value,
                at,
                ..
            } => {
                let (kind, name) = (Some(kind), Name::Element(field));
                let content = Content::Text(value.to_vec(), StringEncoding::Raw);
                self.change(stamp, kind, name, context, |register, mark| {
                    register.write_until(stamp, content, Some(at), mark)
                })
            }
            Effect::AttributeSet { name, value, .. } => {
                let (kind, name) = (Some(Kind::Stream), Name::Attribute(name));
                let content = Content::Text(value.to_vec(), StringEncoding::Raw);
                self.change(stamp, kind, name, context, |register, mark| {
                    register.write(stamp, content, mark)
                })
            }
            Effect::HashCount {
                field, base, total, ..
            } => {
                let (kind, name) = (Some(Kind::Hash), Name::Element(field));
                self.change(stamp, kind, name, context, |register, mark| {
                    register.count(Part { base, stamp, total }, mark)
                })
            }
            Effect::ElementDelete { element, .. } => {
                self.delete_one(stamp, Name::Element(element), context)
            }
            Effect::AttributeDelete { name, .. } => {
                self.delete_one(stamp, Name::Attribute(name), context)
            }
            Effect::StreamTrim { below, .. } => self.trim(stamp, below, context),
            Effect::ExpireAt { at, .. } => self.expire(stamp, at, context),
            Effect::Delete { .. } => self.delete(stamp, context),
            Effect::PutPadded { .. }
            | Effect::Splice { .. }
            | Effect::ModuleEdit { .. }
            | Effect::BlockSet { .. }
            | Effect::Copy { .. }
            | Effect::Rename { .. }
            | Effect::RangeDelete { .. }
            | Effect::Clear
            | Effect::Operation { .. }
            | Effect::FieldExpireAt { .. }
            | Effect::Swap { .. } => {
                debug_assert!(false, "not a change that can be merged into a key");
                Merged::Known
            }
        };
        if merged != Merged::Known {
            self.highest = self.highest.max(stamp);
        }
        self.normalize(context);
        merged
    }

    /// Raises the mark for an addition to this base. If the base means that there was no value, everything
    /// older is deleted.
    fn begin_at(&mut self, base: Stamp) {
        if base.incarnation == NOBODY {
            self.mark = self.mark.max(behind(base.version));
        }
    }

    /// Registers a write of this type. Returns the mark in force, or an error if the write has lost to another.
    fn claim(&mut self, stamp: Stamp, kind: Kind, context: Context) -> Result<Stamp, Merged> {
        match self.kind {
            Some((present, other)) if other != kind => {
                self.mark = self.mark.max(present.min(stamp));
                self.kind = self.kind.max(Some((stamp, kind)));
            }
            present => self.kind = present.max(Some((stamp, kind))),
        }
        let mark = self.mark(context);
        if stamp <= mark {
            self.normalize(context);
            return Err(Merged::Superseded);
        }
        self.register.raise(mark);
        if kind != Kind::String
            && let Some(collection) = &mut self.collection
            && collection.kind() != kind
        {
            // The elements of the former type are deleted; their tombstones remain.
            collection.raise(mark);
            collection.convert(kind);
        }
        Ok(mark)
    }

    fn write(
        &mut self,
        stamp: Stamp,
        content: Content,
        expire_at: Option<u64>,
        context: Context,
    ) -> Merged {
        let mark = match self.claim(stamp, Kind::String, context) {
            Ok(mark) => mark,
            Err(lost) => return lost,
        };
        let merged = self.register.write(stamp, content, mark);
        if self.expiry.is_none_or(|(present, _)| present < stamp) {
            self.expiry = Some((stamp, expire_at));
        }
        merged
    }

    fn write_module(
        &mut self,
        stamp: Stamp,
        (tag, value): (Tag, &[u8]),
        expire_at: Option<u64>,
        context: Context,
    ) -> Merged {
        self.forget_damage(stamp);
        let empty = Content::Text(Vec::new(), StringEncoding::Raw);
        let merged = self.write(stamp, empty, expire_at, context);
        if merged == Merged::New {
            match module::decode(tag, value) {
                Ok(value) => self.module = Some((stamp, value)),
                Err(damaged) => self.stub = Some((stamp, damaged)),
            }
        }
        merged
    }

    /// Forgets a write whose value is damaged, so that another replica's copy of it repairs the key.
    fn forget_damage(&mut self, stamp: Stamp) {
        let damaged = (self.stub).take_if(|(written, stub)| *written == stamp && stub.is_damaged());
        if damaged.is_some() {
            self.register.last = None;
        }
    }

    /// Whether the register still has the text of the write with this stamp.
    fn has_text_of(&self, written: Stamp) -> bool {
        matches!(self.register.last, Some((stamp, Content::Text(..))) if stamp == written)
    }

    /// Returns the module value, unless it has been replaced, deleted or dropped.
    fn module(&self) -> Option<&Arc<dyn module::Value>> {
        let (written, value) = self.module.as_ref()?;
        self.has_text_of(*written).then_some(value)
    }

    /// Merges a change into the register of an element or attribute. `kind` is the type that a write gives the
    /// key.
    fn change(
        &mut self,
        stamp: Stamp,
        kind: Option<Kind>,
        name: Name<'_>,
        context: Context,
        change: impl FnOnce(&mut Register, Stamp) -> Merged,
    ) -> Merged {
        let is_known = name.of(self.collection.as_deref(), Collection::knows);
        if is_known != Some(true) && stamp.version <= context.watermark {
            return Merged::Known;
        }
        let mark = match kind {
            Some(kind) => match self.claim(stamp, kind, context) {
                Ok(mark) => mark,
                Err(lost) => return lost,
            },
            None => self.mark(context),
        };
        if stamp <= mark {
            return Merged::Superseded;
        }
        let collection = self.collection_mut(mark, context);
        match name {
            Name::Element(element) => collection.merge(element, stamp, change),
            Name::Attribute(name) => {
                let attributes = collection.attributes_to_merge();
                attributes.merge(name, stamp, change)
            }
        }
    }

    /// The collection, created if necessary and updated to the mark in force.
    fn collection_mut(&mut self, mark: Stamp, context: Context) -> &mut Collection {
        let kind = self.kind.map(|(_, kind)| kind);
        let kind = kind.filter(|kind| *kind != Kind::String);
        let make = || Box::new(Collection::new(kind.unwrap_or(Kind::Hash), context.seed));
        let collection = self.collection.get_or_insert_with(make);
        collection.raise(mark);
        collection
    }

    /// Deletes an element or attribute, whatever the type of the key is now.
    fn delete_one(&mut self, stamp: Stamp, name: Name<'_>, context: Context) -> Merged {
        let merged = self.change(stamp, None, name, context, |register, mark| {
            register.write(stamp, Content::Tombstone, mark)
        });
        let left = name.of(self.collection.as_deref(), Collection::stamp_of);
        match left.flatten() {
            Some(left) if left > stamp => Merged::Superseded,
            _ if matches!(merged, Merged::Superseded) => Merged::Known,
            _ => merged,
        }
    }

    fn trim(&mut self, stamp: Stamp, below: [u8; 16], context: Context) -> Merged {
        let mark = self.mark(context);
        if stamp <= mark {
            return Merged::Superseded;
        }
        if stamp.version <= context.watermark {
            return Merged::Known;
        }
        self.collection_mut(mark, context).trim(stamp, below)
    }

    fn expire(&mut self, stamp: Stamp, at: Option<u64>, context: Context) -> Merged {
        let mark = self.mark(context);
        if stamp <= mark {
            return Merged::Superseded;
        }
        match self.expiry {
            Some((present, _)) if present > stamp => Merged::Superseded,
            Some((present, _)) if present == stamp => Merged::Known,
            _ => {
                self.expiry = Some((stamp, at));
                Merged::New
            }
        }
    }

    fn delete(&mut self, stamp: Stamp, context: Context) -> Merged {
        let is_new = stamp > self.mark(context);
        self.mark = self.mark.max(stamp);
        self.normalize(context);
        let mark = self.mark(context);
        if self.is_live(mark) {
            let kind = self.kind.map_or(Stamp::ZERO, |(stamp, _)| stamp);
            if kind.max(self.register.highest()) > stamp {
                return Merged::Superseded;
            }
        }
        if is_new { Merged::New } else { Merged::Known }
    }

    /// Resets access bits and extent, for a key that did not exist for clients before this change.
    pub(crate) fn begin_use(&mut self, clock: &AccessClock) {
        self.access = clock.initial();
        if let Some(collection) = &mut self.collection {
            collection.measure();
        }
    }

    /// Updates the access bits for a use of the key.
    pub(crate) fn note_use(&mut self, clock: &AccessClock) {
        self.access = clock.touched(self.access);
    }

    /// Undoes changes of elements, or of the expiry of their key.
    pub fn put_back(&mut self, mut before: ElementsBefore) {
        if let Some(collection) = &mut self.collection {
            before.put_back(collection);
        }
        (self.kind, self.highest, self.access) = (before.kind, before.stamp, before.access);
        self.expiry = before.expiry;
    }

    /// Removes everything that can have no effect any more.
    pub fn normalize(&mut self, context: Context) {
        if let Some((stamp, Content::Dropped { at })) = self.register.last {
            let lives_longer = |(_, now): Expiry| now.is_none_or(|now| now > at);
            if self.expiry.is_some_and(lives_longer) {
                // The later expiry makes the dropped value visible again, and some other replica still has it.
                // Behave as if the write had not arrived here yet.
                self.register.last = None;
                self.mark = self.mark.max(before(stamp));
            }
        }
        let mark = self.mark(context);
        self.register.raise(mark);
        self.kind = self.kind.filter(|(stamp, _)| *stamp > mark);
        self.expiry = self.expiry.filter(|(stamp, _)| *stamp > mark);
        let mut element_mark = mark;
        if self.register.has_value() {
            // The write itself deletes whatever it replaced, so no separate mark is needed.
            self.mark = Stamp::ZERO;
            element_mark = self.register.stamp();
        } else if self.mark <= context.floor {
            self.mark = Stamp::ZERO;
        }
        if let Some(collection) = &mut self.collection {
            collection.raise(element_mark);
        }
        self.collection
            .take_if(|collection| collection.is_forgotten());
    }

    /// Drops the value of an expired key if it is a string, but keeps its stamp.
    pub fn lapse(&mut self) {
        let at = self.expiry.and_then(|(_, at)| at);
        if let (Some((_, content @ Content::Text(..))), Some(at)) = (&mut self.register.last, at) {
            *content = Content::Dropped { at };
        }
    }

    /// Hides up to `max` expired fields. Returns the number of them.
    pub(crate) fn lapse_fields(&mut self, now_ms: u64, max: usize) -> usize {
        let collection = self.collection.as_mut();
        collection.map_or(0, |collection| collection.lapse(now_ms, max))
    }

    /// Shows exactly the fields that have not expired by a time, whatever this replica's clock has shown. Returns `None` if
    /// none is left.
    pub(crate) fn with_fields_at(mut self, time_ms: u64) -> Option<Self> {
        if let Some(collection) = self.collection.as_mut().filter(|it| !it.is_empty()) {
            collection.restore_lapsed(time_ms);
            collection.lapse(time_ms, usize::MAX);
            if collection.is_empty() {
                return None;
            }
        }
        Some(self)
    }

    /// Removes the tombstones of elements deleted at or before the GC watermark. Returns whether others remain.
    pub fn collect(&mut self, context: Context) -> bool {
        let Some(collection) = &mut self.collection else {
            return false;
        };
        collection.collect(context.watermark);
        let remain = collection.has_hidden();
        self.normalize(context);
        remain
    }

    /// Whether there are tombstones or other hidden elements.
    pub(crate) fn has_hidden_elements(&self) -> bool {
        let collection = self.collection.as_ref();
        collection.is_some_and(|collection| collection.has_hidden())
    }

    /// Sums of its items for the digests.
    pub fn sums(&self, context: Context) -> Sums {
        self.known(context).sums(context)
    }

    fn known(&self, context: Context) -> Known<'_> {
        Known {
            mark: self.mark(context),
            kind: self.kind,
            register: &self.register,
            expiry: self.expiry,
            collection: self.collection.as_deref(),
        }
    }
}
