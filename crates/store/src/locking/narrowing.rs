//! Narrows the lock of a partition to some keys, so that commands on its other keys can go on meanwhile.
//!
//! The holder keeps the partition's lock, behind which only its own keys are left. The *rest* moves behind a second lock,
//! which is for work on other keys. Whatever needs the partition as a whole waits at the first lock, and never sees it in
//! two parts.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_protocol::slot::SLOTS;
use coterie_protocol::{PartitionId, Version};

use crate::locking::subpartitions::Subpartitions;
use crate::mode::ConsistencyMode;
use crate::{Partition, PartitionGuard, Store, measure};

/// How long [`Store::lock_briefly`] waits.
const MOMENT: Duration = Duration::from_millis(2);

/// The second lock of a partition. Unless the first is narrowed, it has an empty partition.
pub(crate) type Rest = Mutex<Subpartitions, { place::PARTITION }>;

/// A [`Rest`], from its first use on.
pub(crate) type LazyRest = OnceLock<Box<Rest>>;

/// The keys of a partition that are behind a lock, by their hashes.
#[derive(PartialEq, Eq)]
pub(crate) enum Part {
    Whole,
    Only(Box<[u64]>),
    AllBut(Box<[u64]>),
}

/// Returns the number of a second lock in the lock order: after all first ones, whose holders wait for it.
fn rank(id: PartitionId) -> u16 {
    SLOTS + id.0
}

impl Store {
    /// Narrows a lock to these keys, in all databases, until it is released.
    ///
    /// Other nodes and Redis replicas need a partition's changes in the order of their versions. For other nodes, only one part
    /// may log changes: this one if it `writes`, or else the rest. For Redis replicas, nothing is narrowed.
    pub fn narrow<'a>(&'a self, guard: &mut PartitionGuard<'a>, keys: &[&[u8]], writes: bool) {
        debug_assert!(guard.subpartitions.part == Part::Whole);
        if keys.is_empty()
            || !guard.is_led()
            || guard.is_tapped()
            || !guard.eventual_databases().is_empty()
        {
            return;
        }
        // Only one of the parts would know the key locks, or the seal.
        if guard.has_key_locks() || guard.is_sealed() {
            return;
        }
        let id = guard.id();
        let empty = || Box::new(Mutex::new(Subpartitions::new(id, 0)));
        let lock = self.rests[id.index()].get_or_init(empty);
        let mut rest = lock.lock_nth(rank(id));
        *rest.get_mut(ConsistencyMode::Linearizable) = guard.split_off(keys, writes);
        let hashes: Box<[u64]> = keys.iter().map(|key| guard.hash(key)).collect();
        (rest.part, guard.subpartitions.part) = (Part::Only(hashes.clone()), Part::AllBut(hashes));
        std::mem::swap(&mut *rest, &mut *guard.subpartitions);
        // Those who lock the rest account for its changes.
        guard.before.0 = guard.before.0.wrapping_sub(measure(&rest).0);
        guard.rest = Some(lock);
    }

    /// Locks the rest of a partition; `None` unless its lock is narrowed. Rests are locked after all whole partitions, and in
    /// ascending order.
    pub fn lock_rest(&self, id: PartitionId) -> Option<PartitionGuard<'_>> {
        let rest = self.rests[id.index()].get()?.lock_nth(rank(id));
        (rest.part != Part::Whole).then(|| self.guard(id, rest))
    }

    /// Locks a partition or its rest, for a look at anything but its keys. Gives up after a moment, since the holder may be
    /// about to narrow its lock.
    pub fn lock_briefly(&self, id: PartitionId) -> Option<PartitionGuard<'_>> {
        self.lock_rest(id).or_else(|| self.lock_within(id, MOMENT))
    }

    /// Locks a whole partition, unless that takes longer than this.
    pub fn lock_within(&self, id: PartitionId, time: Duration) -> Option<PartitionGuard<'_>> {
        let whole = (self.partitions[id.index()].0).lock_nth_within(id.0, time)?;
        Some(self.guard(id, whole))
    }

    /// Locks the rest of a key's partition if there is one with the key.
    pub fn lock_rest_with(&self, key: &[u8]) -> Option<PartitionGuard<'_>> {
        (self.lock_rest(self.partition_of(key))).filter(|rest| !rest.lacks(key))
    }
}

impl PartitionGuard<'_> {
    /// Returns whether a key of the partition is behind the other lock.
    #[inline]
    pub fn lacks(&self, key: &[u8]) -> bool {
        match &self.subpartitions.part {
            Part::Whole => false,
            Part::Only(hashes) => !hashes.contains(&self.hash(key)),
            Part::AllBut(hashes) => hashes.contains(&self.hash(key)),
        }
    }

    /// Returns whether all keys of the partition are behind this lock.
    pub fn is_whole(&self) -> bool {
        self.subpartitions.part == Part::Whole
    }

    /// Lets the rest log changes, if the lock is narrowed for a write. The holder's changes must then come after those, by
    /// [`PartitionGuard::go_last`].
    ///
    /// Does nothing if one of the holder's keys expires: by the time of the rest's changes, a replica may have removed it.
    pub fn let_rest_go_first(&mut self) {
        if let Some(lock) = self.rest
            && self.is_linearizable_replica()
            && !self.is_read_only()
            && self.due_at() == u64::MAX
        {
            let mut rest = lock.lock_nth(rank(self.id()));
            self.swap_writer(rest.get_mut(ConsistencyMode::Linearizable));
        }
    }

    /// Ends the changes of the rest, and renumbers the holder's, which begin at a version, to follow them. Returns where they
    /// begin now.
    pub fn go_last(&mut self, first: Version) -> Version {
        let Some(lock) = self.rest.filter(|_| self.is_read_only()) else {
            return first;
        };
        let mut rest = lock.lock_nth(rank(self.id()));
        let rest = rest.get_mut(ConsistencyMode::Linearizable);
        self.swap_writer(rest);
        let renumbered = first.max(rest.version().successor());
        self.renumber(first, renumbered);
        renumbered
    }

    /// Makes the partition whole again.
    #[cold]
    pub(crate) fn widen(&mut self, lock: &Rest) {
        let (id, mut rest) = (self.id(), lock.lock_nth(rank(self.id())));
        self.before.0 = self.before.0.wrapping_add(measure(&rest).0);
        std::mem::swap(&mut *rest, &mut *self.subpartitions);
        (rest.part, self.subpartitions.part) = (Part::Whole, Part::Whole);
        let part = std::mem::replace(
            rest.get_mut(ConsistencyMode::Linearizable),
            Partition::new(id, 0),
        );
        self.join(part);
        // Expiry in the rest has published a time that leaves out the holder's keys.
        self.before.1 = self.due_at();
        self.due.store(self.before.1, Ordering::Relaxed);
    }
}
