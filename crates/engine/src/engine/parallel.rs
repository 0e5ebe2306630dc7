//! Applies a large batch of a leader's changes on several threads, each partition on one of them.
//!
//! All of its partitions stay locked until the batch is applied and logged in the leader's order. So nobody can tell this from
//! applying the records one by one, and after a crash the log has a prefix of them.

use std::collections::VecDeque;
use std::sync::OnceLock;

use coterie_protocol::{PartitionId, Version};
use rayon::prelude::*;
use rayon::{ThreadPool, ThreadPoolBuilder};
use smallvec::{SmallVec, smallvec};

use super::backlog::EFFECTS_MAX;
use super::followed::{Change, take};
use super::group::Part;
use super::moved::Moved;
use super::{Engine, MANY};
use crate::order::Position;
use crate::seams::has_threads;
use crate::store::effect::Effects;
use crate::store::{Partition, PartitionGuard};
use crate::wal::LogOffset;

/// With fewer workers, a single thread keeps up with them.
const WORKERS_MIN: usize = 3;
/// A batch has too few changes for more threads.
const THREADS_MAX: usize = 8;
/// Number of records that are worth waking a thread.
const RECORDS_PER_THREAD: usize = 64;
/// Size of a batch up to which all its partitions may stay locked for it.
const BATCH_BYTES_MAX: usize = 512 * 1024;
/// Most that a change takes in the log besides its effects: a header and its origin.
const OVERHEAD_BYTES_MAX: usize = 128;
/// Number of partitions whose keys are prefetched together.
const PREFETCHED_PARTITIONS: usize = 8;

/// The threads. They start with the first large batch.
pub(super) struct Appliers {
    workers: usize,
    pool: OnceLock<Option<ThreadPool>>,
}

impl Appliers {
    pub fn new(workers: usize) -> Self {
        Appliers {
            workers,
            pool: OnceLock::new(),
        }
    }

    fn pool(&self) -> Option<&ThreadPool> {
        let start = || {
            ThreadPoolBuilder::new()
                .num_threads(self.workers.min(THREADS_MAX))
                .thread_name(|number| format!("apply-{number}"))
                .start_handler(|_| crate::allocator::arena::join())
                .build()
                .inspect_err(|error| tracing::warn!(%error, "can't start threads to apply changes in parallel"))
                .ok()
        };
        self.pool.get_or_init(start).as_ref()
    }
}

/// The changes of one record.
type Parts<'a> = SmallVec<[Part<'a>; 1]>;

/// A locked partition, and its share of the batch.
struct Share<'e, 'a> {
    guard: PartitionGuard<'e>,
    steps: VecDeque<Step<'a>>,
}

struct Step<'a> {
    part: &'a Part<'a>,
    before: Position,
    /// The version that it has here, once it is applied.
    version: Option<Version>,
}

/// The partitions of a batch, in ascending order.
struct Shares<'e, 'a> {
    ids: Vec<PartitionId>,
    all: Vec<Share<'e, 'a>>,
}

impl<'e, 'a> Shares<'e, 'a> {
    fn lock(engine: &'e Engine, records: &[Parts<'_>]) -> Self {
        let mut is_named = vec![false; usize::from(engine.store.layout().count())];
        for part in records.iter().flatten() {
            is_named[part.change.partition.index()] = true;
        }
        let ids = Vec::from_iter(engine.store.ids().filter(|id| is_named[id.index()]));
        let share = |id: &PartitionId| Share {
            guard: engine.store.lock(*id),
            steps: VecDeque::new(),
        };
        let all = Vec::from_iter(ids.iter().map(share));
        Shares { ids, all }
    }

    fn of(&mut self, part: &Part<'_>) -> &mut Share<'e, 'a> {
        let index = self.ids.binary_search(&part.change.partition);
        &mut self.all[index.expect("each partition of the batch is locked")]
    }

    /// Has the copies take a record whole. Returns whether they did; if not, they are unchanged.
    fn take(&mut self, record: &'a [Part<'a>]) -> bool {
        let is_taken = record.iter().all(|part| {
            let (guard, Change { from, end, .. }) = (&self.of(part).guard, part.change);
            guard.copy().is_some_and(|it| it.would_take(from, end))
                && !guard.may_have_stubs()
                && !part.takes_long(guard)
        });
        for part in record.iter().filter(|_| is_taken) {
            let share = self.of(part);
            let before = take(&mut share.guard, &part.change).expect("the copy is locked");
            share.steps.push_back(Step {
                part,
                before,
                version: None,
            });
        }
        is_taken
    }

    /// Returns the version of a partition's earliest change that is not logged yet.
    fn next_version(&mut self, part: &Part<'_>) -> Version {
        let step = self.of(part).steps.pop_front();
        step.and_then(|it| it.version).expect("it was applied")
    }
}

impl Engine {
    /// Returns whether the node has so many workers that one thread can't replicate their writes.
    pub fn has_many_workers(&self) -> bool {
        self.appliers.workers >= WORKERS_MIN && has_threads()
    }

    /// Takes in the first records of a batch, as far as they are short and their copies take them. Returns their number, and
    /// the end of the last one in the own log; `None` if they are better taken in one by one. Blocks.
    pub fn follow_in_parallel(&self, records: &[(Change, &[u8])]) -> Option<(usize, LogOffset)> {
        let bytes: usize = records.iter().map(|(_, effects)| effects.len()).sum();
        let is_worth_it = self.has_many_workers()
            && records.len() >= 2 * RECORDS_PER_THREAD
            && bytes <= BATCH_BYTES_MAX
            && !self.store.may_have_stubs()
            && !self.long_commands.is_any();
        let pool = is_worth_it.then(|| self.appliers.pool())??;
        let checked: Vec<_> = pool.install(|| {
            let records = records.par_iter().with_min_len(4 * RECORDS_PER_THREAD);
            records.map(|it| self.check_record(*it)).collect()
        });
        let checked = Vec::from_iter(checked.into_iter().map_while(|it| it));
        let parts = checked.iter().map(Parts::len).sum::<usize>();
        self.log.room(bytes + parts * OVERHEAD_BYTES_MAX).ok()?;

        let mut shares = Shares::lock(self, &checked);
        let taken = checked.iter().take_while(|it| shares.take(it)).count();
        self.apply_shares(pool, &mut shares.all, taken / RECORDS_PER_THREAD);
        let log = |((record, _), parts): (&(Change, _), &Parts<'_>)| {
            self.log_record(record, parts, &mut shares)
        };
        let end = records.iter().zip(&checked[..taken]).map(log).max();
        shares.all.into_iter().for_each(|it| self.free(it.guard));
        for part in checked[..taken].iter().flatten() {
            self.tell_merged(part.change.database, part.effects);
        }
        Some((taken, end?))
    }

    /// Returns the changes of a record; `None` if it is malformed or long.
    fn check_record<'a>(&self, (change, effects): (Change, &'a [u8])) -> Option<Parts<'a>> {
        let parts: Parts<'a> = match change.partition {
            MANY => self.check_sections(change, effects).ok()?.into(),
            id if id.0 < self.store.layout().count() => {
                let checked = self.check_effects(id, change.database, effects).ok()?;
                smallvec![Part {
                    change,
                    effects,
                    checked
                }]
            }
            _ => return None,
        };
        let effects: u64 = parts.iter().map(|it| it.checked.steps).sum();
        (!parts.is_empty() && effects <= EFFECTS_MAX).then_some(parts)
    }

    fn apply_shares(&self, pool: &ThreadPool, shares: &mut [Share<'_, '_>], threads: usize) {
        // The locks stay with this thread.
        let unlocked = shares.iter_mut().map(|it| (&mut *it.guard, &mut it.steps));
        let mut all: Vec<(&mut Partition, _)> = unlocked.collect();
        let each = all
            .len()
            .div_ceil(threads.clamp(1, pool.current_num_threads()));
        let apply = |some: &mut [(&mut Partition, &mut VecDeque<Step<'_>>)]| {
            for (partition, steps) in &*some {
                steps.iter().for_each(|it| prefetch(partition, it.part));
            }
            for (partition, steps) in some {
                for Step {
                    part,
                    before,
                    version,
                } in steps.iter_mut()
                {
                    *version = Some(self.apply_taken(
                        partition,
                        *before,
                        &part.change,
                        part.effects,
                        &mut Moved::default(),
                    ));
                }
            }
        };
        pool.install(|| {
            (all.par_chunks_mut(each.max(1)))
                .for_each(|own| own.chunks_mut(PREFETCHED_PARTITIONS).for_each(apply));
        });
    }

    fn log_record(
        &self,
        record: &Change,
        parts: &[Part<'_>],
        shares: &mut Shares<'_, '_>,
    ) -> LogOffset {
        let end = match parts {
            [only] if record.partition != MANY => {
                self.log_followed(record, shares.next_version(only), only.effects)
            }
            _ => {
                let mut payload = Vec::new();
                for part in parts {
                    part.encode(shares.next_version(part), &mut payload);
                }
                self.log_sections(record.version, &payload)
            }
        };
        for part in parts {
            self.waited_keys.changed(part.change.database, part.effects);
        }
        end
    }
}

fn prefetch(partition: &Partition, part: &Part<'_>) {
    if let Some(Ok((database, effect))) = Effects::new(part.change.database, part.effects).next()
        && let Some(key) = effect.key()
    {
        partition.prefetch(database, key);
    }
}
