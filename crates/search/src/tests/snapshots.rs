//! Clones of an index, which keep their answers while the original changes.

use serde_json::Value as Json;

use super::store::{Store, Stored, split};
use crate::Command::{Aggregate, Search};

/// Every table has several pages or shards at this size.
const DOCUMENTS: usize = 4500;

/// Writes a version of a document, all of whose values differ from those of the others.
fn write(store: &mut Store, key: usize, version: usize) {
    let mixed = (key * 7919 + version * 104_729) % 100_003;
    let mut line = format!(
        "t `common walking{} item{mixed}s` g {} n {mixed}",
        mixed % 7,
        mixed % 5
    );
    if key.is_multiple_of(10) {
        line += &format!(" v <{},{}>", mixed % 317, mixed / 317);
    }
    let expires_at = mixed.is_multiple_of(11).then_some(50);
    store.put(
        format!("k{key}").as_bytes(),
        Stored::hash(&split(&line)),
        expires_at,
    );
}

fn filled() -> Store {
    let vector = "v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4";
    let mut store = Store::with(
        &format!("SCHEMA t TEXT g TAG SORTABLE n NUMERIC {vector}"),
        &[],
    );
    (0..DOCUMENTS).for_each(|key| write(&mut store, key, 0));
    while store.index.maintain() {}
    store.now = 50;
    store
}

/// Replaces, removes and adds documents, so that lists and the graph are swept.
fn churn(store: &mut Store) {
    for key in 0..DOCUMENTS + 500 {
        match key % 3 {
            0 => store.remove(format!("k{key}").as_bytes()),
            _ => write(store, key, 1),
        }
    }
    while store.index.maintain() {}
}

fn answers(store: &Store) -> Vec<Json> {
    let searches = [
        "`common walking3` WITHSCORES",
        "`item7919 | item12*` WITHSCORES",
        "`@n:[100 9000] -@g:{1}` SORTBY g",
        "* SORTBY n DESC",
        "* INKEYS 3 k3 k4 k4600",
        "`*=>[KNN 5 @v $q]` PARAMS 2 q <9,9>",
    ];
    let facet = store.run(Aggregate, &split("* GROUPBY 1 @g REDUCE SUM 1 @n"));
    let found = searches.map(|line| store.run(Search, &split(&format!("{line} NOCONTENT"))));
    found
        .into_iter()
        .chain([facet])
        .map(Result::unwrap)
        .collect()
}

#[test]
fn a_clone_and_its_original_do_not_affect_each_other() {
    let (mut store, mut control) = (filled(), filled());
    let (before, snapshot) = (answers(&store), store.index.clone());
    churn(&mut store);
    churn(&mut control);
    assert_eq!(answers(&store), answers(&control));
    assert!((answers(&store).iter().zip(&before)).all(|(now, then)| now != then));
    assert!(snapshot.unshared_memory(&store.index) > snapshot.memory() * 9 / 10);
    store.index = snapshot;
    assert_eq!(answers(&store), before);
}

#[test]
fn a_write_unshares_little() {
    let mut store = filled();
    let snapshot = store.index.clone();
    write(&mut store, 1000, 1);
    assert!(snapshot.unshared_memory(&store.index) < snapshot.memory() / 8);
}

#[test]
fn long_lists_stay_shared() {
    let mut store = Store::with("SCHEMA g TAG", &[]);
    let tags = Vec::from_iter((0..30).map(|it| it.to_string())).join(",");
    (0..10_000).for_each(|key| store.set(&format!("k{key} g {tags}")));
    let snapshot = store.index.clone();
    store.set("k0 g 0");
    assert!(snapshot.unshared_memory(&store.index) < snapshot.memory() / 8);
}
