//! Damaged encodings, edits, RDB fields and arguments. `Database` checks each value that a later command makes.

use std::sync::Arc;

use coterie_types::command::Write;
use coterie_types::testing::Database;
use coterie_types::{Change, DataType, RdbField, RdbPlace, Value};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::{fill, run, series};
use crate::sample::TIME_MAX;
use crate::{SeriesType, rdb};

const READS: &[&str] = &[
    "TS.INFO s DEBUG",
    "TS.GET d LATEST",
    "TS.RANGE s 5 70 COUNT 9 ALIGN 1 AGGREGATION twa,last 7 BUCKETTIMESTAMP + EMPTY",
    "TS.REVRANGE s 0 90 COUNT 9 ALIGN + AGGREGATION twa 3 EMPTY",
    "TS.MREVRANGE - + LATEST FILTER_BY_TS 3 60 FILTER_BY_VALUE 0 9 WITHLABELS FILTER a=(b,c) GROUPBY a REDUCE std.s",
    "TS.NREVRANGE 2 s d 0 90 LATEST COUNT 9 AGGREGATION first,twa last 3 EMPTY",
    "TS.READ s 5 BLOCK 1 3 MAX_COUNT 9",
    "TS.QUERYLABELS VALUES a FILTER a=b",
    "TS.MGET SELECTED_LABELS a FILTER a=b c!=d",
];
const WRITES: &[&str] = &[
    "TS.ADD s 4 1 ON_DUPLICATE SUM",
    "TS.MADD s 62 1 s 100 nan d 5 2 s 61 3",
    "TS.DEL s 20 200",
    "TS.CREATERULE s f AGGREGATION twa 5 2",
    "TS.INCRBY s 5 TIMESTAMP 300",
    "TS.ALTER s RETENTION 9 CHUNK_SIZE 64 IGNORE 1 1 LABELS a c",
    "TS.ADD s 9223372036854775807 1e308",
    "TS.DELETERULE s e",
];
const ODD_WORDS: &[&str] = &[
    "",
    "0",
    "1",
    "-1",
    "9223372036854775807",
    "9223372036854775806",
    "nan",
    "inf",
    "-",
    "+",
    "*",
    "s",
    "d",
    "string",
    ",",
    "=",
    "a=(",
    "COUNT",
    "FILTER",
    "GROUPBY",
    "AGGREGATION",
    "LABELS",
];

fn database() -> Database {
    let mut database = Database::default();
    run(
        &mut database,
        "TS.CREATE s CHUNK_SIZE 48 LABELS a b | TS.CREATE d | TS.CREATE e | TS.CREATE f",
    );
    run(
        &mut database,
        "TS.CREATERULE s d AGGREGATION twa 10 | TS.CREATERULE s e AGGREGATION avg 7 2",
    );
    fill(&mut database, "s", (0..66).step_by(3));
    database
}

fn exercise(database: &mut Database, value: Arc<dyn Value>) {
    value.to_rdb(RdbPlace::default());
    database.values.insert(b"s".into(), value);
    for line in [READS, WRITES, READS].concat() {
        run(database, line);
    }
}

fn damaged(mut bytes: Vec<u8>, (at, byte): (Index, u8)) -> Vec<u8> {
    *at.get_mut(&mut bytes) = byte;
    bytes
}

fn damage() -> impl Strategy<Value = (Index, u8)> {
    (any::<Index>(), prop_oneof![0..16u8, any::<u8>()])
}

proptest! {
    #[test]
    fn fuzz_encodings(damage in damage()) {
        let database = &mut database();
        if let Ok(value) = SeriesType.decode(&damaged(database.values[&b"s"[..]].encoded(), damage)) {
            exercise(database, value);
        }
    }

    #[test]
    fn fuzz_edits(line in select(WRITES), damage in damage()) {
        let database = &mut database();
        let mut value = series(database, "s").snapshot();
        run(database, line);
        let Some((_, Write::Change(_, Change::Edit(edit)))) = database.writes.iter().next() else {
            panic!("{line} edits nothing");
        };
        let edit = damaged(edit.into(), damage);
        drop((SeriesType.describe(Change::Edit(&edit)), value.commands_for(&edit)));
        if coterie_types::edit(&mut value, &edit).is_ok() {
            exercise(database, value);
        }
    }

    #[test]
    fn fuzz_rdb_fields(
        at in any::<Index>(),
        number in prop_oneof![0..20u64, any::<u64>(), Just(TIME_MAX), Just(u64::MAX)],
        damage in damage(),
    ) {
        let database = &mut database();
        let version = rdb::version(series(database, "s"), RdbPlace::default());
        let mut fields = rdb::write(series(database, "s"), RdbPlace { key: b"s", is_alone: false });
        match at.get_mut(&mut fields) {
            RdbField::Text(text) => *text = damaged(text.to_vec(), damage).into(),
            RdbField::Double(value) => *value = f64::from_bits(number),
            field => *field = RdbField::Unsigned(number),
        }
        if let Ok(value) = SeriesType.read_rdb(version, &fields) {
            exercise(database, value);
        }
    }

    #[test]
    fn fuzz_arguments(changes in vec((select([READS, WRITES].concat()), vec((any::<Index>(), select(ODD_WORDS)), 0..3)), 20)) {
        let database = &mut database();
        for (line, changes) in changes {
            let mut words = Vec::from_iter(line.split(' '));
            changes.into_iter().for_each(|(at, word)| *at.get_mut(&mut words[1..]) = word);
            run(database, &words.join(" "));
        }
    }
}
