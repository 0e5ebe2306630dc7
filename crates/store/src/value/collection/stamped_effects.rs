//! Encodes the state of an eventually consistent collection as stamped effects: all at once, or in slices while it keeps changing.
//!
//! Slices need no common snapshot, since the effects can be merged in any order: elements that do not change
//! are in some slice, and changes made meanwhile are replicated separately.

use super::Collection;
use super::elements::{Elements, place_in_table, walk_table};
use super::reading::Slice;
use crate::effect::{Effect, Kind, encode_stamp};
use crate::value::entry::Entry;
use crate::value::register::Content;

/// Progress of encoding a collection in slices.
#[derive(Default)]
pub struct EncodedSoFar {
    elements: Through,
    attributes: Through,
}

/// Progress through the visible elements of a collection and the hidden ones (deleted, expired, or counters
/// that wait for their base). If the visible ones are in a hash table, both have the same order and are walked
/// together, so that a counter that moves from one table to the other is not missed. Any other move is the
/// result of a newer change, which is replicated separately.
#[derive(Default)]
struct Through {
    is_together: Option<bool>,
    shown: Place,
    hidden: Place,
}

/// Position at which to continue; `None` at the end.
struct Place(Option<u128>);

impl Default for Place {
    fn default() -> Self {
        Place(Some(0))
    }
}

/// Appends the effect that sets an element, or deletes it if there is no value. The parameters are kind and
/// key, element, value, expiry and output.
type Encode = fn((Kind, &[u8]), &[u8], Option<&[u8]>, Option<u64>, &mut Vec<u8>);

fn encode_element(
    (kind, key): (Kind, &[u8]),
    element: &[u8],
    value: Option<&[u8]>,
    at: Option<u64>,
    out: &mut Vec<u8>,
) {
    let effect = match (value, at) {
        (Some(value), Some(at)) => Effect::FieldUntil {
            kind,
            key,
            field: element,
            value,
            at,
        },
        (Some(value), None) => Effect::ElementSet {
            kind,
            key,
            element,
            value,
        },
        (None, _) => Effect::ElementDelete { kind, key, element },
    };
    effect.encode(out);
}

fn encode_attribute(
    (_, key): (Kind, &[u8]),
    name: &[u8],
    value: Option<&[u8]>,
    _: Option<u64>,
    out: &mut Vec<u8>,
) {
    let effect = match value {
        Some(value) => Effect::AttributeSet { key, name, value },
        None => Effect::AttributeDelete { key, name },
    };
    effect.encode(out);
}

/// Appends the stamped effects that reproduce an element's register.
fn encode_register(
    name: (Kind, &[u8]),
    (entry, is_hidden): (&Entry, bool),
    encode: Encode,
    out: &mut Vec<u8>,
) {
    let element = entry.key();
    let mut write = |stamp, value| {
        encode_stamp(stamp, out);
        encode(name, element, value, entry.expire_at(), out);
    };
    let Some(metadata) = entry.metadata() else {
        let has_value = !is_hidden || entry.expire_at().is_some();
        return write(entry.stamp(), has_value.then(|| entry.value()));
    };
    let register = &metadata.register;
    match &register.last {
        Some((stamp, Content::Text(text, _))) => write(*stamp, Some(text)),
        Some((stamp, Content::Shown)) => write(*stamp, Some(entry.value())),
        Some((stamp, Content::Tombstone | Content::Dropped { .. })) => write(*stamp, None),
        None => {}
    }
    for part in &register.parts {
        encode_stamp(part.stamp, out);
        let count = Effect::HashCount {
            key: name.1,
            field: element,
            base: part.base,
            total: part.total,
            delta: 0,
        };
        count.encode(out);
    }
}

fn is_enough(slice: &mut Slice, entry: &Entry) -> bool {
    slice.is_enough_with(entry.allocated_bytes())
}

impl Collection {
    /// Appends the stamped effects that reproduce the whole collection.
    pub fn encode_state(&self, key: &[u8], out: &mut Vec<u8>) {
        self.encode_all((self.kind, key), encode_element, out);
        self.encode_trims(key, out);
        if let Some(attributes) = &self.attributes {
            attributes.encode_all((self.kind, key), encode_attribute, out);
        }
    }

    /// Appends the next slice of those effects. Returns whether there are more.
    pub fn encode_slice(
        &self,
        key: &[u8],
        so_far: &mut EncodedSoFar,
        slice: Slice,
        out: &mut Vec<u8>,
    ) -> bool {
        let name = (self.kind, key);
        if self.encode_some(name, &mut so_far.elements, slice, encode_element, out) {
            return true;
        }
        if let Some(attributes) = &self.attributes
            && attributes.encode_some(name, &mut so_far.attributes, slice, encode_attribute, out)
        {
            return true;
        }
        self.encode_trims(key, out);
        false
    }

    fn encode_trims(&self, key: &[u8], out: &mut Vec<u8>) {
        for (stamp, below) in self.all_trims() {
            encode_stamp(stamp, out);
            Effect::StreamTrim { key, below }.encode(out);
        }
    }

    fn encode_all(&self, name: (Kind, &[u8]), encode: Encode, out: &mut Vec<u8>) {
        let Some(history) = &self.history else {
            return;
        };
        let shown = self.elements.iter().map(|entry| (entry, false));
        for entry in shown.chain(history.hidden().iter().map(|entry| (entry, true))) {
            encode_register(name, entry, encode, out);
        }
    }

    fn encode_some(
        &self,
        name: (Kind, &[u8]),
        through: &mut Through,
        slice: Slice,
        encode: Encode,
        out: &mut Vec<u8>,
    ) -> bool {
        let Some(history) = &self.history else {
            return false;
        };
        let has_table = matches!(self.elements, Elements::Table(_));
        if *through.is_together.get_or_insert(has_table) {
            return self.encode_together(name, &mut through.shown, slice, encode, out);
        }
        if let Some(from) = through.shown.0 {
            let mut left = slice;
            through.shown.0 = self.elements.walk(from, |entry| {
                encode_register(name, (entry, false), encode, out);
                is_enough(&mut left, entry)
            });
            if through.shown.0.is_some() {
                return true;
            }
        }
        if let Some(from) = through.hidden.0 {
            let mut left = slice;
            through.hidden.0 = walk_table(history.hidden(), from, |entry| {
                encode_register(name, (entry, true), encode, out);
                is_enough(&mut left, entry)
            });
        }
        through.hidden.0.is_some()
    }

    /// Encodes visible and hidden elements up to the same position: where the first of the two walks has filled
    /// the slice.
    fn encode_together(
        &self,
        name: (Kind, &[u8]),
        place: &mut Place,
        slice: Slice,
        encode: Encode,
        out: &mut Vec<u8>,
    ) -> bool {
        let (Some(history), Some(from)) = (&self.history, place.0) else {
            return false;
        };
        // If the collection is no longer in a table, it has changed its kind: its elements are newer than this
        // walk.
        let shown = match &self.elements {
            Elements::Table(table) => Some(&**table),
            _ => None,
        };
        let tables = [(shown, false), (Some(history.hidden()), true)];
        let ends = tables.iter().filter_map(|(table, _)| {
            let mut left = slice;
            walk_table((*table)?, from, |entry| is_enough(&mut left, entry))
        });
        place.0 = ends.min();
        for (table, is_hidden) in tables {
            let Some(table) = table else { continue };
            walk_table(table, from, |entry| {
                let is_behind = place
                    .0
                    .is_some_and(|end| place_in_table(table, entry.key()) >= end);
                if !is_behind {
                    encode_register(name, (entry, is_hidden), encode, out);
                }
                is_behind
            });
        }
        place.0.is_some()
    }
}
