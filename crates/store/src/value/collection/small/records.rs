//! The elements of a packed hash, set or sorted set: searches and iteration.
//!
//! The [`Record`]s come first, then a byte with the size of each, then a *tag* for each: a byte of its name's hash. So a
//! lookup searches the tags and adds up sizes, many in one instruction, and reads about one record. Integers need
//! neither: they have one width, and are sorted. Once a record exceeds 255 bytes, the high bytes of all sizes come before the
//! low ones.

use std::ops::Range;

use coterie_protocol::text::parse_i64;
use xxhash_rust::xxh3::xxh3_64;

use super::record::{Record, Shape, integer_of};

/// Neighbouring records. Those of sorted sets are in order of score, fields and text members in order of insertion.
#[derive(Clone)]
pub struct Records<'a> {
    shape: Shape,
    /// The records that iteration has not returned yet, and their indices.
    bytes: &'a [u8],
    indices: Range<usize>,
    sizes: &'a [u8],
    high_sizes: &'a [u8],
    tags: &'a [u8],
    /// Size of each integer.
    pub(super) width: usize,
}

pub fn tag_of(name: &[u8]) -> u8 {
    xxh3_64(name) as u8
}

impl<'a> Records<'a> {
    #[inline]
    pub(super) fn new(shape: Shape, len: usize, is_wide: bool, body: &'a [u8]) -> Self {
        let (column, width) = match shape {
            Shape::Integers => (0, body.len() / len.max(1)),
            _ => (len, 0),
        };
        let (bytes, columns) = body.split_at(body.len() - 2 * column);
        let (bytes, high_sizes) = bytes.split_at(bytes.len() - if is_wide { column } else { 0 });
        let (sizes, tags) = columns.split_at(column);
        Records {
            shape,
            bytes,
            indices: 0..len,
            sizes,
            high_sizes,
            tags,
            width,
        }
    }

    /// Total size of the records at these indices.
    #[inline]
    fn bytes_of(&self, indices: Range<usize>) -> usize {
        let sum = |sizes: &[u8]| usize::from(sizes.iter().map(|it| u16::from(*it)).sum::<u16>());
        match self.shape {
            Shape::Integers => indices.len() * self.width,
            _ if self.high_sizes.is_empty() => sum(&self.sizes[indices]),
            _ => sum(&self.sizes[indices.clone()]) + (sum(&self.high_sizes[indices]) << 8),
        }
    }

    #[inline]
    fn size(&self, index: usize) -> usize {
        let high = self.high_sizes.get(index).copied().unwrap_or(0);
        self.sizes
            .get(index)
            .map_or(self.width, |low| u16::from_le_bytes([*low, high]).into())
    }

    /// Offset of a record, counted from the nearer end.
    #[inline]
    pub(super) fn offset(&self, index: usize) -> usize {
        let Range { start, end } = self.indices;
        if index - start <= end - index {
            self.bytes_of(start..index)
        } else {
            self.bytes.len() - self.bytes_of(index..end)
        }
    }

    #[inline]
    fn record(&self, index: usize, offset: usize) -> Record<'a> {
        Record {
            shape: self.shape,
            bytes: &self.bytes[offset..][..self.size(index)],
        }
    }

    /// The record at an index.
    #[inline]
    pub fn at(&self, index: usize) -> Option<Record<'a>> {
        self.indices
            .contains(&index)
            .then(|| self.record(index, self.offset(index)))
    }

    /// The records at these indices; indices beyond the end are ignored.
    pub fn within(self, indices: Range<usize>) -> Self {
        let end = indices.end.clamp(self.indices.start, self.indices.end);
        let start = indices.start.clamp(self.indices.start, end);
        Records {
            bytes: &self.bytes[self.offset(start)..self.offset(end)],
            indices: start..end,
            ..self
        }
    }

    /// Index of the first record that is not before the one sought, by binary search.
    #[inline]
    pub fn partition_point(&self, is_before: impl Fn(Record<'a>) -> bool) -> usize {
        let (Range { mut start, mut end }, mut offset) = (self.indices.clone(), 0);
        while start < end {
            let middle = start.midpoint(end);
            let at = offset + self.bytes_of(start..middle);
            if is_before(self.record(middle, at)) {
                (start, offset) = (middle + 1, at + self.size(middle));
            } else {
                end = middle;
            }
        }
        start
    }

    /// Index of an integer, or the one at which it belongs.
    pub(super) fn search(&self, number: i64) -> Result<usize, usize> {
        let index = self.partition_point(|record| integer_of(record.bytes) < number);
        let found = self
            .at(index)
            .filter(|record| integer_of(record.bytes) == number);
        found.map(|_| index).ok_or(index)
    }

    /// The record with a name, and its index.
    #[inline]
    pub fn named(&self, name: &[u8]) -> Option<(usize, Record<'a>)> {
        let indexed = |index| Some((index, self.at(index)?));
        if self.shape == Shape::Integers {
            return indexed(self.search(parse_i64(name)?).ok()?);
        }
        memchr::memchr_iter(tag_of(name), self.tags)
            .filter_map(indexed)
            .find(|(_, record)| *record.name() == *name)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Record<'a>;

    #[inline]
    fn next(&mut self) -> Option<Record<'a>> {
        let index = self.indices.next()?;
        let bytes = self.bytes.split_off(..self.size(index))?;
        Some(Record {
            shape: self.shape,
            bytes,
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indices.size_hint()
    }
}

impl DoubleEndedIterator for Records<'_> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let index = self.indices.next_back()?;
        let bytes = self
            .bytes
            .split_off(self.bytes.len() - self.size(index)..)?;
        Some(Record {
            shape: self.shape,
            bytes,
        })
    }
}
