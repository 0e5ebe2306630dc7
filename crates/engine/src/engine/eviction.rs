//! Keeps memory under `maxmemory` by removing keys.
//!
//! Candidates are found as Redis finds them (<https://redis.io/docs/latest/develop/reference/eviction/>):
//! a few random keys are sampled, the coldest seen lately stay in a small pool, and the coldest of the pool
//! goes. An eviction is a change like any other: a `Delete` in the log.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::lock::{Mutex, place};
use coterie_protocol::{DatabaseId, PartitionId};

use super::{Beside, Engine, Moment, Scope};
use crate::config::{Config, MaxmemoryPolicy};
use crate::store::access::LfuSettings;
use crate::store::effect::Effect;
use crate::store::events::EventClasses;
use crate::store::region::Access;
use crate::store::{Half, Keyspace, Partition, PartitionGuard};

/// Number of candidates remembered between evictions.
const POOL_MAX: usize = 16;
/// Number of consecutive samples without a candidate after which eviction gives up.
const BARREN_SAMPLES_MAX: usize = 4;
/// Highest number of keys evicted per call, so that no command waits long after the limit was lowered. The background
/// task evicts the rest.
const EVICTIONS_PER_CALL: usize = 64;

/// Which keys can be evicted, and in which order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EvictionPolicy(MaxmemoryPolicy);

impl EvictionPolicy {
    /// Returns the policy for a setting.
    pub fn of(setting: MaxmemoryPolicy) -> Self {
        EvictionPolicy(setting)
    }

    /// Returns whether entries store an access counter instead of a time.
    pub fn uses_frequency(self) -> bool {
        matches!(
            self.0,
            MaxmemoryPolicy::AllkeysLfu | MaxmemoryPolicy::VolatileLfu
        )
    }

    /// Returns the settings of LFU counters; `None` if the policy does not use them.
    pub fn lfu_settings(config: &Config) -> Option<LfuSettings> {
        let settings = LfuSettings {
            log_factor: config.lfu_log_factor,
            decay_minutes: config.lfu_decay_time,
        };
        Self::of(config.maxmemory_policy)
            .uses_frequency()
            .then_some(settings)
    }

    /// Returns whether any key may be evicted.
    pub fn evicts(self) -> bool {
        self.0 != MaxmemoryPolicy::Noeviction
    }

    fn volatile_only(self) -> bool {
        use MaxmemoryPolicy::*;
        matches!(
            self.0,
            VolatileLru | VolatileLfu | VolatileRandom | VolatileTtl
        )
    }

    fn is_random(self) -> bool {
        matches!(
            self.0,
            MaxmemoryPolicy::AllkeysRandom | MaxmemoryPolicy::VolatileRandom
        )
    }
}

/// A memory limit, and how keys are chosen to keep it.
#[derive(Clone, Copy, Debug)]
pub struct EvictionSettings {
    /// Limit for the memory of keys, values and tables, in bytes.
    pub limit_bytes: u64,
    /// Policy that chooses the keys.
    pub policy: EvictionPolicy,
    /// Number of keys sampled for each eviction.
    pub samples: usize,
}

/// Memory is above its limit, and no key can be evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutOfMemory;

/// A way to lock a partition, or to pass it over.
type Lock = fn(&Engine, PartitionId) -> Option<PartitionGuard<'_>>;

struct Candidate {
    coldness: u64,
    partition: PartitionId,
    database: DatabaseId,
    key: Vec<u8>,
}

/// The coldest keys of recent samples, coldest last.
pub(super) struct Pool {
    coldest: Mutex<Vec<Candidate>, { place::TURN }>,
    /// By partition: whether this node decides which keys are evicted of databases that replicas merge. Of others, the
    /// leader does.
    leads: Box<[AtomicBool]>,
}

impl Pool {
    /// Creates an empty pool. This node decides for all partitions.
    pub fn new(partitions: u16) -> Self {
        Pool {
            coldest: Mutex::default(),
            leads: (0..partitions).map(|_| AtomicBool::new(true)).collect(),
        }
    }

    pub fn leads(&self, partition: PartitionId) -> bool {
        self.leads[partition.index()].load(Ordering::Relaxed)
    }
}

impl Engine {
    /// Sets whether this node decides which keys of a partition are evicted, of databases that replicas merge. Only the first
    /// replica does.
    pub fn set_leading(&self, partition: PartitionId, leads: bool) {
        self.eviction.leads[partition.index()].store(leads, Ordering::Relaxed);
    }

    /// Evicts keys until memory is below the limit, at most a fixed number of them. Returns how many.
    #[inline]
    pub fn evict(&self, settings: &EvictionSettings, moment: Moment) -> Result<usize, OutOfMemory> {
        if !self.is_over(settings) {
            return Ok(0);
        }
        self.evict_some(settings, moment)
    }

    fn is_over(&self, settings: &EvictionSettings) -> bool {
        self.store.allocated_bytes() as u64 > settings.limit_bytes
    }

    fn evict_some(
        &self,
        settings: &EvictionSettings,
        moment: Moment,
    ) -> Result<usize, OutOfMemory> {
        if !settings.policy.evicts() {
            return Err(OutOfMemory);
        }
        let mut evicted = 0;
        let mut payload = Vec::new();
        let mut tries = 0;
        while self.is_over(settings) && !self.tiering.keeps_limit() && tries < EVICTIONS_PER_CALL {
            tries += 1;
            // The keys of long commands come last, since they have to be waited for.
            let locks: [Lock; 2] = [Engine::lock_available, |engine, id| {
                Some(engine.store.lock(id))
            }];
            let next = |lock| self.next_candidate(settings, &moment, lock);
            let Some(candidate) = locks.into_iter().find_map(next) else {
                return if evicted == 0 {
                    Err(OutOfMemory)
                } else {
                    Ok(evicted)
                };
            };
            // Nothing can change while the log has no room. The command itself will report that.
            if self
                .log
                .room(Effect::encoded_bytes_max(candidate.key.len(), 0))
                .is_err()
            {
                return Ok(evicted);
            }
            let quiet = Moment {
                touch: false,
                database: candidate.database,
                ..moment
            };
            let beside = self.store.lock_rest_with(&candidate.key);
            let beside = beside.filter(|rest| !rest.is_read_only()).map(Beside::from);
            let scope = Scope::Key(&candidate.key);
            let mut transaction = self.begin_beside(scope, beside, quiet, &mut payload);
            let found = transaction.peek(candidate.database, &candidate.key);
            // The key may have lost its expiry since it was sampled, or the policy may have changed.
            let may_go = found.is_some_and(|entry| {
                !settings.policy.volatile_only() || entry.expire_at().is_some()
            });
            if may_go
                && transaction.is_led()
                && !transaction.is_sealed()
                && !transaction.is_key_locked(&candidate.key)
            {
                if let Some(entry) = transaction.peek(candidate.database, &candidate.key) {
                    self.tiering.note_evicted(entry);
                }
                transaction.delete_whole(candidate.database, &candidate.key);
                transaction.notify(
                    candidate.database,
                    EventClasses::EVICTED,
                    "evicted",
                    &candidate.key,
                );
            }
            evicted += usize::from(transaction.commit().is_some());
        }
        Ok(evicted)
    }

    fn next_candidate(
        &self,
        settings: &EvictionSettings,
        moment: &Moment,
        lock: Lock,
    ) -> Option<Candidate> {
        let mut pool = self.eviction.coldest.lock();
        if settings.policy.is_random() {
            pool.clear();
        }
        for _ in 0..BARREN_SAMPLES_MAX {
            if !self.sample(settings, moment, lock, &mut pool) && pool.is_empty() {
                return None;
            }
            while let Some(candidate) = pool.pop() {
                let Some(mut partition) = lock(self, candidate.partition) else {
                    continue;
                };
                partition.show(partition.half_of(candidate.database));
                let there = partition
                    .version_of(candidate.database, &candidate.key)
                    .is_some();
                if there {
                    return Some(candidate);
                }
            }
        }
        None
    }

    /// Adds a few random keys of one partition to the pool, or of the next one that has any. They are of one database,
    /// chosen in proportion to its number of keys, so that many databases cost no more than one. Returns whether any
    /// key can be evicted.
    fn sample(
        &self,
        settings: &EvictionSettings,
        moment: &Moment,
        lock: Lock,
        pool: &mut Vec<Candidate>,
    ) -> bool {
        let volatile_only = settings.policy.volatile_only();
        let mut is_any = false;
        let partitions = self.store.layout().count();
        let start = rand::random_range(0..partitions);
        for step in 0..partitions {
            let id = PartitionId((start + step) % partitions);
            let Some(mut partition) = lock(self, id) else {
                continue;
            };
            // Of two halves with keys, either may be the next.
            let mut halves = [Half::Ordered, Half::Merging];
            if rand::random() {
                halves.reverse();
            }
            let may_evict = |partition: &PartitionGuard<'_>| match partition.half() {
                _ if partition.region().access() != Access::Open => false,
                Half::Ordered => partition.is_led(),
                Half::Merging => self.eviction.leads(id) && partition.closed().is_empty(),
            };
            let is_merging = !partition.merged().is_empty();
            let half = halves.into_iter().find(|half| {
                if *half == Half::Merging && !is_merging {
                    return false;
                }
                partition.show(*half);
                may_evict(&partition) && database_at_random(&partition, volatile_only).is_some()
            });
            let found = half.and_then(|_| database_at_random(&partition, volatile_only));
            let Some((database, keyspace)) = found else {
                continue;
            };
            is_any = true;
            let mut found = false;
            keyspace.sample(rand::random(), settings.samples, volatile_only, |entry| {
                found = true;
                let coldness = match settings.policy.0 {
                    MaxmemoryPolicy::VolatileTtl => {
                        u64::MAX - entry.expire_at().unwrap_or(u64::MAX)
                    }
                    _ => moment.access.coldness(entry.access()),
                };
                offer(pool, coldness, id, database, entry.key());
            });
            if found {
                break;
            }
        }
        is_any
    }
}

/// Returns the database of a random key, or of a random key with an expiry; `None` if there is no such key.
fn database_at_random(
    partition: &Partition,
    volatile_only: bool,
) -> Option<(DatabaseId, &Keyspace)> {
    let keyspaces = || {
        let databases = partition.databases();
        databases.filter_map(|database| Some((database, partition.keyspace(database)?)))
    };
    let length_of = |keyspace: &Keyspace| match volatile_only {
        true => keyspace.volatile_len(),
        false => keyspace.len(),
    };
    let total: usize = keyspaces().map(|(_, keyspace)| length_of(keyspace)).sum();
    let mut left = rand::random_range(0..total.max(1));
    keyspaces().find(|(_, keyspace)| {
        let length = length_of(keyspace);
        let is_it = left < length;
        left = left.saturating_sub(length);
        is_it
    })
}

/// Adds a key to the pool if there is space, or if it is colder than the warmest key there.
fn offer(
    pool: &mut Vec<Candidate>,
    coldness: u64,
    partition: PartitionId,
    database: DatabaseId,
    key: &[u8],
) {
    let known = pool
        .iter()
        .any(|candidate| candidate.database == database && candidate.key == key);
    if known || pool.len() == POOL_MAX && pool[0].coldness >= coldness {
        return;
    }
    if pool.len() == POOL_MAX {
        pool.remove(0);
    }
    let at = pool.partition_point(|candidate| candidate.coldness < coldness);
    pool.insert(
        at,
        Candidate {
            coldness,
            partition,
            database,
            key: key.to_vec(),
        },
    );
}
