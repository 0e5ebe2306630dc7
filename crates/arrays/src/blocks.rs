//! The blocks of an array in their order, with their totals.

use coterie_types::CowMap;

use crate::Span;
use crate::block::Block;

/// Each block has a *bound*: an index that is above all elements of earlier blocks, and above none of its own.
#[derive(Clone, Default)]
pub struct Blocks {
    earlier: CowMap<u64, Block>,
    /// It stays outside the map, so that small arrays need none and appending does not search.
    last: Option<(u64, Block)>,
    elements: usize,
    bytes: usize,
}

impl Blocks {
    pub fn elements(&self) -> usize {
        self.elements
    }

    pub fn allocated_bytes(&self) -> usize {
        self.bytes + self.earlier.allocated_bytes()
    }

    /// Returns the last block whose bound is not above an index.
    pub fn floor(&self, index: u64) -> Option<(u64, &Block)> {
        let last = self.last.as_ref().filter(|it| it.0 <= index);
        last.or_else(|| self.earlier.floor(&index))
            .map(|it| (it.0, &it.1))
    }

    /// Returns the blocks that may have elements in a span.
    pub(crate) fn overlapping(
        &self,
        span: &Span,
    ) -> impl DoubleEndedIterator<Item = &(u64, Block)> + use<'_> {
        let first = self.floor(*span.start()).map_or(0, |it| it.0);
        let ranks = self.earlier.partition_point(|it| *it < first)
            ..self.earlier.partition_point(|it| it <= span.end());
        self.earlier
            .between(ranks)
            .chain(self.last.as_ref().filter(|it| it.0 <= *span.end()))
    }

    /// Adds a block with a new bound.
    pub fn insert(&mut self, bound: u64, block: Block) {
        self.elements += block.count();
        self.bytes += block.allocated_bytes();
        let earlier = match &self.last {
            Some((last, _)) if bound < *last => Some((bound, block)),
            _ => self.last.replace((bound, block)),
        };
        if let Some((bound, block)) = earlier {
            self.earlier.insert(bound, block);
        }
    }

    pub fn remove(&mut self, bound: u64) -> Block {
        let last = self.last.take_if(|it| it.0 == bound);
        let (_, block) = last
            .or_else(|| self.earlier.remove(&bound))
            .expect("the bound of a block");
        if self.last.is_none()
            && let Some(&(bound, _)) = self.earlier.last()
        {
            self.last = self.earlier.remove(&bound);
        }
        self.elements -= block.count();
        self.bytes -= block.allocated_bytes();
        block
    }

    /// Changes a block, which must not become empty.
    pub fn update(&mut self, bound: u64, change: impl FnOnce(&mut Block)) {
        let block = match &mut self.last {
            Some((last, block)) if *last == bound => block,
            _ => self.earlier.get_mut(&bound).expect("the bound of a block"),
        };
        self.elements -= block.count();
        self.bytes -= block.allocated_bytes();
        change(block);
        self.elements += block.count();
        self.bytes += block.allocated_bytes();
    }
}

coterie_types::defragment_fields!(Blocks: earlier, last);
