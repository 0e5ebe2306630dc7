//! Chooses cold values, writes them to a file and replaces them with stubs.
//!
//! Random samples would find almost only stubs. Instead, the hand of a clock sweeps the tables with prefetching, and the
//! coldest values of each stretch go. Values are densest just ahead of the hand.

use std::cmp::Reverse;
use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::Clock;
use coterie_disk::tier::{Address, RECORD_BYTES_MAX};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::{AccessClock, ConsistencyMode, Entry, Partition, Store};

use super::Tiering;
use super::disk::Output;
use super::hand::Hand;
use super::pages::{self, Ends, Outgoing};
use super::pressure::margin;
use super::sweep::{Found, Lock, Sweep};
use crate::Engine;

/// A smaller value saves little beside its stub, and a larger one takes too long to copy under a lock.
pub(super) const WORTHWHILE: RangeInclusive<usize> = 128..=8 << 20;
/// Bytes that are written at once.
pub(super) const BATCH_BYTES: u64 = 2 << 20;
/// A stretch has at least this many values to choose from.
const CHOICE_MIN: usize = 16;
/// Number of values that are copied or replaced under one lock.
const KEYS_PER_LOCK: usize = 32;
/// Number of long lists and streams that are visited for each batch, on average.
const PAGED_PER_BATCH: usize = 256;
/// Spilling stops when less than one part in this many of the memory could be spilled, since a sweep would gain too little.
const SPILLABLE_FRACTION: u64 = 10;

/// Outcome of a step of spilling.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Spilled {
    /// There is enough memory.
    Idle,
    /// About this much has left memory, and the next step may follow at once.
    Bytes(u64),
    /// A lock or a checkpoint has to be waited for.
    Busy,
    /// Spilling can't help.
    Stuck,
}

/// The values that may go.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Eligible {
    All,
    Worthwhile,
    /// Those that are on disk already, and need no space there.
    Loaded,
}

/// Returns the bytes of an entry that may go.
#[inline]
fn spillable(entry: &Entry, mode: ConsistencyMode, eligible: Eligible) -> Option<u64> {
    if mode == ConsistencyMode::Linearizable && entry.goes_by_page() {
        return match eligible {
            _ if entry.key().len() > RECORD_BYTES_MAX / 2 => None,
            Eligible::All => Ends::Go.spillable(entry),
            Eligible::Worthwhile => Ends::GoIfLarge.spillable(entry),
            Eligible::Loaded => None,
        };
    }
    let bytes = entry.spillable_bytes()?;
    let fits = entry.key().len() + bytes <= RECORD_BYTES_MAX / 2;
    let may_be_written = match eligible {
        Eligible::All => fits,
        Eligible::Worthwhile => fits && WORTHWHILE.contains(&bytes),
        Eligible::Loaded => false,
    };
    (may_be_written || entry.cold_address().is_some()).then_some(bytes as u64)
}

/// The size and the access bits of a value.
type Candidate = (Found, (u64, u32));

#[derive(Default)]
pub(super) struct Spiller {
    pub output: Output,
    hand: Hand,
    /// Bytes that could have been spilled since the hand began its round.
    seen_bytes: u64,
    /// Whether the last round has found too little.
    is_scarce: bool,
    /// Number of batches until the long lists and streams are visited again.
    pages_due: usize,
}

impl Spiller {
    /// Returns the lists and streams that are partly on disk, and have grown since. Their middle goes before any value.
    fn middles(&mut self, data: (&Store, Lock<'_, '_>), bytes: u64) -> Vec<Candidate> {
        let (mut candidates, mut visited) = (Vec::new(), 0);
        if let Some(left) = self.pages_due.checked_sub(1) {
            self.pages_due = left;
            return candidates;
        }
        pages::for_each_paged(data, &mut |partition, found| {
            let entry = partition.find_paged(found.database, &found.key);
            let size = entry.and_then(|it| Ends::Stay.spillable(it));
            candidates.extend(size.map(|size| (found, (size, 0))));
            visited += 1;
        });
        self.pages_due = visited / PAGED_PER_BATCH;
        candidates.sort_by_key(|(_, (size, _))| Reverse(*size));
        candidates.truncate(batch_len(&candidates, bytes));
        candidates
    }

    /// Moves the hand over about `bytes` of values, at most to the end of its round.
    fn stretch(
        &mut self,
        data: (&Store, Lock<'_, '_>),
        eligible: Eligible,
        bytes: u64,
        scarce_bytes: u64,
    ) -> Vec<Candidate> {
        let (mut candidates, end) = (Vec::new(), self.seen_bytes + bytes);
        while self.seen_bytes < end || candidates.len() < CHOICE_MIN {
            let has_more = self.hand.advance(data, &mut candidates, |entry, mode| {
                let bytes = spillable(entry, mode, eligible)?;
                self.seen_bytes += bytes;
                Some((bytes, entry.access()))
            });
            if !has_more {
                self.is_scarce = self.seen_bytes <= scarce_bytes;
                self.seen_bytes = 0;
                break;
            }
        }
        candidates
    }
}

/// Counts afresh whether more than `bytes` can be spilled, since the hand's round may have begun long ago. Returns the
/// outcome of the step if not.
fn shortage(data: (&Store, Lock<'_, '_>), eligible: Eligible, bytes: u64) -> Option<Spilled> {
    let (mut sweep, mut seen) = (Sweep::default(), 0);
    while seen <= bytes {
        let has_more = sweep.next_with_mode::<()>(data, &mut Vec::new(), |entry, mode| {
            seen += spillable(entry, mode, eligible)?;
            None
        });
        if !has_more {
            return Some(match sweep.has_skipped {
                true => Spilled::Busy,
                false => Spilled::Stuck,
            });
        }
    }
    None
}

/// Keeps the coldest eighth, and up to a third if more are just as cold, but little more than `bytes_max`.
fn keep_coldest(candidates: &mut Vec<Candidate>, clock: &AccessClock, bytes_max: u64) {
    // The middle of a long queue is cold, however hot its key is.
    if let Some(long) = candidates
        .iter()
        .position(|(_, (size, _))| *size > *WORTHWHILE.end() as u64)
    {
        candidates.swap(0, long);
        return candidates.truncate(1);
    }
    let coldness = |(_, (_, access)): &Candidate| clock.coldness(*access);
    candidates.sort_by_key(|it| Reverse(coldness(it)));
    let least = candidates.get(candidates.len() / 8).map_or(0, coldness);
    candidates.truncate(candidates.len().div_ceil(3));
    candidates.retain(|it| coldness(it) >= least);
    candidates.truncate(batch_len(candidates, bytes_max));
    candidates.sort_by_key(|(found, _)| found.partition.0);
}

/// Returns how many candidates it takes to reach `bytes`.
pub(super) fn batch_len(candidates: &[Candidate], bytes: u64) -> usize {
    let mut sum = 0;
    let last = candidates.iter().position(|(_, (size, _))| {
        sum += size;
        sum >= bytes
    });
    last.map_or(candidates.len(), |last| last + 1)
}

/// Copies values, and unloads those that are on disk already.
fn copy<'c>(
    tiering: &Tiering,
    lock: Lock<'_, '_>,
    candidates: &'c [Candidate],
    ends: Ends,
) -> Vec<(PartitionId, Vec<Outgoing<'c>>)> {
    let runs = candidates.chunk_by(|(one, _), (other, _)| one.partition == other.partition);
    let copy_run = |run: &'c [Candidate]| {
        let id = run[0].0.partition;
        let (mut partition, mut copies) = (lock(id)?, Vec::with_capacity(run.len()));
        let mut garbage = Vec::new();
        for (found, _) in run {
            partition.show(partition.mode_of(found.database));
            match tiering.copy_pages(&mut partition, found, ends, BATCH_BYTES) {
                Some(pages) => copies.extend(pages),
                None => copies.extend(
                    partition
                        .copy_value(found.database, &found.key)
                        .filter(|it| it.key.len() + it.bytes.len() <= RECORD_BYTES_MAX)
                        .map(Outgoing::Value),
                ),
            }
            garbage.append(&mut partition.take_garbage());
        }
        drop(partition);
        Some((id, copies))
    };
    let runs = runs.flat_map(|run| run.chunks(KEYS_PER_LOCK));
    runs.filter_map(copy_run).collect()
}

impl Tiering {
    /// Spills one batch if memory is short. The files may grow by `room` bytes.
    pub(super) fn spill_batch(&self, store: &Store, room: i64) -> io::Result<Spilled> {
        let mut spiller = self.lock_spiller();
        if !self.is_on() || self.is_closed() {
            return Ok(Spilled::Idle);
        }
        self.source.attach(store);
        if !self.pressure.is_high() {
            return Ok(Spilled::Idle);
        }
        let lock: Lock<'_, '_> = &|id| store.lock_briefly(id);
        let limit = self.pressure.limit();
        let bytes = margin(limit).min(BATCH_BYTES);
        let (eligible, bytes, scarce_bytes) = match u64::try_from(room) {
            Ok(room @ 1..) => (
                Eligible::Worthwhile,
                bytes.min(room),
                limit / SPILLABLE_FRACTION,
            ),
            _ => (Eligible::Loaded, bytes, margin(limit)),
        };
        let middles = spiller.middles((store, lock), bytes);
        if room > 0 && !middles.is_empty() {
            return self
                .write(&mut spiller, lock, &middles, Ends::Stay)
                .map(Spilled::Bytes);
        }
        if spiller.is_scarce {
            if let Some(outcome) = shortage((store, lock), eligible, scarce_bytes) {
                return Ok(outcome);
            }
            spiller.is_scarce = false;
        }
        let mut candidates = spiller.stretch((store, lock), eligible, 3 * bytes, scarce_bytes);
        let now_ms = self.clock.get().unwrap_or(&Clock::System).now_ms();
        let clock = AccessClock::new(now_ms, self.settings().lfu);
        keep_coldest(&mut candidates, &clock, bytes);
        let written = self.write(&mut spiller, lock, &candidates, Ends::GoIfLarge)?;
        // Values that a checkpoint has written back count too, or their writers would escape the throttle.
        let chosen: u64 = candidates.iter().map(|(_, (size, _))| size).sum();
        Ok(Spilled::Bytes(written.max(chosen.min(bytes))))
    }

    /// Copies values under their locks, writes them outside, and replaces those that are unchanged. Returns the bytes written.
    fn write(
        &self,
        spiller: &mut Spiller,
        lock: Lock<'_, '_>,
        candidates: &[Candidate],
        ends: Ends,
    ) -> io::Result<u64> {
        self.write_with(
            spiller,
            lock,
            candidates,
            ends,
            |copy, partition, address| copy.install(partition, address),
        )
    }

    /// The same with another way to replace a value.
    pub(super) fn write_with(
        &self,
        spiller: &mut Spiller,
        lock: Lock<'_, '_>,
        candidates: &[Candidate],
        ends: Ends,
        install: fn(&Outgoing<'_>, &mut Partition, Address) -> bool,
    ) -> io::Result<u64> {
        let runs = copy(self, lock, candidates, ends);
        let copies = runs.iter().flat_map(|(_, copies)| copies);
        let records: Vec<_> = copies.map(Outgoing::record).collect();
        let records: Vec<_> = records
            .iter()
            .map(|(key, value)| (*key, &value[..]))
            .collect();
        if records.is_empty() {
            return Ok(0);
        }
        let addresses = spiller.output.writer(self).append(&records)?;
        let (mut rest, mut installed) = (&addresses[..], 0);
        for (id, copies) in &runs {
            let (own, later) = rest.split_at(copies.len());
            rest = later;
            // Declared first, so that it is freed after the unlock.
            let mut garbage = Vec::new();
            let Some(mut partition) = lock(*id) else {
                continue;
            };
            for (copy, address) in copies.iter().zip(own) {
                partition.show(partition.mode_of(copy.database()));
                installed += u64::from(install(copy, &mut partition, *address));
                garbage.append(&mut partition.take_garbage());
            }
        }
        self.spilled_values.fetch_add(installed, Relaxed);
        if spiller.output.is_new_file(&addresses) {
            self.collector_waker().wake();
        }
        Ok(addresses.iter().map(|it| u64::from(it.size)).sum())
    }
}

impl Engine {
    /// Spills one batch if memory is short, and wakes waiting writers. No lock may be held.
    pub fn spill_some(&self) -> Spilled {
        let (tiering, room) = (&self.tiering, self.room_for_values());
        if tiering.has_loaded_too_much(&self.store) {
            pages::unload_all((&self.store, &|id| self.store.lock_briefly(id)));
        }
        let used = tiering.pressure.used();
        let outcome = match tiering.spill_batch(&self.store, room) {
            Ok(Spilled::Stuck) if room <= 0 && self.reclaims_space() => Spilled::Busy,
            Ok(Spilled::Stuck) if room <= 0 => {
                tiering.note_full(&io::ErrorKind::StorageFull.into())
            }
            Ok(outcome) => {
                tiering.is_full.fetch_and(room <= 0, Relaxed);
                outcome
            }
            Err(error) => tiering.note_full(&error),
        };
        // A busy partition is no reason to make writers wait who were being served by the policy.
        let is_stuck = outcome == Spilled::Stuck
            || outcome == Spilled::Busy && room > 0 && tiering.pressure.is_stuck();
        tiering.pressure.set_stuck(is_stuck.then_some(used));
        outcome
    }

    /// Spills all values of any size, except those that long commands hold, and empties the cache.
    pub fn spill_all(&self) -> io::Result<()> {
        self.spill_matching(Sweep::default(), None)
    }

    /// The same for one key.
    pub fn spill_key(&self, database: DatabaseId, key: &[u8]) -> io::Result<()> {
        let sweep = Sweep::from_partition(self.store.partition_of(key));
        self.spill_matching(sweep, Some((database, key)))
    }

    fn spill_matching(
        &self,
        mut sweep: Sweep,
        only: Option<(DatabaseId, &[u8])>,
    ) -> io::Result<()> {
        let (tiering, store) = (&self.tiering, &self.store);
        let mut spiller = tiering.lock_spiller();
        tiering.source.attach(store);
        let lock: Lock<'_, '_> = &|id| self.lock_available(id);
        let (first, mut candidates) = (sweep.partition(store), Vec::new());
        let mut has_more = true;
        while has_more && !tiering.is_closed() {
            has_more = sweep.next_with_mode((store, lock), &mut candidates, |entry, mode| {
                Some((spillable(entry, mode, Eligible::All)?, entry.access()))
            });
            if let Some(only) = only {
                candidates.retain(|(found, _)| (found.database, &found.key[..]) == only);
                has_more &= sweep.partition(store) == first;
            }
            // Each write is padded, so the values of many partitions go together.
            while candidates.len() > if has_more { 1024 } else { 0 } {
                let room = u64::try_from(self.room_for_values());
                let room = room.map_err(|_| io::ErrorKind::StorageFull)?;
                let length = batch_len(&candidates, BATCH_BYTES.min(room));
                tiering.write(&mut spiller, lock, &candidates[..length], Ends::Go)?;
                // A long list takes several batches.
                let (left, _) = &mut candidates[length - 1].1;
                *left = left.saturating_sub(BATCH_BYTES);
                let done = length - usize::from(*left > 0);
                candidates.drain(..done);
            }
        }
        pages::unload_all((store, lock));
        tiering.tier.clear_cache();
        Ok(())
    }
}
