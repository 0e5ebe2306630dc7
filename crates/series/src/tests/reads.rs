//! The reads that Redis 8.8 lacks, and that are therefore in no recording.

use coterie_types::testing::Database;

use super::{fill, run};

fn example() -> Database {
    let mut database = Database::default();
    run(
        &mut database,
        "TS.CREATE a LABELS room hall kind raw | TS.CREATE b LABELS room attic kind raw | TS.CREATE count LABELS unit K \
         | TS.MADD a 1 1 a 5 2 a 31 3 a 35 4 b 5 7 b 12 8",
    );
    database
}

/// Checks lines of the form `command => reply`.
#[track_caller]
fn check(database: &mut Database, lines: &[&str]) {
    for line in lines {
        let (command, expected) = line.split_once(" =>").unwrap();
        assert_eq!(run(database, command), expected.trim(), "{command}");
    }
}

#[test]
fn ranges_are_joined_by_timestamp() {
    check(
        &mut example(),
        &[
            "TS.NRANGE 2 a b - + => 1 1 NaN 5 2 7 12 NaN 8 31 3 NaN 35 4 NaN",
            "TS.NREVRANGE 3 b a b 0 31 COUNT 2 => 31 NaN 3 NaN 12 8 NaN 8",
            "TS.NRANGE 2 count b - + => 5 NaN 7 12 NaN 8",
            "TS.NRANGE 1 count - + =>",
            "TS.NRANGE 2 a b - + FILTER_BY_TS 5 12 FILTER_BY_VALUE 0 7 => 5 2 7",
            "TS.NRANGE 1 a - + AGGREGATION min,max 10 => 0 1 2 30 3 4",
            "TS.NRANGE 2 a b - + AGGREGATION min,max count 10 => 0 1 2 1 10 NaN NaN 1 30 3 4 NaN",
            "TS.NRANGE 2 a b - + COUNT 3 AGGREGATION sum sum 10 BUCKETTIMESTAMP end EMPTY => 10 3 7 20 0 8 30 0 NaN",
            "TS.CREATE d | TS.CREATERULE a d AGGREGATION sum 10 | TS.MADD a 40 5 a 50 6 => 40 50",
            "TS.NRANGE 2 a d 40 + LATEST => 40 5 5 50 6 6",
            "TS.NRANGE 0 a - + => ERR TSDB: numkeys must be a positive integer",
            "TS.NRANGE 2 a - + => ERR wrong number of arguments",
            "TS.NRANGE 9223372036854775807 a - + => ERR wrong number of arguments",
            "TS.NRANGE 2 a none - + => ERR TSDB: the key does not exist",
            "TS.NRANGE 2 a none x + => ERR TSDB: wrong fromTimestamp",
            "TS.NRANGE 2 a b - + AGGREGATION min 10 => ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys",
            "TS.NRANGE 2 a b - + AGGREGATION min min min 10 => ERR TSDB: the number of AGGREGATION arguments must be equal to numkeys",
            "TS.NRANGE 2 a b - + AGGREGATION min x 10 => ERR TSDB: Unknown aggregation type",
            "TS.NRANGE 2 a b - + AGGREGATION min min => ERR TSDB: Couldn't parse AGGREGATION",
        ],
    );
}

#[test]
fn joined_ranges_have_the_same_buckets_in_both_orders() {
    check(
        &mut example(),
        &[
            "TS.NRANGE 1 a - + AGGREGATION first,last 10 EMPTY => 0 1 2 10 NaN 2 20 NaN 2 30 3 4",
            "TS.NREVRANGE 1 a - + AGGREGATION first,last 10 EMPTY => 30 3 4 20 NaN 2 10 NaN 2 0 1 2",
            "TS.NRANGE 2 a b 10 29 AGGREGATION last,count last 10 EMPTY => 10 2 0 8 20 2 0 NaN",
            "TS.NREVRANGE 2 a b 10 29 AGGREGATION last,count last 10 EMPTY => 20 2 0 NaN 10 2 0 8",
            "TS.NRANGE 1 a 10 29 FILTER_BY_VALUE 3 4 AGGREGATION last 10 EMPTY =>",
        ],
    );
}

#[test]
fn a_read_waits_only_while_samples_are_lacking() {
    check(
        &mut example(),
        &[
            "TS.READ a - => 1 1 5 2 31 3 35 4",
            "TS.READ a 5 max_count 2 => 5 2 31 3",
            "TS.READ a + BLOCK 0 1 => 35 4",
            "TS.READ a $ =>",
            "TS.READ none 0 =>",
            "TS.READ a 2 MAX_COUNT 3 BLOCK 9 3 => 5 2 31 3 35 4",
            "TS.READ a 2 MAX_COUNT 4 BLOCK 9 4 => TS.READ a 2 MAX_COUNT 4 BLOCK_WHILE_EXISTS 9 4",
            "TS.READ a $ BLOCK 0 1 => TS.READ a 36 BLOCK_WHILE_EXISTS 0 1",
            "TS.READ a + BLOCK 0 2 => TS.READ a 35 BLOCK_WHILE_EXISTS 0 2",
            "TS.READ count + BLOCK 0 1 => TS.READ count 0 BLOCK_WHILE_EXISTS 0 1",
            "TS.READ none $ BLOCK 0 1 => TS.READ none 0 BLOCK 0 1",
            "TS.READ none 0 BLOCK_WHILE_EXISTS 0 1 =>",
            "TS.ALTER a RETENTION 10 | TS.READ a - BLOCK 0 3 => TS.READ a 0 BLOCK_WHILE_EXISTS 0 3",
            "TS.ADD b 9223372036854775807 1 | TS.READ b $ BLOCK 0 1 => TS.READ b $ BLOCK_WHILE_EXISTS 0 1",
            "TS.READ a 0 BLOCK 9 => ERR wrong number of arguments",
            "TS.READ a 0 COUNT 1 => ERR wrong number of arguments",
            "TS.READ a 0 x y BLOCK => TSDB: BLOCK milliseconds must be a non-negative integer",
            "TS.READ a 0 BLOCK -1 1 => TSDB: BLOCK milliseconds must be a non-negative integer",
            "TS.READ a 0 BLOCK 9 0 => TSDB: BLOCK min_count must be a positive integer",
            "TS.READ a 0 MAX_COUNT 0 => TSDB: MAX_COUNT must be a positive integer",
            "TS.READ a 0 BLOCK 9 3 MAX_COUNT 2 => TSDB: BLOCK min_count must be <= MAX_COUNT",
            "TS.READ a -1 => TSDB: invalid timestamp",
        ],
    );
}

#[test]
fn a_read_counts_the_samples_of_sealed_chunks() {
    let database = &mut Database::default();
    run(database, "TS.CREATE s CHUNK_SIZE 48");
    fill(database, "s", 0..60);
    for (start, count) in
        (0..=60u64).flat_map(|start| [2, 3, 60 - start, 61 - start].map(|it| (start, it.max(1))))
    {
        let reply = run(database, &format!("TS.READ s {start} BLOCK 0 {count}"));
        assert_eq!(
            reply.starts_with("TS.READ"),
            count > 60 - start,
            "{start} {count}"
        );
    }
}

#[test]
fn labels_are_listed_and_empty_series_excluded() {
    check(
        &mut example(),
        &[
            "TS.QUERYLABELS LABELS => kind room unit",
            "TS.QUERYLABELS labels filter kind=raw => kind room",
            "TS.QUERYLABELS VALUES kind => raw",
            "TS.QUERYLABELS VALUES room FILTER kind=raw room!=attic => hall",
            "TS.QUERYLABELS VALUES ROOM =>",
            "TS.QUERYLABELS KEYS => ERR TSDB: unknown subtype, must be one of LABELS|VALUES",
            "TS.QUERYLABELS VALUES => ERR wrong number of arguments",
            "TS.QUERYLABELS LABELS kind=raw => ERR TSDB: unknown argument, expected FILTER",
            "TS.QUERYLABELS LABELS FILTER => ERR TSDB: FILTER given with no filter expressions",
            "TS.QUERYLABELS LABELS FILTER kind!=raw => ERR TSDB: please provide at least one matcher",
            "TS.MRANGE 35 + FILTER kind=raw => a 35 4 b",
            "TS.MREVRANGE 35 + SELECTED_LABELS room EXCLUDEEMPTY FILTER kind=raw => a room hall 35 4",
            "TS.MRANGE - + EXCLUDEEMPTY FILTER kind=raw GROUPBY kind REDUCE sum => ERR TSDB: EXCLUDEEMPTY is not allowed with GROUPBY",
            "TS.MRANGE - + FILTER kind=raw GROUPBY EXCLUDEEMPTY REDUCE sum =>",
        ],
    );
}
