//! A small collection in one byte buffer.
//!
//! # Layout
//! | bytes | field |
//! | --- | --- |
//! | 1… | header: twice the number of elements, plus one if they are stamped; varint |
//! | | then for each element |
//! | 1… | length of its name; varint |
//! | 1… | length of its value; varint |
//! | 10 | its stamp, in a stamped collection: version, little-endian, and actor, little-endian |
//! | … | its name, its value |
//!
//! Varints are LEB128: seven bits a byte, low ones first. An element with a name and a value of up to 127 bytes
//! each has an overhead of two bytes, where Redis' listpack takes four. Elements cannot be walked backwards:
//! callers that need the reverse order collect the few elements first.
//!
//! [`PackedView`] reads any borrowed slice of bytes, so that a small collection can be the inline value of an
//! entry. [`Packed`] owns its buffer and can change it. Every operation is O(bytes).

use super::{buffer_bytes, give_back, reserve_to_class};

/// Bytes of a stamp: a version of 8 and an actor of 2.
pub const STAMP_BYTES: usize = 10;

/// Longest varint of a 64-bit number, in bytes.
const VARINT_BYTES: usize = 10;

/// An element with its value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Element<'a> {
    /// Name of the element: a field or member.
    pub name: &'a [u8],
    /// Value of a field, or a member's score; empty in sets.
    pub value: &'a [u8],
    /// Version and actor, in a stamped collection; else zeros.
    pub stamp: (u64, u16),
}

impl Element<'_> {
    fn encode(&self, is_stamped: bool, out: &mut Vec<u8>) {
        let lengths = [self.name.len(), self.value.len()].map(Varint::new);
        let stamp = if is_stamped { STAMP_BYTES } else { 0 };
        let total = lengths.iter().map(|l| l.bytes().len()).sum::<usize>()
            + stamp
            + self.name.len()
            + self.value.len();
        reserve_to_class(out, total);
        lengths
            .iter()
            .for_each(|length| out.extend_from_slice(length.bytes()));
        if is_stamped {
            out.extend_from_slice(&self.stamp.0.to_le_bytes());
            out.extend_from_slice(&self.stamp.1.to_le_bytes());
        }
        out.extend_from_slice(self.name);
        out.extend_from_slice(self.value);
    }
}

/// A number as LEB128.
struct Varint {
    buffer: [u8; VARINT_BYTES],
    length: usize,
}

impl Varint {
    fn new(number: usize) -> Self {
        let mut buffer = [0; VARINT_BYTES];
        let mut length = 0;
        let mut rest = number;
        while rest >= 0x80 {
            buffer[length] = rest as u8 | 0x80;
            rest >>= 7;
            length += 1;
        }
        buffer[length] = rest as u8;
        length += 1;
        Varint { buffer, length }
    }

    fn bytes(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}

/// Reads a varint from the front of `bytes` and advances past it; `None` if it is cut short.
#[inline]
fn varint(bytes: &mut &[u8]) -> Option<usize> {
    let mut rest = coterie_types::codec::Reader(bytes);
    let number = rest.number().ok();
    *bytes = rest.0;
    number
}

/// Read-only view of a packed collection in borrowed bytes.
#[derive(Clone, Copy)]
pub struct PackedView<'a> {
    bytes: &'a [u8],
    length: usize,
    is_stamped: bool,
    /// Offset of the first element.
    start: usize,
}

impl<'a> PackedView<'a> {
    /// Reads the header of a collection that a [`Packed`] has encoded.
    pub fn new(bytes: &'a [u8]) -> Self {
        let mut rest = bytes;
        let header = varint(&mut rest).unwrap_or(0);
        PackedView {
            bytes,
            length: header >> 1,
            is_stamped: header & 1 != 0,
            start: bytes.len() - rest.len(),
        }
    }

    /// The encoded collection.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether the collection is empty.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Whether the elements have stamps.
    #[cfg(test)]
    pub(super) fn is_stamped(&self) -> bool {
        self.is_stamped
    }

    /// The element with a name.
    pub fn find(&self, name: &[u8]) -> Option<Element<'a>> {
        self.position(name).map(|(_, element)| element)
    }

    /// The element with a name, and its index.
    pub fn position(&self, name: &[u8]) -> Option<(usize, Element<'a>)> {
        self.iter()
            .enumerate()
            .find(|(_, element)| element.name == name)
    }

    /// The element at an index.
    pub fn get(&self, index: usize) -> Option<Element<'a>> {
        self.iter().nth(index)
    }

    /// The elements in order.
    pub fn iter(&self) -> Elements<'a> {
        Elements {
            rest: &self.bytes[self.start..],
            left: self.length,
            is_stamped: self.is_stamped,
        }
    }

    /// Finds the first element for which the predicate holds; if there is none, the located range is empty and
    /// at the end.
    fn locate(&self, mut is_it: impl FnMut(usize, &Element<'_>) -> bool) -> Located<'a> {
        let mut elements = self.iter();
        for index in 0..self.length {
            let start = self.bytes.len() - elements.rest.len();
            let Some(element) = elements.next() else {
                break;
            };
            if is_it(index, &element) {
                let end = self.bytes.len() - elements.rest.len();
                return Located {
                    bytes: start..end,
                    element: Some(element),
                };
            }
        }
        Located {
            bytes: self.bytes.len()..self.bytes.len(),
            element: None,
        }
    }
}

struct Located<'a> {
    bytes: std::ops::Range<usize>,
    element: Option<Element<'a>>,
}

/// Elements in order; see [`PackedView::iter`].
#[derive(Clone)]
pub struct Elements<'a> {
    rest: &'a [u8],
    left: usize,
    is_stamped: bool,
}

impl<'a> Elements<'a> {
    fn read(&mut self) -> Option<Element<'a>> {
        let mut rest = self.rest;
        let name_length = varint(&mut rest)?;
        let value_length = varint(&mut rest)?;
        let mut stamp = (0, 0);
        if self.is_stamped {
            let (version, after) = rest.split_first_chunk::<8>()?;
            let (actor, after) = after.split_first_chunk::<2>()?;
            stamp = (u64::from_le_bytes(*version), u16::from_le_bytes(*actor));
            rest = after;
        }
        let (name, rest) = rest.split_at_checked(name_length)?;
        let (value, rest) = rest.split_at_checked(value_length)?;
        self.rest = rest;
        Some(Element { name, value, stamp })
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.left = self.left.checked_sub(1)?;
        let element = self.read();
        debug_assert!(element.is_some(), "as many elements as the header says");
        element
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.left))
    }
}

/// A packed collection that owns its buffer, which grows in steps of the allocator's size classes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Packed {
    bytes: Vec<u8>,
}

impl Packed {
    /// An empty collection, with stamps or without.
    pub fn new(is_stamped: bool) -> Self {
        Packed {
            bytes: vec![is_stamped.into()],
        }
    }

    /// Takes over the bytes of an encoded collection.
    pub fn from_bytes(bytes: Vec<u8>) -> Self {
        Packed { bytes }
    }

    /// The encoded collection.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the encoded collection without copying it.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// A view of the collection for reading.
    pub fn view(&self) -> PackedView<'_> {
        PackedView::new(&self.bytes)
    }

    /// Memory of the buffer, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        buffer_bytes(&self.bytes)
    }

    /// Replaces the element with the same name, or appends a new one; returns whether it is new.
    pub fn set(&mut self, element: Element<'_>) -> bool {
        let view = self.view();
        let Located {
            bytes,
            element: found,
        } = view.locate(|_, other| other.name == element.name);
        let is_new = found.is_none();
        let overwrites = found.is_some_and(|old| old.value.len() == element.value.len());
        let is_stamped = view.is_stamped;
        if overwrites {
            self.overwrite(bytes, element, is_stamped);
        } else {
            let mut code = Vec::new();
            element.encode(is_stamped, &mut code);
            self.splice(bytes, &code);
            self.count(usize::from(is_new), 0);
        }
        is_new
    }

    /// Inserts an element before the one at `index`, or at the end. Its name must not exist yet.
    pub fn insert(&mut self, index: usize, element: Element<'_>) {
        debug_assert!(self.view().find(element.name).is_none());
        let view = self.view();
        let at = view.locate(|other, _| other == index).bytes.start;
        let mut code = Vec::new();
        element.encode(view.is_stamped, &mut code);
        self.splice(at..at, &code);
        self.count(1, 0);
    }

    /// Removes the element with a name; returns whether it existed.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        self.remove_located(|_, element| element.name == name)
    }

    /// Removes the element at an index; returns whether it existed.
    pub fn remove_at(&mut self, index: usize) -> bool {
        self.remove_located(|other, _| other == index)
    }

    fn remove_located(&mut self, is_it: impl FnMut(usize, &Element<'_>) -> bool) -> bool {
        let located = self.view().locate(is_it);
        let is_there = located.element.is_some();
        if is_there {
            self.splice(located.bytes, &[]);
            self.count(0, 1);
        }
        is_there
    }

    /// Overwrites the value and stamp of an element whose name and value lengths stay the same.
    fn overwrite(&mut self, place: std::ops::Range<usize>, element: Element<'_>, is_stamped: bool) {
        let value_at = place.end - element.value.len();
        self.bytes[value_at..place.end].copy_from_slice(element.value);
        if is_stamped {
            let stamp_at = value_at - element.name.len() - STAMP_BYTES;
            let (version, actor) = element.stamp;
            self.bytes[stamp_at..][..8].copy_from_slice(&version.to_le_bytes());
            self.bytes[stamp_at + 8..][..2].copy_from_slice(&actor.to_le_bytes());
        }
    }

    /// Rewrites the header after `more` elements were added and `less` removed.
    fn count(&mut self, more: usize, less: usize) {
        let view = self.view();
        let length = view.length + more - less;
        let old = view.start;
        let header = Varint::new(length << 1 | usize::from(view.is_stamped));
        self.splice(0..old, header.bytes());
    }

    /// Replaces a range of bytes with others, which may be of another length.
    fn splice(&mut self, place: std::ops::Range<usize>, new: &[u8]) {
        super::splice(&mut self.bytes, place, new);
        give_back(&mut self.bytes);
    }
}

#[cfg(test)]
#[path = "packed_tests.rs"]
mod tests;
