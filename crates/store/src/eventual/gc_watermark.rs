//! The garbage-collection (GC) watermark of an eventually consistent partition, and the removal of tombstones below it (I6).

use coterie_protocol::{DatabaseId, Version};

use crate::partition::{Partition, discard};
use crate::value::digest::Sums;
use crate::value::entry::Entry;
use crate::value::state::{KeyState, latest_of};

impl Partition {
    /// Returns the version up to which all replicas are known to have every change.
    pub fn gc_watermark(&self) -> Version {
        self.merge_state
            .as_ref()
            .map_or(Version::ZERO, |merge_state| merge_state.watermark())
    }

    /// Returns whether this replica is known to get every deletion after a version, even if it has moved here.
    pub fn sees_deletions_after(&self, version: Version) -> bool {
        let first = self.merge_state.as_ref().and_then(|it| it.first_watermark);
        first.is_some_and(|first| first <= version)
    }

    /// Raises the GC watermark and forgets deletions at or before it. From then on, a late change from at or before
    /// the watermark is discarded if it concerns an unknown key or element. This replica stamps nothing at or before the
    /// watermark any more. No other replica may do so either, so a watermark must not exceed the earliest of the replicas'
    /// clocks.
    pub fn set_gc_watermark(&mut self, watermark: Version) {
        self.clock.observe(watermark);
        if let Some(merge_state) = self
            .merge_state
            .as_mut()
            .filter(|_| watermark > Version::ZERO)
        {
            merge_state.first_watermark.get_or_insert(watermark);
        }
        if let Some(merge_state) = &mut self.merge_state
            && merge_state.raise_watermark(watermark)
        {
            self.collect();
        }
    }

    /// Holds or releases tombstones. A checkpoint holds them while it walks the partition; the watermark waits until they
    /// are released.
    pub fn hold_tombstones(&mut self, held: bool) {
        if let Some(merge_state) = &mut self.merge_state
            && merge_state.hold(held)
        {
            self.collect();
        }
    }

    fn collect(&mut self) {
        let Some(merge_state) = &self.merge_state else {
            return;
        };
        // Removes everything that expired before the watermark first. All replicas then forget the same keys, whether or
        // not a lookup had already removed them.
        let expired_by = merge_state.watermark().millis();
        for database in self.databases() {
            self.take_out_expired(database, expired_by);
        }
        let Some(merge_state) = &self.merge_state else {
            return;
        };
        for database in merge_state.databases() {
            let context = self.context(database);
            let is_over = |entry: &Entry| {
                let fields_are = entry
                    .collection()
                    .is_none_or(|collection| collection.is_over(context.watermark));
                entry.version() <= context.watermark && fields_are && {
                    let expiry = entry.metadata().and_then(|metadata| metadata.expiry);
                    let at = expiry.and_then(|(_, at)| at);
                    at.is_none_or(|at| at < context.watermark.millis())
                }
            };
            let beside = self.merge_state.as_ref().and_then(|r| r.get(database));
            let Some(beside) = beside else { continue };
            let over = beside.remembered.iter().filter(|entry| is_over(entry));
            let over: Vec<Vec<u8>> = over.map(|entry| entry.key().to_vec()).collect();
            let thinned: Vec<_> = beside.thinned.iter().cloned().collect();
            for key in over {
                let hash = self.hash(&key);
                if let Some((entry, is_live)) = self.take(database, &key, hash)
                    && let Some(merge_state) = &mut self.merge_state
                {
                    let before = merge_state.sums(database, Some(&entry), is_live);
                    merge_state.change_tree(database, &key, before, Sums::default());
                    discard(&mut self.garbage, entry);
                }
            }
            for key in thinned {
                let hash = self.hash(&key);
                let mut remain = false;
                if let Some((entry, is_live)) = self.take(database, &key, hash) {
                    let mut state = KeyState::of(entry, is_live);
                    let before = state.sums(context);
                    remain = state.collect(context);
                    self.put_back(database, &key, hash, state, before);
                }
                if !remain && let Some(merge_state) = &mut self.merge_state {
                    merge_state.get_mut(database).thinned.remove(&key);
                }
            }
        }
    }

    /// Forgets a key that a replica at this watermark does not know, if the latest change known here is not after the
    /// watermark: the other replica has collected the key already, this one has not.
    pub fn forget_settled(&mut self, database: DatabaseId, key: &[u8], watermark: Version) {
        let known = self.known(database, key);
        let is_settled =
            known.is_some_and(|(entry, _)| latest_of(entry).max(entry.version()) <= watermark);
        let hash = self.hash(key);
        if is_settled
            && let Some((entry, is_live)) = self.take(database, key, hash)
            && let Some(merge_state) = &mut self.merge_state
        {
            let before = merge_state.sums(database, Some(&entry), is_live);
            merge_state.change_tree(database, key, before, Sums::default());
            merge_state.get_mut(database).thinned.remove(key);
            discard(&mut self.garbage, entry);
        }
    }

    /// Number of deleted or expired keys that are still remembered, plus live keys that may have deleted elements.
    pub fn tombstones(&self) -> usize {
        let Some(merge_state) = &self.merge_state else {
            return 0;
        };
        let besides = merge_state
            .databases()
            .filter_map(|database| merge_state.get(database));
        besides
            .map(|beside| beside.remembered.len() + beside.thinned.len())
            .sum()
    }
}
