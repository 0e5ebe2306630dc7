//! The elements of lists and streams, packed in blocks.
//!
//! | | |
//! | --- | --- |
//! | [`BlockView`] | reads some hundred elements from borrowed bytes; documents their layout |
//! | [`Block`] | owns such bytes, and changes them |
//! | [`Blocks`] | any number of blocks, with access by name and by index |
//! | [`ColdPage`] | some dozen of those blocks, on disk |
//!
//! The *name* of an element is its position in a list or its ID in a stream, as a number of the same order.

mod block;
mod cold;
mod edit;
mod fields;
mod inline;
mod integers;
mod items;
mod page;
mod pages;
mod snapshot;
mod source;
mod spilling;
#[cfg(test)]
mod tests;
pub(crate) mod varint;
mod view;

pub use block::Block;
pub use cold::ColdPage;
pub use edit::EndEdit;
pub use fields::Fields;
pub use integers::{coded, decoded};
pub use items::{Item, Items};
pub use pages::Blocks;
pub use snapshot::Pages;
pub(crate) use source::PageSource;
pub use spilling::PageCopy;
pub use view::{BlockView, LEN_MAX};

use crate::effect::Kind;

/// Distance between the positions of list elements that were pushed one after the other: enough for 20 insertions at
/// one place. Part of the format of blocks, in which this distance takes no space.
pub const LIST_STEP: i64 = 1 << 20;

/// The usual difference between the names of neighbours.
fn step(kind: Kind) -> u128 {
    match kind {
        Kind::List => (LIST_STEP as u128) << 64,
        _ => 1,
    }
}

/// Length of a name in effects, in bytes.
fn name_bytes(kind: Kind) -> usize {
    if kind == Kind::List { 10 } else { 16 }
}

/// Converts an element as effects have it to its name; `None` if this kind has no such elements.
#[inline]
pub fn name_of(kind: Kind, element: &[u8]) -> Option<u128> {
    let mut bytes = [0; 16];
    match (kind, element.len()) {
        (Kind::List, 10) => bytes[..10].copy_from_slice(element),
        (Kind::Stream, 16) => bytes.copy_from_slice(element),
        _ => return None,
    }
    Some(u128::from_be_bytes(bytes))
}
