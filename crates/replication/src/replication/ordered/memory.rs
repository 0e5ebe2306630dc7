//! Shares eviction among the leaders (R14).
//!
//! A node can evict only from the partitions that it leads, but holds those of others, too. Left alone, the node that
//! reaches its limit first would empty its own partitions, while the others keep their coldest keys. So all leaders go by the
//! smallest limit, and those with the fuller partitions begin a little below it.

use std::sync::atomic::Ordering;

use crate::engine::EvictionPolicy;
use crate::replication::Replication;

/// One part in this many of the limit is left for writes whose evictions are still under way.
const HEADROOM: u64 = 32;

impl Replication {
    /// Returns whether this node passes writes on although its memory is full. It leads nothing, as after a restart, so it
    /// can't evict; the leaders make room for each write or refuse it.
    pub fn leaves_eviction_to_leaders(&self, policy: EvictionPolicy) -> bool {
        let store = self.engine.store();
        self.is_clustered()
            && (policy.evicts() || self.engine.tiering().is_full())
            // Writes of a database that merges pass no leader, so a node that is cut off would take them without end.
            && !store.is_merging()
            && !store.ids().any(|id| self.ordered.leaders.is_ready(id))
    }

    /// Tells others this node's limit for data, or that it evicts nothing. Returns from how many bytes on it is this node's
    /// turn to evict. Locks each partition for a moment.
    pub fn share_eviction(&self, limit_bytes: Option<u64>) -> u64 {
        let store = self.engine.store();
        let count_held = |_| store.ids().filter(|id| self.holds(*id)).count() as u64;
        let held = limit_bytes.map_or(0, count_held);
        let own = limit_bytes.and_then(|bytes| bytes.checked_div(held));
        // A full disk is no reason for other nodes to give up data.
        let told = own.filter(|_| !self.engine.tiering().is_full());
        self.ordered
            .symptoms
            .bytes_per_partition
            .store(told.unwrap_or(0), Ordering::Relaxed);
        let senders = self.routes().topology.members.len().max(2) as u64 - 1;
        let Some(own) = own else {
            let tier = self.engine.tiering().settings();
            let limit = Some(tier.memory_bytes).filter(|bytes| tier.is_on && *bytes > 0);
            self.window
                .fit(limit.unwrap_or(u64::MAX) / HEADROOM / senders);
            return u64::MAX;
        };
        let peers = self.peers.all();
        let others = peers.iter().skip(1).filter(|peer| peer.is_connected());
        let others = others
            .map(|peer| peer.health().bytes_per_partition)
            .filter(|bytes| *bytes > 0);
        let limit = others.fold(own, u64::min) * held;
        self.window.fit(limit / HEADROOM / senders);

        let (mut led, mut led_bytes) = (0, 0);
        for partition in self.ordered.leaders.led() {
            let Some(mut guard) = self.engine.lock_available(partition) else {
                continue;
            };
            for half in guard.halves() {
                guard.show(half);
                led_bytes += guard.allocated_bytes() as u64;
            }
            led += 1;
        }
        let share = store.allocated_bytes() as u64 / held * led;
        match led_bytes >= share - share / HEADROOM {
            true => limit - limit / HEADROOM,
            false => limit,
        }
    }
}
