//! Generated writes, compared with a map of samples.

use std::collections::BTreeMap;

use coterie_base::compaction::Aggregator;
use coterie_base::test_hooks::unit_tests::quick_or_full;
use coterie_types::command::Write;
use coterie_types::testing::Database;
use coterie_types::{Change, DataType, RdbPlace};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::dispatch::dispatch;
use super::{run, series};
use crate::chunk::{OpenChunk, Samples};
use crate::options::Encoding;
use crate::sample::{Sample, TIME_MAX};
use crate::{SeriesType, rdb};

#[derive(Clone, Debug)]
enum Action {
    Add(Vec<(u64, i16)>),
    Delete(u64, u64),
}

fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        4 => vec((0..200u64, any::<i16>()), 1..6).prop_map(Action::Add),
        1 => (0..200u64, 0..90u64).prop_map(|(from, length)| Action::Delete(from, from + length)),
    ]
}

fn text<'m>(samples: impl Iterator<Item = (&'m u64, &'m i64)>) -> String {
    Vec::from_iter(samples.map(|(time, value)| format!("{time} {value}"))).join(" ")
}

/// The state that other readers of the log derive from it.
#[derive(Default)]
struct Mirrors {
    follower: Database,
    redis: Database,
    /// The samples of the key `s`, from the events of a watch.
    watched: BTreeMap<u64, i64>,
}

impl Mirrors {
    fn follow(&mut self, leader: &Database) {
        let number = |bytes: Option<Vec<u8>>| {
            String::from_utf8(bytes.unwrap())
                .unwrap()
                .parse::<i64>()
                .unwrap()
        };
        for (key, write) in leader.writes.iter() {
            let Write::Change(_, change @ Change::Edit(edit)) = write else {
                continue;
            };
            for command in self.follower.values[key].commands_for(edit).unwrap() {
                dispatch(
                    &mut self.redis,
                    &[vec![command.name.into(), key.into()], command.arguments].concat(),
                )
                .unwrap();
            }
            self.follower.write(key, write);
            for event in SeriesType
                .describe(change)
                .unwrap()
                .into_iter()
                .filter(|_| key == b"s")
            {
                let (time, value) = (number(event.element) as u64, number(event.value));
                match event.name {
                    "tsadd" => drop(self.watched.insert(time, value)),
                    _ => self
                        .watched
                        .retain(|it, _| !(time..=value as u64).contains(it)),
                }
            }
        }
    }
}

fn check_writes(actions: Vec<Action>, encoding: &str, aggregation: &str) {
    let (database, mut mirrors, mut model) = (
        &mut Database::default(),
        Mirrors::default(),
        BTreeMap::new(),
    );
    let options = format!("CHUNK_SIZE 48 ENCODING {encoding} DUPLICATE_POLICY SUM IGNORE 9 30000");
    for it in [&mut *database, &mut mirrors.follower, &mut mirrors.redis] {
        run(
            it,
            &format!(
                "TS.CREATE s {options} | TS.CREATE d {options} | TS.CREATERULE s d {aggregation} 3"
            ),
        );
    }
    (mirrors.follower.skips_checks, mirrors.redis.skips_checks) = (true, true);
    for action in actions {
        match action {
            Action::Add(samples) => {
                let triples = String::from_iter(
                    samples
                        .iter()
                        .map(|(time, value)| format!(" s {time} {value}")),
                );
                run(database, &format!("TS.MADD{triples}"));
                samples
                    .into_iter()
                    .for_each(|(time, value)| *model.entry(time).or_default() += i64::from(value));
            }
            Action::Delete(from, to) => {
                assert_eq!(
                    run(database, &format!("TS.REVRANGE s {from} {to}")),
                    text(model.range(from..=to).rev())
                );
                let count = model.extract_if(from..=to, |_, _| true).count();
                assert_eq!(
                    run(database, &format!("TS.DEL s {from} {to}")),
                    count.to_string()
                );
            }
        }
        mirrors.follow(database);
        assert_eq!(mirrors.watched, model);
        let buckets = run(database, &format!("TS.RANGE s - + ALIGN 3 {aggregation}"));
        for it in [&mut *database, &mut mirrors.redis] {
            assert_eq!(run(it, "TS.RANGE s - +"), text(model.iter()));
            assert_eq!(run(it, "TS.RANGE d - + LATEST"), buckets);
        }
    }
}

fn check_migration(samples: BTreeMap<u64, i16>, encoding: &str, aggregator: &str) {
    let database = &mut Database::default();
    run(
        database,
        &format!("TS.CREATE s CHUNK_SIZE 48 ENCODING {encoding} | TS.CREATE d"),
    );
    run(
        database,
        &format!("TS.CREATERULE s d AGGREGATION {aggregator} 20"),
    );
    for (time, value) in &samples {
        for key in ["s", "d"] {
            let version = rdb::version(series(database, key), RdbPlace::default());
            let fields = rdb::write(series(database, key), RdbPlace::default());
            let value = SeriesType.read_rdb(version, &fields).unwrap();
            database.values.insert(key.into(), value);
        }
        run(database, &format!("TS.ADD s {time} {value}"));
    }
    assert_eq!(
        run(database, "TS.RANGE d - + LATEST"),
        run(
            database,
            &format!("TS.RANGE s - + AGGREGATION {aggregator} 20")
        )
    );
    let model = BTreeMap::from_iter(samples.into_iter().map(|it| (it.0, it.1.into())));
    assert_eq!(run(database, "TS.RANGE s - +"), text(model.iter()));
}

fn aggregator() -> impl Strategy<Value = &'static str> {
    (0..Aggregator::ALL.len()).prop_map(|it| Aggregator::ALL[it].1)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_or_full(32, 256)))]

    #[test]
    fn all_copies_and_destinations_follow_any_writes(
        actions in vec(action(), 1..40),
        encoding in "(un)?compressed",
        // As in Redis, a late sample does not revise the time-weighted averages of other buckets.
        aggregator in aggregator().prop_filter("twa", |it| *it != "twa"),
        duration in 1..20,
    ) {
        check_writes(actions, &encoding, &format!("AGGREGATION {aggregator} {duration}"));
    }

    #[test]
    fn open_buckets_survive_a_migration_at_any_point(
        samples in btree_map(0..150u64, any::<i16>(), 0..30),
        encoding in "(un)?compressed",
        aggregator in aggregator(),
    ) {
        check_migration(samples, &encoding, aggregator);
    }

    #[test]
    fn chunks_keep_every_bit(
        bits in btree_map(
            (0..=TIME_MAX, 0..63).prop_map(|(it, shift)| it >> shift),
            (any::<u64>(), 0..64, 0..64).prop_map(|(it, down, up)| it >> down << up),
            1..100,
        ),
    ) {
        for encoding in [Encoding::Compressed, Encoding::Uncompressed] {
            let samples = bits.iter().map(|it| Sample { time: *it.0, value: f64::from_bits(*it.1) });
            let chunk = OpenChunk::of(samples, encoding).unwrap().sealed();
            prop_assert!(Samples::of(&chunk).map(|it| (it.time, it.value.to_bits())).eq(bits.clone()));
        }
    }
}
