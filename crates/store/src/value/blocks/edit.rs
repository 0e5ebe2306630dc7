//! Works out which bytes of a block a change replaces, for blocks wherever they lie.

use std::ops::Range;

use smallvec::SmallVec;

use super::view::{BlockView, Cursor, put_gap};
use super::{step, varint};
use crate::effect::Kind;

/// A few varints.
type Bytes = SmallVec<u8, 64>;

/// A change of a block. Its ranges count from the start of the shared names.
pub struct Edit {
    /// Number of elements afterwards.
    pub len: usize,
    pub(super) first: u128,
    pub(super) last: u128,
    pub(super) head_bytes: usize,
    /// The values that give way to the new one, if there is one.
    pub old_values: Range<usize>,
    /// The heads and gaps that give way to `heads`. They lie behind the values, so they are replaced first.
    pub old_heads: Range<usize>,
    /// The new heads and gaps.
    pub heads: Bytes,
}

/// The usual [`Edit`] of a list, which needs no search: at an end of a block in which each element has a head of one byte.
pub struct EndEdit {
    pub(super) len: usize,
    pub(super) first: u128,
    /// Place of the value.
    pub old_value: Range<usize>,
    /// Place of its head.
    pub old_head: Range<usize>,
    /// Head of the new value.
    pub head: Option<u8>,
}

impl EndEdit {
    /// Plans to add a value of a length, if it is short and its name is a step beyond an end.
    #[inline(always)]
    pub fn push(block: &BlockView<'_>, name: u128, length: usize) -> Option<Self> {
        let heads_at = block.values.len();
        let (value_at, head_at) = match step(Kind::List) {
            _ if block.heads.len() != block.len || length >= 64 => return None,
            step if name.checked_add(step) == Some(block.first) => (0, heads_at),
            step if name.checked_sub(step) == Some(block.last) => (heads_at, block.bytes()),
            _ => return None,
        };
        Some(EndEdit {
            len: block.len + 1,
            first: name.min(block.first),
            old_value: value_at..value_at,
            old_head: head_at..head_at,
            head: Some((length as u8) << 1),
        })
    }

    /// Plans to remove an element, if it is at an end and others remain.
    #[inline(always)]
    pub fn pop(block: &BlockView<'_>, name: u128) -> Option<Self> {
        let (heads_at, length) = (block.values.len(), |head: u8| usize::from(head >> 1));
        let (first, old_value, head_at) = match *block.heads {
            _ if block.heads.len() != block.len => return None,
            [head, _, ..] if name == block.first => {
                (name + step(Kind::List), 0..length(head), heads_at)
            }
            [.., _, head] if name == block.last => (
                block.first,
                heads_at - length(head)..heads_at,
                block.bytes() - 1,
            ),
            _ => return None,
        };
        Some(EndEdit {
            len: block.len - 1,
            first,
            old_value,
            old_head: head_at..head_at + 1,
            head: None,
        })
    }
}

impl BlockView<'_> {
    /// A block without elements.
    pub(crate) fn empty(kind: Kind) -> Self {
        BlockView {
            kind,
            len: 0,
            first: 0,
            last: 0,
            shared: &[],
            values: &[],
            heads: &[],
        }
    }

    /// Plans to replace the elements from one name to another with nothing, or with one that has the first name.
    #[inline]
    pub(crate) fn edit(&self, first: u128, last: u128, value: Option<&[u8]>) -> Edit {
        let before = self.before(first);
        let after = last.checked_add(1).and_then(|name| self.seek(name));
        let ends = |it: &Cursor| (it.index + 1, it.head.end, it.value.end);
        let starts = |it: &Cursor| (it.index, it.head.start, it.value.start);
        let from = before.as_ref().map_or((0, 0, 0), ends);
        let all = (self.len, self.heads.len(), self.values.len());
        let to = after.as_ref().map_or(all, starts);
        let (values_at, heads_at) = (self.shared.len(), self.shared.len() + self.values.len());

        let (before, after) = (before.map(|it| it.name), after.map(|it| it.name));
        let new = value.map(|_| first);
        let mut heads = Bytes::new();
        if let Some(value) = value {
            self.link(before, new, &mut heads);
            varint::put(&mut heads, (value.len() as u128) << 1);
        }
        self.link(new.or(before), after, &mut heads);
        Edit {
            len: self.len + usize::from(new.is_some()) - (to.0 - from.0),
            first: before.map_or(new.or(after).unwrap_or(0), |_| self.first),
            last: after.map_or(new.or(before).unwrap_or(0), |_| self.last),
            head_bytes: self.heads.len() + heads.len() - (to.1 - from.1),
            old_values: values_at + from.2..values_at + to.2,
            old_heads: heads_at + from.1..heads_at + to.1,
            heads,
        }
    }

    /// Appends the gap between two neighbours, if they exist and need one.
    #[inline]
    fn link(&self, from: Option<u128>, to: Option<u128>, out: &mut Bytes) {
        if let (Some(from), Some(to)) = (from, to)
            && to - from != step(self.kind)
        {
            put_gap(out, from, to);
        }
    }
}
