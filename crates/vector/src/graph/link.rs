//! Adding a node to the graph, and choosing neighbors.

use super::{Beam, Candidate, Distances, Graph, MAX_LEVEL, Node, State, Update, Vectors};

/// Number of farther candidates from which a neighbor that is nearer to all of them counts as a hub.
const HUB_CANDIDATES_MIN: usize = 3;

/// The planned addition of a node.
#[derive(Debug)]
pub(crate) struct Link {
    pub node: Node,
    level: usize,
    /// The node that will precede it in the ring.
    previous: Node,
    updates: Vec<Update>,
}

impl Graph {
    /// Finds up to `links_max` neighbors in each layer for an absent node, among `ef` candidates.
    /// The seed decides its level.
    pub fn plan_link(
        &self,
        vectors: &impl Vectors,
        node: Node,
        ef: usize,
        links_max: usize,
        seed: u64,
    ) -> Link {
        let level = self.random_level(seed);
        let mut link = Link {
            node,
            level,
            previous: node,
            updates: Vec::new(),
        };
        let distances = vectors.distances_from(node);
        let Some(mut nearest) = self.descend(&distances, level) else {
            return link;
        };
        let beam = Beam::nearest(ef.max(self.m));
        for layer in (0..=level.min(self.links(nearest.id).level())).rev() {
            let found = self.search_layer(&distances, nearest, layer, beam, |_| true, |_| true);
            let mut chosen = self.select(vectors, layer, Vec::new(), found);
            chosen.truncate(links_max);
            nearest = chosen.first().copied().unwrap_or(nearest);
            for neighbor in &chosen {
                let new = Candidate {
                    id: node,
                    ..*neighbor
                };
                link.updates
                    .push(self.link_back(vectors, neighbor.id, layer, new));
            }
            link.updates.push(Update::new(node, layer, &chosen));
        }
        link.previous = nearest.id;
        link
    }

    pub fn link(
        &mut self,
        Link {
            node,
            level,
            previous,
            updates,
        }: Link,
    ) {
        self.release(node);
        let index = node as usize;
        if index >= self.links.len() {
            self.links.grow_to(index + 1);
            self.states.resize(index + 1, State::Absent);
        }
        self.links[index].upper = vec![Box::default(); level].into();
        self.heap_size += self.links[index].heap_size();
        self.states[index] = State::Live;
        self.live += 1;
        self.update(updates);
        // The first node is its own predecessor.
        self.join(node, node);
        self.join(node, self.links(previous).next);
        self.join(previous, node);
        if self
            .entry
            .is_none_or(|entry| level > self.links(entry).level())
        {
            self.entry = Some(node);
        }
    }

    /// Returns a level that is at least `n` with probability `m^-n`.
    fn random_level(&self, seed: u64) -> usize {
        let (mut random, mut level) = (split_mix(seed), 0);
        while level < MAX_LEVEL && random.is_multiple_of(self.m as u64) {
            random = split_mix(random);
            level += 1;
        }
        level
    }

    /// Adds a neighbor to a node's list, and prunes the list if it was full.
    fn link_back(
        &self,
        vectors: &impl Vectors,
        node: Node,
        layer: usize,
        new: Candidate,
    ) -> Update {
        let old = self.links(node).layer(layer);
        if old.len() < self.capacity(layer) {
            let neighbors = [old, &[new.id]].concat().into();
            return Update {
                node,
                layer,
                neighbors,
            };
        }
        let distances = vectors.distances_from(node);
        let candidates = distances.to_each(old).chain([new]).collect();
        Update::new(
            node,
            layer,
            &self.select(vectors, layer, Vec::new(), candidates),
        )
    }

    /// Extends the neighbors of a node by candidates in other directions, the nearest first.
    pub(super) fn select(
        &self,
        vectors: &impl Vectors,
        layer: usize,
        mut chosen: Vec<Candidate>,
        mut candidates: Vec<Candidate>,
    ) -> Vec<Candidate> {
        candidates.sort_unstable();
        // Zeros among unit vectors are nearer to each than the others are, and would be the only neighbor of every node.
        let is_hub = |neighbor: &Candidate| {
            let nearer = candidates.partition_point(|it| it.distance <= neighbor.distance);
            let (farther, distances) = (&candidates[nearer..], vectors.distances_from(neighbor.id));
            farther.len() >= HUB_CANDIDATES_MIN
                && farther.iter().all(|it| distances.to(it.id) < it.distance)
        };
        // This is found out for a neighbor when it first covers a candidate.
        let mut hubs = vec![None; chosen.len().max(self.capacity(layer))];
        for &candidate in &candidates {
            if chosen.len() >= self.capacity(layer) {
                break;
            }
            let distances = vectors.distances_from(candidate.id);
            let is_covered_by = |(neighbor, hub): (&Candidate, &mut Option<bool>)| {
                let between = distances.to(neighbor.id);
                match neighbor.distance == candidate.distance {
                    // Without the case of equality, copies of one vector would link only to each other.
                    true => between <= candidate.distance,
                    false => {
                        between < candidate.distance
                            && !*hub.get_or_insert_with(|| is_hub(neighbor))
                    }
                }
            };
            if !chosen.iter().zip(&mut hubs).any(is_covered_by) {
                chosen.push(candidate);
            }
        }
        chosen
    }
}

impl Update {
    pub(super) fn new(node: Node, layer: usize, chosen: &[Candidate]) -> Self {
        let neighbors = chosen.iter().map(|neighbor| neighbor.id).collect();
        Self {
            node,
            layer,
            neighbors,
        }
    }
}

/// Returns the output of the generator SplitMix64 for one state.
fn split_mix(state: u64) -> u64 {
    let mut bits = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
