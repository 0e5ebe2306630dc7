//! Undoes the change of a few elements in a packed collection that is too long to copy for each change.

use std::ops::Range;

use coterie_protocol::Version;
use smallvec::SmallVec;

use super::{COPIED_BYTES_MAX, LEN_MAX, Small, SmallMut};
use crate::effect::{Effect, Kind};
use crate::value::blocks::name_of;
use crate::value::collection::{Bounds, Extent, Form, ListView};
use crate::value::entry::Entry;

/// More elements take longer to save one by one than a copy of all.
const SAVED_MAX: usize = 16;

/// Name of an element, with its value and expiry unless it was missing.
type Element = (Vec<u8>, Option<(Vec<u8>, Option<u64>)>);

/// Some elements and their key before a change.
pub struct SavedElements {
    elements: SmallVec<Element, 1>,
    extent: Extent,
    expire_at: Option<u64>,
    version: Version,
    access: u32,
}

impl SavedElements {
    /// Saves the elements that an effect changes; `None` if the whole key has to be saved, or that is cheap.
    pub fn of(entry: &Entry, effect: &Effect<'_>) -> Option<Self> {
        let small = entry.small().filter(|small| is_costly_to_copy(*small))?;
        let elements = match (*effect, small.kind()) {
            (Effect::ElementSet { kind, element, .. }, own) if kind == own => {
                SmallVec::inline([saved(small, element)?])
            }
            (Effect::ElementDelete { kind, element, .. }, own)
                if kind == own && small.len() > 1 =>
            {
                SmallVec::inline([saved(small, element)?])
            }
            (
                Effect::FieldUntil {
                    kind: Kind::Hash,
                    field,
                    ..
                }
                | Effect::FieldExpireAt { field, .. },
                Kind::Hash,
            ) if small.len() > 1 => SmallVec::inline([saved(small, field)?]),
            (
                Effect::RangeDelete {
                    kind: Kind::List, ..
                },
                Kind::List,
            ) => {
                let Bounds::Names(first, last) = Bounds::of(effect)? else {
                    return None;
                };
                let indices = small.block()?.indices(first, last);
                (indices.len() <= SAVED_MAX.min(small.len() - 1))
                    .then(|| of_list(small, indices).collect())?
            }
            (Effect::ExpireAt { .. }, _) => SmallVec::new(),
            _ => return None,
        };
        Some(SavedElements {
            elements,
            extent: small.extent(),
            expire_at: entry.expire_at(),
            version: entry.version(),
            access: entry.access(),
        })
    }

    /// Restores the key. The change may have unpacked the collection.
    pub fn put_back(self, entry: &mut Entry, seed: u64) {
        for (name, state) in self.elements {
            match state {
                Some((value, at)) => entry.set_until(&name, &value, at, seed),
                None => entry.remove_element(&name),
            }
        }
        if let Some(collection) = entry.collection_mut() {
            collection.extent = self.extent;
        } else if entry.kind() != Kind::List {
            SmallMut(entry).set_extent(self.extent);
        }
        entry.set_expire_at(self.expire_at);
        entry.set_version(self.version);
        entry.set_access(self.access);
    }
}

/// A script keeps what it saves for each of its changes.
fn is_costly_to_copy(small: Small<'_>) -> bool {
    match small.kind() {
        Kind::List => small.len() >= LEN_MAX.get(),
        Kind::Hash if small.len() >= LEN_MAX.get() || small.0.len() > COPIED_BYTES_MAX => true,
        _ => small.extent().has_long(),
    }
}

fn saved(small: Small<'_>, element: &[u8]) -> Option<Element> {
    if let Some(block) = small.block() {
        let name = name_of(Kind::List, element)?;
        let found = of_list(small, block.indices(name, name)).next();
        return found.or_else(|| Some((element.to_vec(), None)));
    }
    let state = small
        .get(element)
        .map(|old| (old.value().to_vec(), old.expire_at()));
    Some((element.to_vec(), state))
}

fn of_list(small: Small<'_>, indices: Range<usize>) -> impl Iterator<Item = Element> {
    let list = ListView(Form::Small(small));
    list.stored(indices).map(move |(position, value)| {
        (
            position.as_bytes().to_vec(),
            Some((list.text(value).to_vec(), None)),
        )
    })
}
