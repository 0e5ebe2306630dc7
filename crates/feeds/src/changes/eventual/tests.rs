//! The feed of one replica, whose changes arrive out of order.

use std::path::Path;
use std::sync::Arc;

use coterie_base::databases::Databases;
use coterie_consensus::Term;
use coterie_engine::{EngineOptions, ExpiryCycle};
use coterie_protocol::Incarnation;
use coterie_store::effect::{Effects, StringEncoding};

use super::*;

const PARTITION: PartitionId = PartitionId(0);
const DATABASE: DatabaseId = DatabaseId::DEFAULT;
const TERM: Term = Term::ZERO.next(Incarnation(1));

fn open(directory: &std::path::Path) -> std::sync::Arc<Engine> {
    let (engine, _) = Engine::open(EngineOptions::for_tests(directory, 3, 2)).unwrap();
    engine
        .log()
        .block_for_room(4096, std::time::Duration::from_secs(30));
    engine.into()
}

fn receive(engine: &Engine, ms: u64, effect: Effect<'_>) {
    let mut effects = Vec::new();
    effect.encode(&mut effects);
    engine
        .receive(
            Incarnation(2),
            LogOffset::ZERO,
            Version::new(ms, 0),
            PARTITION,
            DATABASE,
            &effects,
        )
        .unwrap();
}

fn put<'a>(key: &'a [u8], value: &'a [u8], expire_at: Option<u64>) -> Effect<'a> {
    Effect::Put {
        key,
        value,
        encoding: StringEncoding::Raw,
        expire_at,
    }
}

fn read(engine: &Engine, mark: &mut Mark) -> String {
    read_in(engine, &Scope::default(), mark)
}

fn read_in(engine: &Engine, scope: &Scope, mark: &mut Mark) -> String {
    let slice =
        EventualReader::open(engine, &[(PARTITION, *mark)]).read(engine, scope, LogOffset::MAX);
    let mut words = vec!["lost".to_owned(); slice.lost.len()];
    for state in slice.states {
        *mark = state.mark;
        words.extend(
            Effects::new(DATABASE, &state.effects).map(|it| match it.unwrap().1 {
                Effect::Put { key, value, .. } => {
                    format!("{}={}", key.escape_ascii(), value.escape_ascii())
                }
                Effect::Delete { key } if is_expiry(&state.effects) => {
                    format!("{} expired", key.escape_ascii())
                }
                other => format!("{other:?}"),
            }),
        );
    }
    words.join(", ")
}

/// Returns a leader whose first database is eventually consistent, and a mark before all changes.
fn eventual(directory: &Path) -> (Arc<Engine>, Mark) {
    let engine = open(directory);
    engine.set_change_log_size(1 << 20);
    engine.begin_linearizable(false);
    let (standing, _) = engine.vote_for(PARTITION, TERM).unwrap();
    engine
        .lead(PARTITION, TERM, standing.position, &[])
        .unwrap();
    let end = engine
        .change_over(PARTITION, TERM, Databases::first(1))
        .unwrap();
    let mark = Mark::default().after_switch(&engine, end);
    (engine, mark)
}

fn make_linearizable(engine: &Engine) {
    engine
        .change_over(PARTITION, TERM, Databases::default())
        .unwrap();
}

#[test]
fn consumers_get_merged_values_and_resume_elsewhere_from_the_watermark() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, mut mark) = eventual(directory.path());
    receive(&engine, 30, put(b"b", b"new", None));
    receive(&engine, 10, put(b"b", b"old", None));
    receive(&engine, 10, put(b"c", b"old", None));
    assert_eq!(read(&engine, &mut mark), "b=new, c=old");
    receive(&engine, 20, Effect::Clear);
    engine.tidy(PARTITION, |it| it.set_gc_watermark(Version::new(40, 0)));
    assert_eq!(read(&engine, &mut mark), "Clear, b=new");

    engine.index_positions(vec![PARTITION]);
    receive(&engine, 50, put(b"c", b"brief", Some(60)));
    engine.index_positions(vec![PARTITION]);
    assert_eq!(read(&engine, &mut mark), "c=brief");
    assert_eq!(read(&engine, &mut mark), "");
    let mut elsewhere = Mark { run: 1, ..mark };
    assert_eq!(read(&engine, &mut elsewhere), "c=brief");
    ExpiryCycle::default().step(&engine, 100, 70);
    assert_eq!(read(&engine, &mut mark), "c expired");

    make_linearizable(&engine);
    assert_eq!(
        (read(&engine, &mut mark), mark),
        (String::new(), Mark::default())
    );
    assert_eq!(read(&engine, &mut elsewhere), "lost");
}

#[test]
fn a_move_resets_only_marks_that_may_lack_collected_deletions() {
    for (count, outcome) in [(0, ""), (1, "lost")] {
        let directory = tempfile::tempdir().unwrap();
        let (engine, mut modes) = (open(directory.path()), Vec::new());
        engine.begin_linearizable(false);
        engine.join(PARTITION, coterie_protocol::Epoch(1));
        Modes {
            eventual_databases: Databases::first(count),
            ..Modes::default()
        }
        .encode(&mut modes);
        engine.copy_modes(PARTITION, &modes, true).unwrap();
        for ms in [20, 30] {
            engine.tidy(PARTITION, |it| it.set_gc_watermark(Version::new(ms, 0)));
        }
        let read_from = |ms| {
            read(
                &engine,
                &mut Mark {
                    watermark: Version::new(ms, 0),
                    run: 1,
                    offset: 0,
                },
            )
        };
        assert_eq!([read_from(10), read_from(20)], [outcome, ""]);
    }
}

#[test]
fn a_full_resynchronization_resets_marks_only_as_part_of_a_move() {
    for (is_moving_here, outcome) in [(false, "b=1"), (true, "lost")] {
        let directory = tempfile::tempdir().unwrap();
        let ((engine, mut mark), mut modes) = (eventual(directory.path()), Vec::new());
        receive(&engine, 10, put(b"b", b"1", None));
        engine.modes_of(PARTITION).encode(&mut modes);
        (engine.copy_modes(PARTITION, &modes, is_moving_here)).unwrap();
        assert_eq!(read(&engine, &mut mark), outcome);
    }
}

#[test]
fn values_outside_the_scope_are_not_read() {
    let directory = tempfile::tempdir().unwrap();
    let (engine, mut mark) = eventual(directory.path());
    let scope = Scope {
        keys: crate::changes::Keys::One(b"b".into()),
        ..Scope::default()
    };
    receive(&engine, 10, put(b"b", b"1", None));
    receive(&engine, 10, put(b"c", b"1", None));
    assert_eq!(read_in(&engine, &scope, &mut mark), "b=1");
    receive(&engine, 20, put(b"c", b"2", None));
    make_linearizable(&engine);
    assert_eq!(read_in(&engine, &scope, &mut mark), "");
}

/// Returns what a consumer gets after some events, if it has a key that expires at 60 ms.
fn after_expiry(events: impl Fn(&Engine, &mut Mark)) -> String {
    let directory = tempfile::tempdir().unwrap();
    let (engine, mut mark) = eventual(directory.path());
    receive(&engine, 10, put(b"c", b"brief", Some(60)));
    assert_eq!(read(&engine, &mut mark), "c=brief");
    events(&engine, &mut mark);
    read(&engine, &mut mark)
}

#[test]
fn a_switch_drops_no_expired_key_silently() {
    let outcome = after_expiry(|engine, _| {
        engine.store().lock(PARTITION).adopt(Version::new(70, 0));
        make_linearizable(engine);
    });
    assert_eq!(outcome, "lost");
}

#[test]
fn an_expiry_without_retention_causes_a_reset() {
    let outcome = after_expiry(|engine, _| {
        engine.set_change_log_size(0);
        ExpiryCycle::default().step(engine, 100, 70);
        engine.set_change_log_size(1 << 20);
    });
    assert_eq!(outcome, "lost");
}

#[test]
fn an_expiry_is_delivered_with_a_later_watermark_and_after_an_earlier_one() {
    let with_later = after_expiry(|engine, _| {
        engine.tidy(PARTITION, |it| it.set_gc_watermark(Version::new(70, 0)));
    });
    let after_earlier = after_expiry(|engine, mark| {
        ExpiryCycle::default().step(engine, 100, 70);
        engine.index_positions(vec![PARTITION]);
        (mark.watermark, mark.run) = (Version::new(50, 0), 1);
    });
    assert_eq!([with_later, after_earlier], ["c expired"; 2]);
}
