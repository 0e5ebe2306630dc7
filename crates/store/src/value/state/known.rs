//! Reads the state of an eventually consistent key from its entry without unpacking it: for digests, and the next part of a
//! counter.

use coterie_protocol::{Incarnation, Stamp, Version};

use super::{Context, KeyState};
use crate::effect::Kind;
use crate::value::collection::Collection;
use crate::value::digest::{Item, Sums, plain_item};
use crate::value::entry::Entry;
use crate::value::metadata::Expiry;
use crate::value::register::{Content, NOBODY, Register};

/// A borrowed [`KeyState`] without the value.
pub(super) struct Known<'a> {
    pub mark: Stamp,
    pub kind: Option<(Stamp, Kind)>,
    pub register: &'a Register,
    pub expiry: Option<Expiry>,
    pub collection: Option<&'a Collection>,
}

/// Register of a key that was never a string.
static NO_TEXT: Register = Register {
    last: None,
    expire_at: None,
    parts: Vec::new(),
    sketches: Vec::new(),
};

impl<'a> Known<'a> {
    /// Reads the state from a collection's entry, whether it is visible to clients or not; `None` for the entry
    /// of a string.
    pub(crate) fn of_collection(entry: &'a Entry, context: Context) -> Option<Self> {
        let collection = entry.collection()?;
        let metadata = entry.metadata();
        let mut known = Known {
            mark: context.floor,
            kind: metadata.and_then(|metadata| metadata.kind),
            register: metadata.map_or(&NO_TEXT, |metadata| &metadata.register),
            expiry: metadata.and_then(|metadata| metadata.expiry),
            collection: Some(collection),
        };
        if let Some(metadata) = metadata {
            known.mark = known.mark.max(metadata.mark);
        }
        if let Some(history) = &collection.history {
            known.mark = known.mark.max(history.mark);
            if history.written > Stamp::ZERO {
                known.kind = known.kind.max(Some((history.written, collection.kind())));
            }
        }
        Some(known)
    }

    pub fn sums(&self, context: Context) -> Sums {
        let mut sums = self.register.sums(0, self.mark);
        if let Some(collection) = self.collection {
            sums.add(collection.sums());
        }
        let written = self.register.stamp();
        if let Some((stamp, _)) = self.expiry.filter(|(stamp, _)| *stamp != written) {
            sums.add_to(sums.live != 0, plain_item(Item::Expiry, 0, stamp));
        }
        if let Some((stamp, kind)) = self.kind.filter(|(stamp, _)| *stamp != written) {
            sums.add_to(false, plain_item(Item::Kind, kind as u64, stamp));
        }
        let is_watermark = self.mark.incarnation == NOBODY;
        if self.mark.version > context.watermark && !is_watermark && !self.register.has_value() {
            sums.add_to(false, plain_item(Item::Mark, 0, self.mark));
        }
        sums
    }
}

/// Sums of a key's items for the digests. `entry` is `None` if nothing is known of the key; for `is_live` see
/// [`KeyState::of`].
pub(crate) fn sums_of(entry: Option<&Entry>, is_live: bool, context: Context) -> Sums {
    if let Some(known) = entry.and_then(|entry| Known::of_collection(entry, context)) {
        return known.sums(context);
    }
    let mut known = Known {
        mark: context.floor,
        kind: None,
        register: &NO_TEXT,
        expiry: None,
        collection: None,
    };
    let Some(entry) = entry else {
        return known.sums(context);
    };
    let metadata = entry.metadata();
    if let Some(metadata) = metadata {
        known.mark = known.mark.max(metadata.mark);
        known.kind = metadata.kind;
        known.register = &metadata.register;
        known.expiry = metadata.expiry;
        known.collection = metadata.shadow.as_deref();
    }
    let plain = Register {
        last: Some((entry.stamp(), Content::Shown)),
        ..Register::default()
    };
    if metadata.is_none() && is_live {
        known.register = &plain;
    } else if metadata.is_none() {
        known.mark = known.mark.max(entry.stamp());
    }
    known.sums(context)
}

/// Version of the latest change to a key that is known. The deletion of a sibling does not count, since it says nothing
/// about the other values written before it.
pub(crate) fn latest_of(entry: &Entry) -> Version {
    let metadata = entry.metadata();
    let expiry = metadata.and_then(|metadata| metadata.expiry);
    let kind = metadata.and_then(|metadata| metadata.kind);
    let history = entry.collection().and_then(|all| all.history.as_ref());
    let has_siblings = history.is_some_and(|history| history.may_have_siblings);
    let stamps = [
        (!has_siblings).then(|| entry.stamp()),
        metadata.map(|metadata| metadata.mark),
        metadata.map(|metadata| metadata.register.highest()),
        expiry.map(|(stamp, _)| stamp),
        kind.map(|(stamp, _)| stamp),
        history.map(|history| history.mark.max(history.written)),
    ];
    let latest = stamps.into_iter().flatten().max();
    latest.map_or(Version::ZERO, |stamp| stamp.version)
}

/// Whether nothing was known of a key when it was created again. See [`KeyState::unknown`].
pub(crate) fn began_anew(entry: &Entry) -> bool {
    let metadata = entry.metadata().map(|metadata| metadata.mark);
    let collection = entry.collection();
    let history = collection.and_then(|collection| collection.history.as_ref());
    let mark = metadata.max(history.map(|history| history.mark));
    mark.is_some_and(|mark| mark.incarnation == NOBODY)
}

/// Returns the mark that would be in force for a write of this type: earlier writes of another type raise it.
fn mark_for(entry: Option<(&Entry, bool)>, kind: Kind, context: Context) -> Stamp {
    let Some((entry, is_live)) = entry else {
        return context.floor;
    };
    let metadata = entry.metadata();
    let mut mark = metadata.map_or(Stamp::ZERO, |metadata| metadata.mark);
    let mut last = metadata.and_then(|metadata| metadata.kind);
    match entry.collection() {
        Some(collection) => {
            if let Some(history) = &collection.history {
                mark = mark.max(history.mark);
                last = last.max(Some((history.written, collection.kind())));
            }
        }
        None if metadata.is_some() => {}
        None if is_live => last = Some((entry.stamp(), Kind::String)),
        None => mark = entry.stamp(),
    }
    if let Some((stamp, _)) = last.filter(|(_, other)| *other != kind) {
        mark = mark.max(stamp);
    }
    mark.max(context.floor)
}

/// Returns base and total of the part that an incarnation must emit to add `delta` to the counter at a key, given its
/// entry.
pub(crate) fn next_part(
    entry: Option<(&Entry, bool)>,
    incarnation: Incarnation,
    delta: i64,
    context: Context,
) -> (Stamp, i64) {
    let mark = mark_for(entry, Kind::String, context);
    let state = entry.map(|(entry, is_live)| KeyState::of(entry.duplicate(), is_live));
    let mut register = state.map_or_else(Register::default, |state| state.register);
    register.raise(mark);
    register.next_part(incarnation, delta, mark, context.watermark)
}

/// Returns the base for a sketch that is derived from the present value of a key, given its entry.
pub(crate) fn next_base(entry: Option<(&Entry, bool)>, context: Context) -> Stamp {
    let mark = mark_for(entry, Kind::String, context);
    let state = entry.map(|(entry, is_live)| KeyState::of(entry.duplicate(), is_live));
    let mut register = state.map_or_else(Register::default, |state| state.register);
    register.raise(mark);
    register.next_base(mark, context.watermark)
}

/// Like [`next_part`], for a field of a hash.
pub(crate) fn next_field_part(
    entry: Option<(&Entry, bool)>,
    field: &[u8],
    incarnation: Incarnation,
    delta: i64,
    context: Context,
) -> (Stamp, i64) {
    let mark = mark_for(entry, Kind::Hash, context);
    let collection = entry.and_then(|(entry, _)| {
        let shadow = entry.metadata().and_then(|m| m.shadow.as_deref());
        entry.collection().or(shadow)
    });
    let mark = mark.max(collection.map_or(Stamp::ZERO, |all| all.mark_of(field)));
    let mut register = collection.map_or_else(Register::default, |all| all.register(field));
    register.raise(mark);
    register.next_part(incarnation, delta, mark, context.watermark)
}
