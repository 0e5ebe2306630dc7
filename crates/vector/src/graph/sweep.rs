//! Taking removed nodes out of the graph.
//!
//! Nodes don't know their incoming links. Once a tenth of them are removed, a sweep condemns those
//! and visits all others, to replace their links to condemned nodes. No new link leads to a removed
//! node, so the condemned ones are unreachable when the sweep ends.

use super::{Distances, Graph, Node, State, Update, Vectors};

/// One step repairs about so many lists, which takes about as long as linking a node.
const REPAIRS_PER_STEP: usize = 16;
/// One step visits at most so many nodes.
const VISITS_PER_STEP: usize = 1024;

/// A planned step of a sweep.
#[derive(Debug)]
pub(crate) enum Sweep {
    Begin,
    Repair {
        updates: Vec<Update>,
        cursor: Node,
    },
    End,
    /// Too few nodes are left to repair the graph, so all of them leave it.
    Clear,
}

impl Graph {
    pub fn needs_sweep(&self) -> bool {
        self.cursor.is_some() || self.removed * 10 > self.len()
    }

    /// Returns whether too few of this many nodes are live to be worth a repair.
    pub fn is_depleted(&self, nodes: usize) -> bool {
        self.live * 4 < nodes
    }

    pub fn plan_sweep(&self, vectors: &impl Vectors) -> Sweep {
        if self.is_depleted(self.len()) {
            return Sweep::Clear;
        }
        match self.cursor {
            None => Sweep::Begin,
            Some(cursor) if cursor as usize == self.links.len() => Sweep::End,
            Some(cursor) => self.plan_repairs(vectors, cursor),
        }
    }

    /// Applies a step, and returns the nodes that became absent. Live ones must be linked again.
    pub fn sweep(&mut self, step: Sweep) -> Vec<Node> {
        match step {
            Sweep::Begin => {
                let removed = self
                    .states
                    .iter_mut()
                    .filter(|state| **state == State::Removed);
                removed.for_each(|state| *state = State::Condemned);
                self.cursor = Some(0);
                Vec::new()
            }
            Sweep::Repair { updates, cursor } => {
                self.update(updates);
                self.cursor = Some(cursor);
                Vec::new()
            }
            Sweep::End => self.drop_condemned(),
            Sweep::Clear => {
                let nodes = self.nodes().collect();
                self.states.fill(State::Absent);
                (self.live, self.removed, self.entry, self.cursor) = (0, 0, None, None);
                nodes
            }
        }
    }

    fn is_condemned(&self, node: Node) -> bool {
        self.state(node) == State::Condemned
    }

    fn plan_repairs(&self, vectors: &impl Vectors, mut cursor: Node) -> Sweep {
        let mut updates = Vec::new();
        for node in (cursor..self.links.len() as Node).take(VISITS_PER_STEP) {
            if updates.len() >= REPAIRS_PER_STEP {
                break;
            }
            cursor = node + 1;
            if matches!(self.state(node), State::Absent | State::Condemned) {
                continue;
            }
            let links = self.links(node);
            for layer in 0..=links.level() {
                if links
                    .layer(layer)
                    .iter()
                    .any(|&other| self.is_condemned(other))
                {
                    updates.push(self.repair(vectors, node, layer));
                }
            }
        }
        Sweep::Repair { updates, cursor }
    }

    /// Replaces the removed neighbors of a node by live nodes to which they led.
    pub(super) fn repair(&self, vectors: &impl Vectors, node: Node, layer: usize) -> Update {
        let neighbors = self.links(node).layer(layer).iter().copied();
        let (kept, mut removed): (Vec<_>, Vec<_>) =
            neighbors.partition(|&other| self.is_live(other));
        let (direct, enough) = (removed.len(), self.capacity(layer));
        let mut candidates = Vec::new();
        // The search continues through further removed nodes only while it lacks candidates.
        for turn in 0..direct + enough {
            if turn == removed.len() || (turn >= direct && candidates.len() >= enough) {
                break;
            }
            for &other in self.links(removed[turn]).layer(layer) {
                if self.is_live(other) {
                    candidates.push(other);
                } else if removed.len() < direct + enough && !removed.contains(&other) {
                    removed.push(other);
                }
            }
        }
        candidates.sort_unstable();
        candidates.dedup();
        candidates.retain(|other| *other != node && !kept.contains(other));
        let distances = vectors.distances_from(node);
        let [kept, candidates] =
            [kept, candidates].map(|nodes| distances.to_each(&nodes).collect());
        Update::new(node, layer, &self.select(vectors, layer, kept, candidates))
    }

    fn drop_condemned(&mut self) -> Vec<Node> {
        let condemned: Vec<_> = self
            .nodes()
            .filter(|&node| self.is_condemned(node))
            .collect();
        for &node in &condemned {
            self.join(self.links(node).previous, self.links(node).next);
            self.states[node as usize] = State::Absent;
        }
        self.removed -= condemned.len();
        self.cursor = None;
        if self
            .entry
            .is_some_and(|entry| self.state(entry) == State::Absent)
        {
            self.entry = self.highest();
        }
        condemned
    }
}
