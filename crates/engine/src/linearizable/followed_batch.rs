//! Applies a batch of a leader's changes, on several threads if it is large, and logs it as one record.
//!
//! All of its partitions stay locked until it is logged, so nobody can tell this from applying the changes one by one.

use std::iter::successors;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use coterie_disk::wal::LogOffset;
use coterie_protocol::{PartitionId, Version};
use coterie_store::{PREFETCH_KEYS, Partition, PartitionGuard};
use rayon::ThreadPool;
use rayon::prelude::*;
use smallvec::SmallVec;

use crate::linearizable::appliers::CHANGES_PER_THREAD;
use crate::linearizable::backlog::EFFECTS_MAX;
use crate::linearizable::followed::{Change, take};
use crate::linearizable::group::Part;
use crate::linearizable::moved::Moved;
use crate::records::{BATCH, node_header};
use crate::{Engine, MANY};

/// Size of a batch up to which all its partitions may stay locked for it.
const BATCH_BYTES_MAX: usize = 512 * 1024;
/// Average size of the changes from which another copy costs more than a record for each.
const CHANGE_BYTES_MAX: usize = 2048;
/// Most that a change takes in the log besides its effects: a header and its origin.
const OVERHEAD_BYTES_MAX: usize = 64;
/// Longest wait for all the locks of a batch.
const LOCKED_WITHIN: Duration = Duration::from_millis(2);

/// A change of one partition.
struct Step<'a> {
    part: Part<'a>,
    /// The bits of the version that it has here. Written only if that is not the leader's, so threads share its cache line.
    version: AtomicU64,
}

impl<'a> Step<'a> {
    fn new(part: Part<'a>) -> Self {
        let version = part.change.version.to_bits().into();
        Step { part, version }
    }

    fn version(&self) -> Version {
        Version::from_bits(self.version.load(Relaxed))
    }
}

/// The locks of a batch.
struct Locked<'e> {
    guards: Vec<PartitionGuard<'e>>,
    /// By partition, the index of its guard.
    indices: Vec<Option<u16>>,
}

fn index_of(indices: &[Option<u16>], step: &Step<'_>) -> usize {
    let index = indices[step.part.change.partition.index()];
    index.expect("each partition of the batch is locked").into()
}

impl Engine {
    /// Applies the longest prefix of small records that the local replicas accept. Returns their number, and the end of the last
    /// one in the own log; `None` if they are better applied one by one. Blocks.
    pub fn follow_in_parallel(&self, records: &[(Change, &[u8])]) -> Option<(usize, LogOffset)> {
        self.follow_batch(records, self.appliers_for(records.len()))
    }

    /// The same without waiting for other threads.
    pub fn follow_short_batch(&self, records: &[(Change, &[u8])]) -> Option<(usize, LogOffset)> {
        self.follow_batch(records, None)
    }

    fn follow_batch(
        &self,
        records: &[(Change, &[u8])],
        pool: Option<&ThreadPool>,
    ) -> Option<(usize, LogOffset)> {
        let bytes: usize = records.iter().map(|(_, effects)| effects.len()).sum();
        let is_suitable = records.len() > 1
            && bytes <= BATCH_BYTES_MAX.min(records.len() * CHANGE_BYTES_MAX)
            && records.is_sorted_by(|(one, _), (next, _)| one.end < next.end)
            && !self.store.may_have_stubs()
            && !self.long_commands.is_any()
            && !self.log.is_appending_large();
        let steps = is_suitable.then(|| self.check_batch(pool, records))??;
        let bytes = bytes + steps.len() * OVERHEAD_BYTES_MAX;
        let mut locked = self
            .log
            .has_room(bytes)
            .then(|| self.lock_batch(&steps))??;
        let steps = taken_at_once(&locked, &steps, pool.is_some());
        let last = steps.last()?.part.change.end;

        self.apply_batch(pool, &mut locked, steps);
        let end = self.log_batch(steps, bytes);
        for Step { part, .. } in steps {
            self.waited_keys.changed(part.change.database, part.effects);
        }
        locked.guards.into_iter().for_each(|it| self.free(it));
        let changes = steps.iter().map(|it| &it.part);
        self.notify_remote_changes(changes.map(|it| (it.change.database, it.effects)));
        Some((records.partition_point(|(it, _)| it.end <= last), end))
    }

    /// Returns the steps in the leader's order; `None` if a record is malformed.
    fn check_batch<'a>(
        &self,
        pool: Option<&ThreadPool>,
        records: &[(Change, &'a [u8])],
    ) -> Option<Vec<Step<'a>>> {
        let Some(pool) = pool else {
            return self.check_records(records);
        };
        let join = |mut steps: Vec<_>, mut later| {
            steps.append(&mut later);
            Some(steps)
        };
        let shares = records.par_chunks(4 * CHANGES_PER_THREAD);
        pool.install(|| {
            shares
                .map(|it| self.check_records(it))
                .try_reduce_with(join)
        })?
    }

    fn check_records<'a>(&self, records: &[(Change, &'a [u8])]) -> Option<Vec<Step<'a>>> {
        let mut steps = Vec::with_capacity(records.len());
        for &(change, effects) in records {
            match change.partition {
                MANY => steps.extend(
                    self.check_sections(change, effects)
                        .ok()?
                        .into_iter()
                        .map(Step::new),
                ),
                id if id.0 < self.store.layout().count() => {
                    let checked = self.check_effects(id, change.database, effects).ok()?;
                    steps.push(Step::new(Part {
                        change,
                        effects,
                        checked,
                    }));
                }
                _ => return None,
            }
        }
        Some(steps)
    }

    fn lock_batch(&self, steps: &[Step<'_>]) -> Option<Locked<'_>> {
        // A bit for each partition, which yields them in the order of locking.
        let count = usize::from(self.store.layout().count());
        let mut named = vec![0_u64; count.div_ceil(64)];
        for id in steps.iter().map(|it| it.part.change.partition) {
            let (word, bit) = (&mut named[id.index() / 64], 1 << (id.index() % 64));
            if *word & bit == 0 {
                *word |= bit;
                self.store.prefetch_partition(id);
            }
        }
        let ids = named
            .into_iter()
            .zip((0..).step_by(64))
            .flat_map(|(word, first)| {
                let words = successors(Some(word), |it| Some(it & it.wrapping_sub(1)));
                let bits = words.take_while(|it| *it != 0).map(u64::trailing_zeros);
                bits.map(move |bit| PartitionId((first + bit) as u16))
            });
        let (mut indices, mut waits_since) = (vec![None; count], None);
        let mut guards = Vec::with_capacity(steps.len().min(count));
        for id in ids {
            indices[id.index()] = Some(guards.len() as u16);
            let wait = || {
                let since = *waits_since.get_or_insert_with(Instant::now);
                self.store
                    .lock_within(id, LOCKED_WITHIN.checked_sub(since.elapsed())?)
            };
            guards.push(self.store.try_lock(id).or_else(wait)?);
        }
        Some(Locked { guards, indices })
    }

    fn apply_batch(&self, pool: Option<&ThreadPool>, locked: &mut Locked<'_>, steps: &[Step<'_>]) {
        // The locks stay with this thread.
        let mut all = Vec::from_iter(locked.guards.iter_mut().map(|it| &mut **it));
        let indices = &locked.indices;
        let apply = |first: usize, share: &mut [&mut Partition]| {
            let count = share.len();
            let mut own = steps.iter().filter_map(|step| {
                let index = index_of(indices, step).checked_sub(first)?;
                (index < count).then_some((index, step))
            });
            while let next @ [_, ..] =
                &SmallVec::<_, PREFETCH_KEYS>::from_iter(own.by_ref().take(PREFETCH_KEYS))[..]
            {
                self.apply_steps(share, next);
            }
        };
        let Some(pool) = pool else {
            return apply(0, &mut all);
        };
        let threads = (steps.len() / CHANGES_PER_THREAD).clamp(1, pool.current_num_threads());
        let each = all.len().div_ceil(threads);
        let shares = all.par_chunks_mut(each).enumerate();
        pool.install(|| shares.for_each(|(number, share)| apply(number * each, share)));
    }

    /// Applies steps that come with the indices of their partitions.
    fn apply_steps(&self, partitions: &mut [&mut Partition], steps: &[(usize, &Step<'_>)]) {
        Partition::prefetch_locked(steps.iter().filter_map(|(index, Step { part, .. })| {
            let (database, key) = part.checked.first_key?;
            Some((&*partitions[*index], database, &part.effects[key]))
        }));
        for (index, Step { part, version }) in steps {
            let (partition, change) = (&mut *partitions[*index], &part.change);
            let before =
                take(partition, change).expect("the replica is locked, and the ends ascend");
            let own = self.apply_taken(
                partition,
                before,
                change,
                part.effects,
                &mut Moved::default(),
            );
            if own != change.version {
                version.store(own.to_bits(), Relaxed);
            }
        }
    }

    fn log_batch(&self, steps: &[Step<'_>], bytes: usize) -> LogOffset {
        let mut payload = Vec::with_capacity(bytes);
        for step in steps {
            step.part.encode(step.version(), &mut payload);
        }
        let mut header = node_header(BATCH);
        // The fingerprint of a log relies on the times in its headers.
        header.version = steps[0].version();
        self.log.append(header, &payload)
    }
}

/// Returns the steps before the first record that a replica does not accept, or with which the locks would be held for long.
fn taken_at_once<'s, 'a>(
    locked: &Locked<'_>,
    steps: &'s [Step<'a>],
    is_parallel: bool,
) -> &'s [Step<'a>] {
    let mut effects = 0;
    let refused = steps.iter().find(|step| {
        let (guard, part) = (&locked.guards[index_of(&locked.indices, step)], &step.part);
        effects += part.checked.steps;
        guard
            .replica()
            .is_none_or(|it| !it.would_take(part.change.from, part.change.end))
            || effects > EFFECTS_MAX
            || guard.may_have_stubs()
            || part.takes_long(guard)
            // An earlier step may make it long. Only a parallel batch gains enough to be worth that risk.
            || part.checked.may_take_long && !is_parallel
    });
    let end = refused.map_or(LogOffset::MAX, |it| it.part.change.end);
    &steps[..steps.partition_point(|it| it.part.change.end < end)]
}
