//! An HNSW graph over quantized vectors that it shares with their owner.

use std::sync::Arc;

use crate::encoding::{DecodeError, Reader, Writer, ensure};
use crate::graph::{Beam, Distances, Graph, Layers, Link, LinkAllocations, Node, Sweep, Vectors};
use crate::index::Hnsw;
use crate::quantizer::{Code, Quantizer};

/// A named vector.
#[derive(Clone, Debug)]
pub struct Point {
    pub name: Box<[u8]>,
    pub code: Code,
    /// The number of candidates for its links.
    pub ef_construction: u32,
    /// Of the points that wait, the lowest is linked first. It is not saved.
    pub arrival: u32,
}

/// The content of a node, which is saved apart from the links.
pub enum Occupant {
    None,
    Live(Arc<Point>),
    Removed(Arc<Point>),
}

/// A change that was computed while searches went on. It must be applied before any other.
pub struct Plan(Planned);

enum Planned {
    Link(Link),
    Sweep(Sweep),
}

#[derive(Clone)]
pub struct PointGraph {
    quantizer: Quantizer,
    graph: Graph,
    points: Vec<Option<Arc<Point>>>,
    vacant: Vec<Node>,
    /// The number of links that were made, which seeds the next level.
    linked: u64,
}

impl PointGraph {
    pub fn new(quantizer: Quantizer, m: usize) -> Self {
        Self {
            quantizer,
            graph: Graph::new(m.min(Hnsw::MAX_M)),
            points: Vec::new(),
            vacant: Vec::new(),
            linked: 0,
        }
    }

    /// Returns the number of linked points that are not removed.
    pub fn live(&self) -> usize {
        self.graph.live()
    }

    pub fn top_level(&self) -> usize {
        self.graph.top_level()
    }

    /// Returns the points by node, including removed ones.
    pub fn points(&self) -> &[Option<Arc<Point>>] {
        &self.points
    }

    #[inline]
    pub fn point(&self, node: Node) -> &Arc<Point> {
        self.points[node as usize]
            .as_ref()
            .expect("a node in use has a point")
    }

    /// Replaces the point of a node by a copy of it.
    pub fn replace(&mut self, node: Node, copy: Arc<Point>) {
        self.points[node as usize] = Some(copy);
    }

    pub fn link_allocations_mut(&mut self, node: Node) -> Option<LinkAllocations<'_>> {
        self.graph.allocations_mut(node)
    }

    /// Gives a point a node, whose link must be planned next.
    pub fn add(&mut self, point: Arc<Point>) -> Node {
        let node = self.vacant.pop().unwrap_or_else(|| {
            self.points.push(None);
            Node::try_from(self.points.len() - 1).expect("a graph holds fewer than 2^32 points")
        });
        self.points[node as usize] = Some(point);
        node
    }

    pub fn plan_link(&self, node: Node) -> Plan {
        let ef = (self.point(node).ef_construction as usize).min(Hnsw::MAX_EF_CONSTRUCTION);
        // As in Redis, the other half of the bottom list is left to later points.
        let link = self
            .graph
            .plan_link(self, node, ef, self.graph.m(), self.linked);
        Plan(Planned::Link(link))
    }

    /// Hides a live node from searches. A later sweep frees it.
    pub fn remove(&mut self, node: Node) {
        self.graph.remove(node);
    }

    /// Returns whether so few nodes are live that the graph must be replaced instead of swept.
    pub fn is_depleted(&self) -> bool {
        self.graph.is_depleted(self.points.len())
    }

    pub fn needs_sweep(&self) -> bool {
        self.graph.needs_sweep()
    }

    /// Plans a part of a sweep, which takes about as long as a link.
    pub fn plan_sweep(&self) -> Plan {
        debug_assert!(!self.is_depleted());
        Plan(Planned::Sweep(self.graph.plan_sweep(self)))
    }

    /// Returns the points that have left the graph, so that the caller can free them after unlocking it.
    pub fn apply(&mut self, plan: Plan) -> Vec<Arc<Point>> {
        let mut freed = Vec::new();
        match plan.0 {
            Planned::Link(link) => {
                self.graph.link(link);
                self.linked = self.linked.wrapping_add(1);
            }
            Planned::Sweep(sweep) => {
                for node in self.graph.sweep(sweep) {
                    self.graph.release(node);
                    self.vacant.push(node);
                    freed.extend(self.points[node as usize].take());
                }
            }
        }
        freed
    }

    /// Returns up to `width` near nodes that `accept` allows, with their distances and in no order.
    ///
    /// Before the neighbors of a node are measured, `proceed` is told their number, and can end the search.
    pub fn search(
        &self,
        origin: &Code,
        width: usize,
        accept: &dyn Fn(Node) -> bool,
        proceed: &mut dyn FnMut(usize) -> bool,
    ) -> Vec<(Node, f32)> {
        let distances = PointDistances {
            graph: self,
            origin,
        };
        let found = self
            .graph
            .search(&distances, Beam::nearest(width), accept, proceed);
        found.iter().map(|it| (it.id, it.distance as f32)).collect()
    }

    /// Returns the live neighbors of a live node.
    pub fn links(&self, node: Node) -> Layers {
        self.graph.live_links(self, node)
    }

    /// Returns the links between live nodes, each in both directions, by node.
    pub fn mutual_links(&self) -> Vec<Layers> {
        self.graph.mutual_links(self)
    }

    /// Fills an empty graph with points and the links that another program has chosen.
    pub fn import(mut self, nodes: Vec<(Arc<Point>, Layers)>) -> Result<Self, DecodeError> {
        let (points, links) = nodes
            .into_iter()
            .map(|(point, links)| (Some(point), links))
            .unzip();
        self.points = points;
        self.graph.import(links)?;
        Ok(self)
    }

    /// Appends all but the points.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let writer = &mut Writer(out);
        for (node, _) in (0..).zip(&self.points).filter(|it| it.1.is_some()) {
            self.graph.encode_links(node, writer);
        }
        writer.u64(self.linked);
        self.graph.encode_entry(writer);
    }

    /// Fills an empty graph with what [`PointGraph::encode`] has written.
    pub fn decode(mut self, occupants: Vec<Occupant>, bytes: &[u8]) -> Result<Self, DecodeError> {
        let reader = &mut Reader(bytes);
        for (node, occupant) in (0..).zip(occupants) {
            self.points.push(match occupant {
                Occupant::None => {
                    self.graph.push_absent();
                    self.vacant.push(node);
                    None
                }
                Occupant::Removed(point) => {
                    self.graph.decode_links(reader)?;
                    Some(point)
                }
                Occupant::Live(point) => {
                    self.graph.decode_links(reader)?;
                    self.graph.revive(node)?;
                    Some(point)
                }
            });
        }
        self.linked = reader.u64()?;
        self.graph.decode_entry(reader)?;
        ensure(reader.0.is_empty(), "bytes follow its end")?;
        Ok(self)
    }
}

impl Vectors for PointGraph {
    fn distances_from(&self, node: Node) -> impl Distances {
        PointDistances {
            graph: self,
            origin: &self.point(node).code,
        }
    }
}

struct PointDistances<'a> {
    graph: &'a PointGraph,
    origin: &'a Code,
}

impl Distances for PointDistances<'_> {
    #[inline]
    fn to(&self, node: Node) -> f64 {
        self.graph
            .quantizer
            .distance(self.origin, &self.graph.point(node).code)
            .into()
    }

    #[inline]
    fn bytes(&self, node: Node) -> &[u8] {
        &self.graph.point(node).code.bytes
    }
}
