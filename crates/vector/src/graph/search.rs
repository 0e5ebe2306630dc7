//! Searches of the graph: greedy in the upper layers, and with a beam in the last one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Candidate, Distances, Graph, Node};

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
}

impl Kept {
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
        let is_result = |node| self.is_live(node) && accept(node);
        let mut kept = Kept {
            beam,
            inside: Vec::new(),
            outside: BinaryHeap::new(),
        };
        let mut visited = Visited(vec![0; self.links.len().div_ceil(64)]);
        let mut frontier = BinaryHeap::from([Reverse(start)]);
        let mut unvisited = Vec::with_capacity(self.capacity(layer) + 1);
        visited.insert(start.id);
        if is_result(start.id) {
            kept.add(start);
        }
        while let Some(Reverse(nearest)) = frontier.pop() {
            if kept.bound().is_some_and(|bound| nearest.distance > bound) {
                break;
            }
            let links = self.links(nearest.id);
            let ring = (layer == 0).then_some(&links.next);
            let neighbors = links.layer(layer).iter().chain(ring).copied();
            unvisited.clear();
            unvisited.extend(neighbors.filter(|&node| visited.insert(node)));
            if !proceed(unvisited.len()) {
                break;
            }
            for candidate in distances.to_each(&unvisited) {
                if kept.bound().is_none_or(|bound| candidate.distance < bound) {
                    frontier.push(Reverse(candidate));
                    if is_result(candidate.id) {
                        kept.add(candidate);
                    }
                }
            }
        }
        kept.inside.extend(kept.outside);
        kept.inside
    }
}
