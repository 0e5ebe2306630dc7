//! The block of a `BlockSet` on a hash, set or sorted set. Unlike that of a list or stream, it exists only in effects.
//!
//! | field | |
//! | --- | --- |
//! | number of elements | 2 bytes, little-endian; at least 1. A set may add [`EXPIRES`] |
//! | for each element: its name | front-coded |
//! | its value, except in a set | front-coded; a score lacks its trailing zeros |
//! | in a hash or with that flag, its expiry | a byte 0; or a byte 1 and 8 little-endian bytes |
//!
//! A front-coded text is a varint and a suffix. The varint's low four bits count the bytes that the text shares with the previous
//! element's, and the others are the length of the suffix.

use coterie_types::codec::Writer;

use super::{Effect, Kind};
use crate::value::blocks::varint;

const SHARED_BITS: u32 = 4;
const SHARED_MAX: usize = (1 << SHARED_BITS) - 1;
const COUNT_BYTES: usize = 2;
const SCORE_BYTES: usize = 8;
/// The members of a set have an expiry, as the fields of a hash always do.
const EXPIRES: u16 = 1 << 15;

/// The length of a shared prefix, and the suffix.
type Coded<'a> = (usize, &'a [u8]);

/// A block to read.
#[derive(Clone, Copy)]
pub struct ElementBlock<'a> {
    kind: Kind,
    count: u16,
    has_expiry: bool,
    bytes: &'a [u8],
}

impl<'a> Effect<'a> {
    /// Returns the work of applying it, in insertions of an element. A block of a list or stream is inserted whole.
    #[inline]
    pub fn steps(&self) -> usize {
        self.element_block().map_or(1, |it| it.count.into())
    }

    /// Returns the block of a hash, set or sorted set that it sets.
    #[inline]
    pub fn element_block(&self) -> Option<ElementBlock<'a>> {
        let Effect::BlockSet {
            kind: kind @ (Kind::Hash | Kind::Set | Kind::SortedSet),
            block,
            ..
        } = *self
        else {
            return None;
        };
        let (count, bytes) = block.split_first_chunk()?;
        let head = u16::from_le_bytes(*count);
        let (count, has_expiry) = match kind {
            Kind::Set => (head & !EXPIRES, head & EXPIRES != 0),
            _ => (head, kind == Kind::Hash),
        };
        (count > 0).then_some(ElementBlock {
            kind,
            count,
            has_expiry,
            bytes,
        })
    }
}

impl<'a> ElementBlock<'a> {
    pub(crate) fn is_valid(mut self) -> bool {
        (0..self.count).all(|_| self.read().is_some()) && self.bytes.is_empty()
    }

    /// Visits the elements with their values and expiry, as other effects have them.
    pub fn for_each(mut self, mut visit: impl FnMut(&[u8], &[u8], Option<u64>)) {
        let (mut name, mut value) = (Vec::new(), Vec::new());
        while let Some((coded, at)) = self.read() {
            for (text, (shared, suffix)) in [&mut name, &mut value].into_iter().zip(coded) {
                text.truncate(shared);
                text.extend_from_slice(suffix);
            }
            if self.kind == Kind::SortedSet {
                value.resize(SCORE_BYTES, 0);
            }
            visit(&name, &value, at);
        }
    }

    #[inline]
    fn read(&mut self) -> Option<([Coded<'a>; 2], Option<u64>)> {
        let name = self.read_text()?;
        let value = match self.kind {
            Kind::Set => Coded::default(),
            _ => self.read_text()?,
        };
        let mut at = None;
        if self.has_expiry && *self.bytes.split_off_first()? != 0 {
            at = Some(u64::from_le_bytes(
                *self.bytes.split_off(..8)?.first_chunk()?,
            ));
        }
        Some(([name, value], at))
    }

    #[inline]
    fn read_text(&mut self) -> Option<Coded<'a>> {
        let mut end = 0;
        let head = varint::after(self.bytes, &mut end) as usize;
        self.bytes = self.bytes.get(end..)?;
        Some((
            head & SHARED_MAX,
            self.bytes.split_off(..head >> SHARED_BITS)?,
        ))
    }
}

/// A block that is being written.
pub(crate) struct ElementBlockWriter {
    pub kind: Kind,
    count: u16,
    has_expiry: bool,
    bytes: Vec<u8>,
    /// The beginnings of the previous name and value.
    previous: [Prefix; 2],
}

impl ElementBlockWriter {
    const COUNT_MAX: u16 = 1024;
    const FULL_BYTES: usize = 16 << 10;

    /// Begins a block for an element that expires `at` some time or never.
    pub fn new(kind: Kind, at: Option<u64>) -> Self {
        ElementBlockWriter {
            kind,
            count: 0,
            has_expiry: kind == Kind::Hash || at.is_some(),
            bytes: vec![0; COUNT_BYTES],
            previous: Default::default(),
        }
    }

    /// Returns whether it takes another element with this expiry.
    pub fn takes(&self, at: Option<u64>) -> bool {
        self.count < Self::COUNT_MAX
            && self.bytes.len() < Self::FULL_BYTES
            && (self.has_expiry || at.is_none())
    }

    pub fn push(&mut self, name: &[u8], mut value: &[u8], at: Option<u64>) {
        self.count += 1;
        put_text(name, &mut self.previous[0], &mut self.bytes);
        while let (Kind::SortedSet, [rest @ .., 0]) = (self.kind, value) {
            value = rest;
        }
        if self.kind != Kind::Set {
            put_text(value, &mut self.previous[1], &mut self.bytes);
        }
        if self.has_expiry {
            self.bytes.push(at.is_some().into());
            self.bytes.extend(at.into_iter().flat_map(u64::to_le_bytes));
        }
    }

    pub fn finish(mut self) -> Vec<u8> {
        let is_flagged = self.kind == Kind::Set && self.has_expiry;
        let head = self.count | if is_flagged { EXPIRES } else { 0 };
        self.bytes[..COUNT_BYTES].copy_from_slice(&head.to_le_bytes());
        self.bytes
    }
}

/// The first bytes of a text as a little-endian number, which is compared and copied without a loop or a call.
#[derive(Clone, Copy, Default)]
struct Prefix {
    bytes: u128,
    len: usize,
}

impl Prefix {
    #[inline]
    fn of(text: &[u8]) -> Self {
        let text = &text[..text.len().min(SHARED_MAX)];
        let word = |bytes: &[u8; 8]| u128::from(u64::from_le_bytes(*bytes));
        let bytes = match text.first_chunk().zip(text.last_chunk()) {
            // The two overlap.
            Some((first, last)) => word(first) | word(last) << (8 * (text.len() - 8)),
            None => text
                .iter()
                .rfold(0u64, |later, byte| later << 8 | u64::from(*byte))
                .into(),
        };
        Prefix {
            bytes,
            len: text.len(),
        }
    }
}

#[inline]
fn put_text(text: &[u8], previous: &mut Prefix, out: &mut Vec<u8>) {
    let prefix = Prefix::of(text);
    let equal = (prefix.bytes ^ previous.bytes).trailing_zeros() as usize / 8;
    let shared = equal.min(prefix.len).min(previous.len);
    *previous = prefix;
    out.put_number(((text.len() - shared) << SHARED_BITS | shared) as u64);
    if text.len() > prefix.len {
        return out.extend_from_slice(&text[shared..]);
    }
    let end = out.len() + text.len() - shared;
    out.extend_from_slice(&(prefix.bytes >> (8 * shared)).to_le_bytes());
    out.truncate(end);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn block_of(kind: Kind, block: &[u8]) -> Option<ElementBlock<'_>> {
        let key = b"";
        Effect::BlockSet { kind, key, block }
            .element_block()
            .filter(|it| it.is_valid())
    }

    proptest! {
        #[test]
        fn elements_read_back_and_a_truncated_block_is_malformed(
            kind in prop::sample::select(vec![Kind::Hash, Kind::Set, Kind::SortedSet]),
            texts in prop::collection::vec(("a{0,20}[b\0]{0,3}", "[a\0]{0,20}", any::<Option<u64>>()), 1..20),
        ) {
            let first = texts[0].2.filter(|_| kind != Kind::SortedSet);
            let (mut writer, mut written, mut read) = (ElementBlockWriter::new(kind, first), Vec::new(), Vec::new());
            for (name, value, at) in texts {
                let (mut value, at) = (value.into_bytes(), at.filter(|_| writer.takes(at)));
                match kind {
                    Kind::Set => value.clear(),
                    Kind::SortedSet => value.resize(SCORE_BYTES, 0),
                    _ => {}
                }
                writer.push(name.as_bytes(), &value, at);
                written.push((name.into_bytes(), value, at));
            }
            let bytes = writer.finish();
            block_of(kind, &bytes).unwrap().for_each(|name, value, at| read.push((name.to_vec(), value.to_vec(), at)));
            prop_assert_eq!(read, written);
            prop_assert!((0..bytes.len()).all(|end| block_of(kind, &bytes[..end]).is_none()));
        }
    }
}
