//! Reads a large collection in slices, as a snapshot of the moment when the reader began, while it keeps
//! changing.
//!
//! The reader leaves its state in the collection (copy-on-write). Before an element changes that was not read
//! yet, its old value is saved there. If the collection is removed, the state goes with it, which the reader
//! notices; the state of a reader that was dropped is removed by the next change. Only for databases that are
//! not replicated: replicated states can be sent in any order and need no snapshot.
//!
//! Of blocks the reader has a clone instead, which shares their memory until it changes.

use std::sync::{Arc, Weak};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Collection;
use crate::store::blocks::{BlockView, Blocks};
use crate::store::entry::Entry;
use crate::store::table::Table;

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

/// The readers of a collection: a checkpoint, a backup, or both.
#[derive(Default)]
pub(super) struct Readings(Vec<Reading>);

/// A reader's progress, and the old values that it still needs.
struct Reading {
    reader: Weak<()>,
    /// Position in the order of the container before which everything was read; `None` when all of it was.
    from: Option<u128>,
    /// Elements that changed before they were read, as they were.
    changed: Saved,
    /// Names of those that did not exist.
    added: Saved,
}

/// Elements by name. Each write to a large collection looks here during a checkpoint, so it is a hash table.
struct Saved(Table<Entry>);

impl Saved {
    fn hash(&self, element: &[u8]) -> u64 {
        xxh3_64_with_seed(element, self.0.seed())
    }

    fn has(&self, element: &[u8]) -> bool {
        let is_it = |entry: &Entry| entry.key() == element;
        !self.0.is_empty() && self.0.find(self.hash(element), is_it).is_some()
    }

    fn add(&mut self, entry: Entry) {
        self.0.insert(self.hash(entry.key()), entry);
    }

    fn take(&mut self, element: &[u8]) -> Option<Entry> {
        if self.0.is_empty() {
            return None;
        }
        self.0
            .remove(self.hash(element), |entry| entry.key() == element)
    }

    /// Visits and removes elements until `visit` returns true. Returns whether any are left.
    fn drain(&mut self, mut visit: impl FnMut(&Entry) -> bool) -> bool {
        let mut names = Vec::new();
        self.0.scan_until(0, |entry| {
            names.push(entry.key().to_vec());
            visit(entry)
        });
        names.iter().for_each(|name| drop(self.take(name)));
        !self.0.is_empty()
    }
}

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
    /// Whether a reader has begun and not ended.
    pub(super) fn is_being_read(&self) -> bool {
        let mut all = self.reading.iter().flat_map(|it| &it.0);
        all.any(|it| it.reader.strong_count() > 0)
    }

    /// Removes the state of a reader.
    fn take_reading(&mut self, reader: &Reader) -> Option<Reading> {
        let all = &mut self.reading.as_mut()?.0;
        let index = all
            .iter()
            .position(|it| it.reader.as_ptr() == Arc::as_ptr(&reader.identity))?;
        Some(all.swap_remove(index))
    }

    /// Removes the states of the readers that were dropped.
    fn prune_readings(&mut self) {
        self.reading.take_if(|all| {
            all.0.retain(|it| it.reader.strong_count() > 0);
            all.0.is_empty()
        });
    }

    /// Starts a snapshot of this moment, which [`Collection::read`] and [`Reader::read_blocks`] then return in slices.
    pub fn begin_reading(&mut self, reader: &mut Reader) {
        if let Some(blocks) = self.blocks() {
            reader.blocks = Some((blocks.clone(), 0));
        }
        let reading = Reading {
            reader: Arc::downgrade(&reader.identity),
            from: self.blocks().is_none().then_some(0),
            changed: Saved(Table::new(self.seed)),
            added: Saved(Table::new(self.seed)),
        };
        self.prune_readings();
        self.reading.get_or_insert_default().0.push(reading);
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
        let mut reading = self.take_reading(reader)?;
        let has_more = self.read_on(&mut reading, slice, visit);
        // Kept even when everything was read, so that later calls still recognize the reader.
        self.reading.get_or_insert_default().0.push(reading);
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
    pub fn end_reading(&mut self, reader: &Reader) {
        self.take_reading(reader);
        self.prune_readings();
        if let Some(attributes) = &mut self.attributes {
            attributes.end_reading(reader);
        }
    }

    fn read_on(
        &self,
        reading: &mut Reading,
        mut slice: Slice,
        mut visit: impl FnMut(&[u8], &[u8], Option<u64>),
    ) -> bool {
        let mut read = |entry: &Entry, existed| {
            if existed {
                visit(entry.key(), entry.value(), entry.expire_at());
            }
            slice.is_enough_with(entry.key().len() + entry.value().len())
        };
        let Reading { changed, added, .. } = reading;
        if let Some(from) = reading.from {
            reading.from = self
                .elements
                .walk(from, |entry| match changed.take(entry.key()) {
                    Some(old) => read(&old, true),
                    None => read(entry, added.take(entry.key()).is_none()),
                });
        }
        // The remaining ones were removed before the walk got there.
        reading.from.is_some()
            || changed.drain(|old| read(old, true))
            || added.drain(|name| read(name, false))
    }

    /// Returns the old values that are saved for a reader, to prefetch them.
    #[inline]
    pub(in crate::store) fn saved_elements(&self) -> Option<&Table<Entry>> {
        Some(&self.reading.as_ref()?.0.first()?.changed.0)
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
        self.prune_readings();
        let place = self.elements.place(element);
        for reading in self.reading.iter_mut().flat_map(|it| &mut it.0) {
            let is_read = reading.from.is_none_or(|from| place < from);
            if is_read || reading.changed.has(element) || reading.added.has(element) {
                continue;
            }
            match self.elements.find(element) {
                Some(entry) => reading.changed.add(entry.duplicate()),
                None => reading.added.add(Entry::element(element, &[], None)),
            }
        }
    }
}
