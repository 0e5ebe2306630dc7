//! The rarer options of queries: explanations, other scorers and formats, and cursors of hybrid queries.

use coterie_protocol::RespVersion::{Resp2, Resp3};
use serde_json::json;

use super::store::{Store, define, reply, split};
use crate::Command::{Aggregate, Hybrid, Search};

fn shoes() -> Store {
    Store::with(
        "PAYLOAD_FIELD p SCHEMA t TEXT g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &[
            "a t `red red shoes` g new v <3> p ab",
            "b t `blue shoe` v <1> p aa",
            "c t hat v <0> p a",
        ],
    )
}

#[test]
fn an_explanation_has_the_parts_that_match() {
    let store = shoes();
    let found = store.ask(
        Search,
        "`(red|blue) shoe=>{$weight:3} @g:{new}` SCORER DISMAX WITHSCORES EXPLAINSCORE NOCONTENT",
    );
    let parts = [
        "red: 2.00, with IDF times weight 1.00",
        "shoes: 3.00, with IDF times weight 3.00",
        "Condition: 0.00",
    ];
    let summary = "Final score 5.00, with document score 1.00 and weighted length 3";
    assert_eq!(
        found,
        json!([1, "a", ["5", [summary, [["Intersection: 5.00", parts]]]]])
    );
    store.check(&[("red EXPLAINSCORE", "EXPLAINSCORE needs WITHSCORES")]);
    let deepest = format!(
        "`{}red{}` WITHSCORES EXPLAINSCORE",
        "red | red (".repeat(127),
        ")".repeat(127)
    );
    assert_eq!(store.ask(Search, &deepest)[1], "a");
}

#[test]
fn matched_terms_are_in_the_order_of_the_query() {
    let store = shoes();
    let terms = |query, limit| {
        store.ask(
            Aggregate,
            &format!("`{query}` APPLY matched_terms({limit}) AS m"),
        )
    };
    assert_eq!(
        terms("sho* ~red -hat", ""),
        json!([2, ["m", ["shoes", "red"]], ["m", ["shoe"]]])
    );
    assert_eq!(
        terms("(red hat) | @g:{new} | shoes red", "2"),
        json!([1, ["m", ["new", "shoes"]]])
    );
    assert_eq!(terms("-shoe", ""), json!([1, ["m", null]]));
    assert_eq!(
        store.ask(Aggregate, "* GROUPBY 1 @g APPLY matched_terms() AS m"),
        "matched_terms must come before GROUPBY"
    );
    assert!(define("i FILTER matched_terms() SCHEMA t TEXT").is_err());
}

#[test]
fn hamming_compares_payloads_of_the_same_length() {
    let store = shoes();
    let found = store.ask(Search, "* SCORER HAMMING PAYLOAD ae WITHSCORES NOCONTENT");
    assert_eq!(found, json!([3, "b", "0.5", "a", "0.25", "c", "0"]));
    store.check(&[("* SCORER HAMMING PAYLOAD a LIMIT 0 1", "c")]);
}

#[test]
fn the_tanh_factor_divides_the_score() {
    let score = |options| {
        let found = shoes().ask(Search, &format!("red WITHSCORES {options}"));
        found[2].as_str().unwrap().parse::<f64>().unwrap()
    };
    let smoothed = score("BM25STD_TANH_FACTOR 12 SCORER BM25STD.TANH");
    assert!((smoothed - (score("") / 12.0).tanh()).abs() < 1e-12);
}

#[test]
fn a_quote_within_a_word_opens_no_phrase() {
    shoes().check(&[
        ("red'shoes", "a"),
        ("`red 'red shoes'`", "a"),
        ("`red'red red'shoes`", "Syntax error at offset 3 near '"),
    ]);
}

#[test]
fn the_expanded_format_has_json_as_resp3() {
    let store = Store::with(
        "ON JSON SCHEMA $.n AS n NUMERIC",
        &[r#"1 {"n":3,"s":["[1]",0.5,null]}"#],
    );
    let fields = |command, line| {
        let results = store.results(command, &split(line)).unwrap();
        reply(Resp3, |it| results.write(it))["results"][0]["extra_attributes"].take()
    };
    assert_eq!(
        fields(Search, "* FORMAT EXPAND"),
        json!({"$": [{"n": 3, "s": ["[1]", 0.5, null]}]})
    );
    assert_eq!(
        fields(
            Aggregate,
            "* LOAD 2 n __key APPLY @n/2 AS half FORMAT EXPAND"
        ),
        json!({"n": [3], "__key": "1", "half": 1.5})
    );
    let query = store.parse(Search, &split("* FORMAT EXPAND")).unwrap();
    assert!(query.check_protocol(Resp2).is_err());
    assert!(shoes().keys("* FORMAT EXPAND").contains("JSON"));
}

#[test]
fn a_hybrid_query_has_a_cursor_for_each_search() {
    let (store, line) = (
        shoes(),
        "SEARCH red SCORER DISMAX VSIM @v $v KNN 2 K 2 PARAMS 2 v <0> WITHCURSOR",
    );
    let mut by_text = store.results(Hybrid, &split(line)).unwrap();
    let by_vector = by_text.split_hybrid().unwrap().unwrap();
    let row = |key, score| ["__key", key, "__score", score];
    assert_eq!(
        reply(Resp2, |it| by_text.write(it)),
        json!([1, row("a", "2")])
    );
    assert_eq!(
        reply(Resp2, |it| by_vector.write(it)),
        json!([2, row("c", "1"), row("b", "0.5")])
    );
    assert!(
        store
            .parse(Hybrid, &split(&format!("{line} LIMIT 0 1")))
            .is_err()
    );
}

#[test]
fn the_warnings_of_a_hybrid_query_name_its_searches() {
    let line = split("SEARCH red VSIM @v $v PARAMS 2 v <0>");
    let mut results = shoes().results(Hybrid, &line).unwrap();
    results.warn("Late");
    let warnings = &reply(Resp3, |it| results.write(it))["warnings"];
    assert_eq!(*warnings, json!(["Late (SEARCH)", "Late (VSIM)"]));
}
