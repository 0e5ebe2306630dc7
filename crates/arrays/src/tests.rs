//! Compares arrays with a plain map, measures them, and feeds them damaged input. Replies are compared in the server's tests.

use std::borrow::Cow;
use std::collections::BTreeMap;

use coterie_protocol::text::glob::Case;
use coterie_types::codec::Reader;
use coterie_types::command::{Error, Handler, Write};
use coterie_types::native::RdbReader;
use coterie_types::testing::Database;
use coterie_types::{Change, DataType, Malformed, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use crate::array::Array;
use crate::commands::*;
use crate::edit::Edit;
use crate::regex::Regex;
use crate::{ArrayType, EVERYTHING, INDEX_MAX, rdb};

/// Each command with its least number of arguments behind the key.
const COMMANDS: [(Handler, usize); 18] = [
    (arcount, 0),
    (ardel, 1),
    (ardelrange, 2),
    (arget, 1),
    (argetrange, 2),
    (argrep, 4),
    (arinfo, 0),
    (arinsert, 1),
    (arlastitems, 1),
    (arlen, 0),
    (armget, 1),
    (armset, 2),
    (arnext, 0),
    (arop, 3),
    (arring, 2),
    (arscan, 2),
    (arseek, 1),
    (arset, 2),
];
const WORDS: &str = "0 0 1 1 2 3 7 -1 9223372036854775807 18446744073709551614 18446744073709551615 - + RE MATCH LIMIT SUM REV FULL";

fn set(array: &mut Array, index: u64, text: &[u8]) {
    let mut edit = Vec::new();
    Edit::new(&mut edit).set(index, text);
    array.apply(&edit).unwrap();
}

fn filled(indexes: impl Iterator<Item = u64>, text: &[u8]) -> Array {
    let mut array = Array::default();
    indexes.for_each(|index| set(&mut array, index, text));
    array
}

fn database() -> Database {
    coterie_types::register(&ArrayType);
    Database::default()
}

fn assert_consistent(value: &dyn Value) {
    let (array, encoded) = (value.downcast::<Array>().unwrap(), value.encoded());
    assert_eq!(array.count(), array.descending(EVERYTHING).count());
    assert!(encoded.len() <= value.encoded_bytes_max());
    assert!(ArrayType.decode(&encoded).unwrap().encoded() == encoded);
    ArrayType.describe(Change::Put(&encoded)).unwrap();
}

struct Fields<'a>(Reader<'a>);

impl RdbReader for Fields<'_> {
    fn number(&mut self) -> Result<u64, Malformed> {
        self.0
            .byte()
            .map(|it| i64::from(it.cast_signed()).cast_unsigned())
    }

    fn word(&mut self) -> Result<[u8; 8], Malformed> {
        self.0.array()
    }

    fn text(&mut self) -> Result<Cow<'_, [u8]>, Malformed> {
        self.0.bytes().map(Cow::Borrowed)
    }
}

fn damaged() -> impl Strategy<Value = Vec<u8>> {
    vec(
        prop_oneof![8 => 0..4_u8, 1 => 250_u8.., 1 => 220_u8..],
        0..30,
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn an_array_and_its_snapshots_behave_like_maps(
        steps in vec((0..400_u64, 0..90_u64, prop::option::weighted(0.7, select(&[0, 1, 1, 7, 7, 224, 3000, 9000][..]))), 1..30),
        stride in select(&[1, 1, 200, INDEX_MAX / 500][..]),
    ) {
        let (mut array, mut model, mut snapshots) = (Array::default(), BTreeMap::new(), Vec::new());
        for (step, (first, more, length)) in steps.into_iter().enumerate() {
            let span = first * stride..=(first + more) * stride;
            prop_assert_eq!(array.count_in(&span), model.range(span.clone()).count());
            prop_assert_eq!(array.get(*span.end()).map(|it| it.to_vec()), model.get(span.end()).cloned());
            if let Some(length) = length {
                for index in span.step_by(stride as usize * (1 + length / 1000)) {
                    let text = vec![step as u8 ^ index as u8; length];
                    set(&mut array, index, &text);
                    model.insert(index, text);
                }
            } else {
                array.delete(&span);
                model.retain(|index, _| !span.contains(index));
            }
            snapshots.extend(step.is_multiple_of(5).then(|| (array.clone(), model.clone())));
        }
        assert_consistent(&array);
        for (array, model) in snapshots.into_iter().chain([(array, model)]) {
            prop_assert_eq!(array.length(), model.last_key_value().map_or(0, |it| it.0 + 1));
            prop_assert!(array.ascending(EVERYTHING).map(|it| (it.0, it.1.to_vec())).eq(model));
        }
    }

    #[test]
    fn one_edit_has_the_result_and_memory_of_its_single_steps(
        steps in vec((0..400_u64, 0..150_u64, prop::option::weighted(0.7, select(&[0, 7, 224, 9000][..]))), 1..8),
    ) {
        let (mut whole, mut stepwise, mut bytes) = (Array::default(), Array::default(), Vec::new());
        let mut edit = Edit::new(&mut bytes);
        for (first, more, length) in steps {
            let span = first..=first + more;
            let Some(length) = length else {
                edit.delete(&span);
                stepwise.delete(&span);
                continue;
            };
            for index in span.step_by(1 + length / 1000) {
                let text = vec![(first ^ index) as u8; length];
                edit.set(index, &text);
                set(&mut stepwise, index, &text);
            }
        }
        whole.apply(&bytes).unwrap();
        prop_assert!(whole.slices().eq(stepwise.slices()));
        prop_assert_eq!(whole.allocated_bytes(), stepwise.allocated_bytes());
    }
}

proptest! {
    #[test]
    fn numbers_keep_their_spelling(text in "-?0{0,2}[0-9]{0,20}(\\.0{0,20}[0-9]{0,9})?|[-.01]{9,12}") {
        prop_assert_eq!(filled(0..1, text.as_bytes()).get(0).unwrap().to_vec(), text.as_bytes());
    }

    #[test]
    fn fuzz_encodings_and_edits(bytes in damaged()) {
        let mut array = filled(0..5, b"a");
        let applied = array.apply(&bytes);
        prop_assert_eq!(applied.is_ok(), array.commands_for(&bytes).is_some());
        assert_consistent(&array);
        let decoded = ArrayType.decode(&[&[1, 0, bytes.len() as u8], &bytes[..]].concat());
        prop_assert_eq!(applied.is_ok(), decoded.is_ok());
        let read = [ArrayType.decode(&bytes), (rdb::NATIVE.read)(&mut Fields(Reader(&bytes)))];
        read.iter().flatten().for_each(|it| assert_consistent(&**it));
    }

    #[test]
    fn fuzz_arguments(calls in vec((select(&COMMANDS[..]), vec(select(Vec::from_iter(WORDS.split(' '))), 6), 0..3_usize), 12)) {
        let mut database = database();
        for ((handler, least), words, more) in calls {
            let _ = database.run(handler, &[&["", "k"], &words[..least + more]].concat());
            prop_assert!(database.values.values().all(|it| it.downcast::<Array>().unwrap().count() > 0));
        }
    }

    /// Every pattern that the translation accepts must compile.
    #[test]
    fn fuzz_expressions(pattern in r"([-abix1,:^$.*+?|(){}\[\]\\]|\(\?|\{2\}|\\b){1,8}") {
        let outcome = Regex::new(pattern.as_bytes(), Case::Insensitive, 1).and_then(|mut it| it.is_match(b"ab\xff"));
        prop_assert!(!outcome.is_err_and(|it| it.to_string().contains("complex")));
    }
}

#[test]
fn huge_expressions_are_refused() {
    for pattern in [
        "((a{255}){255}){255}".into(),
        "(".repeat(1000) + &")".repeat(1000),
    ] {
        let error = Regex::new(pattern.as_bytes(), Case::Sensitive, 100).err();
        assert_eq!(
            error,
            Some(Error::line("ERR regular expression is too complex"))
        );
    }
}

/// The limits are the `MEMORY USAGE` of Redis 8.8 for each of as many elements.
#[test]
fn it_takes_no_more_memory_than_in_redis() {
    const COUNT: u64 = 8192;
    for (text, stride, limit) in [
        (&b"1234"[..], 1, 10.02),
        (b"abcdefg", 1, 10.02),
        (b"123456789012345678", 1, 10.02),
        (b"0.8444218515250481", 1, 22.08),
        (&[b'a'; 14], 1, 26.02),
        (&[b'a'; 100], 1, 122.02),
        (b"1234", 500, 15.81),
    ] {
        let array = filled((0..COUNT).map(|it| it * stride), text);
        let each = array.allocated_bytes() as f64 / COUNT as f64;
        assert!(each <= limit, "{each} for {}", text.escape_ascii());
    }
}

#[test]
fn deletions_free_memory() {
    let mut array = filled((0..3000).rev(), b"abcdefg");
    assert!(array.allocated_bytes() < 3000 * 11);
    (0..100).for_each(|it| array.delete(&(it * 30..=it * 30 + 28)));
    assert!(
        array.allocated_bytes() < 100 * 18,
        "{}",
        array.allocated_bytes()
    );
}

#[test]
fn an_edit_copies_neither_other_blocks_nor_a_large_neighbour() {
    let mut array = filled(0..1000, b"a");
    set(&mut array, 500, &[0; 20_000]);
    let snapshot = array.clone();
    array.delete(&(499..=499));
    [499, 501]
        .into_iter()
        .for_each(|it| set(&mut array, it, b"b"));
    for index in [0, 400, 500, 600, 999] {
        let [new, old] = [&array, &snapshot].map(|it| it.get(index).unwrap().encoded().as_ptr());
        assert_eq!(new, old);
    }
}

#[test]
fn a_full_ring_logs_only_the_new_element() {
    let mut database = database();
    database
        .run(arring, &[&["", "k", "100"][..], &["old"; 150]].concat())
        .unwrap();
    database.run(arring, &["", "k", "100", "new"]).unwrap();
    let edit = Change::Edit(b"\xfd\x32\x03new\xff\x33");
    assert_eq!(
        database.writes.iter().next().unwrap().1,
        Write::Change(ArrayType.tag(), edit)
    );
}
