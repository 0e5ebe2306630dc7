//! Limits, memory, and the cases in which Redis' module is no reference.

use coterie_types::command::Write;
use coterie_types::testing::Database;
use coterie_types::{Change, Value};

use super::{fill, run, series};
use crate::changes_labels;

fn with_rule(aggregator: &str) -> Database {
    let mut database = Database::default();
    run(
        &mut database,
        &format!("TS.CREATE s | TS.CREATE d | TS.CREATERULE s d AGGREGATION {aggregator} 10"),
    );
    database
}

#[test]
fn retention_frees_chunks() {
    let database = &mut Database::default();
    run(database, "TS.CREATE s RETENTION 100 CHUNK_SIZE 128");
    fill(database, "s", 0..5000);
    assert!(series(database, "s").sealed.count() < 130);
    assert_eq!(
        run(database, "TS.RANGE s - + AGGREGATION count 5000"),
        "0 101"
    );
}

#[test]
fn chunks_fill_their_size_class() {
    let database = &mut Database::default();
    run(database, "TS.CREATE s");
    fill(database, "s", 0..10_000);
    let series = series(database, "s");
    assert!(series.allocated_bytes() < series.encoded_bytes_max() * 103 / 100);
}

#[test]
fn a_backfill_leaves_chunks_half_full() {
    let database = &mut Database::default();
    run(database, "TS.CREATE s CHUNK_SIZE 128");
    fill(database, "s", (0..1000).rev());
    let sealed = &series(database, "s").sealed;
    assert!(sealed.length() / sealed.len() >= 60);
}

#[test]
fn endless_empty_buckets_are_refused_at_once() {
    let database = &mut Database::default();
    run(database, "TS.ADD s 0 1 | TS.ADD s 9223372036854775807 1");
    assert!(
        run(database, "TS.RANGE s - + AGGREGATION sum 1 EMPTY").contains("too many empty buckets")
    );
    assert!(database.work.get() < 10_000);
    assert_eq!(
        run(database, "TS.RANGE s - + COUNT 3 AGGREGATION sum 1 EMPTY"),
        "0 1 1 0 2 0"
    );
}

#[test]
fn a_copy_never_writes_the_destination() {
    let database = &mut with_rule("sum");
    run(database, "TS.ADD s 1 1");
    for key in ["one", "other"] {
        database
            .values
            .insert(key.into(), series(database, "s").snapshot());
    }
    assert_eq!(
        run(
            database,
            "TS.ADD one 11 1 | RENAME other s | TS.ADD s 11 1 | TS.RANGE d - + LATEST"
        ),
        ""
    );
    assert!(series(database, "one").rules.is_empty());
}

#[test]
fn rules_follow_renamed_keys() {
    let database = &mut with_rule("sum");
    assert_eq!(
        run(
            database,
            "TS.ADD s 1 4 | RENAME s t | RENAME d e | TS.ADD t 11 1 | TS.GET e"
        ),
        "0 4"
    );
    assert_eq!(
        run(database, "RENAME t e | TS.ADD e 21 2 | TS.RANGE e - +"),
        "1 4 11 1 21 2"
    );
}

#[test]
fn late_samples_keep_destinations_right() {
    let database = &mut with_rule("countnan");
    assert_eq!(
        run(
            database,
            "TS.MADD s 1 1 s 55 1 s 25 nan s 26 1 s 27 1 | TS.GET d LATEST"
        ),
        "20 1"
    );
    assert_eq!(run(database, "TS.DEL s 25 25 | TS.RANGE d - +"), "");
}

#[test]
fn time_weighted_averages_see_only_filtered_samples() {
    let database = &mut Database::default();
    run(database, "TS.CREATE s | TS.MADD s 0 0 s 15 999 s 30 30");
    for filter in ["FILTER_BY_TS 0 30", "FILTER_BY_VALUE 0 50"] {
        assert_eq!(
            run(
                database,
                &format!("TS.REVRANGE s 4 26 {filter} AGGREGATION twa 10 EMPTY")
            ),
            "20 23 10 15 0 7"
        );
    }
}

#[test]
fn only_new_labels_concern_the_index() {
    let database = &mut with_rule("sum");
    for (line, expected) in [
        ("TS.ADD s 1 1", false),
        ("TS.ALTER s RETENTION 5", false),
        ("TS.ALTER s LABELS", true),
    ] {
        run(database, line);
        let mut writes = database.writes.iter();
        assert_eq!(
            writes.any(
                |it| matches!(it.1, Write::Change(_, Change::Edit(edit)) if changes_labels(edit))
            ),
            expected
        );
    }
}

#[test]
fn a_lagging_clock_loses_no_increment() {
    let database = &mut Database::default();
    assert_eq!(
        run(database, "TS.ADD s 500 1 | TS.INCRBY s 2 | TS.GET s"),
        "500 3"
    );
    assert!(
        run(database, "TS.ADD s 60001 1 | TS.INCRBY s 2").contains("must be equal to or higher")
    );
}

#[test]
fn an_increment_with_an_earliest_time_never_precedes_the_last_sample() {
    let lines = "TS.INCRBY s 1 TIMESTAMP >=5 | TS.ADD s 900000 3 | TS.DECRBY s 1 TIMESTAMP >=6 TIMESTAMP * | TS.RANGE s - +";
    assert_eq!(run(&mut Database::default(), lines), "5 1 900000 2");
}

#[test]
fn a_bucket_that_closes_beyond_the_retention_of_its_destination_is_dropped() {
    let database = &mut with_rule("sum");
    run(database, "TS.ALTER d RETENTION 10 | TS.ADD d 100 5");
    run(database, "TS.ADD s 1 1 | TS.ADD s 11 1");
    run(database, "TS.ALTER d RETENTION 0");
    assert_eq!(run(database, "TS.RANGE d - +"), "100 5");
}
