//! A query that skips documents returns the total and the first matches of one that ranks them all.

use coterie_base::test_hooks::unit_tests::quick_or_full;
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::saving::{load, save};
use super::store::{Store, split};
use crate::Command::Search;

const SCHEMA: &str = "SCHEMA title TEXT WEIGHT 5 body TEXT note TEXT WEIGHT 0.1";
const FIELDS: [&str; 3] = ["title", "body", "note"];
/// The first three have one stem.
const WORDS: [&str; 6] = ["run", "runs", "running", "dog", "dogs", "cat"];

const QUERIES: &[&str] = &[
    "cat",
    "run",
    "run VERBATIM",
    "runs|cat VERBATIM",
    "dog SCORER BM25STD.NORM",
    "ru*",
    "`(cat => {$weight: 0.01}) | dogs` VERBATIM",
    "`(cat => {$weight: 0}) | (run => {$weight: 0})` VERBATIM",
    "cat|cat",
];

/// A key, and unless it is removed, its words with their fields and the number of other words.
type Write = (u16, Option<(Vec<(usize, usize)>, usize)>);

fn writes(keys: u16) -> impl Strategy<Value = Vec<Write>> {
    let words = prop::collection::vec((0..WORDS.len(), 0..FIELDS.len()), 1..4);
    // Few lengths make many ties.
    let filler = prop_oneof![4 => 0..3_usize, 2 => 0..30_usize, 1 => 0..300_usize];
    let write = (0..keys, prop::option::weighted(0.9, (words, filler)));
    prop::collection::vec(write, 2 * usize::from(keys))
}

fn write(store: &mut Store, (key, content): &Write) {
    let Some((words, filler)) = content else {
        return store.remove(format!("k{key}").as_bytes());
    };
    let mut texts = FIELDS.map(|_| String::from("x"));
    texts[1] += &" x".repeat(*filler);
    for &(word, field) in words {
        texts[field] += &format!(" {}", WORDS[word]);
    }
    let [title, body, note] = texts;
    store.set(&format!(
        "k{key} title `{title}` body `{body}` note `{note}`"
    ));
}

fn first(store: &Store, query: &str, count: usize) -> Vec<Json> {
    let line = format!("{query} NOCONTENT WITHSCORES LIMIT 0 {count}");
    serde_json::from_value(store.run(Search, &split(&line)).unwrap()).unwrap()
}

fn check(store: &Store) {
    for query in QUERIES {
        let all = first(store, query, store.index.len());
        for count in [1, 3, 10] {
            let expected = &all[..=2 * count];
            assert_eq!(first(store, query, count), expected, "{count} of {query}");
        }
    }
}

fn check_with_dead_entries_and_without(writes: &[Write]) {
    let mut store = Store::with(SCHEMA, &[]);
    writes.iter().for_each(|it| write(&mut store, it));
    check(&store);
    while store.index.maintain() {}
    check(&store);
    let blocks = save(&mut store, 4096, &[]).unwrap();
    store.adopt(load(&store, &blocks).unwrap());
    check(&store);
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(quick_or_full(4, 64)) })]

    #[test]
    fn the_best_are_the_first_of_all(writes in writes(1000)) {
        check_with_dead_entries_and_without(&writes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 0, ..ProptestConfig::with_cases(quick_or_full(1, 4)) })]

    #[test]
    fn the_best_of_several_chunks_are_the_first_of_all(writes in writes(10_000)) {
        check_with_dead_entries_and_without(&writes);
    }
}

#[test]
fn skipped_documents_take_no_memory() {
    let mut store = Store::with("SCHEMA t TEXT u TEXT", &[]);
    for it in 0..10_000 {
        let filler = " x".repeat(if it == 7777 { 0 } else { 5 });
        store.set(&format!("k{it} t `word{filler}`"));
    }
    store.pool.set_limit(1);
    let ask = |query| store.run(Search, &split(&format!("{query} NOCONTENT LIMIT 0 2")));
    assert_eq!(ask("word"), Ok(json!([10_000, "k7777", "k0"])));
    // Only its entries tell how many documents have a word in one field.
    ask("@t:word").unwrap_err();
}

#[test]
fn ties_go_to_the_earliest_document() {
    let fill = |options| {
        let mut store = Store::with(options, &[]);
        for it in 0..200 {
            let filler = " x".repeat(if it % 100 < 90 { 5 } else { 0 });
            store.set(&format!("k{it} t `{}{filler}`", ["one", "two"][it / 100]));
        }
        store
    };
    for query in ["one|two", "two|one"] {
        let saturated = format!("`({query}) => {{$weight: 1000}}` SCORER BM25STD.TANH LIMIT 0 2");
        let best = format!("{query} LIMIT 0 2");
        fill("SCHEMA t TEXT").check(&[(&best, "k90 k91"), (&saturated, "k0 k1")]);
        fill("SCORE 0 SCHEMA t TEXT").check(&[(&best, "k0 k1")]);
    }
}
