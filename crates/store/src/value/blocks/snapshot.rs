//! Reads a snapshot of a list's or stream's elements one page at a time, without a lock.

use std::collections::{BTreeSet, VecDeque};

use super::page::Page;
use super::{BlockView, Blocks, ColdPage};
use crate::value::cold::{ColdError, Wait};

/// The pages that are still to be read. Their files stay until then.
pub struct Pages {
    unread: VecDeque<Page>,
    /// The first names of those that a writer has copied or removed, and their memory.
    saved: BTreeSet<u128>,
    saved_bytes: usize,
}

impl Page {
    /// Visits the blocks. A cold page is read with a blocking call, and does not stay loaded.
    fn visit(&self, visit: &mut dyn FnMut(BlockView<'_>)) -> Result<(), ColdError> {
        let read = self.cold().map(|cold| cold.read(Wait::Block)).transpose()?;
        for block in read.as_ref().unwrap_or_else(|| self.blocks()).iter() {
            visit(block.view());
        }
        Ok(())
    }
}

impl Blocks {
    pub(crate) fn snapshot(&self) -> Pages {
        Pages::of(self.pages.iter().cloned())
    }

    /// Visits all blocks, with only one cold page in memory at a time. Blocks for those.
    pub(crate) fn try_for_each(
        &self,
        visit: &mut dyn FnMut(BlockView<'_>),
    ) -> Result<(), ColdError> {
        self.pages.iter().try_for_each(|page| page.visit(visit))
    }
}

impl Pages {
    fn of(pages: impl IntoIterator<Item = Page>) -> Self {
        Pages {
            unread: pages.into_iter().collect(),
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

    /// Counts the pages that a change from one name to another stops sharing. A name between two belongs to the earlier one.
    pub(crate) fn note_change(&mut self, first: u128, last: u128) {
        let [from, to] =
            [first, last].map(|name| self.unread.partition_point(|it| it.first() <= name));
        for page in self.unread.range(from.saturating_sub(1).min(to)..to) {
            if self.saved.insert(page.first()) {
                self.saved_bytes += page.bytes;
            }
        }
    }

    /// Splits off the next page.
    pub(crate) fn take_next(&mut self) -> Option<Pages> {
        let page = self.unread.pop_front()?;
        if self.saved.remove(&page.first()) {
            self.saved_bytes -= page.bytes;
        }
        Some(Pages::of([page]))
    }

    pub(crate) fn first_cold(&self, count: usize) -> Pages {
        let first = self.unread.iter().take(count);
        Pages::of(first.filter(|it| it.cold().is_some()).cloned())
    }

    /// The next page, if it is cold.
    pub(crate) fn next_cold(&self) -> Option<&ColdPage> {
        self.unread.front()?.cold()
    }

    /// Checks that the first pages can be read. Blocks.
    pub fn verify(&self, count: usize) -> Result<(), ColdError> {
        self.unread
            .iter()
            .take(count)
            .try_for_each(|page| page.visit(&mut |_| {}))
    }

    /// Drops the next page. Returns whether there are more.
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
            .map(|page| page.visit(visit))
            .transpose()?;
        Ok(self.skip())
    }
}
