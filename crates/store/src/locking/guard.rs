//! The operations on a locked partition that concern both of its halves, and the work of unlocking it.

use std::sync::atomic::Ordering;

use coterie_base::databases::Databases;
use coterie_consensus::ReplicaState;
use coterie_protocol::{DatabaseId, Epoch};

use crate::linearizable::region;
use crate::{Carry, ConsistencyMode, Discards, LEADS, Partition, PartitionGuard, measure};

impl PartitionGuard<'_> {
    /// Changes the replica's copy as such: see [`Partition::change_replica`].
    pub fn change_replica<R>(&mut self, change: impl FnOnce(&mut ReplicaState) -> R) -> R {
        let linearizable = self.subpartitions.get_mut(ConsistencyMode::Linearizable);
        let phase = |it: &Partition| {
            it.replica()
                .map(|copy| (copy.state(), copy.position().term))
        };
        let before = phase(linearizable);
        let result = linearizable.change_replica(change);
        if phase(linearizable) != before {
            self.counts.transitions.fetch_add(1, Ordering::AcqRel);
        }
        if let Some(copy) = linearizable.replica() {
            let leads = if copy.leads() { LEADS } else { 0 };
            self.voted_term
                .store(copy.voted_term().to_bits() | leads, Ordering::Release);
        }
        result
    }

    /// Returns the stamp for keys that have expired under this lock.
    pub fn discards(&self) -> Discards {
        self.departed.discards()
    }

    /// Returns the bytes that it has gained under this lock, which the store's account does not have yet.
    pub fn unaccounted_bytes(&self) -> i64 {
        measure(&self.subpartitions).0 as i64 - self.before.0 as i64
    }

    /// Notes that memory has moved to another locked partition. If that were unlocked first, the account would have it twice for
    /// a moment, and keys would be evicted.
    pub fn account_move(guards: &mut [Self], (from, to): (usize, usize), bytes: usize) {
        guards[from].before.0 = guards[from].before.0.wrapping_sub(bytes);
        guards[to].before.0 = guards[to].before.0.wrapping_add(bytes);
    }

    /// Returns the half that is shown.
    pub fn mode(&self) -> ConsistencyMode {
        self.mode
    }

    /// Shows another half.
    #[inline]
    pub fn show(&mut self, mode: ConsistencyMode) {
        if mode == ConsistencyMode::Eventual {
            self.subpartitions.add_eventual();
        }
        self.mode = mode;
    }

    /// Returns the partition's seal and progress as a standby, whichever half is shown.
    #[inline(always)]
    pub fn region(&self) -> &region::RegionTable {
        &self.subpartitions.get(ConsistencyMode::Linearizable).region
    }

    /// Returns the halves that there are.
    pub fn consistency_modes(&self) -> impl Iterator<Item = ConsistencyMode> + use<> {
        let second = self
            .subpartitions
            .has_second()
            .then_some(ConsistencyMode::Eventual);
        std::iter::once(ConsistencyMode::Linearizable).chain(second)
    }

    /// Returns the half that has a database.
    #[inline]
    pub fn mode_of(&self, database: DatabaseId) -> ConsistencyMode {
        self.subpartitions.mode_of(database)
    }

    /// Returns the databases that replicas merge.
    pub fn merged(&self) -> &Databases {
        self.subpartitions.merged()
    }

    /// Returns those of them that take no more writes, since they are about to have one order.
    pub fn closed(&self) -> Databases {
        self.subpartitions.closed()
    }

    /// Returns the epoch since when the partition has moved to this node, as far as replicas merge it; 0 if it did not.
    pub fn joined_since(&self) -> Epoch {
        self.subpartitions.get(ConsistencyMode::Eventual).joined()
    }

    /// Deletes everything in it, and shows the half whose changes have one order.
    pub fn empty(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions.empty();
        self.counts.transitions.fetch_add(1, Ordering::AcqRel);
    }

    /// Drops what is left of databases that replicas merge no more: records from before are replayed after a restart.
    pub fn drop_unmerged(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions.drop_unmerged();
    }

    /// Sets which databases take no more writes.
    pub fn close(&mut self, databases: Databases) {
        self.subpartitions.close(databases);
    }

    /// Makes it the partition of a node that is alone: there are no replicas, and no leaders.
    pub fn go_alone(&mut self) {
        self.change_over(Databases::default(), Carry::AsWritten);
        self.subpartitions
            .get_mut(ConsistencyMode::Linearizable)
            .end_replica();
        self.voted_term.store(0, Ordering::Release);
    }

    /// Has replicas merge all databases, if the partition was written by a version that did so without a word about it.
    pub fn merge_all_if_untold(&mut self) {
        let shown = self.mode;
        self.mode = ConsistencyMode::Linearizable;
        if !self.is_linearizable_replica() && self.merged().is_empty() {
            self.change_over(Databases::first(self.databases), Carry::AsWritten);
        }
        self.show(shown);
    }

    /// Has replicas merge no database any more, if the partition was written by such a version, on a node that has left its
    /// cluster.
    pub fn merge_none_if_untold(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        if !self.is_linearizable_replica() && !self.merged().is_empty() {
            self.change_over(Databases::default(), Carry::AsWritten);
        }
    }

    /// Has replicas merge exactly these databases from now on. Shows the other half.
    pub fn change_over(&mut self, merged: Databases, carry: Carry) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions
            .change_over(merged, carry, &self.counts.eventual);
    }
}

impl std::ops::Deref for PartitionGuard<'_> {
    type Target = Partition;

    #[inline]
    fn deref(&self) -> &Partition {
        self.subpartitions.get(self.mode)
    }
}

impl std::ops::DerefMut for PartitionGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Partition {
        self.subpartitions.get_mut(self.mode)
    }
}

impl PartitionGuard<'_> {
    /// Unloads cold values, widens a narrowed lock, and tells Redis replicas and the watchers of expired keys.
    #[cold]
    fn hand_over(&mut self) {
        // Freeing a large collection takes long, so the lock stays narrow meanwhile.
        self.subpartitions.all_mut().for_each(Partition::unload_all);
        if let Some(rest) = self.rest {
            self.widen(rest);
        }
        self.drain_tap();
        let subpartitions = self
            .subpartitions
            .all_mut()
            .zip([ConsistencyMode::Linearizable, ConsistencyMode::Eventual]);
        for (subpartition, which) in subpartitions.filter(|it| it.0.has_departed()) {
            self.departed
                .add(subpartition.id(), which, subpartition.take_expiries());
        }
    }
}

impl Drop for PartitionGuard<'_> {
    fn drop(&mut self) {
        let has_news = |subpartition: &Partition| {
            subpartition.is_tapped()
                || subpartition.has_departed()
                || !subpartition.cold.loaded.is_empty()
        };
        if self.rest.is_some() || self.subpartitions.all().any(has_news) {
            self.hand_over();
        }
        let (before, due_before) = self.before;
        let (after, due_at) = measure(&self.subpartitions);
        if after != before {
            self.allocated.add(after as i64 - before as i64);
        }
        if due_at != due_before {
            self.due.store(due_at, Ordering::Relaxed);
        }
    }
}
