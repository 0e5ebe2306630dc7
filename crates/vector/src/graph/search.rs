//! Searches of the graph: greedy in the upper layers, and with a beam in the last one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Candidate, Distances, Graph, Node};
use crate::kernel::prefetch;

/// The extent of a search.
#[derive(Clone, Copy)]
pub(crate) struct Beam {
    /// The search keeps so many of the nearest nodes beyond the radius. This is HNSW's `ef`.
    pub width: usize,
    /// The search keeps all nodes that it finds up to this distance.
    pub radius: f64,
}

impl Beam {
    pub fn nearest(width: usize) -> Self {
        Self {
            width,
            radius: f64::NEG_INFINITY,
        }
    }
}

/// The nodes that a search has kept so far.
struct Kept {
    beam: Beam,
    inside: Vec<Candidate>,
    outside: BinaryHeap<Candidate>,
    /// The nodes whose neighbors are yet to be measured, whether they are results or not.
    frontier: BinaryHeap<Reverse<Candidate>>,
}

impl Kept {
    fn new(beam: Beam) -> Self {
        let capacity = beam.width.min(256);
        Self {
            beam,
            inside: Vec::new(),
            outside: BinaryHeap::with_capacity(capacity),
            frontier: BinaryHeap::with_capacity(2 * capacity),
        }
    }

    /// Takes the nearest node of the frontier, and returns it unless it lies beyond the bound.
    fn next(&mut self) -> Option<Candidate> {
        let Reverse(nearest) = self.frontier.pop()?;
        self.bound()
            .is_none_or(|bound| nearest.distance <= bound)
            .then_some(nearest)
    }

    /// Returns the distance that a node must beat, once the beam is full.
    fn bound(&self) -> Option<f64> {
        let farthest = self.outside.peek()?;
        (self.outside.len() >= self.beam.width).then_some(farthest.distance)
    }

    /// Keeps a node that beats the bound.
    fn add(&mut self, candidate: Candidate) {
        if candidate.distance <= self.beam.radius {
            self.inside.push(candidate);
        } else if self.outside.len() < self.beam.width {
            self.outside.push(candidate);
        } else if let Some(mut farthest) = self.outside.peek_mut() {
            *farthest = candidate;
        }
    }
}

/// A set of nodes, with one bit for each.
struct Visited(Vec<u64>);

impl Visited {
    /// Returns whether the node is new.
    fn insert(&mut self, node: Node) -> bool {
        let (word, bit) = (&mut self.0[node as usize / 64], 1 << (node % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Inserts nodes and keeps the new ones, without the branch that `Vec::retain` would mispredict.
    fn retain_new(&mut self, nodes: &mut Vec<Node>) {
        let mut kept = 0;
        for at in 0..nodes.len() {
            let node = nodes[at];
            nodes[kept] = node;
            kept += usize::from(self.insert(node));
        }
        nodes.truncate(kept);
    }
}

impl Graph {
    /// Returns near live nodes that `accept` allows, in no order.
    ///
    /// `proceed` is told how many distances come next, and can end the search early.
    pub fn search(
        &self,
        distances: &impl Distances,
        beam: Beam,
        accept: impl Fn(Node) -> bool,
        proceed: impl FnMut(usize) -> bool,
    ) -> Vec<Candidate> {
        match self.descend(distances, 0) {
            Some(start) => self.search_layer(distances, start, 0, beam, accept, proceed),
            None => Vec::new(),
        }
    }

    /// Returns the node at which a search of a layer begins, unless the graph is empty.
    pub(super) fn descend(&self, distances: &impl Distances, layer: usize) -> Option<Candidate> {
        let mut nearest = distances.to_each(self.entry.as_slice()).next()?;
        for layer in (layer + 1..=self.links(nearest.id).level()).rev() {
            loop {
                let neighbors = self.links(nearest.id).layer(layer);
                match distances.to_each(neighbors).min() {
                    Some(best) if best.distance < nearest.distance => nearest = best,
                    _ => break,
                }
            }
        }
        Some(nearest)
    }

    pub(super) fn search_layer(
        &self,
        distances: &impl Distances,
        start: Candidate,
        layer: usize,
        beam: Beam,
        accept: impl Fn(Node) -> bool,
        mut proceed: impl FnMut(usize) -> bool,
    ) -> Vec<Candidate> {
        let offer = |kept: &mut Kept, candidate: Candidate| {
            if kept.bound().is_none_or(|bound| candidate.distance < bound) {
                prefetch(std::slice::from_ref(self.links(candidate.id)), 1);
                kept.frontier.push(Reverse(candidate));
                if self.is_live(candidate.id) && accept(candidate.id) {
                    kept.add(candidate);
                }
            }
        };
        let mut kept = Kept::new(beam);
        let mut visited = Visited(vec![0; self.links.len().div_ceil(64)]);
        let mut unvisited = Vec::with_capacity(self.capacity(layer) + 1);
        visited.insert(start.id);
        offer(&mut kept, start);
        // Copies of one vector would fill the beam and end the search early, so ties wait until it has converged.
        let mut ties = Some(Vec::new());
        loop {
            let Some(nearest) = kept.next() else {
                let Some(ties) = ties.take() else { break };
                ties.into_iter().for_each(|tie| offer(&mut kept, tie));
                continue;
            };
            if let Some(Reverse(likely_next)) = kept.frontier.peek() {
                prefetch(self.links(likely_next.id).layer(layer), 2);
            }
            let links = self.links(nearest.id);
            unvisited.clear();
            unvisited.extend(links.layer(layer));
            unvisited.extend((layer == 0).then_some(links.next));
            visited.retain_new(&mut unvisited);
            if !proceed(unvisited.len()) {
                break;
            }
            for candidate in distances.to_each(&unvisited) {
                match &mut ties {
                    Some(ties) if candidate.distance == nearest.distance => ties.push(candidate),
                    _ => offer(&mut kept, candidate),
                }
            }
        }
        kept.inside.extend(kept.outside);
        kept.inside
    }
}
