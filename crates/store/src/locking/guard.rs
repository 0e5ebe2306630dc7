//! The operations on a locked partition that concern both of its subpartitions, and the work of unlocking it.

use std::sync::atomic::Ordering;

use coterie_base::databases::Databases;
use coterie_consensus::ReplicaState;
use coterie_protocol::{DatabaseId, Epoch};

use crate::linearizable::region;
use crate::{Carry, ConsistencyMode, Discards, LEADS, Partition, PartitionGuard, measure};

impl PartitionGuard<'_> {
    /// Changes the replica's consensus state: see [`Partition::change_replica`].
    pub fn change_replica<R>(&mut self, change: impl FnOnce(&mut ReplicaState) -> R) -> R {
        let linearizable = self.subpartitions.get_mut(ConsistencyMode::Linearizable);
        let phase = |it: &Partition| {
            it.replica()
                .map(|replica| (replica.state(), replica.position().term))
        };
        let before = phase(linearizable);
        let result = linearizable.change_replica(change);
        let mut is_transition = phase(linearizable) != before;
        if let Some(replica) = linearizable.replica() {
            let vote = replica.voted_term().to_bits() | if replica.leads() { LEADS } else { 0 };
            is_transition |= self.voted_term.load(Ordering::Relaxed) != vote;
            self.voted_term.store(vote, Ordering::Release);
        }
        // Last, so that whoever sees the new count also sees the new vote.
        if is_transition {
            self.counts.transitions.fetch_add(1, Ordering::AcqRel);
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

    /// Returns the consistency mode of the subpartition that is shown.
    pub fn mode(&self) -> ConsistencyMode {
        self.mode
    }

    /// Shows the subpartition of a consistency mode.
    #[inline]
    pub fn show(&mut self, mode: ConsistencyMode) {
        if mode == ConsistencyMode::Eventual {
            self.subpartitions.add_eventual();
        }
        self.mode = mode;
    }

    /// Returns the partition's seal and progress as a standby, whichever subpartition is shown.
    #[inline(always)]
    pub fn region(&self) -> &region::RegionTable {
        &self.subpartitions.get(ConsistencyMode::Linearizable).region
    }

    /// Returns the consistency modes for which it has a subpartition.
    pub fn consistency_modes(&self) -> impl Iterator<Item = ConsistencyMode> + use<> {
        let second = self
            .subpartitions
            .has_second()
            .then_some(ConsistencyMode::Eventual);
        std::iter::once(ConsistencyMode::Linearizable).chain(second)
    }

    /// Returns the consistency mode of a database.
    #[inline]
    pub fn mode_of(&self, database: DatabaseId) -> ConsistencyMode {
        self.subpartitions.mode_of(database)
    }

    /// Returns the eventually consistent databases.
    pub fn eventual_databases(&self) -> &Databases {
        self.subpartitions.eventual_databases()
    }

    /// Returns those of them that take no more writes, since they are about to become linearizable.
    pub fn closed(&self) -> Databases {
        self.subpartitions.closed()
    }

    /// Returns the epoch in which the eventually consistent subpartition moved to this node; 0 if it did not move.
    pub fn joined_since(&self) -> Epoch {
        self.subpartitions.get(ConsistencyMode::Eventual).joined()
    }

    /// Deletes everything in it, and shows the linearizable subpartition.
    pub fn empty(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions.empty();
        self.counts.transitions.fetch_add(1, Ordering::AcqRel);
    }

    /// Drops what is left of databases that are no longer eventually consistent: a restart replays their earlier records.
    pub fn drop_stale_eventual_keys(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions.drop_stale_eventual_keys();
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
        self.counts.transitions.fetch_add(1, Ordering::AcqRel);
    }

    /// Makes all databases eventually consistent, if the partition was written by a version that implied this mode without
    /// recording it.
    pub fn assume_eventual_if_unrecorded(&mut self) {
        let shown = self.mode;
        self.mode = ConsistencyMode::Linearizable;
        if !self.is_linearizable_replica() && self.eventual_databases().is_empty() {
            self.change_over(Databases::first(self.databases), Carry::AsWritten);
        }
        self.show(shown);
    }

    /// Makes all databases linearizable, if the partition was written by such a version, on a node that has left its cluster.
    pub fn assume_linearizable_if_unrecorded(&mut self) {
        self.mode = ConsistencyMode::Linearizable;
        if !self.is_linearizable_replica() && !self.eventual_databases().is_empty() {
            self.change_over(Databases::default(), Carry::AsWritten);
        }
    }

    /// Makes exactly these databases eventually consistent. Shows the linearizable subpartition.
    pub fn change_over(&mut self, eventual_databases: Databases, carry: Carry) {
        self.mode = ConsistencyMode::Linearizable;
        self.subpartitions
            .change_over(eventual_databases, carry, &self.counts.eventual);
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
        for (subpartition, mode) in subpartitions.filter(|it| it.0.has_departed()) {
            self.departed
                .add(subpartition.id(), mode, subpartition.take_expiries());
        }
    }
}

impl Drop for PartitionGuard<'_> {
    fn drop(&mut self) {
        let needs_hand_over = |subpartition: &Partition| {
            subpartition.is_tapped()
                || subpartition.has_departed()
                || !subpartition.cold.loaded.is_empty()
        };
        if self.rest.is_some() || self.subpartitions.all().any(needs_hand_over) {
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
