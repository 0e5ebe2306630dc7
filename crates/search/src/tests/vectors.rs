//! KNN, vector ranges and `FT.HYBRID`.

use serde_json::json;

use super::store::{Store, slices, split};
use crate::Command::{Aggregate, Hybrid, Search};
use crate::{Query, Scope, Settings};

/// Ten copies of five items, as in redis-py's tests, whose assertions give the expected scores.
fn items(algorithm: &str) -> Store {
    let mut store = Store::with(
        &format!(
            "SCHEMA t TEXT color TAG n NUMERIC v VECTOR {algorithm} 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2"
        ),
        &[],
    );
    let kinds = [
        ("1,2,7,8", "red shoes"),
        ("1,4,7,8", "green shoes with red laces"),
        ("1,2,6,5", "red dress"),
        ("2,3,6,5", "orange dress"),
        ("5,6,7,8", "black shoes"),
    ];
    for (number, (vector, text)) in kinds.iter().cycle().take(50).enumerate() {
        store.set(&format!(
            "i{number} t `{text}` color {} n {number} v <{vector}>",
            text.split(' ').next().unwrap()
        ));
    }
    while store.index.maintain() {}
    store
}

#[test]
fn nearest_neighbors_and_ranges() {
    for algorithm in ["FLAT", "HNSW", "SVS-VAMANA"] {
        let store = items(algorithm);
        let keys = |line| store.keys(&format!("{line} PARAMS 4 q <1,2,7,6> k 3"));
        assert_eq!(keys("`*=>[KNN $k @v $q]`"), "i2 i7 i12");
        assert_eq!(
            keys("`(shoes @n:[0 9])=>[KNN 3 @v $q EF_RUNTIME 20 AS d]` SORTBY d LIMIT 1 9"),
            "i5 i1"
        );
        assert_eq!(keys("`*=>[KNN 3 @v $q]` SORTBY n DESC"), "i12 i7 i2");
        assert_eq!(
            keys("`@n:[0 4] @v:[VECTOR_RANGE 4 $q]=>{$YIELD_DISTANCE_AS: d}` SORTBY d DESC"),
            "i0 i3 i2"
        );
        let line = "`*=>[KNN 1 @v $q]=>{$yield_distance_as: d}` RETURN 2 d n PARAMS 2 q <1,2,7,6>";
        assert_eq!(
            store.ask(Search, line),
            json!([1, "i2", ["d", "2", "n", "2"]])
        );
    }
}

/// redisvl's `AggregateHybridQuery` has this form.
#[test]
fn optional_words_score_the_neighbors() {
    let line = "`(~@t:(orange | absent))=>[KNN 11 @v $q AS d]` ADDSCORES LOAD 1 n SORTBY 2 @__score DESC MAX 1 SCORER DISMAX PARAMS 2 q <1,2,6,5>";
    assert_eq!(
        items("FLAT").ask(Aggregate, line),
        json!([11, ["d", "2", "__score", "1", "n", "3"]])
    );
}

#[test]
fn bad_query_vectors_are_refused() {
    items("FLAT").check(&[
        ("`*=>[KNN 1 @v $q]` PARAMS 2 q <1>", "Error parsing vector similarity query: query vector blob size (4) does not match index's expected size (16)."),
        ("`*=>[KNN 1 @v $q]` PARAMS 2 q <1,NaN,1,1>", "Error parsing vector similarity query: element 1 of the vector is NaN or infinite"),
        ("`*=>[KNN 1 @v $q AS n]` PARAMS 2 q <1,1,1,1>", "Property `n` already exists in schema"),
    ]);
}

#[test]
fn hybrid_queries_fuse_both_rankings() {
    let store = items("FLAT");
    let results =
        |line| store.ask(Hybrid, &format!("SEARCH {line} PARAMS 2 q <1,2,7,6>"))[3].clone();
    let row = |key, score| json!(["__key", key, "__score", score]);
    assert_eq!(
        results("@color:{red} VSIM @v $q COMBINE RRF 4 WINDOW 3 CONSTANT 0.5 LIMIT 0 3"),
        json!([
            row("i2", "1.06666666667"),
            row("i0", "0.666666666667"),
            row("i7", "0.4")
        ])
    );
    assert_eq!(
        results("@color:{red} VSIM @v $q COMBINE LINEAR 4 ALPHA 0.5 BETA 0.5 LIMIT 0 1"),
        json!([row("i2", "0.166666666667")])
    );
    assert_eq!(
        results("shoes SCORER BM25 VSIM @v $q COMBINE LINEAR 4 ALPHA 1 BETA 0 LIMIT 0 1"),
        json!([row("i0", "0.657894719299")])
    );
    assert_eq!(
        results(
            "none YIELD_SCORE_AS a VSIM @v $q RANGE 2 RADIUS 4 FILTER `@n:[0 1]` YIELD_SCORE_AS b LOAD 1 @color"
        ),
        json!([["b", "0.2", "color", "red"]])
    );
    assert_eq!(
        results("none VSIM @v $q KNN 2 K 4 GROUPBY 1 @color REDUCE COUNT 0 AS c"),
        json!([["color", "red", "c", "4"]])
    );
}

#[test]
fn knn_needs_no_dialect_unless_the_query_names_the_first() {
    let store = Store::with(
        "SCHEMA g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &[],
    );
    let dialect = |line: &str| {
        let args = split(&format!("{line} PARAMS 2 q <1>"));
        let query = Query::parse(
            Search,
            &slices(&args),
            store.index.definition(),
            &Settings::default(),
        );
        query.ok().map(|it| it.dialect())
    };
    assert_eq!(dialect("`@g:{x} =>[KNN 2 @v $q]`"), Some(2));
    assert_eq!(dialect("`@g:{x} =>[KNN 2 @v $q]` DIALECT 1"), None);
    assert_eq!(dialect(r#"`"a=>[b"`"#), Some(1));
}

/// A follower leaves such a query to its leader, since it may have the documents in another order.
#[test]
fn neighbors_at_one_distance_count_as_cut_ties() {
    let store = Store::with(
        "SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &["a v <0>", "b v <1>", "c v <2>", "d v <2>", "e v <2>"],
    );
    let cuts = |count: usize| {
        let args = split(&format!("`*=>[KNN {count} @v $q]` PARAMS 2 q <0>"));
        let query = store.parse(Search, &args).unwrap();
        store
            .index
            .find(&query, &Scope::all(0))
            .unwrap()
            .may_cut_ties
    };
    assert_eq!([cuts(2), cuts(4)], [false, true]);
}
