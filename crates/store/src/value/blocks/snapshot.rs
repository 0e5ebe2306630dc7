//! Reads a snapshot of a list's or stream's elements one shelf at a time, without a lock.

use std::collections::{BTreeSet, VecDeque};

use super::shelf::Shelf;
use super::{BlockView, Blocks, ColdShelf};
use crate::value::cold::{ColdError, Wait};

/// The shelves that are still to be read. Their files stay until then.
pub struct Shelves {
    unread: VecDeque<Shelf>,
    /// The first names of those that a writer has copied or removed, and their memory.
    saved: BTreeSet<u128>,
    saved_bytes: usize,
}

impl Shelf {
    /// Visits the blocks. A cold shelf is read with a blocking call, and does not stay loaded.
    fn visit(&self, visit: &mut dyn FnMut(BlockView<'_>)) -> Result<(), ColdError> {
        let read = self.cold().map(|cold| cold.read(Wait::Block)).transpose()?;
        for block in read.as_ref().unwrap_or_else(|| self.blocks()).iter() {
            visit(block.view());
        }
        Ok(())
    }
}

impl Blocks {
    pub(crate) fn snapshot(&self) -> Shelves {
        Shelves::of(self.shelves.iter().cloned())
    }

    /// Visits all blocks, with only one cold shelf in memory at a time. Blocks for those.
    pub(crate) fn try_for_each(
        &self,
        visit: &mut dyn FnMut(BlockView<'_>),
    ) -> Result<(), ColdError> {
        self.shelves.iter().try_for_each(|shelf| shelf.visit(visit))
    }
}

impl Shelves {
    fn of(shelves: impl IntoIterator<Item = Shelf>) -> Self {
        Shelves {
            unread: shelves.into_iter().collect(),
            saved: BTreeSet::new(),
            saved_bytes: 0,
        }
    }

    pub(crate) fn has_more(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Memory that is no longer shared with the list or stream, in bytes.
    pub(crate) fn saved_bytes(&self) -> usize {
        self.saved_bytes
    }

    /// Counts the shelves that a change from one name to another stops sharing. A name between two belongs to the earlier one.
    pub(crate) fn note_change(&mut self, first: u128, last: u128) {
        let [from, to] =
            [first, last].map(|name| self.unread.partition_point(|it| it.first() <= name));
        for shelf in self.unread.range(from.saturating_sub(1).min(to)..to) {
            if self.saved.insert(shelf.first()) {
                self.saved_bytes += shelf.bytes;
            }
        }
    }

    /// Splits off the next shelf.
    pub(crate) fn take_next(&mut self) -> Option<Shelves> {
        let shelf = self.unread.pop_front()?;
        if self.saved.remove(&shelf.first()) {
            self.saved_bytes -= shelf.bytes;
        }
        Some(Shelves::of([shelf]))
    }

    pub(crate) fn first_cold(&self, count: usize) -> Shelves {
        let first = self.unread.iter().take(count);
        Shelves::of(first.filter(|it| it.cold().is_some()).cloned())
    }

    /// The next shelf, if it is cold.
    pub(crate) fn next_cold(&self) -> Option<&ColdShelf> {
        self.unread.front()?.cold()
    }

    /// Checks that the first shelves can be read. Blocks.
    pub fn verify(&self, count: usize) -> Result<(), ColdError> {
        self.unread
            .iter()
            .take(count)
            .try_for_each(|shelf| shelf.visit(&mut |_| {}))
    }

    /// Drops the next shelf. Returns whether there are more.
    pub fn skip(&mut self) -> bool {
        self.take_next();
        self.has_more()
    }

    pub(crate) fn read_next(
        &mut self,
        visit: &mut dyn FnMut(BlockView<'_>),
    ) -> Result<bool, ColdError> {
        self.unread
            .front()
            .map(|shelf| shelf.visit(visit))
            .transpose()?;
        Ok(self.skip())
    }
}
