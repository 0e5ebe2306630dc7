//! Shares eviction among the leaders (R14).
//!
//! A node can evict only from the partitions that it leads, but holds those of others, too. Left alone, the node that
//! reaches its limit first would empty its own partitions, while the others keep their coldest keys. So all leaders go by the
//! smallest limit, and those with the fuller partitions begin a little below it.

use std::cell::LazyCell;
use std::sync::atomic::Ordering;

use coterie_consensus::NodeSet;
use coterie_engine::EvictionPolicy;
use coterie_protocol::PartitionId;

use crate::Replication;
use crate::peers::OWN;

/// One part in this many of the limit is left for writes whose evictions are still under way.
const HEADROOM: u64 = 32;

impl Replication {
    /// Returns whether this node takes writes and evicts nothing although its memory is full. It leads nothing, as after a
    /// restart, or so little that all of it would go, however hot; the other leaders make room.
    pub fn leaves_eviction_to_leaders(&self, policy: EvictionPolicy) -> bool {
        let store = self.engine.store();
        let spared_below = self
            .linearizable
            .symptoms
            .spared_below
            .load(Ordering::Relaxed);
        // Under a volatile policy, this node may lead the only keys that can go.
        let is_spared = !policy.volatile_only() && (store.allocated_bytes() as u64) < spared_below;
        self.is_clustered()
            && (policy.evicts() || self.engine.tiering().is_full())
            // Writes of an eventually consistent database pass no leader, so a node that is cut off would take them without end.
            && !store.has_eventual_databases()
            && (is_spared || !store.ids().any(|id| self.linearizable.leaders.is_ready(id)))
    }

    /// Returns whether a full disk keeps this node far above its memory limit, and commits need it nevertheless.
    pub fn is_overfull_and_needed(&self) -> bool {
        self.engine.tiering().is_overfull() && !self.may_fall_behind()
    }

    /// Tells others this node's limit for data, or that it has none. Returns from how many bytes on it is this node's
    /// turn to evict. May lock each partition for a moment.
    pub fn share_eviction(&self, limit_bytes: Option<u64>) -> u64 {
        let store = self.engine.store();
        let held = LazyCell::new(|| store.ids().filter(|id| self.holds(*id)).count() as u64);
        let own = limit_bytes.filter(|_| *held > 0);
        // A full disk is no reason for other nodes to give up data.
        let told = own.filter(|_| !self.engine.tiering().is_full());
        let symptoms = &self.linearizable.symptoms;
        (symptoms.bytes_per_partition).store(told.map_or(0, |it| it / *held), Ordering::Relaxed);
        // The sizes in memory say nothing about another node once values are on disk.
        let is_spilling = self.engine.tiering().keeps_limit();
        let of_peers = (!is_spilling).then(|| self.find_limit_of_peers()).flatten();
        *symptoms.limit_of_peers.lock() = of_peers;

        let limit = own.into_iter().chain(of_peers).min();
        let tier = self.engine.tiering().settings();
        let of_tier = Some(tier.memory_bytes).filter(|bytes| tier.is_on && *bytes > 0);
        let senders = self.routes().topology.members.len().max(2) as u64 - 1;
        (self.window).fit(limit.or(of_tier).unwrap_or(u64::MAX) / HEADROOM / senders);
        limit.map_or(u64::MAX, |limit| self.choose_turn(limit, *held))
    }

    /// Returns the size of this node's data at which another replica is full, as [`Self::share_eviction`] has found it.
    pub fn limit_of_peers(&self) -> Option<u64> {
        *self.linearizable.symptoms.limit_of_peers.lock()
    }

    fn find_limit_of_peers(&self) -> Option<u64> {
        let (routes, peers) = (self.routes(), self.peers.all());
        let holders = || routes.partitions().map(|(id, it)| (id, it.all_holders()));
        let count = |nodes: NodeSet| holders().filter(|it| it.1 & nodes == nodes).count() as u64;
        let sizes = LazyCell::new(|| {
            let own = holders().filter(|it| it.1 & OWN != 0);
            let mut sizes = Vec::from_iter(own.map(|(id, nodes)| (self.bytes_of(id), nodes)));
            sizes.sort_unstable();
            sizes
        });
        let connected = peers.iter().skip(1).filter(|peer| peer.is_connected());
        let limits = connected.filter_map(|peer| {
            let each = Some(peer.health().bytes_per_partition).filter(|it| *it > 0)?;
            let common = Some(count(OWN | peer.bit())).filter(|it| *it > 0)?;
            let held = count(peer.bit());
            let limit = each.saturating_mul(held);
            if common == held && common == count(OWN) {
                return Some(limit);
            }
            // Its other partitions count as typical ones. If one is much larger, the replicas of that one see to it.
            let unseen = (held - common) * sizes[sizes.len() / 2].0;
            let seen = sizes.iter().filter(|it| it.1 & peer.bit() != 0);
            let its_bytes = unseen + seen.map(|it| it.0).sum::<u64>();
            let own_bytes = self.engine.store().allocated_bytes() as u64;
            Some(own_bytes.saturating_add(limit).saturating_sub(its_bytes))
        });
        limits.min()
    }

    /// Compares the partitions that this node leads with their share of the data. Returns from how many bytes on it evicts.
    fn choose_turn(&self, limit: u64, held: u64) -> u64 {
        let (led, used) = (
            Vec::from_iter(self.linearizable.leaders.led()),
            self.engine.store().allocated_bytes() as u64,
        );
        let share_of = |bytes: u64| bytes / held.max(1) * (led.len() as u64).min(held);
        let led_bytes = match led.len() as u64 >= held {
            true => used,
            false => led.iter().map(|id| self.bytes_of(*id)).sum(),
        };
        let leads_little =
            led_bytes < share_of(used.min(limit)) / 2 && !self.engine.tiering().is_on();
        // More growth than this before the next look may be that of its own partitions.
        let spared_below = if leads_little {
            used + limit / HEADROOM
        } else {
            0
        };
        (self.linearizable.symptoms.spared_below).store(spared_below, Ordering::Relaxed);
        match led_bytes >= share_of(used - used / HEADROOM) {
            true => limit - limit / HEADROOM,
            false => limit,
        }
    }

    /// Returns the memory of a partition, without the keys that a long command holds.
    fn bytes_of(&self, partition: PartitionId) -> u64 {
        self.engine
            .lock_available(partition)
            .map_or(0, |mut guard| {
                let sizes = guard.consistency_modes().map(|mode| {
                    guard.show(mode);
                    guard.allocated_bytes() as u64
                });
                sizes.sum()
            })
    }
}
