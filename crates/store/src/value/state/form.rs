//! Conversion between entries and [`KeyState`].

use std::sync::Arc;

use coterie_protocol::{Incarnation, Stamp};

use super::{Context, KeyState};
use crate::effect::{Kind, StringEncoding};
use crate::value::entry::{Entry, Parts};
use crate::value::metadata::Metadata;
use crate::value::module;
use crate::value::register::{Content, NOBODY, Register};
use crate::value::stub::Stub;

impl KeyState {
    /// Unpacks an entry; `is_live` is whether it is among those that are visible to clients.
    pub fn of(mut entry: Entry, is_live: bool) -> Self {
        debug_assert!(!entry.is_stub() || entry.kind() == Kind::String);
        let (stub, module) = (entry.take_stub().map(Box::new), entry.take_module());
        let mut state = KeyState::new(entry.access());
        let stamp = entry.stamp();
        state.highest = stamp;
        let metadata = entry.take_metadata();
        let plain_expiry = (stamp, entry.expire_at());
        if entry.kind() != Kind::String {
            let kind = entry.kind();
            state.collection = entry.into_collection();
            let collection = state.collection.as_ref();
            if let Some(history) = collection.and_then(|collection| collection.history.as_ref()) {
                state.mark = history.mark;
                if history.written > Stamp::ZERO {
                    state.kind = Some((history.written, kind));
                }
            }
            if let Some(metadata) = metadata {
                state.mark = state.mark.max(metadata.mark);
                state.kind = metadata.kind.max(state.kind);
                state.register = metadata.register;
                state.expiry = metadata.expiry;
            }
            return state;
        }
        match metadata {
            Some(metadata) => {
                let metadata = *metadata;
                state.mark = metadata.mark;
                state.kind = metadata.kind;
                state.expiry = metadata.expiry;
                state.collection = metadata.shadow;
                state.register = metadata.register.hide(entry);
            }
            None if is_live => {
                let encoding = entry.encoding();
                state.kind = Some((stamp, Kind::String));
                state.expiry = Some(plain_expiry);
                state.register = Register::of_text(stamp, entry.into_text(), encoding);
            }
            None => state.mark = stamp,
        }
        state.stub = stub.map(|stub| (state.register.stamp(), stub));
        state.module = module.map(|value| (state.register.stamp(), value));
        state
    }

    /// Unpacks an entry that was written before the database became eventually consistent.
    pub fn adopt(mut entry: Entry, incarnation: Incarnation, seed: u64) -> Self {
        entry.unpack(seed);
        let stamp = Stamp::new(entry.version(), incarnation);
        let at = entry.expire_at();
        let mut state = KeyState::of(entry, true);
        state.highest = stamp;
        match &mut state.collection {
            Some(collection) => {
                collection.begin_history(stamp);
                state.kind = Some((stamp, collection.kind()));
                state.expiry = at.map(|at| (stamp, Some(at)));
            }
            None => {
                state.kind = Some((stamp, Kind::String));
                state.expiry = Some((stamp, at));
                if let Some((last, _)) = &mut state.register.last {
                    *last = stamp;
                }
                if let Some((written, _)) = &mut state.stub {
                    *written = stamp;
                }
                if let Some((written, _)) = &mut state.module {
                    *written = stamp;
                }
            }
        }
        state
    }

    /// Returns what stands for the register's text, unless that has been replaced, deleted or dropped.
    fn take_stand_in(&mut self) -> Option<StandIn> {
        match self.stub.take().filter(|it| self.has_text_of(it.0)) {
            Some((_, stub)) => Some(StandIn::Stub(stub)),
            None => self.module().cloned().map(StandIn::Module),
        }
    }

    /// Packs the state into an entry, and returns whether it is visible to clients. `None` if there is nothing
    /// to store.
    pub(crate) fn into_entry(mut self, key: &[u8], context: Context) -> Option<(Entry, bool)> {
        let mark = self.mark(context);
        let stand_in = self.take_stand_in();
        let (shown, register) = std::mem::take(&mut self.register).show(mark);
        let shows_collection = self.shows_collection();
        debug_assert!(!shows_collection || shown.is_none());
        let is_live = shown.is_some() || shows_collection;
        let is_marked = register.is_empty() && self.expiry.is_none() && self.kind.is_none();
        if !is_live && is_marked && self.collection.is_none() {
            let is_watermark =
                self.mark.incarnation == NOBODY && self.mark.version <= context.watermark;
            let tells = self.mark > Stamp::ZERO && !is_watermark;
            return tells.then(|| (self.mark_entry(key), false));
        }
        let expire_at = self.expiry.filter(|_| is_live).and_then(|(_, at)| at);
        let (text, encoding) = shown.unwrap_or((Vec::new(), StringEncoding::Raw));
        let written = register.stamp();
        let kind = self.kind.map(|(stamp, _)| stamp);
        let expiry = self.expiry.map(|(stamp, _)| stamp);
        let has_plain_text = matches!(register.last, Some((_, Content::Shown)))
            && register.parts.is_empty()
            && register.sketches.is_empty()
            && (kind, expiry) == (Some(written), Some(written));
        let mut parts = Parts {
            key,
            value: &[],
            encoding,
            expire_at,
            version: self.highest.version,
            incarnation: self.highest.incarnation,
            access: self.access,
        };
        if has_plain_text && self.collection.is_none() {
            (parts.version, parts.incarnation) = (written.version, written.incarnation);
            return Some((with(Entry::with_text(&parts, text, None), stand_in), true));
        }
        let mut metadata = Box::new(Metadata {
            mark: self.mark,
            kind: self.kind,
            register,
            expiry: self.expiry,
            shadow: None,
        });
        match self.collection.take() {
            Some(mut collection) if !metadata.register.has_value() && text.is_empty() => {
                // Key and collection have the mark and the latest write in common; the collection's history
                // stores both.
                collection.raise(mark);
                let written = match self.kind {
                    Some((stamp, kind)) if kind == collection.kind() => stamp,
                    _ => Stamp::ZERO,
                };
                if let Some(history) = &mut collection.history {
                    history.written = written;
                }
                let is_plain = shows_collection
                    && written > Stamp::ZERO
                    && self.expiry.is_none()
                    && metadata.register.is_empty();
                let metadata = (!is_plain).then_some(metadata);
                let entry = Entry::with_collection(&parts, collection, metadata);
                Some((entry, is_live))
            }
            shadow => {
                metadata.shadow = shadow;
                Some((
                    with(Entry::with_text(&parts, text, Some(metadata)), stand_in),
                    is_live,
                ))
            }
        }
    }

    fn mark_entry(&self, key: &[u8]) -> Entry {
        Entry::new(&Parts {
            key,
            value: &[],
            encoding: StringEncoding::Raw,
            expire_at: None,
            version: self.mark.version,
            incarnation: self.mark.incarnation,
            access: 0,
        })
    }

    /// Packs the state into an entry for a linearizable database, which keeps only what clients see.
    pub(crate) fn into_plain(mut self, key: &[u8], context: Context) -> Option<Entry> {
        let mark = self.mark(context);
        let stand_in = self.take_stand_in();
        let (mut shown, _) = std::mem::take(&mut self.register).show(mark);
        if let Some(newest) = self.collection.as_ref().and_then(|it| it.newest_sibling()) {
            shown = Some((newest.to_vec(), StringEncoding::of(newest)));
            self.collection = None;
        }
        let (text, encoding) = shown.unwrap_or((Vec::new(), StringEncoding::Raw));
        let parts = Parts {
            key,
            value: &[],
            encoding,
            expire_at: self.expiry.and_then(|(_, at)| at),
            version: self.highest.version,
            incarnation: Incarnation::default(),
            access: self.access,
        };
        match self.collection.take() {
            Some(mut collection) if !collection.is_empty() => {
                collection.end_history();
                Some(Entry::with_packed(&parts, collection))
            }
            _ => Some(with(Entry::with_text(&parts, text, None), stand_in)),
        }
    }
}

/// The value of a key whose register has an empty text in its place.
enum StandIn {
    Stub(Box<Stub>),
    Module(Arc<dyn module::Value>),
}

fn with(mut entry: Entry, stand_in: Option<StandIn>) -> Entry {
    match stand_in {
        Some(StandIn::Stub(stub)) => drop(entry.set_stub(*stub)),
        Some(StandIn::Module(value)) => entry.set_module(value),
        None => {}
    }
    entry
}
