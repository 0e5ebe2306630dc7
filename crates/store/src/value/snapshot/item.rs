//! The contents of a part, and their encoding as effects.

use crate::effect::{Effect, Kind};
use crate::value::module::Derived;
use crate::{BlockView, Entry, element_effect};

/// One of the things in a part of a value.
#[derive(Clone, Copy)]
pub enum Item<'a> {
    /// All of a small value, with its expiry.
    Whole(&'a Entry, Derived),
    /// The name and value of an element as in effects, and the expiry of a hash field.
    Element(&'a [u8], &'a [u8], Option<u64>),
    /// The next elements of a list or stream.
    Block(BlockView<'a>),
    /// The name and value of a stream's attribute. These follow its elements.
    Attribute(&'a [u8], &'a [u8]),
    /// The next bytes of a string with this length.
    Text {
        length: usize,
        offset: usize,
        bytes: &'a [u8],
    },
    /// A part that has no other form than encoded effects.
    Effects(&'a [u8]),
    /// The key's expiry. It comes last, so that a copy can't expire between its parts.
    Expiry(u64),
}

impl Item<'_> {
    /// Visits the elements in it, like [`Entry::for_each_element`].
    pub fn for_each_element(self, mut visit: impl FnMut(&[u8], &[u8], Option<u64>)) {
        match self {
            Item::Whole(entry, _) => entry.for_each_element(visit),
            Item::Element(name, value, at) => visit(name, value, at),
            Item::Block(block) => block.for_each(|name, value| visit(name, value, None)),
            Item::Attribute(..) | Item::Text { .. } | Item::Effects(_) | Item::Expiry(_) => {}
        }
    }

    pub(crate) fn encode(self, (kind, key): (Kind, &[u8]), out: &mut Vec<u8>) {
        match self {
            Item::Whole(entry, derived) => {
                entry.encode_as(key, true, out);
                if derived == Derived::Included {
                    entry.encode_derived_as(key, out);
                }
            }
            Item::Block(block) => block.encode_effect(key, out),
            Item::Element(..) => self.for_each_element(|name, value, at| {
                element_effect(kind, key, (name, value, at)).encode(out);
            }),
            Item::Attribute(name, value) => Effect::AttributeSet { key, name, value }.encode(out),
            Item::Text {
                length,
                offset,
                bytes,
            } => {
                if offset == 0 {
                    // A string that grew part by part would take up to twice its length.
                    let (offset, bytes) = (length as u64 - 1, &[0][..]);
                    Effect::PutPadded { key, offset, bytes }.encode(out);
                }
                let offset = offset as u64;
                Effect::Splice { key, offset, bytes }.encode(out);
            }
            Item::Effects(effects) => out.extend_from_slice(effects),
            Item::Expiry(at) => Effect::ExpireAt { key, at: Some(at) }.encode(out),
        }
    }
}
