//! An index of the vectors of numbered documents, and the changes to its contents.

mod allocations;
mod encoding;
mod parameters;
mod query;
mod steps;
mod storage;
#[cfg(test)]
mod tests;

use coterie_types::CowMap;

pub use parameters::{Algorithm, Hnsw, ParameterError};
pub use query::{Filter, Neighbor, Query, Stopped};
pub use steps::Step;

use crate::graph::{Graph, Node};
use crate::space::{Space, Vector};
use storage::{Slot, Storage};

/// The vectors of documents, each of which can have several.
///
/// Changes are visible to the next query, and never search the graph. An HNSW index leaves that
/// work to [`Index::prepare`] and [`Index::apply`], and is correct but slower without them.
/// A clone shares most of its memory with the original.
#[derive(Clone, Debug)]
pub struct Index {
    algorithm: Algorithm,
    storage: Storage,
    /// The nodes of each document, of which there is at least one.
    documents: CowMap<u32, Box<[Node]>>,
    /// The number of nodes that belong to documents.
    vectors: usize,
    /// The graph of a flat index stays empty.
    graph: Graph,
    /// The nodes of an HNSW index that belong to documents and are not yet in the graph.
    unlinked: CowMap<Node, ()>,
    /// The removed nodes that have left the graph, and are not yet freed.
    garbage: Vec<Node>,
    /// The number of steps that were applied.
    steps: u64,
}

impl Index {
    pub fn new(space: Space, algorithm: Algorithm) -> Result<Self, ParameterError> {
        if let Algorithm::Hnsw(hnsw) = algorithm {
            hnsw.validate()?;
        }
        Ok(Self::empty(space, algorithm))
    }

    fn empty(space: Space, algorithm: Algorithm) -> Self {
        Self {
            algorithm,
            storage: Storage::new(space),
            documents: CowMap::default(),
            vectors: 0,
            graph: Graph::new(algorithm.hnsw().m),
            unlinked: CowMap::default(),
            garbage: Vec::new(),
            steps: 0,
        }
    }

    pub fn space(&self) -> Space {
        self.storage.space
    }

    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// Returns the number of documents.
    pub fn len(&self) -> usize {
        self.documents.len()
    }

    pub fn is_empty(&self) -> bool {
        self.documents.is_empty()
    }

    pub fn contains(&self, document: u32) -> bool {
        self.documents.get(&document).is_some()
    }

    /// Returns the documents in ascending order.
    pub fn documents(&self) -> impl Iterator<Item = u32> {
        self.documents.iter().map(|it| it.0)
    }

    /// Returns the vectors of a document, in the order in which they were given.
    pub fn vectors(&self, document: u32) -> impl Iterator<Item = &Vector> {
        self.nodes(document)
            .iter()
            .map(|&node| self.storage.vector(node))
    }

    /// Returns the number of vectors that wait to be linked into the graph.
    pub fn unlinked(&self) -> usize {
        self.unlinked.len()
    }

    /// Estimates the allocated bytes, in constant time.
    pub fn memory(&self) -> usize {
        let trees = self.documents.allocated_bytes() + self.unlinked.allocated_bytes();
        let nodes = self.vectors + self.garbage.capacity();
        self.storage.memory() + self.graph.memory() + trees + nodes * size_of::<Node>()
    }

    /// Estimates the part of [`Index::memory`] that a clone no longer shares after its changes.
    pub fn unshared_memory(&self, later: &Index) -> usize {
        self.storage.unshared_memory(&later.storage) + self.graph.unshared_memory(&later.graph)
    }

    /// Returns the part of [`Index::memory`] that removed vectors still hold. Steps free it once
    /// they are a tenth of the graph.
    pub fn removed_memory(&self) -> usize {
        (self.storage.len() - self.vectors) * self.space().blob_size()
    }

    /// Sets the vectors of a document. Without any, the document is removed.
    ///
    /// A vector that the document already has at the same position keeps its place in the graph.
    ///
    /// # Panics
    ///
    /// The vectors must come from the space of this index.
    pub fn insert(&mut self, document: u32, vectors: Vec<Vector>) {
        let size = self.space().blob_size();
        assert!(vectors.iter().all(|vector| vector.blob().len() == size));
        let old = self.documents.remove(&document).unwrap_or_default();
        let mut old = old.1.into_iter();
        let mut nodes = Vec::with_capacity(vectors.len());
        for vector in vectors {
            match old.next() {
                Some(node) if *self.storage.vector(node) == vector => nodes.push(node),
                changed => {
                    changed.into_iter().for_each(|node| self.remove_node(node));
                    nodes.push(self.add_node(document, vector));
                }
            }
        }
        old.for_each(|node| self.remove_node(node));
        if !nodes.is_empty() {
            self.documents.insert(document, nodes.into());
        }
    }

    /// Removes a document, and returns whether it existed.
    pub fn remove(&mut self, document: u32) -> bool {
        let Some((_, nodes)) = self.documents.remove(&document) else {
            return false;
        };
        nodes.into_iter().for_each(|node| self.remove_node(node));
        true
    }

    /// Returns the distance to the nearest vector of a document, if it exists.
    pub fn distance(&self, document: u32, vector: &Vector) -> Option<f64> {
        self.storage
            .distances(vector)
            .to_nearest(self.nodes(document))
    }

    fn nodes(&self, document: u32) -> &[Node] {
        self.documents.get(&document).map_or(&[], |nodes| nodes)
    }

    fn add_node(&mut self, document: u32, vector: Vector) -> Node {
        let node = self.storage.add(Slot {
            vector,
            document: Some(document),
        });
        self.vectors += 1;
        if self.algorithm != Algorithm::Flat {
            self.unlinked.insert(node, ());
        }
        node
    }

    fn remove_node(&mut self, node: Node) {
        self.vectors -= 1;
        if self.algorithm == Algorithm::Flat || self.unlinked.remove(&node).is_some() {
            self.free(node);
        } else {
            self.storage.set_document(node, None);
            self.graph.remove(node);
        }
    }

    /// Frees a node that is not in the graph. The tables go with the last one.
    fn free(&mut self, node: Node) {
        self.graph.release(node);
        self.storage.free(node);
        if self.storage.len() == 0 {
            *self = Self {
                steps: self.steps,
                ..Self::empty(self.space(), self.algorithm)
            };
        }
    }
}
