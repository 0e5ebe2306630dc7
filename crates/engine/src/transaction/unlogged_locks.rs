//! Knows the partitions in which distributed transactions hold locks that no follower knows of (F6).

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

use coterie_base::atomic_bits::AtomicBits;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{PartitionId, Partitions};

use crate::Engine;

pub(crate) struct UnloggedLocks {
    /// The partitions that may have some. A partition's bit changes only under its lock.
    may_exist: AtomicBits,
    /// The end of the log when a partition was last found to have none any more.
    logged_until: AtomicU64,
}

impl UnloggedLocks {
    pub fn new(partitions: Partitions) -> Self {
        UnloggedLocks {
            may_exist: AtomicBits::new(partitions.count().into()),
            logged_until: 0.into(),
        }
    }
}

impl Engine {
    /// Notes that a partition, which must be locked, gets an active intent.
    pub fn note_active_intent(&self, id: PartitionId) {
        self.unlogged_locks.may_exist.set(id.index(), true);
    }

    /// Returns the partitions that may have an active intent, in ascending order. The intents that the others have had are
    /// dropped, or logged before the returned offset.
    pub fn with_active_intents(&self) -> (Vec<PartitionId>, LogOffset) {
        coterie_base::test_hooks::inject_bug!(ReadsPastActiveIntents, return Default::default());
        let locks = &self.unlogged_locks;
        let mut partitions = Vec::new();
        if !locks.may_exist.is_empty() {
            let marked = (self.store.ids()).filter(|id| locks.may_exist.contains(id.index()));
            partitions.extend(marked.filter(|id| self.may_have_active_intent(*id)));
        }
        (
            partitions,
            LogOffset::from_u64(locks.logged_until.load(Acquire)),
        )
    }

    /// Looks into a partition unless it is locked, and clears its mark if it has none.
    fn may_have_active_intent(&self, id: PartitionId) -> bool {
        let (locks, Some(mut partition)) = (&self.unlogged_locks, self.store.try_lock(id)) else {
            return true;
        };
        let intents = partition.intents_mut();
        let exists = intents.is_some_and(|it| it.all.values().any(|it| it.is_active()));
        if !exists {
            (locks.logged_until).fetch_max(self.log.appended().to_u64(), Release);
            locks.may_exist.set(id.index(), false);
        }
        exists
    }
}
