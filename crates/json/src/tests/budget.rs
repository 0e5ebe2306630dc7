//! Ordinary work fits into the budget of a command, and slow work is paid for.

use super::database::Database;
use crate::commands::Error;
use crate::{DOCUMENT_BYTES_MAX, Exhausted};

const EXHAUSTED: Option<Error> = Some(Error::Exhausted(Exhausted));

fn database(document: &str) -> Database {
    let mut database = Database::default();
    database.run(&["SET", "k", "$", document]).unwrap();
    database
}

fn array(element: &str, count: usize) -> String {
    format!("[{}]", vec![element; count].join(","))
}

#[test]
fn each_of_many_tiny_values_can_be_visited() {
    let mut database = database(&array("true", 100_000));
    let path = format!("[?{}@==true]", "@==1||".repeat(8));
    for command in ["GET", "TOGGLE"] {
        assert_eq!(database.run(&[command, "k", &path]).err(), None);
    }
}

#[test]
fn a_regular_expression_is_paid_once_for_all_keys() {
    let command = [&["MGET"][..], &["k"; 2000], &[r"$[?@=~'\\w+']"]].concat();
    assert_eq!(database(r#"["a"]"#).run(&command).err(), None);
}

#[test]
fn folding_the_case_of_wide_classes_is_paid_for() {
    let mut database = database(r#"["a"]"#);
    let mut error = |flags: &str, class: &str| {
        let path = format!("$[?@=~'{flags}{}']", class.repeat(40));
        database.run(&["GET", "k", &path]).err()
    };
    for class in [r"\\p{Any}", r"[\\s\\S]", "[[^a]b]", "[ -\u{10ffff}]"] {
        assert_eq!(error("(?i)", class), EXHAUSTED, "{class}");
        assert_eq!(error("", class), None, "{class}");
    }
    assert_eq!(error("(?i)", r"[^@][a-z\\d]\\S"), None);
}

#[test]
fn an_edit_that_rewrites_many_leaves_leaves_a_shared_thread() {
    let mut database = database(&array(&array("1", 100), 500));
    database.is_shared = true;
    assert_eq!(
        database.run(&["NUMINCRBY", "k", "$[:5][0]", "1"]).err(),
        None
    );
    assert_eq!(
        database.run(&["NUMINCRBY", "k", "$[*][0]", "1"]).err(),
        EXHAUSTED
    );
}

#[test]
fn editing_one_value_again_and_again_is_paid_by_its_depth() {
    let mut database = database(&format!("{}1{}", "[".repeat(100), "]".repeat(100)));
    let path = format!("${}{}", "[0]".repeat(99), array("0", 1000));
    assert_eq!(
        database.run(&["NUMINCRBY", "k", &path, "1"]).err(),
        EXHAUSTED
    );
}

#[test]
fn rounding_makes_no_document_too_large() {
    let zeros = array("0", DOCUMENT_BYTES_MAX / 3);
    let outcome = Database::default().run(&["SET", "k", "$", &zeros, "FPHA", "FP32"]);
    assert_eq!(outcome, Err(Error::TooLarge));
}
