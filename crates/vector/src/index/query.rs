//! Nearest-neighbor and range queries, by a scan or through the graph.

use std::collections::{BTreeSet, BinaryHeap, HashSet};

use super::{Algorithm, Hnsw, Index};
use crate::graph::{Beam, Candidate, Distances, Node};
use crate::space::Vector;

/// A query asks whether to stop after about so many vectors.
const POLL_INTERVAL: usize = 256;

/// The documents that a query may return. The index need not contain them.
pub trait Filter {
    /// Returns their number, or an estimate, which only decides how the query runs.
    fn count(&self) -> usize;
    fn contains(&self, document: u32) -> bool;
    /// Returns each of them once.
    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_>;
}

impl Filter for BTreeSet<u32> {
    fn count(&self) -> usize {
        self.len()
    }

    fn contains(&self, document: u32) -> bool {
        BTreeSet::contains(self, &document)
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        Box::new(self.iter().copied())
    }
}

/// The vector and options of a query.
#[derive(Clone, Copy)]
pub struct Query<'a> {
    /// The vector must come from the space of the index.
    pub vector: &'a Vector,
    pub filter: Option<&'a dyn Filter>,
    /// This replaces [`Hnsw::ef_runtime`].
    pub ef_runtime: Option<usize>,
    /// This replaces [`Hnsw::epsilon`].
    pub epsilon: Option<f64>,
    /// An exact query scans the vectors even if there is a graph.
    pub exact: bool,
}

impl<'a> Query<'a> {
    /// Returns a query over all documents, with the parameters of the index.
    pub fn new(vector: &'a Vector) -> Self {
        Self {
            vector,
            filter: None,
            ef_runtime: None,
            epsilon: None,
            exact: false,
        }
    }

    fn allows(&self, document: u32) -> bool {
        self.filter.is_none_or(|filter| filter.contains(document))
    }
}

/// A document, with the distance to its nearest vector.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Neighbor {
    pub document: u32,
    pub distance: f64,
}

/// The caller stopped a query.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("the vector query was stopped")]
pub struct Stopped {
    /// The best documents that were found until then, in order.
    pub partial: Vec<Neighbor>,
}

impl Index {
    /// Returns the `k` nearest documents, ordered by distance and then by number. There are fewer
    /// only if fewer pass the filter.
    ///
    /// The query calls `stop` every few hundred vectors, and ends when it returns true.
    pub fn knn(
        &self,
        query: &Query<'_>,
        k: usize,
        stop: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<Neighbor>, Stopped> {
        if k == 0 {
            return Ok(Vec::new());
        }
        let mut search = Search::new(self, query, k, f64::INFINITY, stop);
        let through_graph = self
            .parameters(query)
            .is_some_and(|hnsw| search.nearest_in_graph(hnsw));
        search.finish(through_graph)
    }

    /// Returns the documents at a distance of at most `radius`, in the manner of [`Index::knn`].
    pub fn range(
        &self,
        query: &Query<'_>,
        radius: f64,
        stop: &mut dyn FnMut() -> bool,
    ) -> Result<Vec<Neighbor>, Stopped> {
        let mut search = Search::new(self, query, usize::MAX, radius, stop);
        let through_graph = self
            .parameters(query)
            .is_some_and(|hnsw| search.range_in_graph(hnsw));
        search.finish(through_graph)
    }

    /// Returns the parameters of a query that may use the graph.
    fn parameters(&self, query: &Query<'_>) -> Option<Hnsw> {
        match self.algorithm {
            Algorithm::Hnsw(hnsw) if !query.exact && !self.is_empty() => Some(Hnsw {
                ef_runtime: query.ef_runtime.unwrap_or(hnsw.ef_runtime).max(1),
                epsilon: query.epsilon.unwrap_or(hnsw.epsilon).max(0.0),
                ..hnsw
            }),
            _ => None,
        }
    }
}

/// A running query.
struct Search<'a> {
    index: &'a Index,
    query: &'a Query<'a>,
    limit: usize,
    radius: f64,
    /// The nearest documents so far.
    best: BinaryHeap<Candidate>,
    /// The documents that were measured, if any document has several vectors.
    seen: Option<HashSet<u32>>,
    stop: &'a mut dyn FnMut() -> bool,
    work_since_poll: usize,
    is_stopped: bool,
}

impl<'a> Search<'a> {
    fn new(
        index: &'a Index,
        query: &'a Query<'a>,
        limit: usize,
        radius: f64,
        stop: &'a mut dyn FnMut() -> bool,
    ) -> Self {
        Self {
            index,
            query,
            limit,
            radius,
            best: BinaryHeap::new(),
            seen: (index.vectors > index.len()).then(HashSet::new),
            stop,
            work_since_poll: 0,
            is_stopped: false,
        }
    }

    /// Counts vectors that the query visits, and returns whether it may continue.
    fn proceed(&mut self, work: usize) -> bool {
        self.work_since_poll += work;
        if self.work_since_poll >= POLL_INTERVAL && !self.is_stopped {
            self.work_since_poll = 0;
            self.is_stopped = (self.stop)();
        }
        !self.is_stopped
    }

    /// Estimates the number of vectors that a scan would measure.
    fn scan_cost(&self) -> f64 {
        let (documents, vectors) = (self.index.len(), self.index.vectors);
        let allowed = self
            .query
            .filter
            .map_or(documents, |filter| filter.count().min(documents));
        allowed as f64 / documents as f64 * vectors as f64
    }

    /// Finds the nearest linked documents, or returns false if a scan is the better way.
    fn nearest_in_graph(&mut self, hnsw: Hnsw) -> bool {
        let mut width = hnsw.ef_runtime.max(self.limit);
        loop {
            // A beam measures about `m` vectors for each one that it keeps, or that the filter rejects.
            let selectivity = self.scan_cost() / self.index.vectors as f64;
            if width as f64 * hnsw.m as f64 >= self.scan_cost() * selectivity {
                return false;
            }
            let Some(found) = self.walk(Beam::nearest(width), true) else {
                return false;
            };
            let is_exhausted = found.len() < width;
            self.offer_all(found);
            if is_exhausted || self.is_stopped || self.best.len() == self.limit {
                return true;
            }
            // The vectors belong to too few documents.
            width *= 2;
        }
    }

    /// Finds the linked documents in range, or returns false if a scan is the better way.
    fn range_in_graph(&mut self, hnsw: Hnsw) -> bool {
        let beam = Beam {
            width: hnsw.ef_runtime,
            radius: self.radius + self.radius.abs() * hnsw.epsilon,
        };
        beam.width as f64 * (hnsw.m as f64) < self.scan_cost()
            && self
                .walk(beam, false)
                .map(|found| self.offer_all(found))
                .is_some()
    }

    /// Searches the graph, but gives up when that has cost more than a scan, as it does if the
    /// filter rejects the whole neighborhood. A `filtered` beam keeps only allowed documents.
    fn walk(&mut self, beam: Beam, filtered: bool) -> Option<Vec<Candidate>> {
        let (index, query) = (self.index, self.query);
        let filtered = filtered && query.filter.is_some();
        let accept = |node| {
            !filtered
                || index
                    .storage
                    .document(node)
                    .is_some_and(|id| query.allows(id))
        };
        let mut budget = self.scan_cost();
        let proceed = |work| {
            budget -= work as f64;
            budget >= 0.0 && self.proceed(work)
        };
        let found = index.graph.search(
            &index.storage.distances(query.vector),
            beam,
            accept,
            proceed,
        );
        (budget >= 0.0).then_some(found)
    }

    fn offer_all(&mut self, found: Vec<Candidate>) {
        for candidate in found {
            self.offer(candidate.id, || candidate.distance);
        }
    }

    /// Considers the document of a node, if it has one that is allowed.
    fn offer(&mut self, node: Node, distance: impl FnOnce() -> f64) {
        let document = self.index.storage.document(node);
        let Some(document) = document.filter(|&document| self.query.allows(document)) else {
            return;
        };
        match self.seen.as_mut().map(|seen| seen.insert(document)) {
            None => self.keep(document, distance()),
            Some(true) => self.measure(document),
            Some(false) => {}
        }
    }

    /// Considers a document by the nearest of its vectors.
    fn measure(&mut self, document: u32) {
        let nodes = self.index.nodes(document);
        let distances = self.index.storage.distances(self.query.vector);
        self.proceed(nodes.len());
        if let Some(distance) = distances.to_nearest(nodes) {
            self.keep(document, distance);
        }
    }

    fn keep(&mut self, id: u32, distance: f64) {
        let candidate = Candidate { distance, id };
        if distance <= self.radius {
            if self.best.len() < self.limit {
                self.best.push(candidate);
            } else if let Some(mut farthest) = self.best.peek_mut()
                && candidate < *farthest
            {
                *farthest = candidate;
            }
        }
    }

    fn scan_nodes(&mut self, nodes: impl Iterator<Item = Node>) {
        let distances = self.index.storage.distances(self.query.vector);
        for node in nodes {
            if !self.proceed(1) {
                break;
            }
            self.offer(node, || distances.to(node));
        }
    }

    /// Measures every allowed document, and forgets the results of the graph.
    fn scan(&mut self) {
        self.best.clear();
        self.seen.iter_mut().for_each(HashSet::clear);
        match self.query.filter {
            Some(filter) if filter.count() < self.index.len() / 2 => {
                for document in filter.documents() {
                    if !self.proceed(1) {
                        break;
                    }
                    self.measure(document);
                }
            }
            _ => self.scan_nodes(0..self.index.storage.end()),
        }
    }

    /// Scans the vectors that the graph has not covered, and returns the results.
    fn finish(mut self, through_graph: bool) -> Result<Vec<Neighbor>, Stopped> {
        if through_graph {
            self.scan_nodes(self.index.unlinked.iter().map(|it| it.0));
        } else {
            self.scan();
        }
        let mut best = self.best.into_vec();
        best.sort_unstable();
        let neighbor = |Candidate { distance, id }| Neighbor {
            document: id,
            distance,
        };
        let neighbors = best.into_iter().map(neighbor).collect();
        if self.is_stopped {
            Err(Stopped { partial: neighbors })
        } else {
            Ok(neighbors)
        }
    }
}
