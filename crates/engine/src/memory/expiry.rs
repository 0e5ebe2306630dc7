//! Removes expired keys and hash fields that no client asks for, a little at a time.

use std::collections::BTreeMap;

use coterie_protocol::{PartitionId, Version};
use coterie_store::{ConsistencyMode, PartitionGuard};

use crate::Engine;

/// How long a partition is passed over at most, in milliseconds.
const PASSED_OVER_MS: u64 = 5000;
/// Number of keys and fields checked under one lock.
const SLICE: usize = 64;
/// How long a follower leaves an expiry for its leader to log, in milliseconds. As the next leader, it needs the name.
const LEFT_TO_LEADER_MS: u64 = 60_000;
/// The same while the leader keeps logging expiries, and so may be working through many.
const LEFT_TO_BUSY_LEADER_MS: u64 = 3_600_000;

/// Progress of the removal of expired keys and fields.
///
/// Only the change feed needs an expiry logged: the time is in the entry, so every replica and every recovery sees the
/// same key as absent. Each partition knows when its next expiry is due, so the others cost nothing.
#[derive(Default)]
pub struct ExpiryCycle {
    partition: u16,
    /// Since when long commands have kept it from partitions, in Unix milliseconds.
    passed_over: BTreeMap<PartitionId, u64>,
    /// The last two samples of each followed partition's time, while expiries are logged.
    leader_times: BTreeMap<PartitionId, (u64, u64)>,
}

impl ExpiryCycle {
    /// Removes expired keys and fields, checking about `budget` of them. Returns whether there may be more.
    pub fn step(&mut self, engine: &Engine, budget: usize, now_ms: u64) -> bool {
        let is_logged = engine.keeps_changes();
        if is_logged && !engine.has_room_for_expiries() {
            return false;
        }
        let now_ms = engine.held(now_ms);
        let partitions = engine.store.layout().count();
        let mut spent = 0;
        for _ in 0..partitions {
            let id = PartitionId(self.partition);
            while spent < budget && engine.store.due_at(id) < now_ms {
                let Some(mut partition) = self.lock(engine, id, now_ms) else {
                    break;
                };
                let mut is_over = true;
                // Until its resynchronization ends, a replica may lack later deadlines and a seal.
                let is_receiving_snapshot = partition
                    .replica()
                    .is_some_and(|it| it.standing().snapshot_transfer.is_some());
                if partition.due_at() < now_ms && !partition.is_sealed() && !is_receiving_snapshot {
                    let now_ms = match is_logged && !partition.is_led() {
                        true => self.earlier_time(&partition),
                        false => engine.pass_time(&mut partition, now_ms),
                    };
                    spent += partition.collect_due(SLICE, now_ms).max(1);
                    engine.notify_expired_in(&mut partition);
                    engine.flush_expiries(&mut partition);
                    // The rest waits for the time of the leader.
                    is_over = partition.due_at() >= now_ms && partition.is_linearizable_replica();
                }
                let mut garbage = partition.take_garbage();
                if !partition.eventual_databases().is_empty() {
                    partition.show(ConsistencyMode::Eventual);
                    spent += partition.collect_due(SLICE, now_ms).max(1);
                    engine.notify_expired_in(&mut partition);
                    if partition.has_unlogged() {
                        // Consumers that resume here from an earlier GC watermark must find the record after it.
                        partition.clock().observe(Version::new(now_ms, 0));
                        engine.flush_expiries(&mut partition);
                    }
                    is_over &= partition.due_at() >= now_ms;
                    garbage.append(&mut partition.take_garbage());
                }
                if !garbage.is_empty() {
                    engine.reclaimer.free(garbage);
                }
                if is_over {
                    break;
                }
            }
            // Partitions take turns, so that the followers of each see that their leader is busy.
            self.partition = (self.partition + 1) % partitions;
            if spent >= budget {
                break;
            }
        }
        engine.notify_expired();
        spent >= budget
    }

    /// Returns a time of a followed partition whose expiries the leader has had long enough to log. Subtracting would not
    /// do, since the time jumps after an outage.
    fn earlier_time(&mut self, partition: &PartitionGuard<'_>) -> u64 {
        let (earlier, last) = self.leader_times.entry(partition.id()).or_default();
        if partition.time() < *last {
            // The time was set back.
            (*earlier, *last) = (0, 0);
        }
        let is_busy = partition.time() < partition.expiries_followed_ms() + LEFT_TO_LEADER_MS;
        let wait_ms = match is_busy {
            true => LEFT_TO_BUSY_LEADER_MS,
            false => LEFT_TO_LEADER_MS,
        };
        if partition.time() >= *last + wait_ms {
            *earlier = std::mem::replace(last, partition.time());
        }
        *earlier
    }

    /// Locks a partition, unless a long command has it. Long commands that follow each other are waited for at last.
    fn lock<'e>(
        &mut self,
        engine: &'e Engine,
        id: PartitionId,
        now_ms: u64,
    ) -> Option<PartitionGuard<'e>> {
        let available = engine.lock_available(id);
        if available.is_none()
            && now_ms < *self.passed_over.entry(id).or_insert(now_ms) + PASSED_OVER_MS
        {
            return None;
        }
        self.passed_over.remove(&id);
        available.or_else(|| Some(engine.store.lock(id)))
    }
}

#[cfg(test)]
mod tests {
    use coterie_protocol::DatabaseId;
    use coterie_store::effect::{Effect, StringEncoding};

    use super::*;
    use crate::Scope;
    use crate::recovery::tests::{moment, open, wait_for_room};
    use crate::transaction::long_commands::Needs;

    const NOW_MS: u64 = 1_700_000_000_000;

    #[test]
    fn a_partition_is_passed_over_for_long_commands_but_not_for_ever() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let _long = engine.long_commands.begin(Needs::All);
        let mut cycle = ExpiryCycle::default();
        let times = [0, PASSED_OVER_MS - 1, PASSED_OVER_MS, PASSED_OVER_MS + 1];
        let locks = times.map(|ms| cycle.lock(&engine, PartitionId(0), NOW_MS + ms).is_some());
        assert_eq!(locks, [false, false, true, false]);
    }

    #[test]
    fn a_step_costs_what_is_due() {
        let directory = tempfile::tempdir().unwrap();
        let engine = open(directory.path());
        let put = |database, number: u32, expire_at| {
            wait_for_room(&engine, 200);
            let (key, mut payload) = (number.to_le_bytes(), Vec::new());
            let mut transaction = engine.begin(Scope::Key(&key), moment(NOW_MS), &mut payload);
            let put = Effect::Put {
                key: &key,
                value: b"v",
                encoding: StringEncoding::Embedded,
                expire_at,
            };
            transaction.apply(DatabaseId(database), &put);
            transaction.commit();
        };
        for number in 0..500 {
            put(1, number, None);
            put(2, number, Some(NOW_MS + 1_000_000));
        }
        let count = |database| {
            let lengths = engine.store.ids().map(|id| {
                let partition = engine.store.lock(id);
                let keyspace = partition.keyspace(DatabaseId(database));
                keyspace.map_or(0, |keyspace| keyspace.len())
            });
            lengths.sum::<usize>()
        };
        let mut cycle = ExpiryCycle::default();
        for round in 1..20 {
            let now_ms = NOW_MS + 100 * round;
            (0..30).for_each(|number| put(0, number, Some(now_ms - 1)));
            assert!(!cycle.step(&engine, 31, now_ms), "more than what is due");
            assert_eq!(count(0), 0);
        }
        assert_eq!((count(1), count(2)), (500, 500));
        // Removing many at once takes as many steps as the budget requires, and no more.
        let late_ms = NOW_MS + 2_000_000;
        let steps = (0..100).take_while(|_| cycle.step(&engine, 100, late_ms));
        assert!((3..=5).contains(&steps.count()));
        assert_eq!((count(1), count(2)), (500, 0));
    }
}
