//! Queries with more matches than one chunk.

use serde_json::json;

use super::store::{Store, split};
use crate::Command::{Aggregate, Search};
use crate::Scope;

const DOCUMENTS: usize = 30_000;

#[test]
fn many_matches_stream_through_ranking_and_groups() {
    let mut store = Store::with(
        "SCHEMA t TEXT n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &[],
    );
    for it in 0..DOCUMENTS {
        let words = format!("all a{} b{} c{} d{}", it % 2, it % 3, it % 5, it % 7);
        store.set(&format!("k{it} t `{words}` n {it} v <{it}>"));
    }
    equal_documents_tie_in_all_chunks(&store);
    // A list of the matches would take 720 kB.
    store.pool.set_limit(680_000);
    store.check(&[
        ("all LIMIT 0 2", "k0 k1"),
        ("`all -a0` SORTBY n DESC LIMIT 1 2", "k29997 k29995"),
        ("`@n:[7 inf]` SORTBY n LIMIT 0 2", "k7 k8"),
        (
            "`(a1 | b0)=>[KNN 2 @v $q]` PARAMS 2 q <20000>",
            "k19999 k20001",
        ),
    ]);
    let facet = "`a0 | a1 | @n:[5 900]` APPLY @n%2 AS odd GROUPBY 1 @odd REDUCE COUNT 0 AS count";
    assert_eq!(
        store.ask(Aggregate, facet),
        json!([
            2,
            ["odd", "0", "count", "15000"],
            ["odd", "1", "count", "15000"]
        ])
    );
    only_the_extremes_are_visited(&store);
    // Lists of all these ranges would take 3.6 MB.
    store.pool.set_limit(2_000_000);
    let ranges = Vec::from_iter((0..50).map(|it| format!("@n:[{it} {}]", it + 3000)));
    let line = format!("`{}` LIMIT 0 0", ranges.join(" | "));
    assert_eq!(store.ask(Search, &line), json!([3050]));
}

/// The sum of several scores depends on their order, which therefore must be the same in each chunk.
fn equal_documents_tie_in_all_chunks(store: &Store) {
    let expected = Vec::from_iter((0..DOCUMENTS).step_by(210).map(|it| format!("k{it}")));
    for query in [
        "a0 | b0 | c0 | d0",
        "all (a0 | (b0 c0 d0) | b0 | @n:[0 3000])",
    ] {
        let line = format!("`{query}` LIMIT 0 {}", expected.len());
        assert_eq!(store.keys(&line), expected.join(" "), "{query}");
    }
}

fn only_the_extremes_are_visited(store: &Store) {
    let query = store.parse(Search, &split("* SORTBY n DESC")).unwrap();
    // It is asked after a few thousand documents.
    let scope = Scope {
        stop: &|| true,
        ..Scope::all(0)
    };
    let matches = store.index.find(&query, &scope).unwrap();
    assert_eq!(
        (matches.total, &*matches.hits[9].key),
        (30_000, &b"k29990"[..])
    );
}

#[test]
fn the_extremes_of_a_number_keep_ties_and_missing_values_in_order() {
    let documents = [
        r#"none {}"#,
        r#"two {"n":[2,0,9]}"#,
        r#"first {"n":[1]}"#,
        r#"five {"n":[5]}"#,
        r#"second {"n":[1]}"#,
        r#"third {"n":[1]}"#,
    ];
    let store = Store::with("ON JSON SCHEMA $.n[*] AS n NUMERIC", &documents);
    store.check(&[
        ("* SORTBY n LIMIT 0 1", "first"),
        ("* SORTBY n DESC LIMIT 0 3", "five two first"),
        ("* SORTBY n DESC LIMIT 3 9", "second third none"),
    ]);
}

#[test]
fn a_facet_counts_as_the_rows_would() {
    let mut store = Store::with("SCHEMA n NUMERIC kind TAG SORTABLE", &[]);
    for (round, n) in (0..9000).chain((0..9000).step_by(7)).enumerate() {
        match round % 11 {
            0 => store.set(&format!("k{n} n {n}")),
            1 if round > 9000 => store.remove(format!("k{n}").as_bytes()),
            kind => store.set(&format!("k{n} n {n} kind Kind{}", kind + round / 8000)),
        }
    }
    for query in ["*", "`@n:[100 200]`", "-@kind:{kind3}", "@kind:{none}"] {
        let group = "GROUPBY 1 @kind REDUCE COUNT 0 AS a REDUCE COUNT 0 AS b SORTBY 1 @kind MAX 99";
        // The filter makes each match a row.
        let expected = store.ask(Aggregate, &format!("{query} FILTER 1 {group}"));
        assert!(expected.is_array(), "{expected}");
        assert_eq!(store.ask(Aggregate, &format!("{query} {group}")), expected);
    }
}

#[test]
fn the_first_chunk_tells_that_a_later_step_cuts() {
    let store = Store::with("SCHEMA n NUMERIC", &["a n 1", "b n 1", "c n 1", "d n 1"]);
    for (limit, cuts) in [(2, true), (4, false)] {
        let line = format!("* LOAD 1 @x SORTBY 2 @x DESC LIMIT 0 {limit}");
        let (query, mut told) = (store.parse(Aggregate, &split(&line)).unwrap(), Vec::new());
        let found = (store.index).find_in_chunks(&query, &Scope::all(0), 2, &mut |chunk| {
            told.push(chunk.may_cut_ties);
            Ok(())
        });
        assert_eq!((told, found.unwrap().may_cut_ties), (vec![cuts], cuts));
    }
}
