//! Compares random queries after random writes with a scan of the documents.

use proptest::collection::vec;
use proptest::prelude::*;

use super::store::{Store, Stored, partition, split};
use crate::Command::Search;

/// The first two words have the same stem.
const WORDS: [&str; 5] = ["walk", "walking", "wall", "tall", "dog"];
const NOW: u64 = 100;

#[derive(Clone, Debug)]
struct Document {
    texts: [Vec<usize>; 2],
    tags: Vec<u8>,
    number: Option<i8>,
    expires_at: Option<u64>,
}

#[derive(Clone, Debug)]
enum Write {
    Put(u8, Document),
    Remove(u8),
    RemovePartition(u16),
}

#[derive(Clone, Debug)]
enum Condition {
    Word(usize, Option<usize>),
    Phrase(usize, Vec<usize>),
    Prefix(&'static str),
    Tag(u8),
    Range(i8, i8),
    Missing,
    And(Vec<Condition>),
    Or(Vec<Condition>),
    Not(Box<Condition>),
    Optional(Box<Condition>),
}

fn text(words: &[usize]) -> String {
    Vec::from_iter(words.iter().map(|&word| WORDS[word])).join(" ")
}

impl Condition {
    fn query(&self) -> String {
        let join = |parts: &[Condition], between| {
            format!(
                "({})",
                Vec::from_iter(parts.iter().map(Condition::query)).join(between)
            )
        };
        match self {
            Condition::Word(word, None) => WORDS[*word].into(),
            Condition::Word(word, Some(field)) => format!("@t{field}:{}", WORDS[*word]),
            Condition::Phrase(field, words) => format!("@t{field}:\"{}\"", text(words)),
            Condition::Prefix(prefix) => format!("{prefix}*"),
            Condition::Tag(tag) => format!("@tag:{{{tag}}}"),
            Condition::Range(low, high) => format!("@n:[{low} ({high}]"),
            Condition::Missing => "ismissing(@n)".into(),
            Condition::And(parts) => join(parts, " "),
            Condition::Or(parts) => join(parts, " | "),
            Condition::Not(part) => format!("-{}", part.query()),
            Condition::Optional(part) => format!("~{}", part.query()),
        }
    }

    fn holds(&self, document: &Document) -> bool {
        match self {
            Condition::Word(word, field) => (0..2)
                .filter(|at| field.is_none_or(|field| field == *at))
                .any(|at| {
                    // The second field has NOSTEM.
                    document.texts[at]
                        .iter()
                        .any(|found| found == word || (at == 0 && *found < 2 && *word < 2))
                }),
            Condition::Phrase(field, words) => document.texts[*field]
                .windows(words.len())
                .any(|window| window == words),
            Condition::Prefix(prefix) => document
                .texts
                .concat()
                .iter()
                .any(|&word| WORDS[word].starts_with(prefix)),
            Condition::Tag(tag) => document.tags.contains(tag),
            Condition::Range(low, high) => document
                .number
                .is_some_and(|number| (*low..*high).contains(&number)),
            Condition::Missing => document.number.is_none(),
            Condition::And(parts) => parts.iter().all(|part| part.holds(document)),
            Condition::Or(parts) => parts.iter().any(|part| part.holds(document)),
            Condition::Not(part) => !part.holds(document),
            Condition::Optional(_) => true,
        }
    }
}

fn condition() -> impl Strategy<Value = Condition> {
    let leaf = prop_oneof![
        (0..5usize, prop::option::of(0..2usize))
            .prop_map(|(word, field)| Condition::Word(word, field)),
        (0..2usize, vec(0..5usize, 1..4))
            .prop_map(|(field, words)| Condition::Phrase(field, words)),
        prop::sample::select(&["wal", "walk", "do"][..]).prop_map(Condition::Prefix),
        (0..4u8).prop_map(Condition::Tag),
        (-5..5i8, -5..5i8).prop_map(|(low, high)| Condition::Range(low, high)),
        Just(Condition::Missing),
    ];
    leaf.prop_recursive(4, 16, 3, |inner| {
        prop_oneof![
            3 => vec(inner.clone(), 2..4).prop_map(Condition::And),
            3 => vec(inner.clone(), 2..4).prop_map(Condition::Or),
            2 => inner.clone().prop_map(|part| Condition::Not(Box::new(part))),
            1 => inner.prop_map(|part| Condition::Optional(Box::new(part))),
        ]
    })
}

fn write() -> impl Strategy<Value = Write> {
    let words = || vec(0..5usize, 0..6);
    let document = (
        [words(), words()],
        vec(0..4u8, 0..3),
        prop::option::of(-5..5i8),
        prop::option::weighted(0.1, NOW - 1..NOW + 2),
    )
        .prop_map(|(texts, tags, number, expires_at)| Document {
            texts,
            tags,
            number,
            expires_at,
        });
    prop_oneof![
        40 => (0..40u8, document).prop_map(|(key, document)| Write::Put(key, document)),
        8 => (0..40u8).prop_map(Write::Remove),
        1 => (0..3u16).prop_map(Write::RemovePartition),
    ]
}

/// Applies the writes, and returns the documents that a query may see, in the order of writing.
fn apply(store: &mut Store, writes: Vec<Write>) -> Vec<(String, Document)> {
    let mut model: Vec<(String, Document)> = Vec::new();
    for (serial, write) in writes.into_iter().enumerate() {
        match write {
            Write::Put(key, document) => {
                let (key, [first, second]) = (
                    key.to_string(),
                    document.texts.clone().map(|words| text(&words)),
                );
                let tags = String::from_iter(document.tags.iter().map(|tag| format!("{tag},")));
                let number = document
                    .number
                    .map(|number| format!("n {number}"))
                    .unwrap_or_default();
                let fields = split(&format!(
                    "t0 `{first}` t1 `{second}` tag {tags}s{serial} {number}"
                ));
                store.put(key.as_bytes(), Stored::hash(&fields), document.expires_at);
                model.retain(|(other, _)| *other != key);
                model.push((key, document));
            }
            Write::Remove(key) => {
                store.index.remove(key.to_string().as_bytes());
                model.retain(|(other, _)| *other != key.to_string());
            }
            Write::RemovePartition(removed) => {
                store.index.remove_partitions(|it| it == removed);
                model.retain(|(key, _)| partition(key.as_bytes()) != removed);
            }
        }
    }
    model.retain(|(_, document)| document.expires_at.is_none_or(|time| time > NOW));
    model
}

/// The lists here have many blocks, and the candidates are more than one chunk.
#[test]
fn long_lists_are_combined_exactly() {
    let mut store = Store::with("SCHEMA t TEXT n NUMERIC", &[]);
    for number in 0..20_000 {
        store.set(&format!(
            "k{number} t `a{} b{} c{}` n {}",
            number % 2,
            number % 3,
            number % 1500,
            number % 100
        ));
    }
    let count = |holds: fn(&usize) -> bool| (0..20_000).filter(holds).count();
    for (query, expected) in [
        ("a0 b0", count(|number| number % 6 == 0)),
        ("\"b1 c7\"", count(|number| number % 1500 == 7)),
        ("@n:[0 49]", count(|number| number % 100 < 50)),
        (
            "a0 | @n:[0 9]",
            count(|number| number % 2 == 0 || number % 100 < 10),
        ),
        (
            "a0 (b0 | @n:[0 0])",
            count(|number| number % 6 == 0 || number % 100 == 0),
        ),
        ("a0 | b0 | b1", count(|number| number % 6 != 5)),
        (
            "-(a0 -b0) ~c1",
            count(|number| number % 2 == 1 || number % 3 == 0),
        ),
    ] {
        assert_eq!(
            store.ask(Search, &format!("`{query}` LIMIT 0 0"))[0],
            expected,
            "{query}"
        );
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn queries_find_what_a_scan_finds(writes in vec(write(), 0..150), conditions in vec(condition(), 8)) {
        let mut store = Store::with("SCHEMA t0 TEXT t1 TEXT NOSTEM tag TAG n NUMERIC INDEXMISSING", &[]);
        store.now = NOW;
        let model = apply(&mut store, writes);
        for condition in conditions {
            let query = condition.query();
            let mut expected = Vec::from_iter(model.iter().filter(|(_, document)| condition.holds(document)));
            let keys = |found: &[&(String, Document)]| Vec::from_iter(found.iter().map(|(key, _)| &key[..])).join(" ");
            prop_assert_eq!(store.keys(&format!("`{query}` SCORER DOCSCORE LIMIT 0 99")), keys(&expected), "{}", query);
            prop_assert_eq!(&store.ask(Search, &format!("`{query}` LIMIT 1 3"))[0], expected.len(), "{}", query);
            expected.sort_by_key(|(_, document)| std::cmp::Reverse(document.number));
            let page = Vec::from_iter(expected.into_iter().skip(2).take(4));
            prop_assert_eq!(store.keys(&format!("`{query}` SORTBY n DESC LIMIT 2 4")), keys(&page), "{}", query);
        }
    }
}
