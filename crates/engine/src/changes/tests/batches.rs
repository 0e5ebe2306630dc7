//! Batches that a follower logs as one record, as the readers of its log see them.

use super::replicas::{FIRST, at, encoded, follow, follower};
use super::*;
use crate::records::sections::Section;
use crate::{Change, EFFECTS, MANY, backup};

/// Returns the leader's record of a transaction, and its sections.
pub(super) fn record_of(engine: &Engine, step: u32, keys: &[&str]) -> (Change, Vec<u8>) {
    let (end, mut payload) = (at(FIRST, step).end, Vec::new());
    let version = Version::new(NOW_MS - 10_000 + 1000 * u64::from(step), 0);
    for key in keys {
        let section = Section {
            end,
            version,
            partition: engine.store.partition_of(key.as_bytes()),
            database: DATABASE,
            kind: EFFECTS,
            payload: &encoded(key),
        };
        section.encode(&mut payload);
    }
    let record = Change {
        from: FIRST.leader(),
        end,
        everywhere: LogOffset::ZERO,
        version,
        partition: MANY,
        database: DATABASE,
    };
    (record, payload)
}

/// Applies transactions that are a second apart, from step 3 on. Returns how many were applied, and how many records were logged.
fn follow_batch(engine: &Engine, transactions: &[&[&str]]) -> (usize, usize) {
    let steps = transactions.iter().zip(3..);
    let records = Vec::from_iter(steps.map(|(keys, step)| record_of(engine, step, keys)));
    let (mut tail, mut logged) = (engine.log.tail(engine.log.appended()).unwrap(), 0);
    let taken =
        engine.follow_in_parallel(&Vec::from_iter(records.iter().map(|it| (it.0, &it.1[..]))));
    let count = |_: &coterie_disk::wal::Record<'_>| {
        logged += 1;
        true
    };
    tail.read(count).unwrap();
    (taken.map_or(0, |it| it.0), logged)
}

fn versions(engine: &Engine) -> [Option<Version>; 4] {
    [b"a", b"b", b"c", b"d"].map(|key| {
        engine
            .store
            .lock(engine.store.partition_of(key))
            .version_of(DATABASE, key)
    })
}

#[test]
fn transactions_and_own_versions_survive_a_restart() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    // The versions of this partition are now ahead of those in the batch.
    follow(&engine, at(FIRST, 2), "a", NOW_MS);
    let mut cursor = now(&engine);
    assert_eq!(
        follow_batch(&engine, &[&["b"], &["a"], &["c", "d"], &["b"]]),
        (4, 1)
    );
    let before = (versions(&engine), now(&engine));
    assert!(before.0[0] > Some(Version::new(NOW_MS, 0)));
    drop(engine);
    let engine = open(directory.path());
    assert_eq!((versions(&engine), now(&engine)), before);
    assert_eq!(read_until(&engine, &mut cursor, Some(at(FIRST, 4))), "b, a");
    assert_eq!(read(&engine, &mut cursor), "c+d, b");
}

#[test]
fn a_batch_ends_before_a_transaction_that_one_partition_does_not_take() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    follow(&engine, at(FIRST, 9), "a", NOW_MS);
    assert_eq!(
        follow_batch(&engine, &[&["b"], &["c", "d"], &["b"]]),
        (1, 1)
    );
    assert_eq!(now(&engine), [at(FIRST, 3), at(FIRST, 9)]);
}

#[test]
fn a_backup_keeps_the_time_of_each_transaction() {
    let directory = tempdir().unwrap();
    let engine = follower(directory.path());
    let from = engine.log.appended();
    assert_eq!(
        follow_batch(&engine, &[&["b"], &["c", "d"], &["b"]]),
        (3, 1)
    );
    let stretch = engine
        .stretch((from, engine.log.appended()), &[true; 2])
        .unwrap();
    let all = std::iter::successors(backup::Change::split(&stretch.changes), |it| {
        backup::Change::split(it.1)
    });
    let changes = Vec::from_iter(all.map(|it| it.0));
    let transactions = changes.chunk_by(|one, next| one.end == next.end);
    assert_eq!(Vec::from_iter(transactions.map(<[_]>::len)), [1, 2, 1]);
    assert!(
        changes.is_sorted_by_key(|it| it.end)
            && from < changes[0].end
            && changes[3].end <= stretch.next
    );
    assert_eq!(
        backup::align_times(&changes, &mut [0; 2], &mut Default::default()),
        stretch.changes
    );
}
