//! The operations on a locked partition that concern both of its halves, and the work of unlocking it.

use std::sync::atomic::Ordering;

use coterie_base::databases::Databases;
use coterie_order::PartitionCopy;
use coterie_protocol::{DatabaseId, Epoch};

use crate::linearizable::region;
use crate::{Carry, Discards, Half, LEADS, Partition, PartitionGuard, measure};

impl PartitionGuard<'_> {
    /// Changes the replica's copy as such: see [`Partition::change_copy`].
    pub fn change_copy<R>(&mut self, change: impl FnOnce(&mut PartitionCopy) -> R) -> R {
        let ordered = self.halves.get_mut(Half::Ordered);
        let phase = |it: &Partition| it.copy().map(|copy| (copy.state(), copy.position().term));
        let before = phase(ordered);
        let result = ordered.change_copy(change);
        if phase(ordered) != before {
            self.counts.transitions.fetch_add(1, Ordering::AcqRel);
        }
        if let Some(copy) = ordered.copy() {
            let leads = if copy.leads() { LEADS } else { 0 };
            self.promised
                .store(copy.promised().to_bits() | leads, Ordering::Release);
        }
        result
    }

    /// Returns the stamp for keys that have expired under this lock.
    pub fn discards(&self) -> Discards {
        self.departed.discards()
    }

    /// Returns the bytes that it has gained under this lock, which the store's account does not have yet.
    pub fn unaccounted_bytes(&self) -> i64 {
        measure(&self.halves).0 as i64 - self.before.0 as i64
    }

    /// Notes that memory has moved to another locked partition. If that were unlocked first, the account would have it twice for
    /// a moment, and keys would be evicted.
    pub fn account_move(guards: &mut [Self], (from, to): (usize, usize), bytes: usize) {
        guards[from].before.0 = guards[from].before.0.wrapping_sub(bytes);
        guards[to].before.0 = guards[to].before.0.wrapping_add(bytes);
    }

    /// Returns the half that is shown.
    pub fn half(&self) -> Half {
        self.half
    }

    /// Shows another half.
    #[inline]
    pub fn show(&mut self, half: Half) {
        if half == Half::Merging {
            self.halves.begin_merging();
        }
        self.half = half;
    }

    /// Returns the partition's seal and progress as a standby, whichever half is shown.
    #[inline(always)]
    pub fn region(&self) -> &region::RegionTable {
        &self.halves.get(Half::Ordered).region
    }

    /// Returns the halves that there are.
    pub fn halves(&self) -> impl Iterator<Item = Half> + use<> {
        let second = self.halves.has_second().then_some(Half::Merging);
        std::iter::once(Half::Ordered).chain(second)
    }

    /// Returns the half that has a database.
    #[inline]
    pub fn half_of(&self, database: DatabaseId) -> Half {
        self.halves.half_of(database)
    }

    /// Returns the databases that replicas merge.
    pub fn merged(&self) -> &Databases {
        self.halves.merged()
    }

    /// Returns those of them that take no more writes, since they are about to have one order.
    pub fn closed(&self) -> Databases {
        self.halves.closed()
    }

    /// Returns the epoch since when the partition has moved to this node, as far as replicas merge it; 0 if it did not.
    pub fn joined_since(&self) -> Epoch {
        self.halves.get(Half::Merging).joined()
    }

    /// Deletes everything in it, and shows the half whose changes have one order.
    pub fn empty(&mut self) {
        self.half = Half::Ordered;
        self.halves.empty();
        self.counts.transitions.fetch_add(1, Ordering::AcqRel);
    }

    /// Drops what is left of databases that replicas merge no more: records from before are replayed after a restart.
    pub fn drop_unmerged(&mut self) {
        self.half = Half::Ordered;
        self.halves.drop_unmerged();
    }

    /// Sets which databases take no more writes.
    pub fn close(&mut self, databases: Databases) {
        self.halves.close(databases);
    }

    /// Makes it the partition of a node that is alone: there are no replicas, and no leaders.
    pub fn go_alone(&mut self) {
        self.change_over(Databases::default(), Carry::AsWritten);
        self.halves.get_mut(Half::Ordered).end_copy();
        self.promised.store(0, Ordering::Release);
    }

    /// Has replicas merge all databases, if the partition was written by a version that did so without a word about it.
    pub fn merge_all_if_untold(&mut self) {
        let shown = self.half;
        self.half = Half::Ordered;
        if !self.is_ordered() && self.merged().is_empty() {
            self.change_over(Databases::first(self.databases), Carry::AsWritten);
        }
        self.show(shown);
    }

    /// Has replicas merge no database any more, if the partition was written by such a version, on a node that has left its
    /// cluster.
    pub fn merge_none_if_untold(&mut self) {
        self.half = Half::Ordered;
        if !self.is_ordered() && !self.merged().is_empty() {
            self.change_over(Databases::default(), Carry::AsWritten);
        }
    }

    /// Has replicas merge exactly these databases from now on. Shows the other half.
    pub fn change_over(&mut self, merged: Databases, carry: Carry) {
        self.half = Half::Ordered;
        self.halves.change_over(merged, carry, &self.counts.merging);
    }
}

impl std::ops::Deref for PartitionGuard<'_> {
    type Target = Partition;

    #[inline]
    fn deref(&self) -> &Partition {
        self.halves.get(self.half)
    }
}

impl std::ops::DerefMut for PartitionGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Partition {
        self.halves.get_mut(self.half)
    }
}

impl PartitionGuard<'_> {
    /// Unloads cold values, widens a narrowed lock, and tells Redis replicas and the watchers of expired keys.
    #[cold]
    fn hand_over(&mut self) {
        // Freeing a large collection takes long, so the lock stays narrow meanwhile.
        self.halves.all_mut().for_each(Partition::unload_all);
        if let Some(rest) = self.rest {
            self.widen(rest);
        }
        self.drain_tap();
        let halves = self.halves.all_mut().zip([Half::Ordered, Half::Merging]);
        for (half, which) in halves.filter(|it| it.0.has_departed()) {
            self.departed.add(half.id(), which, half.take_expiries());
        }
    }
}

impl Drop for PartitionGuard<'_> {
    fn drop(&mut self) {
        let has_news = |half: &Partition| {
            half.is_tapped() || half.has_departed() || !half.cold.loaded.is_empty()
        };
        if self.rest.is_some() || self.halves.all().any(has_news) {
            self.hand_over();
        }
        let (before, due_before) = self.before;
        let (after, due_at) = measure(&self.halves);
        if after != before {
            self.allocated.add(after as i64 - before as i64);
        }
        if due_at != due_before {
            self.due.store(due_at, Ordering::Relaxed);
        }
    }
}
