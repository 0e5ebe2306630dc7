//! The vectors of an index, by node.

use coterie_types::PagedVec;
use coterie_types::defragment::{Defragmenter, Progress};

use crate::graph::{Distances, Node, Vectors};
use crate::space::{Space, Vector};

#[derive(Clone, Debug)]
pub(super) struct Slot {
    /// Each vector is an allocation of its own, so removal returns its memory to the allocator.
    pub vector: Vector,
    /// A removed vector has no document, and stays only while the graph needs it.
    pub document: Option<u32>,
}

#[derive(Clone, Debug)]
pub(super) struct Storage {
    pub space: Space,
    /// The pages are small, because the copy of one copies its vectors.
    slots: PagedVec<Option<Slot>, 512>,
    vacant: Vec<Node>,
}

impl Storage {
    pub fn new(space: Space) -> Self {
        Self {
            space,
            slots: PagedVec::default(),
            vacant: Vec::new(),
        }
    }

    /// Adds a node behind all others, even a vacant one.
    pub fn push(&mut self, slot: Option<Slot>) {
        self.vacant.extend(slot.is_none().then_some(self.end()));
        self.slots.push(slot);
    }

    /// Returns the number of vectors, including removed ones.
    pub fn len(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    /// Returns a number above all nodes.
    pub fn end(&self) -> Node {
        self.slots.len() as Node
    }

    pub fn memory(&self) -> usize {
        self.slots.allocated_bytes()
            + self.vacant.capacity() * size_of::<Node>()
            + self.len() * self.space.blob_size()
    }

    /// Estimates the part of its memory that a later version does not share.
    pub fn unshared_memory(&self, later: &Storage) -> usize {
        self.slots.unshared_part(&later.slots, self.memory())
    }

    pub fn get(&self, node: Node) -> Option<&Slot> {
        self.slots.get(node as usize)?.as_ref()
    }

    pub fn move_pages(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.slots.move_pages(defragmenter)
    }

    pub(crate) fn allocation_mut(&mut self, node: Node) -> Option<&mut Box<[u8]>> {
        let slot = self.slots.get_mut(node as usize)?.as_mut()?;
        Some(slot.vector.allocation_mut())
    }

    pub fn vector(&self, node: Node) -> &Vector {
        &self.get(node).expect("a node in use has a vector").vector
    }

    pub fn document(&self, node: Node) -> Option<u32> {
        self.get(node)?.document
    }

    pub(crate) fn set_document(&mut self, node: Node, document: Option<u32>) {
        let slot = self.slots[node as usize].as_mut();
        slot.expect("a node in use has a vector").document = document;
    }

    pub fn add(&mut self, slot: Slot) -> Node {
        let node = self.vacant.pop().unwrap_or_else(|| {
            assert!(
                self.end() < Node::MAX,
                "an index holds fewer than 2^32 vectors"
            );
            self.slots.push(None);
            self.end() - 1
        });
        self.slots[node as usize] = Some(slot);
        node
    }

    pub fn free(&mut self, node: Node) {
        self.slots[node as usize] = None;
        self.vacant.push(node);
    }

    pub fn distances<'a>(&'a self, origin: &'a Vector) -> StoredDistances<'a> {
        StoredDistances {
            storage: self,
            origin,
        }
    }
}

impl Vectors for Storage {
    fn distances_from(&self, node: Node) -> impl Distances {
        self.distances(self.vector(node))
    }
}

/// The distances from one vector to the stored ones.
#[derive(Clone, Copy)]
pub(super) struct StoredDistances<'a> {
    storage: &'a Storage,
    origin: &'a Vector,
}

impl StoredDistances<'_> {
    pub(crate) fn to_nearest(self, nodes: &[Node]) -> Option<f64> {
        nodes.iter().map(|&node| self.to(node)).reduce(f64::min)
    }
}

impl Distances for StoredDistances<'_> {
    fn to(&self, node: Node) -> f64 {
        self.storage
            .space
            .distance(self.origin, self.storage.vector(node))
    }

    fn bytes(&self, node: Node) -> &[u8] {
        self.storage.vector(node).blob()
    }
}
