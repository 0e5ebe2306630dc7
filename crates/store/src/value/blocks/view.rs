//! The layout of a block, and reading it.
//!
//! | field | |
//! | --- | --- |
//! | number of elements | varint; nothing follows if it is 0 |
//! | first name | as in effects |
//! | last name | as a gap from the first |
//! | lengths of the shared names and of the heads | two varints |
//! | shared names | of a stream's fields; see [`Fields`](super::Fields) |
//! | values | one behind the other |
//! | heads | for each element, twice the length of its value as a varint; gaps between them |
//!
//! Names are not stored: each is the usual step above the one before, unless a *gap* stands between their heads. That
//! is two odd varints, which hold the difference of the names' upper halves and the XOR of their lower halves. So an
//! element of up to 63 bytes usually takes one byte more, and the heads can be read in both directions.
//!
//! Logs and checkpoints have blocks in this form, too, but with the [integers](super::integers) of lists as text.

use std::ops::Range;

use super::{Item, Items, name_bytes, name_of, step, varint};
use crate::effect::{Effect, Kind};

/// Limits of the format: the number of elements, and the bytes of heads and of shared names.
pub const LEN_MAX: usize = 1024;
const PART_BYTES_MAX: usize = 32 << 10;

/// Length of the fields before the shared names, in bytes.
const HEADER_BYTES_MAX: usize = 44;

/// Number of heads that a search skips at once.
const STRIDE: usize = 8;

/// A block to read.
#[derive(Clone, Copy)]
pub struct BlockView<'a> {
    pub(super) kind: Kind,
    pub(super) len: usize,
    pub(super) first: u128,
    pub(super) last: u128,
    pub(super) shared: &'a [u8],
    pub(super) values: &'a [u8],
    pub(super) heads: &'a [u8],
}

/// An element, and where it is among the heads and values of its block.
#[derive(Clone)]
pub struct Cursor {
    pub name: u128,
    pub index: usize,
    pub head: Range<usize>,
    pub value: Range<usize>,
}

/// Appends the gap between two names.
pub fn put_gap(out: &mut impl Extend<u8>, from: u128, to: u128) {
    varint::put(out, ((to >> 64) - (from >> 64)) << 1 | 1);
    varint::put(out, u128::from((from ^ to) as u64) << 1 | 1);
}

/// Appends the fields before the shared names. `parts` has the lengths of those and of the heads.
#[inline]
fn put_header(
    out: &mut impl Extend<u8>,
    kind: Kind,
    len: usize,
    [first, last]: [u128; 2],
    parts: [usize; 2],
) {
    varint::put(out, len as u128);
    if len > 0 {
        out.extend(first.to_be_bytes().into_iter().take(name_bytes(kind)));
        put_gap(out, first, last);
        (parts.into_iter()).for_each(|bytes| varint::put(out, bytes as u128));
    }
}

/// The name after a gap.
fn above(name: u128, upper: u128, lower: u128) -> u128 {
    name.wrapping_add(upper >> 1 << 64) ^ u128::from((lower >> 1) as u64)
}

/// The name before a gap.
fn below(name: u128, upper: u128, lower: u128) -> u128 {
    name.wrapping_sub(upper >> 1 << 64) ^ u128::from((lower >> 1) as u64)
}

/// Total length of the values with these heads; `None` unless each byte is a head of its own.
fn stride_bytes(heads: &[u8; STRIDE]) -> Option<usize> {
    let are_plain = u64::from_ne_bytes(*heads) & 0x8181_8181_8181_8181 == 0;
    are_plain.then(|| heads.iter().map(|head| usize::from(*head)).sum::<usize>() / 2)
}

impl<'a> BlockView<'a> {
    /// Reads a block that this process has encoded; `None` if it is empty.
    #[inline]
    pub fn of(kind: Kind, bytes: &'a [u8]) -> Option<Self> {
        let mut at = 0;
        let len = varint::after(bytes, &mut at) as usize;
        let first = name_of(kind, bytes.get(at..at + name_bytes(kind))?)?;
        at += name_bytes(kind);
        let mut next = || varint::after(bytes, &mut at);
        let last = above(first, next(), next());
        let (shared, heads) = (next() as usize, next() as usize);
        let (shared, rest) = bytes.get(at..)?.split_at_checked(shared)?;
        let (values, heads) = rest.split_at(rest.len().checked_sub(heads)?);
        Some(BlockView {
            kind,
            len,
            first,
            last,
            shared,
            values,
            heads,
        })
    }

    /// Number of elements of an encoded block.
    pub(crate) fn len_of(bytes: &[u8]) -> usize {
        varint::after(bytes, &mut 0) as usize
    }

    /// Reads a block from anywhere; `None` if it is malformed or empty.
    pub fn checked(kind: Kind, bytes: &'a [u8]) -> Option<Self> {
        let block = Self::of(kind, bytes)?;
        let parts = block.heads.len().max(block.shared.len());
        if !(1..=LEN_MAX).contains(&block.len) || parts > PART_BYTES_MAX {
            return None;
        }
        let unused_bits = 128 - 8 * name_bytes(kind) as u32;
        let (mut at, mut name, mut left) = (0, block.first, block.values.len());
        for index in 0..block.len {
            let mut head = varint::after(block.heads, &mut at);
            if index > 0 && head & 1 == 1 {
                let lower = varint::after(block.heads, &mut at);
                let next = above(name, head, lower);
                let is_gap = lower & 1 == 1 && next > name && next.trailing_zeros() >= unused_bits;
                name = is_gap.then_some(next)?;
                head = varint::after(block.heads, &mut at);
            } else if index > 0 {
                name = name.checked_add(step(kind))?;
            }
            left = left.checked_sub((head & 1 == 0).then_some((head >> 1) as usize)?)?;
        }
        ((at, name, left) == (block.heads.len(), block.last, 0)).then_some(block)
    }

    /// Appends the encoded block.
    fn encode(&self, out: &mut Vec<u8>) {
        let parts = [self.shared.len(), self.heads.len()];
        put_header(out, self.kind, self.len, [self.first, self.last], parts);
        if self.len == 0 {
            return;
        }
        for part in [self.shared, self.values, self.heads] {
            out.extend_from_slice(part);
        }
    }

    /// Appends the effect that sets these elements of a key.
    pub(crate) fn encode_effect(&self, key: &[u8], out: &mut Vec<u8>) {
        let converted = self.for_effect();
        let plain = converted.as_ref().map_or(*self, |block| block.view());
        let (kind, block) = (self.kind, &plain.encoded(&[])[..]);
        Effect::BlockSet { kind, key, block }.encode(out);
    }

    /// Returns the encoded block behind some other bytes.
    pub fn encoded(&self, prefix: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(prefix.len() + HEADER_BYTES_MAX + self.bytes());
        out.extend_from_slice(prefix);
        self.encode(&mut out);
        out
    }

    /// Number of elements.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.len
    }

    /// The name of the first or of the last element.
    #[inline]
    pub fn end(&self, is_front: bool) -> u128 {
        if is_front { self.first } else { self.last }
    }

    /// Size of the elements, in bytes.
    pub fn bytes(&self) -> usize {
        self.shared.len() + self.values.len() + self.heads.len()
    }

    /// The element at an index.
    #[inline]
    pub fn get(&self, index: usize) -> Option<Item<'a>> {
        Some(self.item(&self.cursor_at(index)?))
    }

    /// All elements, in order.
    pub fn iter(self) -> impl Iterator<Item = Item<'a>> {
        Items::new(0..self.len, move |index| Some((self, index)))
    }

    /// Visits all elements and values as effects have them.
    pub fn for_each(self, mut visit: impl FnMut(&[u8], &[u8])) {
        let mut scratch = Vec::new();
        self.iter()
            .for_each(|item| item.spell(self.kind, &mut scratch, &mut visit));
    }

    #[inline]
    pub(super) fn item(&self, cursor: &Cursor) -> Item<'a> {
        Item {
            name: cursor.name,
            value: &self.values[cursor.value.clone()],
            shared: self.shared,
        }
    }

    /// The first element, which must exist.
    #[inline]
    pub(super) fn front(&self) -> Cursor {
        let mut end = 0;
        let length = (varint::after(self.heads, &mut end) >> 1) as usize;
        Cursor {
            name: self.first,
            index: 0,
            head: 0..end,
            value: 0..length,
        }
    }

    /// The last element, which must exist.
    #[inline]
    pub(super) fn back(&self) -> Cursor {
        let mut start = self.heads.len();
        let length = (varint::before(self.heads, &mut start) >> 1) as usize;
        Cursor {
            name: self.last,
            index: self.len - 1,
            head: start..self.heads.len(),
            value: self.values.len() - length..self.values.len(),
        }
    }

    /// Moves to the next element, which must exist.
    #[inline]
    pub(super) fn advance(&self, cursor: &mut Cursor) {
        let (mut start, mut end) = (cursor.head.end, cursor.head.end);
        let mut head = varint::after(self.heads, &mut end);
        if head & 1 == 0 {
            cursor.name += step(self.kind);
        } else {
            cursor.name = above(cursor.name, head, varint::after(self.heads, &mut end));
            start = end;
            head = varint::after(self.heads, &mut end);
        }
        cursor.index += 1;
        cursor.head = start..end;
        cursor.value = cursor.value.end..cursor.value.end + (head >> 1) as usize;
    }

    /// Moves to the previous element, which must exist.
    #[inline]
    pub(super) fn retreat(&self, cursor: &mut Cursor) {
        let (mut start, mut end) = (cursor.head.start, cursor.head.start);
        let mut head = varint::before(self.heads, &mut start);
        if head & 1 == 0 {
            cursor.name -= step(self.kind);
        } else {
            cursor.name = below(cursor.name, varint::before(self.heads, &mut start), head);
            end = start;
            head = varint::before(self.heads, &mut start);
        }
        cursor.index -= 1;
        cursor.head = start..end;
        cursor.value = cursor.value.start - (head >> 1) as usize..cursor.value.start;
    }

    /// The first element whose index and name are not before the one sought. There must be one.
    #[inline]
    fn search(&self, is_before: impl Fn(usize, u128) -> bool) -> Cursor {
        let leap = STRIDE as u128 * step(self.kind);
        let mut cursor = self.front();
        while is_before(cursor.index, cursor.name) {
            // Only the ends of head and value are kept up, from which `advance` goes on.
            while is_before(cursor.index + STRIDE, cursor.name.saturating_add(leap))
                && let Some(bytes) = self.heads[cursor.head.end..]
                    .first_chunk()
                    .and_then(stride_bytes)
            {
                cursor.index += STRIDE;
                cursor.name += leap;
                cursor.head.end += STRIDE;
                cursor.value.end += bytes;
            }
            self.advance(&mut cursor);
        }
        cursor
    }

    #[inline]
    pub(super) fn cursor_at(&self, index: usize) -> Option<Cursor> {
        match self.len.checked_sub(index)? {
            0 => None,
            1 => Some(self.back()),
            _ if index == 0 => Some(self.front()),
            _ => Some(self.search(|other, _| other < index)),
        }
    }

    /// The first element with this name or a higher one.
    #[inline]
    pub(super) fn seek(&self, name: u128) -> Option<Cursor> {
        match () {
            () if self.len == 0 || name > self.last => None,
            () if name == self.last => Some(self.back()),
            () => Some(self.search(|_, other| other < name)),
        }
    }

    /// The indices of the elements from one name to another, both included.
    pub fn indices(&self, first: u128, last: u128) -> Range<usize> {
        let start = self.seek(first).map_or(self.len, |found| found.index);
        let end = (self.seek(last)).map_or(self.len, |found| {
            found.index + usize::from(found.name == last)
        });
        start..end.max(start)
    }

    /// The last element with a lower name.
    #[inline]
    pub(super) fn before(&self, name: u128) -> Option<Cursor> {
        if self.len == 0 || name <= self.first {
            return None;
        }
        let Some(mut cursor) = self.seek(name) else {
            return Some(self.back());
        };
        self.retreat(&mut cursor);
        Some(cursor)
    }
}
