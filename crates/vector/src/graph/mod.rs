//! A hierarchical navigable small world (HNSW) graph over numbered nodes.
//!
//! The graph sees vectors only through [`Vectors`] and [`Distances`]. Each change is planned with a
//! shared reference, and must be applied before the next one is planned. Only [`Graph::remove`] may
//! come in between.
//!
//! Pruning and removal can disconnect a plain HNSW graph. Here a ring also joins all nodes of the
//! bottom layer, so every node is reachable from every other. A node enters the ring behind its
//! nearest neighbor, which also keeps equal vectors together.

mod encoding;
mod exchange;
mod link;
mod search;
mod sweep;

use std::cmp::Ordering;

use coterie_types::PagedVec;
use coterie_types::defragment::{Defragmenter, Progress};

use crate::kernel;
pub use exchange::Layers;
pub(crate) use link::Link;
pub(crate) use search::Beam;
pub(crate) use sweep::Sweep;

/// The number of a vector. Numbers are dense, and are used again once they are released.
pub type Node = u32;

/// The highest layer that a node can have.
const MAX_LEVEL: usize = 24;
/// So many vectors are loaded ahead of the one that is measured.
const LOOKAHEAD: usize = 2;
/// So many cache lines of each are loaded, and the processor's own prefetcher continues from there.
const PREFETCHED_LINES: usize = 64;

/// The distances from one vector to the nodes. None is NaN.
pub(crate) trait Distances {
    fn to(&self, node: Node) -> f64;

    /// Returns the memory that the distance to a node reads.
    fn bytes(&self, node: Node) -> &[u8];

    /// Measures several nodes in order.
    /// Waiting for memory takes longer than the arithmetic, so the next vectors load meanwhile.
    fn to_each(&self, nodes: &[Node]) -> impl Iterator<Item = Candidate> {
        let prefetch = |node, lines| kernel::prefetch(self.bytes(node), lines);
        nodes.iter().for_each(|&node| prefetch(node, 1));
        for &node in nodes.iter().take(LOOKAHEAD) {
            prefetch(node, PREFETCHED_LINES);
        }
        nodes.iter().enumerate().map(move |(position, &id)| {
            if let Some(&node) = nodes.get(position + LOOKAHEAD) {
                prefetch(node, PREFETCHED_LINES);
            }
            Candidate {
                distance: self.to(id),
                id,
            }
        })
    }
}

/// The vectors of the nodes, including removed nodes that the graph still contains.
pub(crate) trait Vectors {
    fn distances_from(&self, node: Node) -> impl Distances;
}

/// A node or document, ordered by its distance and then by its number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Candidate {
    pub distance: f64,
    pub id: u32,
}

impl Eq for Candidate {}

impl Ord for Candidate {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_distance = self.distance.total_cmp(&other.distance);
        by_distance.then(self.id.cmp(&other.id))
    }
}

impl PartialOrd for Candidate {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    /// No search reaches the node.
    #[default]
    Absent,
    Live,
    /// Searches pass through the node, but it is no result and gets no new links.
    Removed,
    /// The node is removed, and the current sweep is dropping the links to it.
    Condemned,
}

/// The links of one node.
#[derive(Clone, Debug, Default)]
struct Links {
    bottom: Box<[Node]>,
    upper: Box<[Box<[Node]>]>,
    /// The neighbors in the ring.
    next: Node,
    previous: Node,
}

impl Links {
    fn level(&self) -> usize {
        self.upper.len()
    }

    fn layer(&self, layer: usize) -> &[Node] {
        match layer {
            0 => &self.bottom,
            _ => &self.upper[layer - 1],
        }
    }

    fn heap_size(&self) -> usize {
        let lists = (0..=self.level()).map(|layer| size_of_val(self.layer(layer)));
        size_of_val(&*self.upper) + lists.sum::<usize>()
    }
}

/// The new neighbors of a node in one layer.
#[derive(Debug)]
pub(crate) struct Update {
    node: Node,
    layer: usize,
    neighbors: Box<[Node]>,
}

#[derive(Clone, Debug)]
pub(crate) struct Graph {
    m: usize,
    links: PagedVec<Links>,
    states: Vec<State>,
    /// Searches begin at this node, which has the highest level.
    entry: Option<Node>,
    live: usize,
    /// The number of nodes that are removed or condemned.
    removed: usize,
    /// The next node that the current sweep will repair.
    cursor: Option<Node>,
    /// The sum of [`Links::heap_size`].
    heap_size: usize,
}

/// The lists of a node's bottom layer and of its upper ones. Defragmentation may replace them by copies.
pub type LinkAllocations<'g> = (&'g mut Box<[Node]>, &'g mut Box<[Box<[Node]>]>);

impl Graph {
    pub fn new(m: usize) -> Self {
        // One link for each node would make a list instead of a graph.
        let m = m.max(2);
        Self {
            m,
            links: PagedVec::default(),
            states: Vec::new(),
            entry: None,
            live: 0,
            removed: 0,
            cursor: None,
            heap_size: 0,
        }
    }

    pub fn move_pages(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.links.move_pages(defragmenter)
    }

    pub(crate) fn allocations_mut(&mut self, node: Node) -> Option<LinkAllocations<'_>> {
        let links = self.links.get_mut(node as usize)?;
        Some((&mut links.bottom, &mut links.upper))
    }

    pub fn state(&self, node: Node) -> State {
        self.states.get(node as usize).copied().unwrap_or_default()
    }

    /// Returns the number of nodes that searches can reach, including removed ones.
    pub fn len(&self) -> usize {
        self.live + self.removed
    }

    pub fn m(&self) -> usize {
        self.m
    }

    pub fn live(&self) -> usize {
        self.live
    }

    pub fn top_level(&self) -> usize {
        self.entry.map_or(0, |entry| self.links(entry).level())
    }

    pub fn memory(&self) -> usize {
        self.links.allocated_bytes() + self.states.capacity() + self.heap_size
    }

    /// Estimates the part of its memory that a later version does not share.
    pub fn unshared_memory(&self, later: &Graph) -> usize {
        self.links.unshared_part(&later.links, self.memory())
    }

    /// Marks a live node as removed. Its vector must stay until a sweep returns the node.
    pub fn remove(&mut self, node: Node) {
        debug_assert_eq!(self.state(node), State::Live);
        self.states[node as usize] = State::Removed;
        self.live -= 1;
        self.removed += 1;
    }

    /// Frees the links of an absent node.
    pub fn release(&mut self, node: Node) {
        debug_assert_eq!(self.state(node), State::Absent);
        if let Some(links) = self.links.get_mut(node as usize) {
            self.heap_size -= std::mem::take(links).heap_size();
        }
    }

    fn links(&self, node: Node) -> &Links {
        &self.links[node as usize]
    }

    fn is_live(&self, node: Node) -> bool {
        self.state(node) == State::Live
    }

    /// Returns the nodes that are not absent.
    fn nodes(&self) -> impl Iterator<Item = Node> {
        (0..self.states.len() as Node).filter(|&node| self.state(node) != State::Absent)
    }

    fn highest(&self) -> Option<Node> {
        self.nodes().max_by_key(|&node| self.links(node).level())
    }

    /// Returns the most neighbors that a node can have in a layer.
    fn capacity(&self, layer: usize) -> usize {
        if layer == 0 { 2 * self.m } else { self.m }
    }

    fn update(&mut self, updates: Vec<Update>) {
        for Update {
            node,
            layer,
            neighbors,
        } in updates
        {
            let links = &mut self.links[node as usize];
            let list = match layer {
                0 => &mut links.bottom,
                _ => &mut links.upper[layer - 1],
            };
            self.heap_size += size_of_val(&*neighbors);
            self.heap_size -= size_of_val(&**list);
            *list = neighbors;
        }
    }

    /// Makes two nodes consecutive in the ring.
    fn join(&mut self, previous: Node, next: Node) {
        self.links[previous as usize].next = next;
        self.links[next as usize].previous = previous;
    }
}
