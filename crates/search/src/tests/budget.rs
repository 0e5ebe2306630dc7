//! The budget of work for one document, in indexing and in loading.

use coterie_protocol::RespVersion;

use super::store::{Store, reply, split};
use crate::{Command, Status};

const EXHAUSTED: &str = "too much work";

/// Returns `count` fields or properties that all read the same part.
fn aliases(part: &str, kind: &str, count: usize) -> String {
    String::from_iter((0..count).map(|it| format!("{part} AS f{it} {kind} ")))
}

fn deep() -> String {
    format!(r#"costly {{"a":{}{}}}"#, "[".repeat(40), "]".repeat(40))
}

fn long() -> String {
    format!(r#"costly {{"t":["{}"]}}"#, "x".repeat(50_000))
}

#[test]
fn a_document_over_the_budget_is_counted_and_named() {
    let union = format!("[{}0]", "0,".repeat(200));
    let either = |condition: &str, count| vec![condition; count].join("||");
    let nulls = format!(r#"costly {{"t":[[{}null]]}}"#, "null,".repeat(5000));
    let hash = format!("costly t {}", "x".repeat(50_000));
    let lowered = format!("{}@t{}", "lower(".repeat(100), ")".repeat(100));
    let cases = [
        (
            format!("ON JSON SCHEMA {}", aliases("$..*..*..x", "TAG", 100)),
            deep(),
        ),
        (format!("ON JSON SCHEMA $.t{union} TAG"), long()),
        (format!("ON JSON SCHEMA $.t{union} TAG"), nulls),
        (
            "ON JSON SCORE_FIELD $..*..*..*..*..x SCHEMA $.t TAG".into(),
            deep(),
        ),
        (
            format!(
                "ON JSON FILTER {} SCHEMA $..*..*..x AS f TAG",
                either("!exists(@f)", 100)
            ),
            deep(),
        ),
        (format!("SCHEMA {}", aliases("t", "TAG", 100)), hash.clone()),
        (
            format!("FILTER {} SCHEMA t TAG", either("@t", 100)),
            hash.clone(),
        ),
        (format!("FILTER {lowered} SCHEMA t TAG"), hash),
    ];
    for (definition, costly) in cases {
        let cheap = if definition.starts_with("ON JSON") {
            "cheap {}"
        } else {
            "cheap t x"
        };
        let store = Store::with(&definition, &[&costly, cheap]);
        assert_eq!(store.keys("*"), "cheap", "{definition:.60}");
        let info = reply(RespVersion::Resp3, |it| {
            store.index.write_info(&Status::default(), it)
        });
        let errors = &info["Index Errors"];
        assert_eq!(errors["indexing failures"], 1, "{definition:.60}");
        assert_eq!(errors["last indexing error key"], "costly");
        assert!(
            errors["last indexing error"]
                .to_string()
                .contains(EXHAUSTED)
        );
    }
}

#[test]
fn the_properties_of_a_row_share_the_budget() {
    for (document, properties) in [
        (deep(), format!("300 {}", aliases("$..*..*..x", "", 100))),
        (long(), format!("300 {}", aliases("$.t", "", 100))),
        (long(), format!("1 $.t[{}0] DIALECT 3", "0,".repeat(100))),
    ] {
        let store = Store::with("ON JSON SCHEMA $.n NUMERIC", &[&document]);
        for (command, option) in [(Command::Search, "RETURN"), (Command::Aggregate, "LOAD")] {
            let error = store
                .run(command, &split(&format!("* {option} {properties}")))
                .err();
            assert!(
                error.is_some_and(|it| it.to_string().contains(EXHAUSTED)),
                "{option} {properties:.40}"
            );
        }
    }
}

#[test]
fn large_documents_and_wide_schemas_fit() {
    let members = String::from_iter((0..1000).map(|it| format!(r#""m{it}":{it},"#)));
    let fields = String::from_iter((0..1000).map(|it| format!("$.m{it} NUMERIC ")));
    let (text, digits) = (r"a\u0001".repeat(100_000), "1,".repeat(100_000));
    let schema = format!(
        "ON JSON FILTER strlen(lower(@t)) SCHEMA {fields} $.t AS t TEXT $.t AS g TAG $.n[?(@>0)] NUMERIC {}",
        aliases("$..x", "TAG", 10)
    );
    let wide = format!(r#"wide {{{members}"t":"a"}}"#);
    let long = format!(r#"long {{"t":"{text}"}}"#);
    let many = format!(r#"many {{"t":"a","n":[{digits}1]}}"#);
    let store = Store::with(&schema, &[&wide, &long, &many]);
    assert_eq!(store.index.len(), 3);
    assert!(
        store
            .run(Command::Aggregate, &split("* LOAD 2 $ $.n[*] DIALECT 3"))
            .is_ok()
    );
}

fn occurrences(text: &str, sought: &str) -> serde_json::Value {
    let query = format!("* APPLY contains('{text}','{sought}') AS count");
    Store::with("SCHEMA t TAG", &["a t x"]).ask(Command::Aggregate, &query)[1][1].take()
}

#[test]
fn contains_counts_long_occurrences_that_overlap() {
    assert_eq!(
        occurrences(&"a".repeat(600_000), &"a".repeat(300_000)),
        "300001"
    );
}

proptest::proptest! {
    #[test]
    fn fuzz_contains(text in "[ab]{0,60}", sought in "[ab]{0,5}") {
        let count = (0..=text.len()).filter(|at| text[*at..].starts_with(&sought)).count();
        assert_eq!(occurrences(&text, &sought), count.to_string());
    }
}
