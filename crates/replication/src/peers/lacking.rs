//! Partitions in which a peer's replica is out of sync, so that it does not count for their changes (R5).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_protocol::PartitionId;
use tokio::time::Instant;

/// Number of words of a [`Partitions`].
const WORDS: usize = 4;

/// A set of partitions, of which several may share a bit if there are more than 256.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Partitions([u64; WORDS]);

impl Partitions {
    /// Returns whether a partition may have been added.
    #[inline]
    pub fn may_contain(&self, partition: PartitionId) -> bool {
        let mut with = *self;
        with.add(partition);
        with == *self
    }

    /// Adds a partition.
    pub fn add(&mut self, partition: PartitionId) {
        let bit = partition.index() % (64 * WORDS);
        self.0[bit / 64] |= 1 << (bit % 64);
    }

    /// Adds all of another set.
    pub fn add_all(&mut self, others: Partitions) {
        for (word, other) in self.0.iter_mut().zip(others.0) {
            *word |= other;
        }
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0 == [0; WORDS]
    }
}

/// See the module.
#[derive(Default)]
pub struct Lacking {
    sets: Mutex<Sets, { place::TABLE }>,
    all: [AtomicU64; WORDS],
}

#[derive(Default)]
struct Sets {
    all: BTreeSet<PartitionId>,
    /// Those that are not being sent to it.
    unsent: BTreeSet<PartitionId>,
    last_sent: Option<Delivery>,
}

/// The state of the batch that ends a resynchronization.
enum Delivery {
    InFlight,
    Acknowledged(Instant),
}

impl Lacking {
    fn change(&self, change: impl FnOnce(&mut Sets)) {
        let mut sets = self.sets.lock();
        change(&mut sets);
        let mut all = Partitions::default();
        sets.all.iter().for_each(|partition| all.add(*partition));
        for (word, now) in self.all.iter().zip(all.0) {
            word.store(now, Ordering::Release);
        }
    }

    /// The replica of a partition is out of sync.
    pub fn insert(&self, partition: PartitionId) {
        // The peer says so for each change that it drops.
        if self.has(partition) {
            return;
        }
        self.change(|sets| {
            if sets.all.insert(partition) {
                sets.unsent.insert(partition);
            }
        });
    }

    /// The replica is out of sync, and whatever it was sent so far is in vain.
    pub(crate) fn resend(&self, partition: PartitionId) {
        self.change(|sets| {
            sets.all.insert(partition);
            sets.unsent.insert(partition);
        });
    }

    /// The replica is in sync, or this node owes it no more.
    pub fn remove(&self, partition: PartitionId) {
        if self.sets.lock().all.contains(&partition) {
            self.change(|sets| {
                sets.all.remove(&partition);
                sets.unsent.remove(&partition);
            });
        }
    }

    /// Returns a partition that has to be sent.
    pub fn first(&self) -> Option<PartitionId> {
        self.sets.lock().unsent.first().copied()
    }

    /// Returns all partitions that have to be sent.
    pub(crate) fn unsent(&self) -> Vec<PartitionId> {
        self.sets.lock().unsent.iter().copied().collect()
    }

    /// The whole partition was sent.
    pub fn note_sent(&self, partition: PartitionId) {
        let mut sets = self.sets.lock();
        sets.unsent.remove(&partition);
        sets.last_sent = Some(Delivery::InFlight);
    }

    /// The peer has acknowledged all partitions that were sent.
    pub(crate) fn acknowledged(&self) {
        if let Some(delivery @ Delivery::InFlight) = &mut self.sets.lock().last_sent {
            *delivery = Delivery::Acknowledged(Instant::now());
        }
    }

    /// Returns whether the end of a resynchronization is in flight, or was less than some time ago.
    pub(crate) fn was_in_flight_within(&self, time: Duration) -> bool {
        match self.sets.lock().last_sent {
            Some(Delivery::InFlight) => true,
            Some(Delivery::Acknowledged(at)) => at.elapsed() < time,
            None => false,
        }
    }

    /// Sends everything again: earlier parts may not have arrived.
    pub(crate) fn begin_again(&self) {
        self.change(|sets| (sets.unsent, sets.last_sent) = (sets.all.clone(), None));
    }

    /// Whether it lacks a partition.
    pub fn has(&self, partition: PartitionId) -> bool {
        self.sets.lock().all.contains(&partition)
    }

    /// Whether it lacks none.
    pub fn is_empty(&self) -> bool {
        self.all
            .iter()
            .all(|word| word.load(Ordering::Acquire) == 0)
    }

    /// Whether it lacks any of these partitions.
    #[inline]
    pub fn has_any(&self, partitions: &Partitions) -> bool {
        coterie_base::test_hooks::inject_bug!(CountsCopyApart, return false);
        let mut words = self.all.iter().zip(partitions.0);
        words.any(|(word, asked)| word.load(Ordering::Acquire) & asked != 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_in_flight_until_it_is_acknowledged_or_its_stream_ends() {
        let lacking = Lacking::default();
        let state = || [Duration::ZERO, Duration::MAX].map(|it| lacking.was_in_flight_within(it));
        lacking.acknowledged();
        assert_eq!(state(), [false, false]);
        lacking.note_sent(PartitionId(3));
        assert_eq!(state(), [true, true]);
        lacking.acknowledged();
        assert_eq!(state(), [false, true]);
        lacking.note_sent(PartitionId(3));
        lacking.begin_again();
        assert_eq!(state(), [false, false]);
    }

    #[test]
    fn a_shared_bit_stays_as_long_as_one_is_lacking() {
        let lacking = Lacking::default();
        let of = |number| {
            let mut partitions = Partitions::default();
            partitions.add(PartitionId(number));
            partitions
        };
        lacking.insert(PartitionId(3));
        lacking.insert(PartitionId(259));
        assert!(lacking.has_any(&of(3)) && !lacking.has_any(&of(4)));
        lacking.remove(PartitionId(3));
        assert!(lacking.has_any(&of(3)));
        assert_eq!(lacking.first(), Some(PartitionId(259)));
        lacking.note_sent(PartitionId(259));
        assert_eq!(lacking.first(), None);
        lacking.insert(PartitionId(259));
        assert!(lacking.has_any(&of(259)) && lacking.first().is_none());
        lacking.begin_again();
        assert_eq!(lacking.first(), Some(PartitionId(259)));
        lacking.remove(PartitionId(259));
        assert!(!lacking.has_any(&of(3)));
    }
}
