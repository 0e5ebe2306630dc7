//! The positions of nested operators, and stopping a query.

use super::store::{Store, split};
use crate::Command::Search;
use crate::{Error, Scope};

#[test]
fn an_alternative_that_does_not_match_gives_no_positions() {
    let store = Store::with(
        "SCHEMA t TEXT",
        &[
            "both t `new york hotel`",
            "short t `nyc hotel`",
            "half t `new hotel far from nyc`",
            "reversed t `york new hotel far from nyc`",
        ],
    );
    store.check(&[
        (
            "`((new york) | nyc) hotel` SLOP 0 SCORER DOCSCORE",
            "both short reversed",
        ),
        (
            "`(\"new york\" | nyc) hotel` SLOP 0 SCORER DOCSCORE",
            "both short",
        ),
        (
            "`from nyc ~(new paris)` SLOP 0 SCORER DOCSCORE",
            "half reversed",
        ),
    ]);
}

#[test]
fn counting_many_ranges_can_be_stopped() {
    let mut store = Store::with("SCHEMA n NUMERIC", &[]);
    (0..1000).for_each(|number| store.set(&format!("k{number} n {number}")));
    // The empty range leaves nothing to do but the counting.
    let line = format!("`{} @n:[-2 -1]`", "@n:[0 inf] ".repeat(100));
    let query = store.parse(Search, &split(&line)).unwrap();
    let scope = Scope {
        stop: &|| true,
        ..Scope::all(0)
    };
    assert_eq!(store.index.find(&query, &scope).err(), Some(Error::Timeout));
}

#[test]
fn the_occurrences_in_one_long_document_count_as_work() {
    let document = format!("long tag one t `{}`", "x ".repeat(10_000));
    let store = Store::with("SCHEMA t TEXT tag TAG", &[&document, "short t x"]);
    for line in ["x", "`@tag:{one} x`"] {
        let query = store.parse(Search, &split(line)).unwrap();
        let scope = Scope {
            stop: &|| true,
            ..Scope::all(0)
        };
        assert_eq!(store.index.find(&query, &scope).err(), Some(Error::Timeout));
    }
}
