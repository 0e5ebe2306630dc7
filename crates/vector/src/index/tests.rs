//! Tests of an index through its public interface.

mod model;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::Range;

use coterie_base::test_hooks::unit_tests::quick_or_full;

use super::*;
use crate::{Element, Metric};

const DIMENSIONS: usize = 24;

/// A repeatable source of clustered vectors.
struct Source {
    space: Space,
    state: u64,
    centers: Vec<Vec<f64>>,
}

impl Source {
    fn new(metric: Metric) -> Self {
        let space = Space::new(Element::Float32, DIMENSIONS, metric).unwrap();
        let mut source = Self {
            space,
            state: 1,
            centers: Vec::new(),
        };
        source.move_clusters();
        source
    }

    fn below(&mut self, end: usize) -> usize {
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        (self.state >> 32) as usize % end
    }

    fn numbers(&mut self) -> Vec<f64> {
        (0..DIMENSIONS)
            .map(|_| self.below(2001) as f64 / 1000.0 - 1.0)
            .collect()
    }

    fn move_clusters(&mut self) {
        self.centers = (0..10).map(|_| self.numbers()).collect();
    }

    fn vector(&mut self) -> Vector {
        let (cluster, mut numbers) = (self.below(self.centers.len()), self.numbers());
        numbers
            .iter_mut()
            .zip(&self.centers[cluster])
            .for_each(|(number, center)| *number += center);
        self.space.parse_numbers(&numbers).unwrap()
    }

    fn fill(&mut self, index: &mut Index, documents: Range<u32>) {
        documents.for_each(|document| index.insert(document, vec![self.vector()]));
    }

    fn linked(&mut self, documents: u32) -> Index {
        let mut index = hnsw(self.space, 8, 60);
        self.fill(&mut index, 0..documents);
        settle(&mut index);
        index
    }

    /// Returns the share of the ten nearest documents that queries through the graph find.
    fn recall(&mut self, index: &Index, filter: Option<&dyn Filter>) -> f64 {
        let mut hits = 0;
        for _ in 0..200 {
            let vector = self.vector();
            let query = Query {
                filter,
                ef_runtime: Some(30),
                ..Query::new(&vector)
            };
            let exact = knn(
                index,
                Query {
                    exact: true,
                    ..query
                },
                10,
            );
            hits += knn(index, query, 10)
                .iter()
                .filter(|hit| exact.contains(hit))
                .count();
        }
        hits as f64 / 2000.0
    }
}

fn hnsw(space: Space, m: usize, ef_construction: usize) -> Index {
    Index::new(
        space,
        Algorithm::Hnsw(Hnsw {
            m,
            ef_construction,
            ..Hnsw::default()
        }),
    )
    .unwrap()
}

fn settle(index: &mut Index) {
    while index.step() {}
    assert!(!index.has_work());
}

fn knn(index: &Index, query: Query<'_>, k: usize) -> Vec<Neighbor> {
    index.knn(&query, k, &mut || false).unwrap()
}

/// Returns the length of the graph, the graph, and each document after its number.
fn encode(index: &Index) -> Vec<u8> {
    let mut bytes = Vec::new();
    assert_eq!(index.encode_graph(0, usize::MAX, &mut bytes), None);
    bytes.splice(..0, (bytes.len() as u32).to_le_bytes());
    for document in index.documents() {
        bytes.extend(document.to_le_bytes());
        index.encode_document(document, &mut bytes);
    }
    bytes
}

fn decode(like: &Index, bytes: &[u8]) -> Option<Index> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (graph, mut rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let mut index = Index::empty(like.space(), like.algorithm());
    index.decode_graph(graph).ok().filter(|is_last| *is_last)?;
    while let Some((document, vectors)) = rest.split_first_chunk() {
        let document = Some(u32::from_le_bytes(*document)).filter(|it| !index.contains(*it))?;
        rest = index.decode_document(document, vectors).ok()?;
    }
    Some(index)
}

/// Checks that a search of the graph without a bound finds every linked vector.
fn assert_reachable(index: &Index, from: &Vector) {
    let beam = crate::graph::Beam::nearest(usize::MAX);
    let found = index
        .graph
        .search(&index.storage.distances(from), beam, |_| true, |_| true);
    assert_eq!(found.len(), index.vectors - index.unlinked());
}

#[test]
fn the_graph_finds_the_nearest_with_every_metric() {
    for metric in Metric::ALL {
        let mut source = Source::new(metric);
        let index = source.linked(3000);
        let recall = source.recall(&index, None);
        assert!((0.93..1.0).contains(&recall), "{metric:?}: {recall}");
    }
}

#[test]
fn churn_keeps_recall_and_memory() {
    let mut source = Source::new(Metric::L2);
    let mut index = source.linked(2000);
    let (fresh_recall, fresh_memory) = (source.recall(&index, None), index.memory());
    for _ in 0..quick_or_full(6000, 20_000) {
        let document = source.below(2000) as u32;
        index.insert(document, vec![source.vector()]);
        settle(&mut index);
    }
    let recall = source.recall(&index, None);
    assert!(
        recall > fresh_recall - 0.02,
        "{fresh_recall} fell to {recall}"
    );
    // A ninth more nodes are removed ones, for which the tables have doubled once.
    assert!(index.storage.end() < 2400);
    assert!(index.memory() < fresh_memory * 3 / 2);
    assert!(index.removed_memory() <= 2000 / 9 * source.space.blob_size());
    assert_reachable(&index, &source.vector());
}

#[test]
fn recall_holds_while_whole_clusters_are_replaced() {
    let mut source = Source::new(Metric::L2);
    let mut index = source.linked(2000);
    for round in 1..4 {
        source.move_clusters();
        for document in round * 2000..(round + 1) * 2000 {
            index.remove(document - 2000);
            index.insert(document, vec![source.vector()]);
            settle(&mut index);
        }
        let recall = source.recall(&index, None);
        assert!(recall > 0.93, "{recall}");
    }
}

#[test]
fn mass_removal_keeps_recall_and_frees_memory() {
    let mut source = Source::new(Metric::L2);
    let full = source.linked(5000);
    for one_in in [3, 10] {
        let mut index = full.clone();
        for document in (0..5000).filter(|document| document % one_in != 0) {
            index.remove(document);
        }
        assert!(source.recall(&index, None) > 0.93);
        settle(&mut index);
        let recall = source.recall(&index, None);
        assert!(recall > 0.93, "{recall}");
        assert_eq!(index.removed_memory(), 0);
        assert_reachable(&index, &source.vector());
        (0..5000).for_each(|document| _ = index.remove(document));
        settle(&mut index);
        assert_eq!(index.memory(), 0);
    }
}

#[test]
fn copies_of_one_vector_are_found_and_hide_no_others() {
    let mut source = Source::new(Metric::Cosine);
    let (mut index, copy) = (hnsw(source.space, 8, 60), source.vector());
    (0..1000).for_each(|document| index.insert(document, vec![copy.clone()]));
    source.fill(&mut index, 1000..3000);
    settle(&mut index);
    let copies = knn(&index, Query::new(&copy), 100);
    assert_eq!(copies.iter().filter(|hit| hit.distance == 0.0).count(), 100);
    let recall = source.recall(&index, None);
    assert!(recall > 0.9, "{recall}");
}

#[test]
fn copies_do_not_crowd_other_vectors_out_of_the_beam() {
    let mut source = Source::new(Metric::Cosine);
    let mut index = hnsw(source.space, 8, 60);
    let distinct = Vec::from_iter((0..300).map(|_| source.vector()));
    for (document, vector) in (0..6000).zip(distinct.iter().cycle()) {
        index.insert(document, vec![vector.clone()]);
    }
    settle(&mut index);
    let recall = source.recall(&index, None);
    assert!(recall > 0.95, "{recall}");
}

/// A filter that notes whether a query has listed it.
struct Observed(BTreeSet<u32>, Cell<bool>);

impl Filter for Observed {
    fn count(&self) -> usize {
        self.0.len()
    }

    fn contains(&self, document: u32) -> bool {
        self.0.contains(&document)
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        self.1.set(true);
        self.0.documents()
    }
}

#[test]
fn narrow_filters_are_scanned_and_wide_ones_use_the_graph() {
    let mut source = Source::new(Metric::L2);
    let (index, vector) = (source.linked(5000), source.vector());
    let farthest = knn(&index, Query::new(&vector), 5000).split_off(3500);
    let filters = [
        ((0..5000).step_by(50).collect(), true),
        ((0..5000).step_by(3).collect(), false),
        // The graph is tried first, but has no allowed document nearby.
        (farthest.iter().map(|hit| hit.document).collect(), true),
    ];
    for (documents, is_scanned) in filters {
        let filter = Observed(documents, Cell::new(false));
        let found = knn(
            &index,
            Query {
                filter: Some(&filter),
                ..Query::new(&vector)
            },
            10,
        );
        assert_eq!(
            found
                .iter()
                .filter(|hit| filter.contains(hit.document))
                .count(),
            10
        );
        assert_eq!(filter.1.get(), is_scanned);
        assert!(source.recall(&index, Some(&filter)) > 0.95);
    }
}

#[test]
fn range_queries_find_the_documents_within_the_radius() {
    let mut source = Source::new(Metric::L2);
    let index = source.linked(3000);
    let mut hits = 0;
    for _ in 0..50 {
        let vector = source.vector();
        let query = Query::new(&vector);
        let exact = knn(
            &index,
            Query {
                exact: true,
                ..query
            },
            100,
        );
        let found = index
            .range(&query, exact[99].distance, &mut || false)
            .unwrap();
        assert!(found.iter().all(|hit| exact.contains(hit)));
        hits += found.len();
    }
    assert!(hits > 4900, "{hits}");
}

#[test]
fn a_document_with_many_near_vectors_counts_once() {
    let mut source = Source::new(Metric::L2);
    let (mut index, vector) = (source.linked(3000), source.vector());
    index.insert(7, vec![vector.clone(); 50]);
    settle(&mut index);
    let found = knn(&index, Query::new(&vector), 10);
    assert_eq!(
        found[0],
        Neighbor {
            document: 7,
            distance: 0.0
        }
    );
    assert_eq!(found.iter().filter(|hit| hit.document != 7).count(), 9);
}

#[test]
fn an_unchanged_vector_keeps_its_node() {
    let mut source = Source::new(Metric::L2);
    let mut index = source.linked(100);
    let vector = index.vectors(5).next().unwrap().clone();
    index.insert(5, vec![vector.clone()]);
    assert!(!index.has_work());
    assert_eq!(index.removed_memory(), 0);
    assert_eq!(knn(&index, Query::new(&vector), 1)[0].document, 5);
}

#[test]
fn every_kind_of_query_can_be_stopped() {
    let mut source = Source::new(Metric::L2);
    let (index, vector) = (source.linked(3000), source.vector());
    let narrow: BTreeSet<u32> = (0..1000).collect();
    let wide = Query {
        ef_runtime: Some(200),
        ..Query::new(&vector)
    };
    for query in [
        wide,
        Query {
            exact: true,
            ..wide
        },
        Query {
            filter: Some(&narrow),
            ..wide
        },
    ] {
        let stopped = index.knn(&query, 10, &mut || true).unwrap_err();
        assert_eq!(stopped.partial.len(), 10);
        let stopped = index
            .range(&query, f64::INFINITY, &mut || true)
            .unwrap_err();
        assert!(stopped.partial.len() < 300);
    }
}

#[test]
fn the_same_calls_build_the_same_graph_which_decoding_restores() {
    let build = || Source::new(Metric::Cosine).linked(1000);
    let (index, bytes) = (build(), encode(&build()));
    assert_eq!(encode(&index), bytes);
    let restored = decode(&index, &bytes).unwrap();
    assert!(!restored.has_work());
    let recall = |index| Source::new(Metric::Cosine).recall(index, None);
    assert_eq!(recall(&restored), recall(&index));
}

#[test]
fn parameters_out_of_range_are_refused() {
    let (space, valid) = (Source::new(Metric::L2).space, Hnsw::default());
    for (hnsw, error) in [
        (Hnsw { m: 0, ..valid }, ParameterError::M),
        (
            Hnsw {
                m: usize::MAX,
                ..valid
            },
            ParameterError::M,
        ),
        (
            Hnsw {
                ef_construction: 0,
                ..valid
            },
            ParameterError::EfConstruction,
        ),
        (
            Hnsw {
                ef_runtime: 0,
                ..valid
            },
            ParameterError::EfRuntime,
        ),
        (
            Hnsw {
                epsilon: f64::NAN,
                ..valid
            },
            ParameterError::Epsilon,
        ),
    ] {
        assert_eq!(Index::new(space, Algorithm::Hnsw(hnsw)).unwrap_err(), error);
    }
}

#[test]
fn zeros_among_unit_vectors_hide_none_of_them() {
    let mut source = Source::new(Metric::L2);
    let space = Space::new(Element::Float32, 3 * DIMENSIONS, Metric::L2).unwrap();
    let units = Vec::from_iter((0..1000).map(|_| {
        let numbers = [(); 3].map(|()| source.numbers()).concat();
        let length = numbers.iter().map(|it| it * it).sum::<f64>().sqrt();
        let unit = Vec::from_iter(numbers.iter().map(|it| it / length));
        space.parse_numbers(&unit).unwrap()
    }));
    for zeros in [1, 10] {
        let mut index = hnsw(space, 8, 60);
        let zero = space.parse_numbers(&[0.0; 3 * DIMENSIONS]).unwrap();
        (1000..1000 + zeros).for_each(|it| index.insert(it, vec![zero.clone()]));
        settle(&mut index);
        for (document, vector) in (0..).zip(&units) {
            index.insert(document, vec![vector.clone()]);
        }
        settle(&mut index);
        let found = (0..).zip(&units).filter(|(document, vector)| {
            let query = Query {
                ef_runtime: Some(100),
                ..Query::new(vector)
            };
            knn(&index, query, 1)[0].document == *document
        });
        let found = found.count();
        assert!(found >= 950, "{found} are found beside {zeros} zeros");
    }
}
