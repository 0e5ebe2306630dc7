//! Reads a snapshot of a list's or stream's elements one shelf at a time, without a lock.

use std::collections::VecDeque;

use super::shelf::Shelf;
use super::{BlockView, Blocks, ColdShelf};
use crate::store::cold::{ColdError, Wait};
use crate::store::element_effect;

/// The shelves that are still to be read. Their files stay until then.
pub struct Shelves(VecDeque<Shelf>);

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
        Shelves(self.shelves.clone().into())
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
    /// Number of elements.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.0.iter().map(|shelf| shelf.len).sum()
    }

    /// The next shelf, if it is cold.
    pub fn next_cold(&self) -> Option<&ColdShelf> {
        self.0.front()?.cold()
    }

    /// Checks that the first shelves can be read. Blocks.
    pub fn verify(&self, count: usize) -> Result<(), ColdError> {
        self.0
            .iter()
            .take(count)
            .try_for_each(|shelf| shelf.visit(&mut |_| {}))
    }

    /// Drops the next shelf. Returns whether there are more.
    pub fn skip(&mut self) -> bool {
        self.0.pop_front();
        !self.0.is_empty()
    }

    fn read_next(&mut self, visit: &mut dyn FnMut(BlockView<'_>)) -> Result<bool, ColdError> {
        self.0.front().map(|shelf| shelf.visit(visit)).transpose()?;
        Ok(self.skip())
    }

    /// Visits the elements and values of the next shelf. Returns whether there are more. Blocks unless it is preloaded.
    pub fn visit_next(&mut self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<bool, ColdError> {
        self.read_next(&mut |block| block.for_each(&mut visit))
    }

    /// The same, but appends the effects that set them. With `in_bulk`, blocks stay whole.
    pub fn encode_next(
        &mut self,
        key: &[u8],
        in_bulk: bool,
        out: &mut Vec<u8>,
    ) -> Result<bool, ColdError> {
        self.read_next(&mut |block| match in_bulk {
            true => block.encode_effect(key, out),
            false => block.for_each(|element, value| {
                element_effect(block.kind, key, (element, value, None)).encode(out)
            }),
        })
    }
}
