//! Reads a large collection in slices, as a snapshot of the moment when the reader began, while it keeps
//! changing.
//!
//! The reader leaves its state in the collection (copy-on-write). Before an element changes that was not read
//! yet, its old value is saved there. If the collection is removed, the state goes with it, which the reader
//! notices; the state of a reader that was dropped is removed by the next change. Only for databases that are
//! not replicated: replicated states can be sent in any order and need no snapshot.
//!
//! Of blocks the reader has a clone instead, which shares their memory until it changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use super::Collection;
use crate::store::blocks::{BlockView, Blocks};

/// Identifies one reader of a collection. Dropping it ends the reading.
#[derive(Default)]
pub struct Reader {
    identity: Arc<()>,
    /// The snapshot of elements in blocks, and the index of the next one to read.
    blocks: Option<(Blocks, usize)>,
}

impl Reader {
    /// Reads the next slice of elements in blocks, if there are any. Returns whether there are more.
    pub(in crate::store) fn read_blocks(
        &mut self,
        mut slice: Slice,
        mut visit: impl FnMut(BlockView<'_>),
    ) -> bool {
        let Some((blocks, next)) = &mut self.blocks else {
            return false;
        };
        while let Some((block, _)) = blocks.block_at(*next) {
            visit(block);
            let is_enough = slice.is_enough_with(block.bytes());
            *next += block.len();
            *next -= blocks.release(*next);
            if is_enough {
                break;
            }
        }
        *next < blocks.len()
    }
}

/// A reader's progress, and the old values that it still needs.
pub(super) struct Reading {
    reader: Weak<()>,
    /// Position in the order of the container before which everything was read; `None` when all of it was.
    from: Option<u128>,
    /// Old values of elements that changed before they were read; `None` if the element did not exist.
    before: BTreeMap<Box<[u8]>, Option<Value>>,
}

/// A value, and its expiry in Unix milliseconds.
type Value = (Box<[u8]>, Option<u64>);

/// Limits of one slice, which ends when either is reached.
#[derive(Clone, Copy, Debug)]
pub struct Slice {
    /// Number of elements visited.
    pub elements: usize,
    /// Bytes of their names and values.
    pub bytes: usize,
}

impl Slice {
    /// Subtracts an element from the limits; returns whether one of them is reached.
    pub(super) fn is_enough_with(&mut self, bytes: usize) -> bool {
        self.elements = self.elements.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.elements == 0 || self.bytes == 0
    }
}

impl Collection {
    /// Starts a snapshot of this moment, which [`Collection::read`] and [`Reader::read_blocks`] then return in slices.
    pub fn begin_reading(&mut self, reader: &mut Reader) {
        if let Some(blocks) = self.blocks() {
            reader.blocks = Some((blocks.clone(), 0));
        }
        self.reading = Some(Box::new(Reading {
            reader: Arc::downgrade(&reader.identity),
            from: self.blocks().is_none().then_some(0),
            before: BTreeMap::new(),
        }));
        if let Some(attributes) = &mut self.attributes {
            attributes.begin_reading(reader);
        }
    }

    /// Reads the next slice of elements. Returns whether there are more; `None` if this is not the collection
    /// that the reader began with.
    pub fn read(
        &mut self,
        reader: &Reader,
        slice: Slice,
        visit: impl FnMut(&[u8], &[u8], Option<u64>),
    ) -> Option<bool> {
        let is_it =
            |reading: &mut Box<Reading>| reading.reader.as_ptr() == Arc::as_ptr(&reader.identity);
        let mut reading = self.reading.take_if(is_it)?;
        let has_more = self.read_on(&mut reading, slice, visit);
        // Kept even when everything was read, so that later calls still recognize the reader.
        self.reading = Some(reading);
        Some(has_more)
    }

    /// Reads the next slice of attributes. Returns whether there are more. Attributes of a stream that had none
    /// when the reader began are not part of the snapshot.
    pub fn read_attributes(
        &mut self,
        reader: &Reader,
        slice: Slice,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> bool {
        let attributes = self.attributes.as_mut();
        let has_more = attributes.and_then(|attributes| {
            attributes.read(reader, slice, |name, value, _| visit(name, value))
        });
        has_more.unwrap_or(false)
    }

    /// Ends the snapshot after everything was read.
    pub fn end_reading(&mut self) {
        self.reading = None;
        if let Some(attributes) = &mut self.attributes {
            attributes.reading = None;
        }
    }

    fn read_on(
        &self,
        reading: &mut Reading,
        mut slice: Slice,
        mut visit: impl FnMut(&[u8], &[u8], Option<u64>),
    ) -> bool {
        if let Some(from) = reading.from {
            let before = &reading.before;
            reading.from = self.elements.walk(from, |entry| {
                let (element, value) = (entry.key(), entry.value());
                if !before.contains_key(element) {
                    visit(element, value, entry.expire_at());
                }
                slice.is_enough_with(element.len() + value.len())
            });
            if reading.from.is_some() {
                return true;
            }
        }
        while let Some((element, value)) = reading.before.pop_first() {
            if let Some((value, expire_at)) = &value {
                visit(&element, value, *expire_at);
            }
            let bytes = element.len() + value.map_or(0, |(value, _)| value.len());
            if slice.is_enough_with(bytes) {
                break;
            }
        }
        !reading.before.is_empty()
    }

    /// Whether there is a reader, which may have been dropped since.
    pub(super) fn is_read(&self) -> bool {
        self.reading.is_some()
    }

    /// Saves the current value of an element for the reader. Must be called before each change of the element.
    #[inline]
    pub(super) fn keep(&mut self, element: &[u8]) {
        if self.reading.is_some() {
            self.keep_for_reader(element);
        }
    }

    fn keep_for_reader(&mut self, element: &[u8]) {
        self.reading
            .take_if(|reading| reading.reader.strong_count() == 0);
        let Some(reading) = &mut self.reading else {
            return;
        };
        let place = self.elements.place(element);
        let is_read = reading.from.is_none_or(|from| place < from);
        if is_read || reading.before.contains_key(element) {
            return;
        }
        let found = self.elements.find(element);
        let value = found.map(|entry| (entry.value().into(), entry.expire_at()));
        reading.before.insert(element.into(), value);
    }
}
