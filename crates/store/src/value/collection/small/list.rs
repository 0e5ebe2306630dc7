//! Changes of a packed list, in place.

use std::ops::Range;

use super::{COPIED_BYTES_MAX, LIST_LEN_MAX, SmallMut};
use crate::effect::Kind;
use crate::value::blocks::{BlockView, EndEdit, coded, name_of};

impl SmallMut<'_> {
    pub(super) fn set_in_list(&mut self, position: &[u8], value: &[u8]) -> bool {
        let Some(name) = name_of(Kind::List, position).filter(|_| value.len() <= COPIED_BYTES_MAX)
        else {
            return false;
        };
        self.edit_element(name, Some(coded(value).as_deref().unwrap_or(value)))
    }

    /// Like [`SmallMut::edit_list`] for one element, which is usually pushed or popped.
    #[inline(always)]
    pub(super) fn edit_element(&mut self, name: u128, value: Option<&[u8]>) -> bool {
        let (small, new) = (self.view(), value.unwrap_or_default());
        let Some(block) = BlockView::of_inline(&small.0[1..]) else {
            return self.edit_list(name, name, value);
        };
        let edit = match value {
            Some(_) if !is_short_list(block.len() + 1, block.bytes() + new.len() + 1) => None,
            Some(_) => EndEdit::push(&block, name, new.len()),
            None => EndEdit::pop(&block, name),
        };
        let Some(edit) = edit else {
            return self.edit_list(name, name, value);
        };
        let (body_at, header) = (small.0.len() - block.bytes(), edit.inline_header());
        let heads = (edit.old_head, edit.head.as_slice());
        self.splice_list((body_at, &header), (edit.old_value, new), heads);
        true
    }

    /// Replaces the header, which ends at `body_at`, and ranges of the values and heads, which count from there.
    #[inline(always)]
    fn splice_list(
        &mut self,
        (body_at, header): (usize, &[u8]),
        values: (Range<usize>, &[u8]),
        heads: (Range<usize>, &[u8]),
    ) {
        let placed = |range: Range<usize>| body_at + range.start..body_at + range.end;
        self.0.splice_packed(placed(heads.0), heads.1);
        self.0.splice_packed(placed(values.0), values.1);
        self.0.splice_packed(1..body_at, header);
    }

    /// Replaces the elements of a list from one name to another with nothing, or with a value as it is stored. Returns `false`,
    /// and changes nothing, if that value would exceed the limits.
    #[inline(never)]
    pub(super) fn edit_list(&mut self, first: u128, last: u128, value: Option<&[u8]>) -> bool {
        let small = self.view();
        let block = small.block().unwrap_or(BlockView::empty(Kind::List));
        let (edit, new) = (block.edit(first, last, value), value.unwrap_or_default());
        let gone = edit.old_values.len() + edit.old_heads.len();
        let bytes = block.bytes() + new.len() + edit.heads.len() - gone;
        // No limit applies to a removal: a gap may be longer than the element whose place it takes.
        if value.is_some() && !is_short_list(edit.len, bytes) {
            return false;
        }
        let (body_at, header) = (small.0.len() - block.bytes(), edit.inline_header());
        let heads = (edit.old_heads, &edit.heads[..]);
        self.splice_list((body_at, &header), (edit.old_values, new), heads);
        true
    }

    /// Replaces the elements of a list. Returns `false`, and changes nothing, if they exceed the limits.
    pub(crate) fn set_list(&mut self, block: BlockView<'_>) -> bool {
        let fits = is_short_list(block.len(), block.bytes());
        if fits {
            let end = self.view().end();
            self.0.splice_packed(1..end, &block.inline(&[]));
        }
        fits
    }
}

/// Whether a list of this many elements and bytes is within the limits.
fn is_short_list(len: usize, bytes: usize) -> bool {
    len <= LIST_LEN_MAX.get() && bytes <= COPIED_BYTES_MAX
}
