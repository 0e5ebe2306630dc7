//! Words find their synonyms, and those that sound alike.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::store::{Store, define, split};
use crate::{Command, Synonyms};

fn with_synonyms(groups: &[&str]) -> Store {
    let mut store = Store::with(
        "SCHEMA t TEXT u TEXT",
        &[
            "a t `a small boy`",
            "b t `the child runs`",
            "c u `a baby`",
            "d t `in New York`",
            "e t `York is new`",
            "f t `die Straße`",
            "g t boys",
        ],
    );
    let groups = Vec::from_iter(groups.iter().map(|it| BTreeSet::from_iter(split(it))));
    store.synonyms = Some(Synonyms::new(groups.iter()).into());
    store
}

#[test]
fn a_word_finds_the_others_in_its_groups_and_no_further() {
    with_synonyms(&["boy child", "child baby"]).check(&[
        ("child SORTBY t", "a b c"),
        ("baby SORTBY t", "b c"),
        ("Boy SORTBY t", "a g b"),
        ("@t:baby", "b"),
        ("`small child`", "a"),
        ("`small -child`", ""),
        ("$w PARAMS 2 w baby SORTBY t", "b c"),
        // As in Redis, a stem has no synonyms.
        ("boys SORTBY t", "a g"),
        ("`\"small child\"`", ""),
        ("baby VERBATIM", "c"),
        ("boy EXPANDER SYNONYM SORTBY t", "a b"),
        ("boy EXPANDER SBSTEM SORTBY t", "a g"),
    ]);
}

#[test]
fn synonyms_are_compared_like_words_and_may_be_phrases() {
    with_synonyms(&["nyc `new york` `` the", "STRASSE road"]).check(&[
        ("nyc", "d"),
        ("“NYC”", "d"),
        ("road", "f"),
    ]);
}

#[test]
fn a_snippet_marks_the_synonym() {
    let reply = with_synonyms(&["kid child"]).ask(Command::Search, "kid RETURN 1 t HIGHLIGHT");
    assert_eq!(reply[2][1], "the <b>child</b> runs");
}

#[test]
fn a_short_query_cannot_expand_without_limit() {
    let (long, query) = (format!("x {}", "y".repeat(100_000)), "`x x x`");
    let refusal = "The size of the query's synonyms exceeds maximum of 262144";
    with_synonyms(&[&long]).check(&[("x", ""), (query, refusal)]);
    with_synonyms(&["x y"; 2000]).check(&[("x", ""), (query, refusal)]);
}

fn names() -> Store {
    Store::with(
        "SCHEMA kind TAG name TEXT PHONETIC dm:en note TEXT",
        &[
            "a name John",
            "b name Jon",
            "c note John",
            "d name Françoise",
            "e name jo",
            "f name room1",
        ],
    )
}

#[test]
fn a_word_finds_those_that_sound_alike_in_phonetic_fields() {
    names().check(&[
        ("jon", "b a"),
        ("@note:jon", ""),
        ("fransoise", "d"),
        ("joe", ""),
        ("room2", ""),
        ("jon VERBATIM", "b"),
        ("`\"jon\"`", "b"),
        ("`(jon|x)=>{$phonetic: false}`", "b"),
        ("`jon=>{$phonetic: true}`", "b a"),
    ]);
    let plain = Store::with("SCHEMA name TEXT", &[]);
    plain.check(&[(
        "`jon=>{$phonetic: true}`",
        "field does not support phonetics",
    )]);
    let error = define("idx SCHEMA name TEXT PHONETIC soundex").unwrap_err();
    assert!(error.to_string().contains("dm:en"), "{error}");
}

/// A migration looks for this in the plan.
#[test]
fn the_plan_shows_the_code_only_for_phonetic_fields() {
    let plan = |query| {
        names()
            .parse(Command::Search, &split(query))
            .unwrap()
            .explain()
    };
    assert!(plan("@name:kash").contains("@name:<KX(expanded)"));
    assert!(!plan("@note:kash").contains('<'));
}

#[test]
fn the_codes_end_with_their_words() {
    let mut store = names();
    let listed = |it: &Store| it.index.dictionary.inflections(b"<SM0").count();
    store.set("z name `Smith Smyth`");
    assert_eq!(listed(&store), 2);
    store.remove(b"z");
    assert_eq!(listed(&store), 0);
}

proptest! {
    #[test]
    fn fuzz_phonetic_codes(words in prop::collection::vec("([cghjlstwz]|[a-zçñéß编]){0,9}", 200)) {
        for code in words.iter().filter_map(|it| crate::phonetic::code_of(it.as_bytes())) {
            prop_assert!(code.is_ascii() && (2..=5).contains(&code.len()));
        }
    }
}
