//! `HIGHLIGHT` and `SUMMARIZE`.

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::store::{Store, Stored, split};
use crate::Command::Search;

fn pages() -> Store {
    Store::with(
        "SCHEMA title TEXT text AS body TEXT tag TAG n NUMERIC",
        &[
            "a title Refunds text `A “refund” takes five days, refunding a gift ten.` tag days n 2 note refund",
            "b title Gifts text `No refund` n 1",
        ],
    )
}

/// Returns the content of the first hit.
#[track_caller]
fn first(store: &Store, line: &str) -> Json {
    let reply = store.ask(Search, line);
    reply.get(2).unwrap_or(&reply).clone()
}

#[test]
fn the_words_that_matched_are_marked_in_text_fields() {
    assert_eq!(
        first(&pages(), "`refund @tag:{days} -gold` HIGHLIGHT"),
        json!([
            "title",
            "<b>Refunds</b>",
            "text",
            "A “<b>refund</b>” takes five days, <b>refunding</b> a gift ten.",
            "tag",
            "days",
            "n",
            "2",
            "note",
            "refund"
        ])
    );
    assert_eq!(
        first(
            &pages(),
            "`gif* | %dais%` SORTBY title RETURN 4 title body AS b HIGHLIGHT FIELDS 1 title TAGS [ ]"
        ),
        json!(["title", "[Gifts]", "b", "No refund"])
    );
    assert_eq!(
        first(&pages(), "“ref* RETURN 1 text HIGHLIGHT TAGS [ ]")[1],
        "A [“refund”] takes five days, refunding a gift ten."
    );
}

#[test]
fn a_summary_has_the_best_fragments_in_their_order() {
    let store = Store::with(
        "SCHEMA t TEXT u TEXT",
        &["a t `1 cat 2 3 4 5 6 cat\n\n dog 7 8 9 10 11 12 dog dog 13.` u ` p q r s t u`"],
    );
    for (options, expected) in [
        ("LEN 4", "1 cat 2... 6 cat dog 7... 12 dog dog 13.... "),
        ("LEN 4 FRAGS 2 SEPARATOR |", "6 cat dog 7|12 dog dog 13.|"),
        ("FRAGS 1 LEN 2 HIGHLIGHT", "<b>cat</b> <b>dog</b>... "),
    ] {
        assert_eq!(
            first(&store, &format!("cat|dog SUMMARIZE {options}"))[1],
            expected
        );
    }
    assert_eq!(first(&store, "cat SUMMARIZE LEN 3")[3], "p q r");
    assert_eq!(
        first(&store, "cat SUMMARIZE FIELDS 1 t LEN 3")[3],
        " p q r s t u"
    );
}

#[test]
fn each_clause_applies_to_its_own_fields() {
    let store = Store::with("SCHEMA t TEXT u TEXT", &["a t `1 cat 2` u `3 cat 4`"]);
    for (clauses, t, u) in [
        (
            "HIGHLIGHT FIELDS 1 t TAGS [ ] HIGHLIGHT FIELDS 1 u",
            "1 [cat] 2",
            "3 <b>cat</b> 4",
        ),
        (
            "HIGHLIGHT FIELDS 1 t TAGS [ ] HIGHLIGHT TAGS ( )",
            "1 [cat] 2",
            "3 (cat) 4",
        ),
        (
            "HIGHLIGHT FIELDS 2 t u TAGS [ ] HIGHLIGHT FIELDS 1 t TAGS ( )",
            "1 (cat) 2",
            "3 [cat] 4",
        ),
        (
            "SUMMARIZE FIELDS 1 t LEN 1 SUMMARIZE FIELDS 1 u SEPARATOR | HIGHLIGHT FIELDS 1 u TAGS [ ]",
            "cat... ",
            "3 [cat] 4|",
        ),
    ] {
        for returned in ["", "RETURN 2 t u "] {
            let line = format!("cat {returned}{clauses}");
            assert_eq!(first(&store, &line), json!(["t", t, "u", u]), "{line}");
        }
    }
}

#[test]
fn a_document_is_split_in_its_own_language() {
    let store = Store::with(
        "LANGUAGE_FIELD l SCHEMA t TEXT",
        &["a t 这是内存 l chinese"],
    );
    assert_eq!(
        first(&store, "内存 LANGUAGE chinese HIGHLIGHT TAGS [ ]")[1],
        "这是[内][存]"
    );
}

#[test]
fn json_has_snippets_of_returned_strings() {
    let store = Store::with("ON JSON SCHEMA $.t AS t TEXT", &[r#"a {"t": "a \"cat\""}"#]);
    assert_eq!(
        first(&store, "cat RETURN 2 t $.t HIGHLIGHT"),
        json!(["t", "a \"<b>cat</b>\"", "$.t", "a \"<b>cat</b>\""])
    );
    for line in ["cat HIGHLIGHT", "cat RETURN 1 t SUMMARIZE DIALECT 3"] {
        assert!(first(&store, line).as_str().unwrap().contains("use RETURN"));
    }
}

#[test]
fn wrong_fields_and_indexes_are_refused() {
    assert_eq!(
        first(&pages(), "* HIGHLIGHT FIELDS 1 note"),
        "Property `note` is not in schema"
    );
    assert_eq!(
        first(&Store::with("NOHL SCHEMA t TEXT", &[]), "* SUMMARIZE"),
        "Cannot use HIGHLIGHT or SUMMARIZE because the index has NOHL"
    );
}

proptest! {
    #[test]
    fn fuzz_marks_are_all_that_a_text_gains(
        text in r"(cat|cats|é|“|—|内|👍|\\| |,|\n){0,12}",
        language in prop::sample::select(&["english", "chinese"][..]),
        length in 1..5usize,
    ) {
        let mut store = Store::with(&format!("LANGUAGE {language} SCHEMA t TEXT"), &[]);
        store.put(b"a", Stored::hash(&["t", &text]), None);
        let snippet = |options: &str| {
            let reply = store.run(Search, &split(&format!("`~cat ~“ca* ~内 ~—` {options}"))).unwrap();
            reply[2][1].as_str().unwrap().to_owned()
        };
        prop_assert_eq!(snippet("HIGHLIGHT TAGS ( )").replace(['(', ')'], ""), &*text);
        let one_line = Vec::from_iter(text.split_ascii_whitespace()).join(" ");
        for fragment in snippet(&format!("SUMMARIZE LEN {length} SEPARATOR |")).split('|') {
            prop_assert!(one_line.contains(fragment.trim()), "{fragment}");
        }
    }
}
