//! Keeps a node's data within its share of `maxmemory`.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use coterie_base::clock::now_ns;
use coterie_config::{Config, MaxmemoryPolicy};
use coterie_engine::tiering::TierSettings;
use coterie_engine::{EvictionPolicy, EvictionSettings, Moment, OutOfMemory};

use super::Node;
use crate::telemetry::memory::has_statistics;

const UNLIMITED: u64 = u64::MAX;
/// Keys that are colder than another leader's victims go until one part in this many of the limit is free.
const COLDER_DIVISOR: u64 = 20;
/// The memory of an empty node: of the process, of each partition and of each worker.
const PROCESS_BYTES: u64 = 7680 << 10;
const PARTITION_BYTES: u64 = 3 << 10;
const WORKER_BYTES: u64 = 256 << 10;

/// The end of a state, by the monotonic clock, so that setting the system's clock back does not prolong it.
#[derive(Default)]
struct Deadline(AtomicU64);

impl Deadline {
    fn set_in(&self, time: Duration) {
        self.0.store(now_ns() + time.as_nanos() as u64, Relaxed);
    }

    fn is_ahead(&self) -> bool {
        now_ns() < self.0.load(Relaxed)
    }
}

/// The figures that turn `maxmemory` into the limit of the data.
pub(crate) struct Limits {
    /// The reserve and the share of the indexes; updated while `maxmemory` is set.
    overhead_bytes: AtomicU64,
    /// Memory beyond `maxmemory` that a restore may use, and the time until which it may.
    headroom_bytes: AtomicU64,
    headroom_until: Deadline,
    /// Memory of the data from which on this node evicts for the sake of other replicas.
    shared_bytes: AtomicU64,
    /// Memory of the data at which another replica is full.
    peers_bytes: AtomicU64,
    /// Whether a replica that commits need has no room for more data, and the time until which that holds.
    is_peer_overfull: AtomicBool,
    peer_overfull_until: Deadline,
}

impl Limits {
    pub(crate) fn new() -> Self {
        Limits {
            overhead_bytes: 0.into(),
            headroom_bytes: 0.into(),
            headroom_until: Deadline::default(),
            shared_bytes: UNLIMITED.into(),
            peers_bytes: UNLIMITED.into(),
            is_peer_overfull: false.into(),
            peer_overfull_until: Deadline::default(),
        }
    }
}

impl Node {
    /// Returns whether this node or another replica has a `maxmemory`.
    #[inline(always)]
    pub(crate) fn has_memory_limit(&self, config: &Config) -> bool {
        config.maxmemory > 0
            || self.limits.peers_bytes.load(Relaxed) != UNLIMITED
            || self.limits.is_peer_overfull.load(Relaxed)
    }

    /// Returns how much this node's `maxmemory` leaves for the keys.
    fn own_limit(&self, config: &Config, headroom: u64) -> Option<u64> {
        let all = config.maxmemory.saturating_add(headroom);
        (config.maxmemory > 0).then(|| all.saturating_sub(self.steady_overhead()))
    }

    /// Returns the smallest memory limit of the data among the replicas, and the eviction policy; `None` without a limit, and
    /// while the disk tier keeps it.
    pub fn eviction(&self, config: &Config) -> Option<EvictionSettings> {
        if self.limits.is_peer_overfull.load(Relaxed) {
            // Its values are mostly on its disk, so nothing tells how many evictions would help.
            return Some(EvictionSettings {
                limit_bytes: 0,
                policy: EvictionPolicy::of(MaxmemoryPolicy::Noeviction),
                samples: 0,
            });
        }
        let own = self.own_limit(config, self.limits.headroom_bytes.load(Relaxed));
        let applies = self.has_memory_limit(config) && !self.engine.tiering().keeps_limit();
        applies.then(|| EvictionSettings {
            limit_bytes: (own.unwrap_or(UNLIMITED)).min(self.limits.peers_bytes.load(Relaxed)),
            // The source decides which keys there are.
            policy: EvictionPolicy::of(match self.inbound.is_on() || self.region.is_read_only() {
                true => MaxmemoryPolicy::Noeviction,
                false => config.maxmemory_policy,
            }),
            samples: config.maxmemory_samples as usize,
        })
    }

    /// Lets the data exceed `maxmemory` a little for some time. Otherwise what has filled a server would not fit into an equal
    /// one, beside the buffers of its restore.
    pub fn grant_headroom(&self, time: Duration) {
        self.limits.headroom_until.set_in(time);
        self.update_headroom(&self.config.load());
    }

    /// Ends that once its time has come. To be called now and then.
    pub fn update_headroom(&self, config: &Config) {
        const BUFFER_BYTES: u64 = 8 << 20;
        let bytes = match self.limits.headroom_until.is_ahead() {
            true => (config.maxmemory / 10).max(BUFFER_BYTES.min(config.maxmemory)),
            false => 0,
        };
        self.limits.headroom_bytes.store(bytes, Relaxed);
    }

    /// Returns the size of the data from which keys are evicted. In a cluster, some leaders begin before the others.
    #[inline]
    pub(crate) fn eviction_limit(&self, settings: &EvictionSettings) -> u64 {
        (settings.limit_bytes).min(self.limits.shared_bytes.load(Relaxed))
    }

    /// Returns how many bytes of data and indexes fit without headroom or evictions; `None` without a limit.
    pub fn capacity(&self, config: &Config) -> Option<u64> {
        let own = self.own_limit(config, 0).unwrap_or(UNLIMITED);
        let keys = self.eviction_limit(&self.eviction(config)?).min(own);
        Some(keys.saturating_add(self.index_bytes()))
    }

    /// Evicts keys until memory is below its limit, at most a fixed number of them. Returns how many.
    #[inline]
    pub fn evict(&self, settings: &EvictionSettings, moment: Moment) -> Result<usize, OutOfMemory> {
        let limit_bytes = self.eviction_limit(settings);
        if self.engine.store().allocated_bytes() as u64 <= limit_bytes {
            return Ok(0);
        }
        if (self.replication()).is_some_and(|it| it.leaves_eviction_to_leaders(settings.policy)) {
            return Ok(0);
        }
        let evicted = match self.engine.evict(
            &EvictionSettings {
                limit_bytes,
                ..*settings
            },
            moment,
        ) {
            Err(OutOfMemory)
                if self.engine.store().allocated_bytes() as u64 <= settings.limit_bytes =>
            {
                0
            }
            evicted => evicted?,
        };
        if evicted > 0 {
            (self.statistics.evicted_keys).fetch_add(evicted as u64, Relaxed);
        }
        Ok(evicted)
    }

    /// Agrees with the other nodes on when this one evicts. To be called now and then.
    pub fn share_eviction(&self, config: &Config) {
        let (mut shared, mut of_peers) = (None, None);
        if let Some(replication) = self.replication().filter(|it| it.is_clustered()) {
            let own = self.own_limit(config, self.limits.headroom_bytes.load(Relaxed));
            let own = own.filter(|_| !self.engine.tiering().keeps_limit());
            let evicts = EvictionPolicy::of(config.maxmemory_policy).evicts();
            let threshold = replication.share_eviction(own);
            shared = evicts.then_some(threshold);
            of_peers = replication.limit_of_peers();
        }
        let is_peer_overfull = self.limits.peer_overfull_until.is_ahead();
        (self.limits.is_peer_overfull).store(is_peer_overfull, Relaxed);
        (self.limits.shared_bytes).store(shared.unwrap_or(UNLIMITED), Relaxed);
        (self.limits.peers_bytes).store(of_peers.unwrap_or(UNLIMITED), Relaxed);
    }

    /// Refuses writes that add data for some time, for the sake of another replica. Returns whether they were refused already.
    pub fn note_overfull_peer(&self, time: Duration) -> bool {
        let was_refusing = self.limits.peer_overfull_until.is_ahead();
        self.limits.peer_overfull_until.set_in(time);
        was_refusing
    }

    /// Makes room for another leader, as far as this one has colder keys than it had to evict. Blocks.
    pub fn evict_colder_than(&self, coldness: u64) {
        let config = self.config.load_full();
        while self.pause.holds(true, self.now_ms()).is_none()
            && let Some(mut settings) = self.eviction(&config)
        {
            settings.limit_bytes -= settings.limit_bytes / COLDER_DIVISOR;
            match (self.engine).evict_colder(&settings, self.moment(&config), coldness) {
                0 => return,
                keys => self.statistics.evicted_keys.fetch_add(keys as u64, Relaxed),
            };
        }
    }

    /// Returns whether memory is above its limit.
    pub fn is_out_of_memory(&self, config: &Config) -> bool {
        !self.has_memory_for(config, 0)
    }

    /// Returns how far the replies of executed requests may exceed the pool; `None` without a limit for data. That is half
    /// of the room that data has left, since they are copied once.
    pub fn room_for_replies(&self, config: &Config) -> Option<usize> {
        self.eviction(config)?;
        let limit = self.own_limit(config, 0)? as usize;
        Some(limit.saturating_sub(self.engine.store().allocated_bytes()) / 2)
    }

    /// Returns whether this many more bytes of data would keep memory within its limit.
    pub fn has_memory_for(&self, config: &Config, bytes: usize) -> bool {
        let total = || (self.engine.store().allocated_bytes() + bytes) as u64;
        self.eviction(config)
            .is_none_or(|it| total() <= it.limit_bytes)
    }

    /// Returns the part of `maxmemory` that neither keys nor indexes get: a reserve, and the stored libraries. Nothing in it
    /// depends on running requests.
    pub fn fixed_overhead(&self, config: &Config) -> u64 {
        self.memory_reserve(config) + self.functions.libraries().code_bytes() as u64
    }

    /// Returns the part of `maxmemory` that stands for the node itself, if `used_memory` includes that.
    pub fn memory_reserve(&self, config: &Config) -> u64 {
        if !has_statistics() {
            return 0;
        }
        let partitions = u64::from(self.engine.store().layout().count());
        let workers = self.threads.load(Relaxed) as u64;
        let cache = TierSettings::of(config).cache_bytes() as u64;
        PROCESS_BYTES + partitions * PARTITION_BYTES + workers * WORKER_BYTES + cache
    }

    /// Returns how many bytes of `maxmemory` are not available for data.
    pub fn steady_overhead(&self) -> u64 {
        self.limits.overhead_bytes.load(Relaxed)
    }

    /// Returns the memory of the indexes, without what compaction will free.
    pub fn index_bytes(&self) -> u64 {
        self.indexes.live_bytes.load(Relaxed) as u64
    }

    /// Returns the part of `maxmemory` that is kept for the indexes, given the rest of the overhead. An evicted key takes
    /// its part of them with it, so keys and indexes have to shrink by the same factor.
    pub fn index_share(&self, config: &Config, others: u64) -> u64 {
        let (indexes, room) = (self.index_bytes(), config.maxmemory.saturating_sub(others));
        let both = indexes + self.engine.store().allocated_bytes() as u64;
        match config.maxmemory > 0
            && both > room
            && self.eviction(config).is_some_and(|it| it.policy.evicts())
        {
            true => (u128::from(indexes) * u128::from(room) / u128::from(both)) as u64,
            false => indexes,
        }
    }

    /// Sets how many bytes of `maxmemory` are not available for data.
    pub fn set_overhead(&self, bytes: u64) {
        self.limits.overhead_bytes.store(bytes, Relaxed);
    }
}
