//! Elements as blocks return them, and iteration over several blocks.

use std::ops::Range;

use super::view::{BlockView, Cursor};
use super::{Fields, decoded, name_bytes};
use crate::effect::Kind;

/// An element in a block.
#[derive(Clone, Copy)]
pub struct Item<'a> {
    /// Its position or ID.
    pub name: u128,
    /// The value as it is stored; see [`decoded`] for lists, and [`Item::fields`].
    pub value: &'a [u8],
    pub(super) shared: &'a [u8],
}

impl<'a> Item<'a> {
    /// The fields of a stream's entry.
    #[inline]
    pub fn fields(self) -> Fields<'a> {
        Fields::packed(self.shared, self.value)
    }

    /// Calls `visit` with element and value as effects have them. `scratch` spares allocations.
    pub fn spell<R>(
        self,
        kind: Kind,
        scratch: &mut Vec<u8>,
        visit: impl FnOnce(&[u8], &[u8]) -> R,
    ) -> R {
        let element = &self.name.to_be_bytes()[..name_bytes(kind)];
        if kind == Kind::List {
            return visit(element, &decoded(self.value));
        }
        scratch.clear();
        self.fields().encode(scratch);
        visit(element, scratch)
    }
}

/// Iterator over the elements at a range of indices.
pub struct Items<'a, F> {
    indices: Range<usize>,
    block_at: F,
    /// The elements that were returned last at each end.
    front: Option<(BlockView<'a>, Cursor)>,
    back: Option<(BlockView<'a>, Cursor)>,
}

impl<'a, F: Fn(usize) -> Option<(BlockView<'a>, usize)>> Items<'a, F> {
    /// `block_at` returns the block with the element at an index, and the index within that block.
    pub fn new(indices: Range<usize>, block_at: F) -> Self {
        Items {
            indices,
            block_at,
            front: None,
            back: None,
        }
    }

    fn locate(&self, index: usize) -> Option<(BlockView<'a>, Cursor)> {
        let (block, index) = (self.block_at)(index)?;
        Some((block, block.cursor_at(index)?))
    }
}

impl<'a, F: Fn(usize) -> Option<(BlockView<'a>, usize)>> Iterator for Items<'a, F> {
    type Item = Item<'a>;

    #[inline]
    fn next(&mut self) -> Option<Item<'a>> {
        let index = self.indices.next()?;
        match &mut self.front {
            Some((block, cursor)) if cursor.index + 1 < block.len => block.advance(cursor),
            _ => self.front = self.locate(index),
        }
        self.front
            .as_ref()
            .map(|(block, cursor)| block.item(cursor))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.indices.len()))
    }
}

impl<'a, F: Fn(usize) -> Option<(BlockView<'a>, usize)>> DoubleEndedIterator for Items<'a, F> {
    #[inline]
    fn next_back(&mut self) -> Option<Item<'a>> {
        let index = self.indices.next_back()?;
        match &mut self.back {
            Some((block, cursor)) if cursor.index > 0 => block.retreat(cursor),
            _ => self.back = self.locate(index),
        }
        self.back.as_ref().map(|(block, cursor)| block.item(cursor))
    }
}
