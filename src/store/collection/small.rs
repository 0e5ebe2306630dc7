//! A small collection, packed into bytes that are stored inline in the entry of its key.
//!
//! A hash of five short fields takes a third of the memory that a table of entries would. Changes are O(bytes),
//! as in Redis' listpacks. A collection that exceeds the limits here is unpacked, and stays unpacked until it
//! is loaded again.
//!
//! | bytes | field |
//! | --- | --- |
//! | 1 | kind; the high bit is set if a set has ever had a member that is not an integer |
//! | 1 | highest number of elements so far |
//! | 1 | length of the longest element or value so far, as in [`Extent`] |
//! | … | the elements, as [`Packed`] lays them out: those of sorted sets by score. A list is one block: [`BlockView`] |

use std::cmp::Ordering;

use super::views::Score;
use super::{Bounds, Collection, Extent};
use crate::store::blocks::{Block, BlockView, name_of};
use crate::store::containers::{Element, Packed, PackedView};
use crate::store::effect::Kind;

/// Maximum number of elements.
const LEN_MAX: usize = if cfg!(test) { 2 } else { 128 };
/// Maximum length of an element or value, in bytes. Not for lists, which are not searched.
const ELEMENT_BYTES_MAX: usize = 64;
/// Maximum length of all elements together, in bytes: each change copies them.
const BYTES_MAX: usize = 8 << 10;

const HEADER_BYTES: usize = 3;
/// Room for a header.
const NO_HEADER: &[u8] = &[0; HEADER_BYTES];
const HAS_TEXT: u8 = 0x80;
/// Lists have one encoding for clients, and need no extent.
const LIST_HEADER: [u8; HEADER_BYTES] = [Kind::List as u8, 0, 0];

/// Read-only view of a packed collection in borrowed bytes.
#[derive(Clone, Copy)]
pub struct Small<'a> {
    kind: Kind,
    extent: Extent,
    /// The bytes after the header.
    body: &'a [u8],
}

/// Whether collections of a kind can be packed.
pub fn can_be_small(kind: Kind) -> bool {
    !matches!(kind, Kind::String | Kind::Stream)
}

fn element<'a>(name: &'a [u8], value: &'a [u8]) -> Element<'a> {
    let stamp = (0, 0);
    Element { name, value, stamp }
}

/// Order of elements of a kind. Those of hashes and sets stay in order of insertion.
fn order(kind: Kind, one: &Element<'_>, other: &Element<'_>) -> Ordering {
    match kind {
        Kind::SortedSet => {
            let scores = [one, other].map(|element| Score::decode(element.value));
            let by_score = scores[0].partial_cmp(&scores[1]);
            by_score.map_or(Ordering::Equal, |by_score| {
                by_score.then_with(|| one.name.cmp(other.name))
            })
        }
        _ => Ordering::Less,
    }
}

fn encode(kind: Kind, extent: Extent, packed: &Packed) -> Option<Vec<u8>> {
    with_header(kind, extent, [NO_HEADER, packed.as_bytes()].concat())
}

/// Fills in the header; `None` if the collection exceeds the limits.
fn with_header(kind: Kind, extent: Extent, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    let fits = extent.peak_len as usize <= LEN_MAX
        && extent.longest_bytes as usize <= ELEMENT_BYTES_MAX
        && bytes.len() <= HEADER_BYTES + BYTES_MAX;
    if !fits {
        return None;
    }
    let tag = kind as u8 | if extent.has_text { HAS_TEXT } else { 0 };
    let header = [tag, extent.peak_len as u8, extent.longest_bytes as u8];
    bytes[..HEADER_BYTES].copy_from_slice(&header);
    Some(bytes)
}

fn encode_list(block: BlockView<'_>) -> Option<Vec<u8>> {
    let fits = block.len() <= LEN_MAX && block.bytes() <= BYTES_MAX;
    fits.then(|| block.encoded(&LIST_HEADER))
}

impl<'a> Small<'a> {
    /// Reads the header of a packed collection.
    pub fn of(bytes: &'a [u8]) -> Self {
        let (header, body) = bytes
            .split_first_chunk()
            .unwrap_or((&[0; HEADER_BYTES], &[0]));
        Small {
            kind: Kind::from_u8(header[0] & !HAS_TEXT).unwrap_or(Kind::Hash),
            extent: Extent {
                peak_len: header[1].into(),
                longest_bytes: header[2].into(),
                has_text: header[0] & HAS_TEXT != 0,
            },
            body,
        }
    }

    /// Encoding of an empty collection.
    pub fn empty(kind: Kind) -> [u8; HEADER_BYTES + 1] {
        [kind as u8, 0, 0, 0]
    }

    /// Packs a collection; `None` if it is too large or has fields that expire.
    pub fn pack(collection: &Collection) -> Option<Vec<u8>> {
        let (kind, extent) = (collection.kind(), collection.extent());
        if !can_be_small(kind) || collection.expires() || extent.peak_len as usize > LEN_MAX {
            return None;
        }
        if let Some(blocks) = collection.blocks() {
            let only = blocks
                .views()
                .next()
                .filter(|first| first.len() == blocks.len());
            return encode_list(only?);
        }
        let mut packed = Packed::new(false);
        let mut elements: Vec<_> = collection.iter().map(|(n, v)| element(n, v)).collect();
        elements.sort_by(|one, other| match kind {
            Kind::SortedSet => order(kind, one, other),
            // Other kinds have no order.
            _ => Ordering::Equal,
        });
        for (index, element) in elements.into_iter().enumerate() {
            packed.insert(index, element);
        }
        encode(kind, extent, &packed)
    }

    /// Copies the elements into a [`Collection`]. The seed is the partition's.
    pub fn unpack(self, seed: u64) -> Collection {
        let mut collection = Collection::plain(self.kind, seed);
        if let Some(block) = self.block() {
            collection.set_block(block);
        }
        for (name, value) in self.iter() {
            collection.set(name, value);
        }
        collection.extent = self.extent;
        collection
    }

    /// Returns the encoding with an element set; `None` if it would exceed the limits.
    pub fn with(self, name: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        if self.kind == Kind::List {
            let name = name_of(self.kind, name).filter(|_| value.len() <= BYTES_MAX)?;
            let copy = self
                .block()
                .map(|block| Block::copy_of(&block, value.len() + 2));
            let mut block = copy.unwrap_or_else(|| Block::new(Kind::List));
            block.set(name, value);
            return encode_list(block.view());
        }
        if name.len().max(value.len()) > ELEMENT_BYTES_MAX {
            return None;
        }
        let new = element(name, value);
        let (bytes, length) = if self.kind == Kind::SortedSet {
            let without = self.without(name);
            let others = without.as_deref().map_or(self, Small::of).elements();
            others.replaced(
                NO_HEADER,
                |other| order(self.kind, other, &new).is_ge(),
                |next| [Some(new), next],
            )
        } else {
            self.elements()
                .replaced(NO_HEADER, |old| old.name == name, |_| [Some(new), None])
        };
        let mut extent = self.extent;
        extent.note(self.kind, name, value);
        extent.peak_len = extent.peak_len.max(length as u32);
        with_header(self.kind, extent, bytes)
    }

    /// Returns the encoding without an element; `None` if nothing changes.
    pub fn without(self, name: &[u8]) -> Option<Vec<u8>> {
        if let Some(name) = name_of(self.kind, name) {
            return self.without_range(Bounds::Names(name, name));
        }
        let elements = self.elements();
        let (bytes, length) = elements.replaced(NO_HEADER, |old| old.name == name, |_| [None; 2]);
        with_header(self.kind, self.extent, bytes).filter(|_| length < elements.len())
    }

    /// Returns the encoding without the elements within bounds; `None` if nothing changes.
    pub fn without_range(self, bounds: Bounds<'_>) -> Option<Vec<u8>> {
        match bounds {
            Bounds::Names(first, last) => {
                let mut block = Block::copy_of(&self.block()?, 0);
                block.remove(first, last);
                // No limit applies: a gap may be longer than the element whose place it takes.
                Some(block.view().encoded(&LIST_HEADER))
            }
            Bounds::Members(first, last) => {
                let mut packed = self.to_packed();
                for (member, score) in self.iter() {
                    if (first..=last).contains(&(Score::decode(score), member)) {
                        packed.remove(member);
                    }
                }
                encode(self.kind, self.extent, &packed)
            }
        }
    }

    /// The elements of a list, unless there are none.
    #[inline]
    pub fn block(self) -> Option<BlockView<'a>> {
        BlockView::of(self.kind, self.body)
    }

    /// The elements of other kinds than lists.
    #[inline]
    fn elements(self) -> PackedView<'a> {
        PackedView::new(if self.kind == Kind::List {
            &[]
        } else {
            self.body
        })
    }

    fn to_packed(self) -> Packed {
        Packed::from_bytes(self.elements().as_bytes().to_vec())
    }

    /// Type of the key's value.
    pub fn kind(self) -> Kind {
        self.kind
    }

    /// Number of elements.
    pub fn len(self) -> usize {
        match self.kind {
            Kind::List => BlockView::len_of(self.body),
            _ => self.elements().len(),
        }
    }

    /// Largest size of the collection so far.
    pub fn extent(self) -> Extent {
        self.extent
    }

    /// The value of an element.
    pub fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        self.elements().find(name).map(|element| element.value)
    }

    /// The index of an element.
    pub fn index_of(self, name: &[u8]) -> Option<usize> {
        self.elements().position(name).map(|(index, _)| index)
    }

    /// Elements with their values, those of sorted sets by score. For lists see [`Small::block`].
    pub fn iter(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        let elements = self.elements().iter();
        elements.map(|element| (element.name, element.value))
    }

    /// Visits up to `count` different elements, starting at a random one.
    pub fn sample(self, random: u64, count: usize, mut visit: impl FnMut(&[u8], &[u8])) {
        let length = self.len();
        let start = (random % length.max(1) as u64) as usize;
        let all = self.iter().chain(self.iter()).skip(start);
        all.take(count.min(length))
            .for_each(|(name, value)| visit(name, value));
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{DatabaseId, PartitionId, Version};
    use proptest::prelude::*;

    use super::*;
    use crate::store::Partition;
    use crate::store::access::AccessClock;
    use crate::store::contents::Contents;
    use crate::store::effect::Effect;

    const DATABASE: DatabaseId = DatabaseId(0);
    const KEY: &[u8] = b"key";

    fn kind() -> impl Strategy<Value = Kind> {
        let kinds = [Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
        prop::sample::select(kinds.to_vec())
    }

    fn name_of(kind: Kind, name: u8) -> Vec<u8> {
        match kind {
            Kind::List => vec![0x80, 0, 0, 0, 0, 0, 0, name, 0, 1],
            _ if name == 9 => vec![b'n'; ELEMENT_BYTES_MAX + 1],
            _ => vec![b'0' + name],
        }
    }

    fn value_of(kind: Kind, value: u8) -> Vec<u8> {
        match kind {
            Kind::Set => Vec::new(),
            Kind::SortedSet => Score::encode(f64::from(value / 64)).to_vec(),
            _ => vec![b'v'; usize::from(value) % 70],
        }
    }

    proptest! {
        /// A key that can be packed has the same elements after each change as a collection that never is.
        #[test]
        fn both_forms_hold_the_same(
            kind in kind(),
            steps in prop::collection::vec((0..10u8, prop::option::weighted(0.6, any::<u8>())), 1..30),
        ) {
            let mut partition = Partition::new(PartitionId(0), 7);
            let mut plain = Collection::new(kind, 7);
            for (number, (name, value)) in steps.iter().enumerate() {
                let element = &name_of(kind, *name)[..];
                let value = value.map(|value| value_of(kind, value));
                let effect = match &value {
                    Some(value) => Effect::ElementSet { kind, key: KEY, element, value },
                    None => Effect::ElementDelete { kind, key: KEY, element },
                };
                match &value {
                    Some(value) => plain.set(element, value),
                    None => plain.remove(element),
                }
                let version = Version::from_bits(number as u64 + 1);
                let access = AccessClock::new(0, None);
                let before = partition.set_aside(DATABASE, &effect, version);
                let seen = partition.find(DATABASE, KEY, 0).map(Contents::of);
                partition.apply(DATABASE, &effect, version, &access);
                if number % 3 == 0 {
                    partition.undo(DATABASE, KEY, before);
                    prop_assert_eq!(partition.find(DATABASE, KEY, 0).map(Contents::of), seen);
                    partition.apply(DATABASE, &effect, version, &access);
                }
                partition.allocated_bytes();
                let entry = partition.find(DATABASE, KEY, 0);
                let mut elements: Vec<_> = entry.iter().flat_map(|entry| entry.elements()).collect();
                let mut expected: Vec<_> = plain.iter().collect();
                elements.sort_unstable();
                expected.sort_unstable();
                prop_assert_eq!(elements, expected);
                let Some(entry) = entry else {
                    plain = Collection::new(kind, 7);
                    continue;
                };
                Contents::of(entry);
                let extent = plain.extent();
                let is_small = extent.peak_len as usize <= LEN_MAX
                    && extent.longest_bytes as usize <= ELEMENT_BYTES_MAX;
                if kind == Kind::Hash || !is_small {
                    prop_assert_eq!(entry.small().is_some(), is_small);
                }
                if let Some(small) = entry.small().filter(|_| kind != Kind::List) {
                    prop_assert_eq!(small.extent().peak_len, extent.peak_len);
                    prop_assert_eq!(small.extent().longest_bytes, extent.longest_bytes);
                    prop_assert_eq!(small.extent().has_text, extent.has_text);
                    let mut packed = Small::pack(&small.unpack(7)).map(|bytes| Small::of(&bytes).iter()
                        .map(|(n, v)| (n.to_vec(), v.to_vec())).collect::<Vec<_>>()).unwrap();
                    packed.sort_unstable();
                    prop_assert!(packed.iter().map(|(n, v)| (&n[..], &v[..])).eq(plain_sorted(&plain)));
                }
            }
        }
    }

    fn plain_sorted(plain: &Collection) -> Vec<(&[u8], &[u8])> {
        let mut all: Vec<_> = plain.iter().collect();
        all.sort_unstable();
        all
    }
}
