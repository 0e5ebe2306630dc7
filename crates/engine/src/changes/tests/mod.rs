//! Histories across restarts, checkpoints, elections and moves, and the expiries in them.

use std::path::Path;
use std::sync::Arc;

use coterie_protocol::Incarnation;
use coterie_store::ConsistencyMode;
use coterie_store::effect::{Effect, Effects, Kind, StringEncoding, is_expiry};
use tempfile::tempdir;

use super::*;
use crate::recovery::tests::{moment, open, wait_for_room};
use crate::{Engine, ExpiryCycle, Scope, Transaction};

mod batches;
mod replicas;
mod resyncs;

const NOW_MS: u64 = 1_700_000_000_000;
const DATABASE: DatabaseId = DatabaseId::DEFAULT;
/// The keys `b` and `c` are in the first partition, `a` and `d` in the second.
const BOTH: [PartitionId; 2] = [PartitionId(0), PartitionId(1)];

fn retaining(directory: &Path) -> Arc<Engine> {
    let engine = open(directory);
    wait_for_room(&engine, 4096);
    engine.set_change_log_size(128 << 10);
    engine
}

fn put<'a>(key: &'a str, value: &'a [u8], expire_at: Option<u64>) -> Effect<'a> {
    Effect::Put {
        key: key.as_bytes(),
        value,
        encoding: StringEncoding::Raw,
        expire_at,
    }
}

fn transact(engine: &Engine, now_ms: u64, work: &dyn Fn(Transaction<'_>)) {
    wait_for_room(engine, 30_000);
    work(
        engine
            .begin(Scope::All, moment(now_ms), &mut Vec::new())
            .of_several(),
    );
}

fn write(engine: &Engine, now_ms: u64, effects: &[Effect<'_>]) {
    transact(engine, now_ms, &|mut transaction| {
        effects
            .iter()
            .for_each(|it| transaction.apply(DATABASE, it));
        transaction.commit();
    });
}

/// Writes about a segment to the first partition, and makes a checkpoint.
fn fill_segment(engine: &Engine) {
    for _ in 0..3 {
        write(engine, NOW_MS, &[put("b", &[0; 20_000], None)]);
        engine.index_positions(BOTH.to_vec());
    }
    checkpoint(engine);
}

fn checkpoint(engine: &Engine) {
    engine
        .checkpoint(engine.checkpoints().claim().unwrap())
        .unwrap();
}

fn now(engine: &Engine) -> [Position; 2] {
    BOTH.map(|id| engine.change_position(&engine.store.lock(id)))
}

fn describe(section: &ChangeSection) -> Vec<String> {
    let effects = Effects::new(section.database, &section.effects).map(Result::unwrap);
    let prefix = if is_expiry(&section.effects) {
        "expired "
    } else {
        ""
    };
    Vec::from_iter(effects.map(|(database, effect)| {
        let key = effect.key().unwrap_or(b"*").escape_ascii();
        match effect {
            Effect::ElementDelete { element, .. } => {
                format!("{prefix}{key}.{}", element.escape_ascii())
            }
            _ if database != DATABASE => format!("{prefix}{}/{key}", database.0),
            _ => format!("{prefix}{key}"),
        }
    }))
}

/// Advances a cursor. Returns the keys of each transaction, and then what is missing.
fn read_until(engine: &Engine, cursor: &mut [Position; 2], until: Option<Position>) -> String {
    let wanted = BOTH.map(|partition| ChangeRange {
        partition,
        after: cursor[partition.index()],
        until,
    });
    let (mut reader, mut lines, mut has_more) = (engine.read_changes(&wanted), Vec::new(), true);
    while has_more {
        let slice = reader.read(engine.log.appended());
        for record in &slice.records {
            for section in &record.sections {
                assert!(section.position > section.previous);
                assert_eq!(
                    std::mem::replace(&mut cursor[section.partition.index()], section.position),
                    section.previous
                );
            }
            lines.push(Vec::from_iter(record.sections.iter().flat_map(describe)).join("+"));
        }
        lines.extend(slice.missing.iter().map(|(id, missing)| match missing {
            Missing::Before(_) => format!("{} Before", id.0),
            _ => format!("{} {missing:?}", id.0),
        }));
        has_more = slice.has_more;
    }
    lines.retain(|line| !line.is_empty());
    lines.join(", ")
}

fn read(engine: &Engine, cursor: &mut [Position; 2]) -> String {
    read_until(engine, cursor, None)
}

#[test]
fn a_standalone_history_outlasts_checkpoints_and_restarts_up_to_its_size() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    let (mut first, mut cursor) = (now(&engine), now(&engine));
    write(
        &engine,
        NOW_MS,
        &["a", "b", "d"].map(|key| put(key, b"", None)),
    );
    (0..2).for_each(|_| fill_segment(&engine));
    drop(engine);
    let engine = open(directory.path());
    write(&engine, NOW_MS, &[put("c", b"", None)]);
    assert_eq!(read(&engine, &mut cursor), "b+a+d, b, b, b, b, b, b, c");
    for _ in 0..5 {
        fill_segment(&engine);
        assert_eq!(read(&engine, &mut cursor), "b, b, b");
    }
    assert!((128 << 10..=192 << 10).contains(&engine.change_log_bytes()));
    assert_eq!(read(&engine, &mut first), "0 Lost, 1 Lost");
    let mut paused = engine.read_changes(&[ChangeRange {
        partition: BOTH[0],
        after: cursor[0],
        until: None,
    }]);
    engine.set_change_log_size(0);
    engine.set_change_log_size(1 << 20);
    assert_eq!(
        paused.read(LogOffset::MAX).missing,
        [(BOTH[0], Missing::Lost)]
    );
    assert_eq!(read(&engine, &mut cursor), "0 Lost, 1 Lost");
}

#[test]
fn a_key_that_is_copied_by_name_ends_the_history_of_its_partition() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    let mut before = now(&engine);
    let copy = Effect::Copy {
        key: b"c",
        within: DATABASE,
        from: b"b",
    };
    write(&engine, NOW_MS, &[put("b", b"", None), copy]);
    let mut after = now(&engine);
    write(&engine, NOW_MS, &[put("c", b"", None)]);
    assert_eq!(read(&engine, &mut before), "0 Lost");
    assert_eq!(read(&engine, &mut after), "c");
}

fn copy_log(engine: &Engine, from: &Path, to: &Path) {
    engine
        .log
        .wait_until_durable(engine.log.appended())
        .unwrap();
    for name in ["FORMAT", "segment-00000000000000000001.log"] {
        std::fs::copy(from.join(name), to.join(name)).unwrap();
    }
}

#[test]
fn an_older_copy_refuses_a_later_position_with_the_same_term_and_offset() {
    let [original, one, other] = [(); 3].map(|()| tempdir().unwrap());
    let engine = retaining(original.path());
    let mut kept = now(&engine);
    copy_log(&engine, original.path(), one.path());
    copy_log(&engine, one.path(), other.path());
    let [first, second] = [(&one, "a"), (&other, "d")].map(|(directory, key)| {
        let copy = open(directory.path());
        write(&copy, NOW_MS, &[put(key, b"", None)]);
        copy
    });
    assert_eq!(now(&first)[0].term, now(&second)[0].term);
    // The two logs need not end at one offset, since each gets its sync markers in its own time.
    let start = first.retention.lock().terms.last();
    let mut foreign = [start.position_of(second.log.appended()); 2];
    assert_eq!(read(&second, &mut foreign), "0 Lost, 1 Lost");
    assert_eq!(read(&second, &mut kept), "d");
}

#[test]
fn an_older_copy_refuses_the_start_of_a_later_segment() {
    let (original, copy) = (tempdir().unwrap(), tempdir().unwrap());
    let engine = retaining(original.path());
    let mut cursor = now(&engine);
    copy_log(&engine, original.path(), copy.path());
    write(&engine, NOW_MS, &[put("a", b"", None)]);
    (0..4).for_each(|_| write(&engine, NOW_MS, &[put("b", &[0; 20_000], None)]));
    assert_eq!(read(&engine, &mut cursor), "a, b, b, b, b");
    assert_eq!(read(&open(copy.path()), &mut cursor), "0 Lost, 1 Lost");
}

#[test]
fn a_position_in_a_lost_end_of_the_log_is_not_used_again() {
    let (directory, before_loss) = (tempdir().unwrap(), tempdir().unwrap());
    let engine = retaining(directory.path());
    let mut kept = now(&engine);
    copy_log(&engine, directory.path(), before_loss.path());
    write(&engine, NOW_MS, &[put("a", b"", None)]);
    let mut lost = now(&engine);
    let start = engine.retention.lock().terms.last();
    let engine = open(before_loss.path());
    write(&engine, NOW_MS, &[put("d", b"", None)]);
    lost[1] = start.position_of(engine.log.appended());
    assert_eq!(read(&engine, &mut lost), "0 Lost, 1 Lost");
    assert_eq!(read(&engine, &mut kept), "d");
}

#[test]
fn an_expiry_is_logged_once_and_before_the_next_change_of_its_key() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    let (key, value, at) = (&b"c"[..], &b""[..], NOW_MS + 1);
    let set = |element| Effect::ElementSet {
        kind: Kind::Hash,
        key,
        element,
        value,
    };
    write(
        &engine,
        NOW_MS,
        &["a", "b", "d"].map(|key| put(key, value, Some(at))),
    );
    write(
        &engine,
        NOW_MS,
        &[
            Effect::FieldUntil {
                kind: Kind::Hash,
                key,
                field: b"f",
                value,
                at,
            },
            set(b"g"),
        ],
    );
    let mut cursor = now(&engine);
    transact(&engine, at + 1, &|mut it| {
        assert!(it.get(DATABASE, b"a").is_none())
    });
    write(&engine, at + 1, &[put("b", value, None), set(b"f")]);
    ExpiryCycle::default().step(&engine, 100, at + 1);
    assert_eq!(
        read(&engine, &mut cursor),
        "expired b+expired c.f, expired a, b+c, expired d"
    );
    drop(engine);
    let engine = open(directory.path());
    ExpiryCycle::default().step(&engine, 100, at + 2);
    assert_eq!(read(&engine, &mut cursor), "");
    transact(&engine, at + 2, &|it| {
        assert!(it.find(DATABASE, b"b").is_some());
        assert_eq!(it.find(DATABASE, key).unwrap().hash().unwrap().len(), 2);
    });
}

#[test]
fn a_rollback_or_swap_logs_no_expiry_of_a_live_key() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    write(
        &engine,
        NOW_MS,
        &[put("a", b"", None), put("b", b"", Some(NOW_MS + 1))],
    );
    let mut cursor = now(&engine);
    transact(&engine, NOW_MS, &|mut it| {
        it.apply(DATABASE, &put("a", b"", Some(1)));
        assert!(it.get(DATABASE, b"a").is_none());
    });
    transact(&engine, NOW_MS + 2, &|mut it| {
        it.apply_everywhere(
            DATABASE,
            &Effect::Swap {
                with: DatabaseId(1),
            },
        );
        assert!(it.get(DatabaseId(1), b"b").is_none());
        it.commit();
    });
    assert_eq!(read(&engine, &mut cursor), "expired b, *+*");
}

#[test]
fn a_checkpoint_keeps_received_offsets_by_consistency_mode() {
    let (directory, offset) = (tempdir().unwrap(), LogOffset::new(1, 64));
    let engine = retaining(directory.path());
    // As after the replay of a key's state.
    engine.note_received(
        ConsistencyMode::Eventual,
        Incarnation::default(),
        LogOffset::ZERO,
    );
    engine.note_received(ConsistencyMode::Eventual, Incarnation(2), offset);
    checkpoint(&engine);
    drop(engine);
    let engine = open(directory.path());
    let received = [ConsistencyMode::Eventual, ConsistencyMode::Linearizable]
        .map(|mode| engine.received(mode, Incarnation(2)));
    assert_eq!(received, [offset, LogOffset::ZERO]);
}

#[test]
fn history_gives_way_on_a_full_disk() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    let mut cursor = now(&engine);
    (0..2).for_each(|_| fill_segment(&engine));
    engine.trim_history();
    assert!(engine.has_old_segments());
    engine.log.keep_free(Box::new(|| u64::MAX));
    engine.trim_history();
    assert!(!engine.has_old_segments());
    assert_eq!(read(&engine, &mut cursor), "0 Lost, 1 Lost");
}

#[test]
fn turning_retention_off_frees_the_disk_without_a_checkpoint() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    (0..2).for_each(|_| fill_segment(&engine));
    let oldest = engine.log.oldest();
    engine.set_change_log_size(0);
    engine.trim_history();
    assert!(engine.log.oldest() > oldest);
}

#[test]
fn a_peer_is_sent_the_history_only_if_it_can_continue_there() {
    let directory = tempdir().unwrap();
    let engine = retaining(directory.path());
    (0..4).for_each(|_| fill_segment(&engine));
    let oldest = engine.log.oldest();
    assert_eq!(engine.oldest_for_peer(oldest), oldest);
    assert!(engine.oldest_for_peer(LogOffset::ZERO) > oldest);
}
