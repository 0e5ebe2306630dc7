//! The duties of a collection to its [readers](crate::partition::reader). Only a linearizable database saves old elements.

use std::sync::Arc;

use coterie_base::working_memory::MemoryPool;

use super::Collection;
use crate::value::entry::Entry;
use crate::value::snapshot::elements::UnreadElements;
use crate::value::snapshot::{Readers, Snapshot, Unread};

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
    pub(crate) fn is_enough_with(&mut self, bytes: usize) -> bool {
        self.elements = self.elements.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(bytes);
        self.elements == 0 || self.bytes == 0
    }
}

impl Readers {
    /// Must be called before elements in blocks change, from one name to another.
    #[inline]
    pub(super) fn keep_pages(&mut self, first: u128, last: u128) {
        self.before_change(|unread, _| {
            if let Unread::Pages(pages) = unread {
                pages.note_change(first, last);
            }
        });
    }
}

impl Collection {
    #[inline]
    pub fn readers(&self) -> &Readers {
        &self.readers
    }

    /// Begins a snapshot of the elements.
    pub fn snapshot(&self, pool: &Arc<MemoryPool>, may_fail: bool) -> Snapshot {
        let unread = match self.blocks() {
            Some(blocks) => Unread::Pages(blocks.snapshot()),
            None => Unread::Elements(Box::new(UnreadElements::new(self.len(), self.seed))),
        };
        self.readers.add(unread, pool, may_fail)
    }

    /// See [`Elements::walk`](super::Elements::walk).
    pub fn walk(&self, from: u128, visit: impl FnMut(&Entry) -> bool) -> Option<u128> {
        self.elements.walk(from, visit)
    }

    /// Returns a stream that has a copy of the attributes, and no elements.
    pub(crate) fn attributes_only(&self) -> Collection {
        Collection {
            attributes: self.attributes().map(|it| Box::new(it.duplicate())),
            ..Collection::plain(self.kind, self.seed)
        }
    }

    pub(super) fn is_read(&self) -> bool {
        self.readers.is_any()
    }

    /// Must be called before each change of an element that has an entry.
    #[inline]
    pub(super) fn keep(&mut self, element: &[u8]) {
        let elements = &self.elements;
        self.readers.before_change(|unread, _| {
            if let Unread::Elements(unread) = unread {
                unread.save(element, elements.place(element), || elements.find(element));
            }
        });
    }
}
