//! Suggestions against replies that RediSearch 1.2.2 gave, and against a plain scan.

use coterie_types::command::Handler;
use coterie_types::testing::Database;
use coterie_types::{DataType, RdbField, RdbPlace};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::store::{decode, split};
use crate::suggestions::{SuggestionsType, commands};

fn database(additions: &[&str]) -> Database {
    coterie_types::register(&SuggestionsType);
    let mut database = Database::default();
    for line in additions {
        assert!(run(&mut database, &format!("ADD s {line}")).is_number());
    }
    database
}

fn run_words(database: &mut Database, words: &[Vec<u8>]) -> Json {
    let handler: Handler = match &words[0][..] {
        b"ADD" => commands::add,
        b"DEL" => commands::delete,
        b"LEN" => commands::count,
        _ => commands::get,
    };
    (database.run(handler, words)).map_or_else(|error| json!(error.to_string()), |it| decode(&it))
}

fn run(database: &mut Database, line: &str) -> Json {
    run_words(database, &split(line))
}

#[test]
fn scores_and_their_order_are_those_of_redis() {
    let database = &mut database(&[
        "`hello world` 1",
        "Hello 2",
        "hello 3",
        "hello 3 INCR",
        "`hélp me` 4",
        "`` 4",
    ]);
    assert_eq!(run(database, "LEN s"), 4);
    let cases: [(&str, &[(&str, f64)]); 5] = [
        (
            "hel",
            &[
                ("hello", 3.464_101_552_963_257),
                ("Hello", 1.154_700_517_654_419),
                ("hello world", 0.333_333_343_267_440_8),
            ],
        ),
        (
            "Hello",
            &[
                ("hello", 2_147_483_648.0),
                ("Hello", 2.0),
                ("hello world", 0.377_964_466_810_226_44),
            ],
        ),
        ("hél", &[("hélp me", 2.0)]),
        (
            "hllo FUZZY MAX 2",
            &[
                ("hello", 0.574_178_993_701_934_8),
                ("Hello", 0.191_392_987_966_537_48),
            ],
        ),
        ("ehllo FUZZY", &[]),
    ];
    for (prefix, expected) in cases {
        let reply = run(database, &format!("GET s {prefix} WITHSCORES"));
        let pairs = reply.as_array().unwrap().chunks(2);
        let found = pairs.map(|it| {
            (
                it[0].as_str().unwrap(),
                it[1].as_str().unwrap().parse().unwrap(),
            )
        });
        assert_eq!(Vec::<(&str, f64)>::from_iter(found), expected, "{prefix}");
    }
}

#[test]
fn a_new_score_keeps_the_payload_and_the_last_deletion_ends_the_key() {
    let database = &mut database(&[
        "one 1 PAYLOAD p",
        "one 1 INCR",
        "only 1 PAYLOAD q",
        "only 1",
    ]);
    assert_eq!(
        run(database, "GET s o WITHPAYLOADS"),
        json!(["one", "p", "only", "q"])
    );
    let deleted = ["ONE", "one", "one", "only"].map(|it| run(database, &format!("DEL s {it}")));
    assert_eq!(deleted, [0, 1, 0, 1]);
    assert!(database.values.is_empty());
    assert_eq!(run(database, "GET s o"), json!([]));
}

#[test]
fn bad_input_changes_nothing() {
    let database = &mut database(&["top inf"]);
    let long = format!("GET s {}", "x".repeat(1025));
    for (line, words) in [
        ("ADD s a much", "invalid score"),
        ("ADD s top -inf INCR", "invalid score"),
        ("ADD s a 1 PAYLOAD", "Expected an argument"),
        ("ADD string a 1", "WRONGTYPE"),
        ("GET s a MAX -1", "Bad arguments for MAX"),
        (&long, "exceeds maximum of 1024"),
    ] {
        assert!(
            run(database, line).as_str().unwrap().contains(words),
            "{line}"
        );
    }
    assert_eq!(run(database, "GET s t WITHSCORES"), json!(["top", "inf"]));
}

#[test]
fn redis_encoding_is_written_and_read() {
    use RdbField::{Double, Unsigned};
    let text = |it: &'static str| RdbField::Text(it.as_bytes().into());
    let recorded = [
        Unsigned(2),
        text("ab\0"),
        Double(1.5),
        text("xy\0"),
        text("é\0"),
        Double(0.1f32.into()),
        text("\0"),
    ];
    let value = &database(&["é 0.1", "ab 1.5 PAYLOAD xy"]).values[&b"s"[..]];
    assert_eq!(value.to_rdb(RdbPlace::default()), recorded);
    let with_counts = [
        &recorded[..4],
        &[Unsigned(0)],
        &recorded[4..],
        &[Unsigned(0)],
    ]
    .concat();
    for (version, fields) in [(1, &recorded[..]), (2, &with_counts)] {
        assert_eq!(
            SuggestionsType.read_rdb(version, fields).unwrap().encoded(),
            value.encoded()
        );
    }
    assert!((0..recorded.len()).all(|end| SuggestionsType.read_rdb(1, &recorded[..end]).is_err()));
    assert!(SuggestionsType.read_rdb(3, &recorded).is_err());
}

/// Returns whether some beginning of a text is at most one edit away from a prefix.
fn begins_near(text: &str, prefix: &str) -> bool {
    let pattern = crate::pattern::Pattern::Fuzzy {
        word: prefix.chars().collect(),
        distance: 1,
    };
    (0..=text.len()).any(|end| {
        text.get(..end)
            .is_some_and(|it| pattern.matches(it.as_bytes()))
    })
}

proptest! {
    #[test]
    fn fuzz_fuzzy_prefixes_find_what_a_scan_does(texts in btree_set("[abé编]{1,5}", 1..30), prefix in "[abé编]{0,4}") {
        let database = &mut database(&[]);
        database.skips_checks = true;
        texts.iter().for_each(|it| _ = run(database, &format!("ADD s {it} 1")));
        let found = run(database, &format!("GET s `{prefix}` FUZZY MAX 99"));
        let mut found: Vec<String> = serde_json::from_value(found)?;
        found.sort();
        prop_assert_eq!(found, Vec::from_iter(texts.into_iter().filter(|it| begins_near(it, &prefix))));
    }

    #[test]
    fn fuzz_suggestions_of_any_bytes(texts in vec(vec(prop::sample::select(&b"aA\x80\xc3\xa9\xff"[..]), 0..4), 1..12)) {
        let database = &mut database(&[]);
        for (text, name) in texts.into_iter().zip(["ADD", "ADD", "GET", "DEL"].into_iter().cycle()) {
            let last = match name { "ADD" => "1", "GET" => "FUZZY", _ => "" };
            let reply = run_words(database, &[split(name), split("s"), vec![text], split(last)].concat());
            prop_assert!(!reply.is_string(), "{}", reply);
        }
    }

    #[test]
    fn fuzz_encodings_of_suggestions(changes in vec(any::<(prop::sample::Index, u8)>(), 0..3)) {
        let mut bytes = database(&["ab 1 PAYLOAD x", "B 2"]).values[&b"s"[..]].encoded();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
        match SuggestionsType.decode(&bytes) {
            Ok(value) => prop_assert!(value.encoded().len() <= value.encoded_bytes_max()),
            Err(_) => prop_assert!(!changes.is_empty()),
        }
    }
}
