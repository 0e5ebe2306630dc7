//! Target for effects, as logs, checkpoints and peers bring them.

use coterie_engine::effects_of;
use coterie_protocol::{DatabaseId, Incarnation, Stamp, Version};
use coterie_store::effect::{Effect, Effects, Stamped};
use coterie_store::{AccessClock, ConsistencyMode, Entry, Partition, insert_changes};

use crate::contents::{contents, entries, value};
use crate::node::{Fixture, NOW_MS, PARTITION};
use crate::{Target, written};

/// The payload of a record.
pub const EFFECTS: Target = Target {
    name: "effects",
    run,
    seeds,
};

const START: Version = Version::from_bits(NOW_MS << 16);
/// Tags of `Splice` and `PutPadded`.
const PADDING_TAGS: [u8; 2] = [3, 10];

type Change<'a> = (DatabaseId, Effect<'a>, Stamp);

fn seeds() -> Vec<Vec<u8>> {
    let logged = |fixture: Fixture| {
        let mut all = Vec::new();
        fixture.records(
            fixture.node.engine.log().started_at(),
            |record| match record.kind {
                coterie_engine::EFFECTS => all.extend(record.payload),
                kind => all.extend(effects_of(kind, record.payload).unwrap_or_default().1),
            },
        );
        all
    };
    Fixture::samples().map(logged).collect()
}

/// Whether any of these bytes may be an effect that pads a string to over a MiB: valid, but it takes that much memory.
pub fn may_pad_much(input: &[u8]) -> bool {
    let mut effects = (0..input.len())
        .filter(|at| PADDING_TAGS.contains(&input[*at]))
        .filter_map(|at| Effects::new(DatabaseId(0), &input[at..]).next()?.ok());
    effects.any(|(_, effect)| matches!(effect, Effect::Splice { offset, .. } | Effect::PutPadded { offset, .. } if offset > 1 << 20))
}

fn run(input: &[u8]) -> bool {
    if may_pad_much(input) {
        return false;
    }
    let mut is_accepted = false;
    for mode in [ConsistencyMode::Linearizable, ConsistencyMode::Eventual] {
        let read =
            || Stamped::new(DatabaseId(0), Stamp::new(START, Incarnation(1)), input).of(mode);
        let changes: Vec<_> = read().flatten().collect();
        for (database, effect, _) in &changes {
            let encoded = written(|out| effect.encode(out));
            assert!(Effects::new(*database, &encoded).eq([Ok((*database, *effect))]));
        }
        match mode {
            ConsistencyMode::Linearizable => apply(&changes),
            ConsistencyMode::Eventual => merge(&changes),
        }
        is_accepted |= read().count() == changes.len();
    }
    is_accepted
}

/// Whether a module value or edit that its type can't read has left the key damaged. It then has no value to compare.
fn has_damaged(partition: &Partition, database: DatabaseId, effect: &Effect<'_>) -> bool {
    let entry = effect
        .key()
        .and_then(|key| partition.find(database, key, 0));
    entry.is_some_and(Entry::is_damaged)
}

/// Applies each change, undoes it and applies it again. Then copies all keys as a leader does for a new replica.
fn apply(changes: &[Change<'_>]) {
    let (mut partition, access) = (Partition::new(PARTITION, 1), AccessClock::new(NOW_MS, None));
    for &(database, ref effect, Stamp { version, .. }) in changes {
        if let Some(key) = effect.key() {
            let read = |partition: &Partition| {
                partition
                    .find(database, key, 0)
                    .map(|entry| value(entry, 0))
            };
            let before = read(&partition);
            let undo_image = partition.save_undo_image(database, effect, version);
            partition.apply(database, effect, version, &access);
            partition.undo(database, key, undo_image);
            assert_eq!(read(&partition), before, "{effect:?} is not undone");
        }
        partition.apply(database, effect, version, &access);
        if has_damaged(&partition, database, effect) {
            return;
        }
    }
    let mut copy = Partition::new(PARTITION, 2);
    for (database, entry) in entries(&partition) {
        copy.restore(
            database,
            &written(|out| entry.encode(out)),
            entry.version(),
            0,
            &access,
        )
        .unwrap();
    }
    assert_eq!(contents(&copy, 0), contents(&partition, 0));

    // A list takes another element, whatever positions it has.
    copy.set_change_time(Some(0));
    for (database, entry) in entries(&partition) {
        let Some(list) = entry.list() else { continue };
        for change in insert_changes(Some(list), list.len(), &[b"new"], Incarnation(0)) {
            copy.apply(database, &change.to_effect(entry.key()), START, &access);
        }
        let longer = copy.find(database, entry.key(), 0).unwrap().list().unwrap();
        assert!(longer.values().eq(list.values().chain([b"new"[..].into()])));
    }
}

/// Merges all changes, and hands the states of their keys to another replica.
fn merge(changes: &[Change<'_>]) {
    let access = AccessClock::new(NOW_MS, None);
    let [mut partition, mut other] = [1, 1].map(|seed| Partition::new(PARTITION, seed));
    partition.set_eventually_consistent(true);
    other.set_eventually_consistent(true);
    for (database, effect, stamp) in changes {
        partition.merge(*database, effect, *stamp, &access);
        if has_damaged(&partition, *database, effect) {
            return;
        }
    }
    for (database, entry) in entries(&partition) {
        let state = written(|out| partition.encode_state(database, entry.key(), out));
        for read in Stamped::new(DatabaseId(0), Stamp::ZERO, &state).of(ConsistencyMode::Eventual) {
            let (database, effect, stamp) = read.unwrap();
            other.merge(database, &effect, stamp, &access);
        }
    }
    // Replicas need not agree here: the fuzzer gives one stamp to several changes, which no node does.
    let merged = contents(&other, 0);
    other.set_eventually_consistent(false);
    assert_eq!(contents(&other, 0), merged);
}
