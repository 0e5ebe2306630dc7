//! Lends the allocations of an index to defragmentation, which may replace them by copies.

use std::ops::Range;

use coterie_types::CowMap;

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

    pub fn document_allocations_mut(&mut self) -> &mut CowMap<u32, Box<[Node]>> {
        &mut self.documents
    }
}
