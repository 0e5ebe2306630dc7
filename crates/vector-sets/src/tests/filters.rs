//! Filters where they differ from Redis, which the recorded replies cover otherwise.

use proptest::prelude::*;

use crate::filter::Filter;

const ATTRIBUTES: &[u8] = br#"{"t":true,"s":"caf\u00e9","l":[1,"a",[null]],"n":0.01}"#;

#[test]
fn expressions_that_redis_refuses_or_misreads_have_their_plain_meaning() {
    let nested = "!(".repeat(100_000) + "1" + &")".repeat(100_000);
    for text in [
        ".t == true",
        ".t != false",
        "null==null",
        ".n == 1e-2",
        "not not 1",
        ".s == 'café'",
        &nested,
    ] {
        assert!(
            Filter::parse(text.as_bytes()).unwrap().matches(ATTRIBUTES),
            "{text:.40}"
        );
    }
}

#[test]
fn misplaced_operators_are_refused() {
    for (text, near) in [
        ("1 not in [2]", "not in [2]"),
        ("1 2 +", "2 +"),
        ("+ 1 2", "+ 1 2"),
        ("1 ()", "()"),
    ] {
        assert_eq!(Filter::parse(text.as_bytes()).err(), Some(near.as_bytes()));
    }
}

proptest! {
    #[test]
    fn fuzz_an_expression_and_its_negation_never_both_match(
        text in r#"[(!]?(\.[tsln]|-?[01]e?|'\\?a?'|\[1?,?\]|.)\)?(( in |==|\*\*|[-+%<]|&&)\(?(\.[tsln]|1)\)?){0,2}"#,
        length in 0..2 * ATTRIBUTES.len(),
    ) {
        let (negated, json) = (format!("!({text})"), &ATTRIBUTES[..length.min(ATTRIBUTES.len())]);
        if let Ok(filter) = Filter::parse(text.as_bytes()) {
            assert!(!(filter.matches(json) && Filter::parse(negated.as_bytes()).unwrap().matches(json)));
        }
    }
}
