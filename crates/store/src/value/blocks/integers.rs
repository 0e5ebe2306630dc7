//! Integers among the values of a list. Only in memory and in cold pages: blocks in effects have all values as they are.
//!
//! | stored value | stands for |
//! | --- | --- |
//! | begins with [`ESCAPE`] | the rest |
//! | else up to 9 bytes, with the high bit set | the other bits as an integer, big-endian |
//! | else | itself |

use coterie_protocol::text::parse_i64;
use smallvec::SmallVec;

use super::{Block, BlockView, varint};
use crate::{Kind, Text};

/// No UTF-8 text begins with it.
const ESCAPE: u8 = 0xfa;
const INTEGER: u8 = 0x80;
const INTEGER_BYTES_MAX: usize = 9;

#[inline]
fn is_coded(stored: &[u8]) -> bool {
    matches!(*stored, [first @ INTEGER..=u8::MAX, ..] if first == ESCAPE || stored.len() <= INTEGER_BYTES_MAX)
}

/// The stored form of a value; `None` if that is the value itself.
#[inline]
pub fn coded(value: &[u8]) -> Option<SmallVec<u8, 16>> {
    if is_coded(value) {
        let mut escaped = SmallVec::inline([ESCAPE]);
        escaped.extend_from_slice_copy(value);
        return Some(escaped);
    }
    let number = u128::try_from(parse_i64(value)?)
        .ok()
        .filter(|number| *number > 9)?;
    let mut bytes = number.to_be_bytes();
    let start = (number.leading_zeros() as usize - 1) / 8;
    let start = start - usize::from(bytes[start] | INTEGER == ESCAPE);
    bytes[start] |= INTEGER;
    Some(SmallVec::from(&bytes[start..]))
}

/// The value that a stored form stands for.
#[inline]
pub fn decoded(stored: &[u8]) -> Text<'_> {
    match stored {
        [ESCAPE, rest @ ..] => rest.into(),
        [first, rest @ ..] if is_coded(stored) => {
            let high = i64::from(first & !INTEGER);
            Text::of_integer(
                rest.iter()
                    .fold(high, |number, byte| number << 8 | i64::from(*byte)),
            )
        }
        _ => stored.into(),
    }
}

impl<'a> BlockView<'a> {
    /// Converts the block of an effect for memory; `None` if that changes nothing.
    pub fn for_memory(self) -> Option<Block> {
        self.converted(coded)
    }

    /// Converts a block in memory for an effect; `None` if that changes nothing.
    pub(super) fn for_effect(self) -> Option<Block> {
        if self.kind != Kind::List || self.values.is_ascii() {
            return None;
        }
        self.converted(|stored| is_coded(stored).then(|| decoded(stored)))
    }

    fn converted<T: std::ops::Deref<Target = [u8]>>(
        self,
        convert: impl Fn(&'a [u8]) -> Option<T>,
    ) -> Option<Block> {
        if self.kind != Kind::List || self.iter().all(|item| convert(item.value).is_none()) {
            return None;
        }
        let mut values = Vec::with_capacity(2 * self.values.len());
        let mut heads = Vec::with_capacity(self.heads.len());
        let (mut at, mut rest) = (0, self.values);
        while at < self.heads.len() {
            let mut head = varint::after(self.heads, &mut at);
            // Odd numbers are gaps, which stay.
            if head & 1 == 0 {
                let old = rest.split_off(..(head >> 1) as usize)?;
                let new = convert(old);
                let new = new.as_deref().unwrap_or(old);
                values.extend_from_slice(new);
                head = (new.len() as u128) << 1;
            }
            varint::put(&mut heads, head);
        }
        Some(Block::copy_of(
            &BlockView {
                values: &values,
                heads: &heads,
                ..self
            },
            0,
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn value() -> impl Strategy<Value = Vec<u8>> {
        let bytes = prop::sample::select(&[ESCAPE, INTEGER, 0xff, b'0', b'7', b'-'][..]);
        let bits = prop_oneof![any::<i64>(), Just(i64::from(ESCAPE & !INTEGER) << 56)];
        prop_oneof![
            prop::collection::vec(bytes.clone(), 0..12),
            prop::collection::vec(bytes, 62..65),
            (bits, 0..64)
                .prop_map(|(bits, shift): (i64, i32)| (bits >> shift).to_string().into_bytes()),
        ]
    }

    proptest! {
        #[test]
        fn effects_have_the_values_as_they_are(values in prop::collection::btree_map(0..60u128, value(), 1..40)) {
            let mut block = Block::new(Kind::List);
            values.iter().for_each(|(at, value)| block.set(at << 84, value));
            let bytes = block.view().for_effect().as_ref().unwrap_or(&block).view().encoded(&[]);
            let sent = BlockView::checked(Kind::List, &bytes).unwrap();
            prop_assert!(sent.iter().map(|item| (item.name >> 84, item.value.to_vec())).eq(values));
            let received = sent.for_memory();
            prop_assert_eq!(received.as_ref().map_or(sent, Block::view).encoded(&[]), block.view().encoded(&[]));
        }
    }
}
