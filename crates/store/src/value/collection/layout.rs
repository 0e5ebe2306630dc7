//! Rebuilds a collection exactly: with the extent that `OBJECT ENCODING` shows, and the order of `HKEYS` and `HVALS`.

use bytes::{Buf, BufMut};
use coterie_protocol::DatabaseId;

use super::elements::Elements;
use super::{Collection, Extent};
use crate::containers::table::Table;
use crate::effect::{Effect, Effects, Kind};
use crate::value::blocks::BlockView;
use crate::value::entry::Entry;

impl Collection {
    /// Whether its layout and its effects are all of its state.
    pub(crate) fn can_be_encoded(&self) -> bool {
        self.history.is_none() && !self.blocks().is_some_and(|it| it.has_cold())
    }

    /// Appends the state that effects leave out.
    pub(crate) fn encode_layout(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.extent.peak_len);
        out.put_u32_le(self.extent.longest_bytes);
        out.put_u8(self.extent.has_text.into());
        out.put_u64_le(self.seed);
        let table = self.hash_table().map(Table::layout).unwrap_or_default();
        out.put_u32_le(table.len() as u32);
        out.extend(table);
    }

    /// Reads a layout that is followed by the collection's effects.
    pub fn decode(kind: Kind, mut bytes: &[u8], seed: u64) -> Option<Self> {
        let extent = Extent {
            peak_len: bytes.try_get_u32_le().ok()?,
            longest_bytes: bytes.try_get_u32_le().ok()?,
            has_text: bytes.try_get_u8().ok()? != 0,
        };
        let has_same_seed = bytes.try_get_u64_le().ok()? == seed;
        let length = bytes.try_get_u32_le().ok()?;
        let (table, effects) = bytes.split_at_checked(length as usize)?;
        let keeps_order = has_same_seed && !table.is_empty();
        let (mut collection, mut entries) = (Collection::plain(kind, seed), Vec::new());
        for read in Effects::new(DatabaseId::DEFAULT, effects) {
            match read.ok()?.1 {
                Effect::ElementSet { element, value, .. } if keeps_order => {
                    entries.push(Entry::element(element, value, None))
                }
                Effect::ElementSet { element, value, .. } => collection.set(element, value),
                Effect::BlockSet { block, .. } => {
                    let block = BlockView::checked(kind, block)?;
                    let converted = block.for_memory();
                    collection.set_block(converted.as_ref().map_or(block, |it| it.view()));
                }
                Effect::AttributeSet { name, value, .. } => collection.set_attribute(name, value),
                // The stub has the expiry, which may have changed since.
                Effect::ExpireAt { .. } => {}
                _ => return None,
            }
        }
        if keeps_order {
            collection.element_bytes = entries.iter().map(Entry::allocated_bytes).sum();
            collection.elements =
                Elements::Table(Box::new(Table::with_layout(table, entries, seed)?));
        }
        collection.extent = extent;
        Some(collection)
    }
}
