//! A profile has the matches of each part of a query.

use std::cell::Cell;
use std::time::Duration;

use coterie_protocol::RespVersion;
use serde_json::{Value as Json, json};

use super::store::{Store, reply, split};
use crate::{Command, Profiling, Scope};

/// Returns the profile by a clock that advances a millisecond whenever it is read.
fn profile(line: &str, is_limited: bool) -> Json {
    let store = Store::with(
        "SCHEMA t TEXT n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        &[
            "a t hello n 1 v <1>",
            "b t help n 2 v <2>",
            "c t help n 3 v <3>",
            "d t other n 4",
        ],
    );
    let now = Cell::new(Duration::ZERO);
    let profiling = Profiling {
        is_limited,
        parsing: Duration::from_millis(2),
        clock: &|| now.replace(now.get() + Duration::from_millis(1)),
    };
    let query = store.parse(Command::Search, &split(line)).unwrap();
    let profile = store.index.profile(&query, &Scope::all(0), &profiling);
    reply(RespVersion::Resp3, |it| profile.unwrap().write(it))
}

#[test]
fn each_part_has_its_own_matches_and_time() {
    let profile = profile("`hel* -@n:[1 1]`", false);
    let word = |term, count| json!({"Type": "TEXT", "Term": term, "Time": 1.0, "Counter": count});
    let parts = json!([
        {"Type": "UNION", "Time": 1.0, "Counter": 3, "Child iterators": [word("hello", 1), word("help", 2)]},
        {"Type": "NOT", "Time": 1.0, "Counter": 3, "Child iterator": {"Type": "NUMERIC", "Time": 1.0, "Counter": 1}},
    ]);
    assert_eq!(
        profile["Iterators profile"],
        json!({"Type": "INTERSECT", "Time": 1.0, "Counter": 2, "Child iterators": parts})
    );
    assert_eq!(profile["Total profile time"], 3.0);
    assert_eq!(profile["Result processors profile"][0]["Counter"], 2);
}

#[test]
fn a_limited_profile_only_counts_the_words_of_a_union() {
    let tree = &profile("`hel*=>[KNN 2 @v $q]` PARAMS 2 q <0>", true)["Iterators profile"];
    assert_eq!(
        (&tree["Type"], &tree["Counter"]),
        (&json!("VECTOR"), &json!(2))
    );
    assert_eq!(
        tree["Child iterator"]["Child iterators"],
        "The number of iterators in the union is 2"
    );
}
