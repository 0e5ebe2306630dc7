//! The graph that all snapshots of a set share.
//!
//! Edits never touch it. It keeps a snapshot of its own, the *basis*, whose difference to any other is cheap to find.

mod defragment;
mod linker;
mod saved;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::lock::{Mutex, MutexGuard, ReadGuard, RwLock, place};
use coterie_types::command::{Host, Outcome};
use coterie_vector::{Layers, Node, Point, PointGraph};

use crate::element::{Attributes, Element, Elements, Member, PointId};
use crate::set::VectorSet;
use crate::shape::{DEFAULT_EF_CONSTRUCTION, Shape};
use linker::Linker;
pub use saved::{load, save};

/// The time of one call of [`SharedGraph::maintain`]. Announcing it moves a command off its worker.
const TURN: Duration = Duration::from_millis(2);
const TURN_WORK: usize = TURN.as_nanos() as usize;
/// A worker waits so long for a lock.
const PATIENCE: Duration = Duration::from_micros(100);

/// Names the elements of a snapshot within this process. Later changes have higher versions, also after a rollback.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u64);

impl Version {
    pub const EMPTY: Version = Version(0);

    pub fn next() -> Version {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Version(NEXT.fetch_add(1, Relaxed))
    }
}

/// The node of each linked element of the basis.
type Nodes = BTreeMap<PointId, Node>;

pub struct SharedGraph {
    /// Only the holder of this lock changes the state.
    nodes: Mutex<Nodes, { place::ENTRY }>,
    /// No distance is computed under the write lock.
    state: RwLock<State>,
    /// The version for which no work is left. While there is work, it is one that no snapshot has.
    settled: AtomicU64,
}

/// Each element of the basis is either a live node or unlinked.
#[derive(Clone)]
pub struct State {
    pub basis: Elements,
    version: Version,
    pub graph: PointGraph,
    /// By node, so that a filter needs no lookup by name.
    pub attributes: Vec<Attributes>,
    pub unlinked: Vec<Element>,
}

impl State {
    fn new(shape: Shape) -> Self {
        State {
            basis: Elements::default(),
            version: Version::EMPTY,
            graph: shape.empty_graph(),
            attributes: Vec::new(),
            unlinked: Vec::new(),
        }
    }

    fn settled(&self) -> Version {
        let has_work =
            !self.unlinked.is_empty() || self.graph.needs_sweep() || self.graph.is_depleted();
        if has_work {
            Version::next()
        } else {
            self.version
        }
    }
}

impl SharedGraph {
    pub fn new(shape: Shape) -> Self {
        Self::from_parts(Nodes::new(), State::new(shape))
    }

    /// Takes a graph whose live nodes are distinct elements of a set, and whose removed nodes are not.
    pub(crate) fn with_graph(set: &VectorSet, graph: PointGraph) -> Self {
        let points = graph.points().iter().zip(0..);
        let all: Nodes = points
            .filter_map(|(point, node)| Some((PointId::of(point.as_ref()?), node)))
            .collect();
        let mut attributes = vec![None; graph.points().len()];
        let (mut nodes, mut unlinked) = (Vec::new(), Vec::new());
        for element in set.elements.iter() {
            match all.get(&element.0.id()) {
                Some(&node) => {
                    nodes.push((element.0.id(), node));
                    attributes[node as usize] = element.1.clone();
                }
                None => unlinked.push(element.clone()),
            }
        }
        let state = State {
            basis: set.elements.clone(),
            version: set.version,
            graph,
            attributes,
            unlinked,
        };
        Self::from_parts(Nodes::from_iter(nodes), state)
    }

    fn from_parts(nodes: Nodes, state: State) -> Self {
        SharedGraph {
            nodes: Mutex::new(nodes),
            settled: state.settled().0.into(),
            state: RwLock::new(state),
        }
    }

    fn is_settled_at(&self, version: Version) -> bool {
        self.settled.load(Relaxed) == version.0
    }

    /// A small set needs no graph, but one that it has must let go of removed elements.
    pub(crate) fn lags_behind(&self, set: &VectorSet) -> bool {
        !self.is_settled_at(set.version) && (set.is_large() || !self.is_settled_at(Version::EMPTY))
    }

    pub fn maintain(&self, set: &VectorSet) {
        // A long export must not keep the caller from other sets.
        if let Some(mut nodes) = self.nodes.lock_nth_within(0, TURN) {
            Linker::new(self, &mut nodes, set).run(TURN_WORK);
        }
    }

    pub fn read(&self, host: &dyn Host) -> Outcome<ReadGuard<'_, State>> {
        match self.state.read_within(PATIENCE) {
            Some(state) => Ok(state),
            None => host.allow_work(TURN_WORK).map(|()| self.state.read()),
        }
    }

    /// Links all elements. The graph stays so while the result is held.
    fn complete(&self, set: &VectorSet, host: &dyn Host) -> Outcome<MutexGuard<'_, Nodes>> {
        let mut nodes = match self.nodes.lock_nth_within(0, PATIENCE) {
            Some(nodes) => nodes,
            None => host.allow_work(TURN_WORK).map(|()| self.nodes.lock())?,
        };
        if !self.is_settled_at(set.version) {
            let count = set.elements.len() + self.state.read().basis.len();
            host.allow_work(
                count.saturating_mul(set.shape.link_work(DEFAULT_EF_CONSTRUCTION, count)),
            )?;
            Linker::new(self, &mut nodes, set).run(usize::MAX);
        }
        Ok(nodes)
    }

    /// Returns the highest layer. For a large set, it is that of the elements that are linked by now.
    pub fn top_level(&self, set: &VectorSet, host: &dyn Host) -> Outcome<usize> {
        if !set.is_large() {
            self.complete(set, host)?;
        }
        Ok(self.read(host)?.graph.top_level())
    }

    /// Returns the neighbors of an element in each of its layers, from the bottom up.
    pub fn neighbors(
        &self,
        set: &VectorSet,
        member: &Member,
        host: &dyn Host,
    ) -> Outcome<Vec<Vec<Arc<Point>>>> {
        let nodes = self.complete(set, host)?;
        let graph = &self.state.read().graph;
        let points = |list: Vec<Node>| list.into_iter().map(|it| graph.point(it).clone()).collect();
        Ok(graph
            .links(nodes[&member.id()])
            .into_iter()
            .map(points)
            .collect())
    }

    /// Returns the mutual links of all elements, each of which is known by its rank.
    pub fn export(&self, set: &VectorSet) -> Vec<Layers> {
        let private = if set.is_large() {
            let mut nodes = self.nodes.lock();
            if self.state.read().version <= set.version {
                return self.complete_and_export(&mut nodes, set);
            }
            // An old snapshot must not take the graph away from the current one.
            Self::from_parts(nodes.clone(), self.state.read().clone())
        } else {
            Self::new(set.shape)
        };
        private.complete_and_export(&mut private.nodes.lock(), set)
    }

    fn complete_and_export(&self, nodes: &mut Nodes, set: &VectorSet) -> Vec<Layers> {
        Linker::new(self, nodes, set).run(usize::MAX);
        let links = self.state.read().graph.mutual_links();
        let ranks = ranks(set, nodes, links.len());
        let mut by_rank = vec![Layers::new(); set.elements.len()];
        for (mut layers, rank) in links.into_iter().zip(&ranks) {
            let Some(rank) = *rank else { continue };
            for node in layers.iter_mut().flatten() {
                *node = ranks[*node as usize].expect("all live nodes are elements");
            }
            by_rank[rank as usize] = layers;
        }
        by_rank
    }
}

/// Returns for each node below `end` its rank in a set, if it is a linked element of that.
fn ranks(set: &VectorSet, nodes: &Nodes, end: usize) -> Vec<Option<u32>> {
    let mut ranks = vec![None; end];
    for ((member, _), rank) in set.elements.iter().zip(0..) {
        if let Some(&node) = nodes.get(&member.id()) {
            ranks[node as usize] = Some(rank);
        }
    }
    ranks
}
