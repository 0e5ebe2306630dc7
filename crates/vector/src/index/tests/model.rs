//! Compares an index with a plain map after any calls, and damages its encoding.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::sample::Index as Position;

use super::*;

#[derive(Clone, Debug)]
enum Call {
    Insert(u32, Vec<[i8; 2]>),
    Remove(u32),
    Steps(usize),
    Prepare,
    Apply,
    Restart,
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    let vectors = prop::collection::vec([-3..4_i8, -3..4_i8], 0..3);
    let call = prop_oneof![
        20 => (0..24_u32, vectors).prop_map(|(document, vectors)| Call::Insert(document, vectors)),
        8 => (0..24_u32).prop_map(Call::Remove),
        8 => (0..12_usize).prop_map(Call::Steps),
        8 => Just(Call::Prepare),
        8 => Just(Call::Apply),
        1 => Just(Call::Restart),
    ];
    prop::collection::vec(call, 0..200)
}

/// An index beside a plain map of its contents.
struct Model {
    index: Index,
    documents: BTreeMap<u32, Vec<Vector>>,
    step: Option<Step>,
}

impl Model {
    fn new(metric: Metric, is_flat: bool) -> Self {
        let space = Space::new(Element::Int8, 2, metric).unwrap();
        let index = if is_flat {
            Index::new(space, Algorithm::Flat).unwrap()
        } else {
            hnsw(space, 2, 3)
        };
        Self {
            index,
            documents: BTreeMap::new(),
            step: None,
        }
    }

    fn call(&mut self, call: Call) {
        let Self {
            index,
            documents,
            step,
        } = self;
        match call {
            Call::Insert(document, vectors) => {
                let parse = |numbers: [i8; 2]| {
                    index
                        .space()
                        .parse_numbers(&numbers.map(f64::from))
                        .unwrap()
                };
                documents.insert(document, vectors.into_iter().map(parse).collect());
                index.insert(document, documents[&document].clone());
                documents.retain(|_, vectors| !vectors.is_empty());
            }
            Call::Remove(document) => assert_eq!(
                index.remove(document),
                documents.remove(&document).is_some()
            ),
            Call::Steps(count) => {
                (0..count).for_each(|_| assert_eq!(index.has_work(), index.step()))
            }
            Call::Prepare => *step = index.prepare(),
            Call::Apply => step.take().into_iter().for_each(|step| index.apply(step)),
            Call::Restart => (*index, *step) = (decode(index, &encode(index)).unwrap(), None),
        }
    }

    fn check(&self, query: Query<'_>) {
        let index = &self.index;
        let allowed = |document| query.filter.is_none_or(|filter| filter.contains(document));
        let mut all = Vec::new();
        for (&document, vectors) in self.documents.iter().filter(|entry| allowed(*entry.0)) {
            let distances = vectors
                .iter()
                .map(|vector| index.space().distance(query.vector, vector));
            let distance = distances.reduce(f64::min).unwrap();
            assert_eq!(index.distance(document, query.vector), Some(distance));
            all.push(Neighbor { document, distance });
        }
        all.sort_by(|a, b| a.distance.total_cmp(&b.distance));
        let exact = Query {
            exact: true,
            ..query
        };
        assert_eq!(knn(index, exact, 3), all[..all.len().min(3)]);
        assert_eq!(knn(index, query, usize::MAX), all);
        let found = knn(index, query, 3);
        assert_eq!(
            all.iter().filter(|hit| found.contains(hit)).count(),
            all.len().min(3)
        );
        all.retain(|hit| hit.distance <= 1.0);
        assert_eq!(index.range(&exact, 1.0, &mut || false).unwrap(), all);
        let found = index.range(&query, 1.0, &mut || false).unwrap();
        assert!(all.iter().filter(|hit| found.contains(hit)).eq(&found));
    }
}

proptest! {
    #[test]
    fn any_calls_agree_with_a_model(
        metric in prop::sample::select(&Metric::ALL),
        is_flat in prop::bool::weighted(0.2),
        filter in prop::collection::btree_set(0..26_u32, 0..24),
        calls in calls(),
    ) {
        let mut model = Model::new(metric, is_flat);
        let vector = model.index.space().parse_blob(&[1, 1]).unwrap();
        let query = Query { ef_runtime: Some(1), ..Query::new(&vector) };
        for call in calls {
            model.call(call);
            model.check(query);
            model.check(Query { filter: Some(&filter), ..query });
            // Decoding checks the links and the ring.
            let bytes = encode(&model.index);
            prop_assert_eq!(encode(&decode(&model.index, &bytes).unwrap()), bytes);
            if !is_flat {
                assert_reachable(&model.index, &vector);
            }
        }
    }

    #[test]
    fn fuzz_a_damaged_index_is_refused_or_works(
        calls in calls(),
        damages in prop::collection::vec((any::<Position>(), prop_oneof![0..8_u8, any::<u8>()]), 100),
    ) {
        let mut model = Model::new(Metric::L2, false);
        calls.into_iter().for_each(|call| model.call(call));
        let intact = encode(&model.index);
        for (position, byte) in damages {
            let (mut bytes, position) = (intact.clone(), position.index(intact.len()));
            bytes[position] = byte;
            let Some(mut index) = decode(&model.index, &bytes) else { continue };
            let vector = index.space().parse_blob(&vec![0; index.space().blob_size()]).unwrap();
            let query = Query { ef_runtime: Some(1), ..Query::new(&vector) };
            for document in 0..8 {
                index.insert(document * 3, vec![vector.clone()]);
                settle(&mut index);
                prop_assert_eq!(knn(&index, query, 1).len(), 1);
            }
            prop_assert!(decode(&index, &encode(&index)).is_some());
        }
    }
}
