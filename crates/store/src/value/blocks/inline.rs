//! The header of a list's block that lies in the entry of its key. Only in memory: it usually takes 4 bytes, where that of
//! the log takes 18.
//!
//! | varint | |
//! | --- | --- |
//! | number of elements | nothing follows if it is 0 |
//! | bytes of the heads, beyond one for each element | |
//! | first name | two: its steps from position 0 in zigzag coding, then the rest with the incarnation |
//! | last name | the same. Left out if each head has one byte, since there are no gaps then |

use std::ops::Deref;

use super::edit::{Edit, EndEdit};
use super::{BlockView, LIST_STEP, step, varint};
use crate::effect::Kind;

/// Low bits of a name that lists don't use, and the bits below a step.
const UNUSED_BITS: u32 = 48;
const STEP_BITS: u32 = 64 + LIST_STEP.ilog2();
/// Name of position 0.
const MIDDLE: u128 = 1 << 127;

/// An encoded header: two numbers of up to 3 bytes, and two names of up to 13.
#[derive(Default)]
pub struct Header {
    bytes: [u8; 32],
    length: usize,
}

impl Extend<u8> for Header {
    #[inline(always)]
    fn extend<I: IntoIterator<Item = u8>>(&mut self, bytes: I) {
        for byte in bytes {
            self.bytes[self.length] = byte;
            self.length += 1;
        }
    }
}

impl Deref for Header {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

#[inline(always)]
fn put_name(out: &mut Header, name: u128) {
    let steps = ((name ^ MIDDLE) as i128 >> STEP_BITS) as i64;
    varint::put(out, ((steps << 1) ^ (steps >> 63)) as u128);
    varint::put(out, (name % (1 << STEP_BITS)) >> UNUSED_BITS);
}

#[inline(always)]
fn name_after(bytes: &[u8], at: &mut usize) -> u128 {
    let zigzag = varint::after(bytes, at) as i64;
    let steps = i128::from((zigzag >> 1) ^ -(zigzag & 1));
    ((steps << STEP_BITS) as u128 ^ MIDDLE) | varint::after(bytes, at) << UNUSED_BITS
}

#[inline(always)]
fn header(len: usize, head_bytes: usize, [first, last]: [u128; 2]) -> Header {
    let mut out = Header::default();
    varint::put(&mut out, len as u128);
    if len > 0 {
        varint::put(&mut out, (head_bytes - len) as u128);
        put_name(&mut out, first);
        if head_bytes > len {
            put_name(&mut out, last);
        }
    }
    out
}

impl Edit {
    /// Returns the header as it is afterwards.
    #[inline]
    pub(crate) fn inline_header(&self) -> Header {
        header(self.len, self.head_bytes, [self.first, self.last])
    }
}

impl EndEdit {
    /// Returns the header as it is afterwards.
    #[inline(always)]
    pub(crate) fn inline_header(&self) -> Header {
        // The last name is left out.
        header(self.len, self.len, [self.first; 2])
    }
}

impl<'a> BlockView<'a> {
    /// Reads a block with this header; `None` if it is empty.
    #[inline(always)]
    pub(crate) fn of_inline(bytes: &'a [u8]) -> Option<Self> {
        let mut at = 0;
        let len = varint::after(bytes, &mut at) as usize;
        let steps = len.checked_sub(1)? as u128;
        let head_bytes = len + varint::after(bytes, &mut at) as usize;
        let first = name_after(bytes, &mut at);
        let last = match head_bytes > len {
            true => name_after(bytes, &mut at),
            false => first + steps * step(Kind::List),
        };
        let (values, heads) = bytes[at..].split_at(bytes.len() - at - head_bytes);
        Some(BlockView {
            len,
            first,
            last,
            values,
            heads,
            ..BlockView::empty(Kind::List)
        })
    }

    /// Returns a list's block with this header, behind some other bytes.
    pub(crate) fn inline(&self, prefix: &[u8]) -> Vec<u8> {
        let header = header(self.len, self.heads.len(), [self.first, self.last]);
        [prefix, &header, self.values, self.heads].concat()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::value::blocks::Block;

    fn name() -> impl Strategy<Value = u128> {
        prop_oneof![
            8 => (0..5u128).prop_map(|steps| MIDDLE + steps * step(Kind::List) - 2 * step(Kind::List)),
            1 => any::<u128>(),
            1 => prop::sample::select(&[0, MIDDLE - 1, u128::MAX][..]),
        ]
        .prop_map(|name| name >> UNUSED_BITS << UNUSED_BITS)
    }

    proptest! {
        #[test]
        fn a_block_is_read_as_it_was_written(lengths in prop::collection::btree_map(name(), 0..70usize, 1..5)) {
            let mut block = Block::new(Kind::List);
            lengths.iter().for_each(|(name, length)| block.set(*name, &vec![b'v'; *length]));
            let bytes = block.view().inline(&[]);
            prop_assert_eq!(BlockView::of_inline(&bytes).unwrap().encoded(&[]), block.view().encoded(&[]));
        }
    }
}
