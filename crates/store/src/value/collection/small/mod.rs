//! A small collection, packed into bytes that are stored inline in the entry of its key.
//!
//! The limits are about those of Redis' listpacks and intsets, but a few long values or members stay packed, too: a table
//! would double their memory. A collection that exceeds the limits is unpacked, and stays unpacked until it is loaded again.
//! So is a set with a member that expires, since its records have no room for a time.
//!
//! | bytes | field |
//! | --- | --- |
//! | 1 | kind, with the flags [`HAS_TEXT`], [`EXPIRES`] and [`WIDE`]. The rest of a list is one block: see `value/blocks/inline.rs` |
//! | 3 | the [`Extent`]: length of the longest element or value so far, and in 10 bits the highest number of elements |
//! | 2 | number of elements |
//! | … | the elements: [`Records`] |
//! | 8 | with the flag `EXPIRES`, the time at which the first field expires |

mod edit;
mod list;
mod record;
mod records;
mod saved;
#[cfg(test)]
mod tests;
mod whole;

use std::ops::Range;

pub use self::edit::SmallMut;
pub use self::record::Record;
use self::record::Shape;
use self::records::Records;
pub use self::saved::SavedElements;
pub use self::whole::packed;
use coterie_base::test_hooks::Limit;

use super::{Collection, Extent};
use crate::effect::Kind;
use crate::value::blocks::{self, BlockView};

/// Maximum number of elements.
const LEN_MAX: Limit = Limit::new(128).in_unit_tests(2);
/// The same for hashes, and for sets of integers.
const LONG_LEN_MAX: Limit = Limit::new(512).in_unit_tests(2);
/// The same for lists: as many as a block may have in the log.
const LIST_LEN_MAX: Limit = Limit::new(blocks::LEN_MAX).in_unit_tests(2);
/// Maximum length of a field, or of a sorted set's member, in bytes. Values and other members that exceed it are *long*.
const ELEMENT_BYTES_MAX: usize = 64;
/// Most bytes that a change moves in a list or among long elements, or that are copied to undo the change of a hash.
const COPIED_BYTES_MAX: usize = 8 << 10;

const HEADER_BYTES: usize = 6;
const LEN_AT: usize = 4;
/// A set has had a member that is not an integer.
const HAS_TEXT: u8 = 0x80;
/// A hash has a field that expires.
const EXPIRES: u8 = 0x40;
/// The sizes of the records have two bytes.
const WIDE: u8 = 0x20;
const PEAK_BITS: u32 = 10;
const _: () =
    assert!(LONG_LEN_MAX.largest() < 1 << PEAK_BITS && COPIED_BYTES_MAX < 1 << (24 - PEAK_BITS));

/// Read-only view of a packed collection in borrowed bytes.
#[derive(Clone, Copy)]
pub struct Small<'a>(&'a [u8]);

/// Whether collections of a kind can be packed.
pub fn can_be_small(kind: Kind) -> bool {
    !matches!(kind, Kind::String | Kind::Stream)
}

/// Whether a collection of this extent is within the limits.
fn fits(kind: Kind, extent: Extent) -> bool {
    let takes_more = kind == Kind::Hash || kind == Kind::Set && !extent.has_text;
    let most = if takes_more {
        LONG_LEN_MAX.get()
    } else {
        LEN_MAX.get()
    };
    let longest = match kind {
        Kind::Hash | Kind::Set => COPIED_BYTES_MAX,
        _ => ELEMENT_BYTES_MAX,
    };
    extent.peak_len as usize <= most && extent.longest_bytes as usize <= longest
}

impl Extent {
    fn has_long(self) -> bool {
        self.longest_bytes as usize > ELEMENT_BYTES_MAX
    }

    /// Returns the bytes of the header before the number of elements, given kind and flags.
    fn header(self, flags: u8) -> [u8; LEN_AT] {
        let flags = flags | if self.has_text { HAS_TEXT } else { 0 };
        ((self.longest_bytes << PEAK_BITS | self.peak_len) << 8 | u32::from(flags)).to_le_bytes()
    }
}

impl<'a> Small<'a> {
    /// Reads a packed collection.
    pub fn of(bytes: &'a [u8]) -> Self {
        Small(bytes)
    }

    /// Encoding of an empty collection.
    pub fn empty(kind: Kind) -> [u8; HEADER_BYTES] {
        [kind as u8, 0, 0, 0, 0, 0]
    }

    /// Copies the elements into a [`Collection`]. The seed is the partition's.
    pub fn unpack(self, seed: u64) -> Collection {
        let mut collection = Collection::plain(self.kind(), seed);
        if let Some(block) = self.block() {
            collection.set_block(block);
        }
        for record in self.records() {
            collection.set_until(&record.name(), &record.value(), record.expire_at());
        }
        collection.extent = self.extent();
        collection
    }

    /// The elements of a list, unless there are none.
    #[inline]
    pub fn block(self) -> Option<BlockView<'a>> {
        match self.kind() {
            Kind::List => BlockView::of_inline(&self.0[1..]),
            _ => None,
        }
    }

    /// The elements of other kinds than lists.
    #[inline]
    pub fn records(self) -> Records<'a> {
        match self.kind() {
            Kind::List => Records::new(Shape::Members, 0, false, &[]),
            _ => Records::new(
                self.shape(),
                self.len(),
                self.is_wide(),
                &self.0[HEADER_BYTES..self.end()],
            ),
        }
    }

    /// Offsets of one of its records; `None` if that has no bytes.
    #[inline]
    fn byte_range_of(self, record: Record<'_>) -> Option<Range<usize>> {
        let start = self.0.element_offset(record.bytes.first()?)?;
        Some(start..start + record.bytes.len())
    }

    #[inline]
    fn is_wide(self) -> bool {
        self.0[0] & WIDE != 0
    }

    /// Offset of the end of the elements.
    #[inline]
    fn end(self) -> usize {
        self.0.len() - self.next_lapse().map_or(0, |_| size_of::<u64>())
    }

    #[inline]
    fn shape(self) -> Shape {
        match self.kind() {
            Kind::Hash => Shape::Fields,
            Kind::SortedSet => Shape::Scored,
            _ if self.0[0] & HAS_TEXT != 0 => Shape::Members,
            _ => Shape::Integers,
        }
    }

    /// Type of the key's value.
    #[inline]
    pub fn kind(self) -> Kind {
        Kind::from_u8(self.0[0] & !(HAS_TEXT | EXPIRES | WIDE)).unwrap_or(Kind::Hash)
    }

    /// Number of elements.
    #[inline]
    pub fn len(self) -> usize {
        match self.kind() {
            Kind::List => BlockView::len_of(&self.0[1..]),
            _ => u16::from_le_bytes([self.0[LEN_AT], self.0[LEN_AT + 1]]).into(),
        }
    }

    /// Size of the packed form.
    pub fn bytes(self) -> usize {
        self.0.len()
    }

    /// Largest size of the collection so far. Lists have one encoding for clients, and need none.
    pub fn extent(self) -> Extent {
        match *self.0 {
            [flags, low, middle, high, ..] if self.kind() != Kind::List => {
                let both = u32::from_le_bytes([low, middle, high, 0]);
                Extent {
                    peak_len: both % (1 << PEAK_BITS),
                    longest_bytes: both >> PEAK_BITS,
                    has_text: flags & HAS_TEXT != 0,
                }
            }
            _ => Extent::default(),
        }
    }

    /// Time at which the first field expires, Unix milliseconds.
    #[inline]
    pub fn next_lapse(self) -> Option<u64> {
        let time = self.0.last_chunk().filter(|_| self.0[0] & EXPIRES != 0)?;
        Some(u64::from_ne_bytes(*time))
    }

    /// The element with a name.
    #[inline]
    pub fn get(self, name: &[u8]) -> Option<Record<'a>> {
        self.records().named(name).map(|(_, record)| record)
    }

    /// Visits up to `count` different elements, starting at a random one.
    pub fn sample(self, random: u64, count: usize, mut visit: impl FnMut(&[u8], &[u8])) {
        let length = self.len();
        let start = (random % length.max(1) as u64) as usize;
        let all = self.records().within(start..length).chain(self.records());
        all.take(count.min(length))
            .for_each(|record| visit(&record.name(), &record.value()));
    }
}
