//! The state of the elements that a change affects, from which it can be undone.

use coterie_base::test_hooks::Limit;
use coterie_protocol::Stamp;

use super::super::entry::Entry;
use super::super::metadata::Expiry;
use super::super::register::Register;
use super::{Bounds, Collection, Extent, Trims};
use crate::effect::{Effect, Kind};

/// Number of elements in blocks that take about as long to save one by one as a clone of all takes to change.
const CLONE_ELEMENTS: Limit = Limit::new(256).in_unit_tests(1);

/// State of some elements or attributes of a collection, and of its key.
pub(crate) struct ElementsBefore {
    are_attributes: bool,
    pub(crate) registers: Vec<(Vec<u8>, Register)>,
    /// Before a trim: the former trims, and the ID below which the new one deletes.
    trims: Option<(Trims, [u8; 16])>,
    extent: Extent,
    /// Stamp of the entry.
    pub stamp: Stamp,
    /// Access bits of the entry.
    pub access: u32,
    /// The latest write and the type that it gave the key, in an eventually consistent partition.
    pub kind: Option<(Stamp, Kind)>,
    /// The latest change of the key's expiry, in an eventually consistent partition.
    pub expiry: Option<Expiry>,
    pub(crate) expire_at: Option<u64>,
}

impl ElementsBefore {
    pub(crate) fn of(entry: &Entry, effect: &Effect<'_>) -> Option<Self> {
        let collection = entry.collection()?;
        let element = |element: &[u8]| (element.to_vec(), collection.register(element));
        let attribute = |name: &[u8]| {
            let attributes = collection.attributes();
            let register = attributes.map(|attributes| attributes.register(name));
            (name.to_vec(), register.unwrap_or_default())
        };
        let (kind, registers) = match *effect {
            Effect::ElementSet {
                kind, element: e, ..
            }
            | Effect::FieldUntil { kind, field: e, .. }
            | Effect::ElementDelete {
                kind, element: e, ..
            } => (kind, vec![element(e)]),
            Effect::HashCount { field, .. } | Effect::FieldExpireAt { field, .. } => {
                (Kind::Hash, vec![element(field)])
            }
            Effect::AttributeSet { name, .. } | Effect::AttributeDelete { name, .. } => {
                (Kind::Stream, vec![attribute(name)])
            }
            Effect::StreamTrim { below, .. } if collection.history.is_some() => {
                (Kind::Stream, collection.registers_below(&below))
            }
            Effect::StreamTrim { .. } => (Kind::Stream, registers_in_range(collection, effect)?),
            Effect::RangeDelete { kind, .. } => (kind, registers_in_range(collection, effect)?),
            Effect::ExpireAt { .. } => (collection.kind(), Vec::new()),
            _ => return None,
        };
        let takes = matches!(
            effect,
            Effect::ElementDelete { .. }
                | Effect::AttributeDelete { .. }
                | Effect::StreamTrim { .. }
                | Effect::RangeDelete { .. }
        );
        if collection.kind() != kind || takes && collection.allocations() <= registers.len() {
            // The change replaces the key, or removes it with its last element: the whole key is needed.
            return None;
        }
        let history = collection.history.as_ref();
        let written = history.map(|history| (history.written, collection.kind()));
        let metadata = entry.metadata().and_then(|metadata| metadata.kind);
        Some(ElementsBefore {
            are_attributes: matches!(
                effect,
                Effect::AttributeSet { .. } | Effect::AttributeDelete { .. }
            ),
            registers,
            trims: match *effect {
                Effect::StreamTrim { below, .. } => Some((collection.trims(), below)),
                _ => None,
            },
            extent: collection.extent(),
            stamp: entry.stamp(),
            access: entry.access(),
            kind: written
                .filter(|(stamp, _)| *stamp > Stamp::ZERO)
                .max(metadata),
            expiry: entry.metadata().and_then(|metadata| metadata.expiry),
            expire_at: entry.expire_at(),
        })
    }

    /// Restores everything in the collection.
    pub fn put_back(&mut self, collection: &mut Collection) {
        if let Some((trims, below)) = &self.trims {
            collection.put_trims_back(trims, below);
        }
        for (name, register) in std::mem::take(&mut self.registers) {
            if self.are_attributes {
                collection.put_attribute_back(&name, register);
            } else {
                collection.put_back(&name, register, self.extent);
            }
        }
    }
}

/// Names and registers of the range that an effect deletes; `None` if a copy of the whole collection is cheaper.
fn registers_in_range(
    collection: &Collection,
    effect: &Effect<'_>,
) -> Option<Vec<(Vec<u8>, Register)>> {
    let indices = Bounds::of(effect).map_or(0..0, |bounds| collection.indices(bounds));
    let attributes = collection.attributes().map_or(0, Collection::len);
    let is_cloned = collection.blocks().is_some_and(|blocks| {
        indices.len() > CLONE_ELEMENTS.get() + attributes
            || blocks.cold_at(indices.clone()).any(|it| !it.is_loaded())
    });
    (!is_cloned).then(|| collection.registers_at(indices))
}
