//! Lends the allocations of an index to defragmentation, which may replace them by copies.

use std::ops::Range;

use coterie_types::defragment::{Defragment, Defragmenter, Progress};

use super::Index;
use crate::graph::{LinkAllocations, Node};

impl Index {
    /// Returns all nodes, including vacant ones.
    pub fn node_range(&self) -> Range<Node> {
        0..self.storage.end()
    }

    pub fn vector_allocation_mut(&mut self, node: Node) -> Option<&mut Box<[u8]>> {
        self.storage.allocation_mut(node)
    }

    pub fn link_allocations_mut(&mut self, node: Node) -> Option<LinkAllocations<'_>> {
        self.graph.allocations_mut(node)
    }

    /// Moves all but the allocations of single nodes.
    pub fn move_tables(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        let parts: [fn(&mut Index, &mut Defragmenter) -> Progress; 3] = [
            |index, it| index.documents.defragment(it),
            |index, it| index.storage.move_pages(it),
            |index, it| index.graph.move_pages(it),
        ];
        defragmenter.each(parts, |part, it| part(self, it))
    }
}
