//! A page: some dozen neighbouring blocks, which snapshots share and which go to disk together.

use std::sync::Arc;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_base::allocator::size_class;

use super::{Block, ColdPage};
use crate::containers::buffer_bytes;

/// Memory of an `Arc` with a vector, in bytes.
const ARC_BYTES: usize = 48;

#[derive(Clone)]
pub(super) struct Page {
    pub contents: Contents,
    /// Number of elements.
    pub len: usize,
    /// Memory, in bytes.
    pub bytes: usize,
}

#[derive(Clone)]
pub(super) enum Contents {
    Resident(Arc<Vec<Block>>),
    Cold(Arc<ColdPage>),
}

impl Page {
    pub fn of(mut blocks: Vec<Block>) -> Self {
        // A copy of the vector has no spare capacity, and must take as much memory.
        blocks.shrink_to_fit();
        Page::sharing(Arc::new(blocks))
    }

    pub fn sharing(blocks: Arc<Vec<Block>>) -> Self {
        let bytes: usize = blocks.iter().map(Block::allocated_bytes).sum();
        Page {
            len: blocks.iter().map(Block::len).sum(),
            bytes: bytes + buffer_bytes(&blocks) + ARC_BYTES,
            contents: Contents::Resident(blocks),
        }
    }

    pub fn on_disk(cold: ColdPage) -> Self {
        Page {
            len: cold.stub.len as usize,
            bytes: size_class(2 * size_of::<usize>() + size_of::<ColdPage>()),
            contents: Contents::Cold(Arc::new(cold)),
        }
    }

    #[inline]
    pub fn cold(&self) -> Option<&ColdPage> {
        match &self.contents {
            Contents::Resident(_) => None,
            Contents::Cold(cold) => Some(cold),
        }
    }

    /// Memory that the blocks on disk would take, in bytes.
    pub fn cold_bytes(&self) -> usize {
        self.cold().map_or(0, ColdPage::bytes)
    }

    /// The blocks; see [`ColdPage::blocks`] for those on disk.
    #[inline(always)]
    pub fn blocks(&self) -> &Arc<Vec<Block>> {
        match &self.contents {
            Contents::Resident(blocks) => blocks,
            Contents::Cold(cold) => cold.blocks(),
        }
    }

    /// Name of the first element.
    #[inline(always)]
    pub fn first(&self) -> u128 {
        match &self.contents {
            Contents::Resident(blocks) => blocks[0].first,
            Contents::Cold(cold) => cold.stub.first,
        }
    }

    /// Name of the last element.
    #[inline(always)]
    pub fn last(&self) -> u128 {
        match &self.contents {
            Contents::Resident(blocks) => blocks[blocks.len() - 1].last,
            Contents::Cold(cold) => cold.stub.last,
        }
    }

    /// Whether any name from `first` to `last` is within the ends of the page.
    pub fn overlaps(&self, first: u128, last: u128) -> bool {
        self.first() <= last && first <= self.last()
    }

    /// Whether all elements have names from `first` to `last`.
    pub fn is_within(&self, first: u128, last: u128) -> bool {
        first <= self.first() && self.last() <= last
    }
}

impl Defragment for Page {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match &mut self.contents {
            Contents::Resident(blocks) => blocks.defragment(defragmenter),
            Contents::Cold(_) => Ok(()),
        }
    }
}
