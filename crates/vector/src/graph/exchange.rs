//! A graph as plain lists of neighbors, without removed nodes or a ring, for other programs.

use super::{Graph, Links, MAX_LEVEL, Node, Vectors};
use crate::encoding::{DecodeError, ensure};

/// The neighbors of a node in each of its layers, from the bottom up.
pub type Layers = Vec<Vec<Node>>;

impl Graph {
    /// Fills an empty graph. Lists that are too long lose their end.
    pub fn import(&mut self, nodes: Vec<Layers>) -> Result<(), DecodeError> {
        let count = nodes.len() as Node;
        for (node, layers) in (0..).zip(nodes) {
            ensure(layers.len() <= MAX_LEVEL + 1, "a level is too high")?;
            let mut lists = layers.into_iter().enumerate().map(|(layer, mut list)| {
                list.truncate(self.capacity(layer));
                list.into_boxed_slice()
            });
            let (bottom, upper) = (lists.next().unwrap_or_default(), lists.collect());
            self.push_removed(Links {
                bottom,
                upper,
                next: (node + 1) % count,
                ..Links::default()
            });
            self.revive(node)?;
        }
        self.enter_at(self.highest())
    }

    /// Returns the lists of a live node as a sweep would leave them.
    pub(crate) fn live_links(&self, vectors: &impl Vectors, node: Node) -> Layers {
        let list = |layer| match self.links(node).layer(layer) {
            list if list.iter().all(|&it| self.is_live(it)) => list.to_vec(),
            _ => self.repair(vectors, node, layer).neighbors.into(),
        };
        (0..=self.links(node).level()).map(list).collect()
    }

    /// Returns the lists by node, with each link in both directions. Only live nodes have layers.
    ///
    /// A list has at most twice its usual capacity. The ring comes first, so the graph stays connected.
    pub fn mutual_links(&self, vectors: &impl Vectors) -> Vec<Layers> {
        let ring = std::iter::successors(self.entry, |&node| Some(self.links(node).next));
        let ring = Vec::from_iter(ring.take(self.len()).filter(|&node| self.is_live(node)));
        let mut mutual = vec![Layers::new(); self.links.len()];
        for &node in &ring {
            mutual[node as usize] = vec![Vec::new(); self.links(node).level() + 1];
        }
        let mut connect = |a: Node, b: Node, layer: usize| {
            let has_room =
                |node: Node| mutual[node as usize][layer].len() < 2 * self.capacity(layer);
            if a != b && has_room(a) && has_room(b) && !mutual[a as usize][layer].contains(&b) {
                mutual[a as usize][layer].push(b);
                mutual[b as usize][layer].push(a);
            }
        };
        ring.windows(2)
            .for_each(|pair| connect(pair[0], pair[1], 0));
        // Each node gets its first links before a hub can fill up with the last links of others.
        let lists = Vec::from_iter(
            ring.iter()
                .map(|&node| (node, self.live_links(vectors, node))),
        );
        for (skipped, taken) in [(0, self.m / 2), (self.m / 2, usize::MAX)] {
            for (node, layers) in &lists {
                for (layer, list) in layers.iter().enumerate() {
                    list.iter()
                        .skip(skipped)
                        .take(taken)
                        .for_each(|&other| connect(*node, other, layer));
                }
            }
        }
        mutual
    }
}
