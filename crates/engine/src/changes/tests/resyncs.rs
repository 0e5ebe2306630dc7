//! Transactions of a follower whose partitions are resynchronized one by one, in generated orders.

use coterie_consensus::ReplicaState;
use proptest::prelude::*;

use super::batches::record_of;
use super::replicas::{FIRST, at, encoded, follower};
use super::*;
use crate::records::payloads::LoggedChange;

/// A key of each partition.
const KEYS: [&str; 2] = ["b", "a"];

#[derive(Clone, Debug)]
enum Step {
    /// The leader sends a transaction. Only partitions that are in sync take their parts.
    Write(Vec<&'static str>),
    Disconnect,
    /// A partial resynchronization begins, or begins again.
    Rewind(PartitionId),
    ReplayOne(PartitionId),
    Finish(PartitionId),
    StartOverInFull(PartitionId),
    Index(PartitionId),
}

fn step() -> impl Strategy<Value = Step> {
    let id = || prop::sample::select(&BOTH);
    prop_oneof![
        6 => prop::sample::subsequence(&KEYS, 1..=2).prop_map(Step::Write),
        2 => Just(Step::Disconnect),
        5 => id().prop_map(Step::Rewind),
        2 => id().prop_map(Step::ReplayOne),
        4 => id().prop_map(Step::Finish),
        1 => id().prop_map(Step::StartOverInFull),
        2 => id().prop_map(Step::Index),
    ]
}

struct Follower {
    engine: Arc<Engine>,
    /// The leader's transactions.
    history: Vec<(Position, Vec<&'static str>)>,
    /// How far each partition has that history; `None` during a full resynchronization.
    reached: [Option<Position>; 2],
    is_replaying: [bool; 2],
    had_full_resync: bool,
}

impl Follower {
    fn new(directory: &Path) -> Follower {
        Follower {
            engine: follower(directory),
            history: Vec::new(),
            reached: [Some(at(FIRST, 1)); 2],
            is_replaying: [false; 2],
            had_full_resync: false,
        }
    }

    /// Returns the positions of a partition's changes, with the start of the term.
    fn positions(&self, id: PartitionId) -> impl Iterator<Item = Position> {
        let own = (self.history.iter()).filter(move |(_, keys)| keys.contains(&KEYS[id.index()]));
        std::iter::once(at(FIRST, 1)).chain(own.map(|it| it.0))
    }

    fn is_in_sync(&self, id: PartitionId) -> bool {
        self.engine.replica_of(id).is_in_sync()
    }

    fn take(&mut self, step: &Step) {
        match *step {
            Step::Write(ref keys) => self.write(keys),
            Step::Disconnect => {
                for id in BOTH {
                    self.engine
                        .store
                        .lock(id)
                        .change_replica(ReplicaState::miss);
                }
            }
            Step::Rewind(id) => self.rewind(id),
            Step::ReplayOne(id) => _ = self.replay(id),
            Step::Finish(id) => self.finish(id),
            Step::StartOverInFull(id) if self.engine.begin_snapshot_transfer(id, FIRST).is_ok() => {
                (self.reached[id.index()], self.is_replaying[id.index()]) = (None, false);
                self.had_full_resync = true;
            }
            Step::StartOverInFull(_) => {}
            Step::Index(id) => _ = self.engine.index_positions(vec![id]),
        }
    }

    fn write(&mut self, keys: &[&'static str]) {
        let step = self.history.len() as u32 + 2;
        self.history.push((at(FIRST, step), keys.to_vec()));
        let (record, payload) = record_of(&self.engine, step, keys);
        self.engine.follow_long_sections(record, &payload).unwrap();
        for id in BOTH {
            if self.is_in_sync(id) {
                self.reached[id.index()] = self.positions(id).last();
            }
        }
    }

    fn rewind(&mut self, id: PartitionId) {
        if let Some(from) = self.reached[id.index()] {
            let deletions = LoggedChange::untimed(from, &[]);
            self.is_replaying[id.index()] =
                self.engine.rewind(id, FIRST, from, &deletions).unwrap();
        }
    }

    /// Returns whether there was a change to replay.
    fn replay(&mut self, id: PartitionId) -> bool {
        let next = (self.positions(id)).find(|it| Some(*it) > self.reached[id.index()]);
        let Some(next) = next.filter(|_| self.is_replaying[id.index()]) else {
            return false;
        };
        let effects = encoded(KEYS[id.index()]);
        let change = LoggedChange::untimed(next, &effects);
        assert_eq!(self.engine.replay(id, FIRST, &change), Ok(true));
        self.reached[id.index()] = Some(next);
        true
    }

    fn finish(&mut self, id: PartitionId) {
        while self.replay(id) {}
        let was_replaying = std::mem::take(&mut self.is_replaying[id.index()]);
        if was_replaying || self.reached[id.index()].is_none() {
            let last = self.positions(id).last().unwrap();
            assert!(self.engine.end_snapshot_transfer(id, last));
            self.reached[id.index()] = Some(last);
        }
    }

    /// Reads the end of the history for a consumer that has some transactions already.
    fn check_backfill(&self, known: usize) {
        let wanted = &self.history[known..];
        let until = wanted.last().map(|it| it.0);
        let ranges = BOTH.map(|partition| {
            let after = self.positions(partition).filter(|it| *it < wanted[0].0);
            ChangeRange {
                partition,
                after: after.last().unwrap(),
                until,
            }
        });
        let mut reader = self.engine.read_changes(&ranges);
        // A source asks another replica if this one lacks the start of any partition.
        let records = match reader.read(LogOffset::ZERO).missing[..] {
            [] => reader.read(self.engine.log.appended()).records,
            _ => Vec::new(),
        };
        let keys = |it: &ChangeRecord| Vec::from_iter(it.sections.iter().flat_map(describe));
        let found = Vec::from_iter(records.iter().map(|it| keys(it).join("+")));
        let mut expected = Vec::from_iter(wanted.iter().map(|(_, keys)| keys.join("+")));
        if self.had_full_resync || !BOTH.into_iter().all(|id| self.is_in_sync(id)) {
            expected.truncate(found.len());
        }
        assert_eq!(found, expected, "after {known} transactions");
    }
}

/// Checks that a backfill gets whole transactions in order, and all of them from a replica that has all.
fn check(steps: &[Step]) {
    let directory = tempdir().unwrap();
    let mut follower = Follower::new(directory.path());
    for step in steps {
        follower.take(step);
        (0..follower.history.len()).for_each(|known| follower.check_backfill(known));
    }
}

#[test]
fn a_transaction_stays_whole_if_the_resync_of_one_part_starts_over_in_full() {
    check(&[
        Step::Disconnect,
        Step::Rewind(BOTH[0]),
        Step::Finish(BOTH[0]),
        Step::Write(KEYS.into()),
        Step::Rewind(BOTH[1]),
        Step::StartOverInFull(BOTH[1]),
    ]);
}

#[test]
fn a_later_resync_without_changes_holds_nothing_back() {
    let directory = tempdir().unwrap();
    let mut follower = Follower::new(directory.path());
    follower.write(&KEYS[..1]);
    let before_resync = follower.engine.log.appended();
    for step in [
        Step::Disconnect,
        Step::Rewind(BOTH[1]),
        Step::Finish(BOTH[1]),
    ] {
        follower.take(&step);
    }
    // The reader skips the resynchronization until the index has dropped the anchor at its end.
    for _ in 0..40 {
        follower.write(&KEYS[1..]);
        follower.take(&Step::Index(BOTH[1]));
    }
    let ranges = BOTH.map(|partition| ChangeRange {
        partition,
        after: at(FIRST, 1),
        until: Some(at(FIRST, 2)),
    });
    let slice = follower.engine.read_changes(&ranges).read(before_resync);
    assert_eq!(slice.records.len(), 1);
}

proptest! {
    // Every case opens a directory, which syncs files.
    #![proptest_config(ProptestConfig {
        cases: ProptestConfig::default().cases / 8,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn fuzz_transactions_stay_whole_across_resyncs(steps in prop::collection::vec(step(), 0..40)) {
        check(&steps);
    }
}
