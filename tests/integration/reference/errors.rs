//! `errors.md` lists exactly the error codes of the source.

use std::collections::BTreeSet;

use coterie_harness::pages::text;
use coterie_harness::repository;

use super::{path, source};

/// What precedes a string literal that may be a whole error reply.
const CONTEXTS: &[&str] = &[
    "line(",
    "quoting(",
    "error(",
    "error_display(",
    "Line(",
    "Bytes(",
    "&str =",
    "&[u8] = b",
];
/// Words in capitals that begin other messages in those places.
const NOT_CODES: &[&str] = &[
    "ACL", "BLESS", "CLIENT", "CONFIG", "DUMP", "EOF", "EPSILON", "HOTKEYS", "PRI", "RDB", "TLS",
    "WAL",
];

fn is_code(word: &&str) -> bool {
    word.len() > 2
        && word.bytes().all(|byte| byte.is_ascii_uppercase())
        && !NOT_CODES.contains(word)
}

/// Returns the error code that a string literal begins with, if any.
fn code_of<'s>(before: &str, literal: &'s str) -> Option<&'s str> {
    let before = before
        .trim_end()
        .trim_end_matches("format!(")
        .trim_end_matches("format_args!(")
        .trim_end();
    let is_error = CONTEXTS.iter().any(|context| before.ends_with(context));
    let line = literal.strip_prefix('-').or(is_error.then_some(literal))?;
    Some(line.split_once(' ')?.0).filter(is_code)
}

#[test]
fn the_page_has_every_code() {
    let code = ["src", "crates", "protocol/src"]
        .map(|it| source(&repository().join(it)))
        .concat();
    let pieces: Vec<_> = code.split('"').collect();
    let sent: BTreeSet<_> = pieces
        .windows(2)
        .filter_map(|it| code_of(it[0], it[1]))
        .collect();
    let page = text(&path("errors.md"));
    let first_cells = page
        .lines()
        .filter_map(|line| Some(line.strip_prefix("| `")?.split_once("` |")?.0));
    let listed: BTreeSet<_> = first_cells.filter(is_code).collect();
    let (missing, extra) = (&sent - &listed, &listed - &sent);
    assert!(
        missing.is_empty(),
        "add {missing:?} to errors.md, or to NOT_CODES"
    );
    assert!(
        extra.is_empty(),
        "{extra:?} of errors.md follow none of the CONTEXTS in the source"
    );
}
