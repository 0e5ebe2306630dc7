//! Keeps memory under `maxmemory` by removing keys.
//!
//! Candidates are found as Redis finds them (<https://redis.io/docs/latest/develop/reference/eviction/>):
//! a few random keys are sampled, the coldest seen lately stay in a small pool, and the coldest of the pool
//! goes. An eviction is a change like any other: a `Delete` in the log.

mod weights;

use std::sync::atomic::{AtomicBool, Ordering};

use coterie_base::events::EventClasses;
use coterie_base::lock::{Mutex, place};
use coterie_config::{Config, MaxmemoryPolicy};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::access::LfuSettings;
use coterie_store::effect::Effect;
use coterie_store::linearizable::region::Access;
use coterie_store::{ConsistencyMode, Entry, Keyspace, PartitionGuard};

use self::weights::{Table, Weights};
use crate::{Beside, Engine, Moment, Scope};

/// Number of candidates remembered between evictions.
const POOL_MAX: usize = 16;
/// Number of consecutive samples without a candidate after which eviction gives up.
const BARREN_SAMPLES_MAX: usize = 16;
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
    pub(crate) fn uses_frequency(self) -> bool {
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

    pub fn volatile_only(self) -> bool {
        use MaxmemoryPolicy::*;
        matches!(
            self.0,
            VolatileLru | VolatileLfu | VolatileRandom | VolatileTtl
        )
    }

    /// Returns the number of keys that it may evict.
    fn keys_in(self, keyspace: &Keyspace) -> usize {
        match self.volatile_only() {
            true => keyspace.volatile_len(),
            false => keyspace.len(),
        }
    }

    /// Returns the priority of a key: the highest goes first.
    fn coldness(self, entry: &Entry, moment: &Moment) -> u64 {
        match self.0 {
            MaxmemoryPolicy::VolatileTtl => u64::MAX - entry.expire_at().unwrap_or(u64::MAX),
            _ => moment.access.coldness(entry.access()),
        }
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

#[derive(Default)]
struct Samples {
    /// The coldest keys of recent samples, coldest last.
    coldest: Vec<Candidate>,
    weights: Weights,
}

/// The state that evictions share.
pub(crate) struct Pool {
    samples: Mutex<Samples, { place::TURN }>,
    /// See [`Engine::take_evicted_coldness`].
    evicted_coldness: Mutex<Option<u64>>,
    /// By partition: whether this node decides which keys of eventually consistent databases are evicted. In linearizable ones,
    /// the leader does.
    leads: Box<[AtomicBool]>,
}

impl Pool {
    /// Creates an empty pool. This node decides for all partitions.
    pub fn new(partitions: u16) -> Self {
        Pool {
            samples: Mutex::default(),
            evicted_coldness: Mutex::default(),
            leads: (0..partitions).map(|_| AtomicBool::new(true)).collect(),
        }
    }

    pub fn leads(&self, partition: PartitionId) -> bool {
        self.leads[partition.index()].load(Ordering::Relaxed)
    }
}

impl Engine {
    /// Sets whether this node decides which keys are evicted from the eventually consistent databases of a partition. Only the
    /// first replica does.
    pub fn set_leading(&self, partition: PartitionId, leads: bool) {
        self.eviction.leads[partition.index()].store(leads, Ordering::Relaxed);
    }

    /// Evicts keys until memory is below the limit, at most a fixed number of them. Returns how many.
    #[inline]
    pub fn evict(&self, settings: &EvictionSettings, moment: Moment) -> Result<usize, OutOfMemory> {
        if !self.is_over(settings) {
            return Ok(0);
        }
        self.evict_some(settings, moment, None)
    }

    /// The same for keys that are colder than those that another node has evicted.
    pub fn evict_colder(&self, settings: &EvictionSettings, moment: Moment, than: u64) -> usize {
        self.evict_some(settings, moment, Some(than)).unwrap_or(0)
    }

    /// Returns the coldness of the coldest key that [`Engine::evict`] has chosen since the last call.
    pub fn take_evicted_coldness(&self) -> Option<u64> {
        self.eviction.evicted_coldness.lock().take()
    }

    fn is_over(&self, settings: &EvictionSettings) -> bool {
        self.store.allocated_bytes() as u64 > settings.limit_bytes
    }

    fn evict_some(
        &self,
        settings: &EvictionSettings,
        moment: Moment,
        colder_than: Option<u64>,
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
            match colder_than {
                Some(coldness) if candidate.coldness <= coldness => continue,
                Some(_) => {}
                None => {
                    let mut coldest = self.eviction.evicted_coldness.lock();
                    *coldest = coldest.max(Some(candidate.coldness));
                }
            }
            evicted +=
                usize::from(self.evict_key(&candidate, settings.policy, moment, &mut payload));
        }
        Ok(evicted)
    }

    /// Returns whether that has changed anything.
    fn evict_key(
        &self,
        candidate: &Candidate,
        policy: EvictionPolicy,
        moment: Moment,
        payload: &mut Vec<u8>,
    ) -> bool {
        let quiet = Moment {
            touch: false,
            database: candidate.database,
            ..moment
        };
        let beside = self.store.lock_rest_with(&candidate.key);
        let beside = beside.filter(|rest| !rest.is_read_only()).map(Beside::from);
        let scope = Scope::Key(&candidate.key);
        let mut transaction = self.begin_beside(scope, beside, quiet, payload);
        let found = transaction.peek(candidate.database, &candidate.key);
        // The key may have lost its expiry since it was sampled, or the policy may have changed.
        let may_go =
            found.is_some_and(|entry| !policy.volatile_only() || entry.expire_at().is_some());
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
        transaction.commit().is_some()
    }

    fn next_candidate(
        &self,
        settings: &EvictionSettings,
        moment: &Moment,
        lock: Lock,
    ) -> Option<Candidate> {
        let samples = &mut *self.eviction.samples.lock();
        if settings.policy.is_random() {
            samples.coldest.clear();
        }
        for _ in 0..BARREN_SAMPLES_MAX {
            if self.sample(settings, moment, lock, samples).is_none() {
                let is_complete = self.count(settings.policy, moment, lock, &mut samples.weights);
                if samples.weights.is_empty() {
                    return None;
                }
                self.sample(settings, moment, lock, samples);
                if !is_complete {
                    samples.weights = Weights::default();
                }
            }
            while let Some(candidate) = samples.coldest.pop() {
                let Some(mut partition) = lock(self, candidate.partition) else {
                    continue;
                };
                partition.show(partition.mode_of(candidate.database));
                let entry = partition.find(candidate.database, &candidate.key, 0);
                // The key may have been used since it was sampled.
                if entry
                    .is_some_and(|it| settings.policy.coldness(it, moment) >= candidate.coldness)
                {
                    return Some(candidate);
                }
            }
        }
        None
    }

    /// Adds a few random keys of one table to the candidates; `None` if the keys have to be counted first.
    fn sample(
        &self,
        &EvictionSettings {
            policy, samples, ..
        }: &EvictionSettings,
        moment: &Moment,
        lock: Lock,
        Samples { coldest, weights }: &mut Samples,
    ) -> Option<()> {
        let table = weights.draw(moment.now_ms)?;
        let mut partition = lock(self, table.partition)?;
        partition.show(partition.mode_of(table.database));
        let keyspace = (partition.keyspace(table.database))
            .filter(|it| self.may_evict(&partition) && policy.keys_in(it) > table.keys / 2)?;
        keyspace.sample(rand::random(), samples, policy.volatile_only(), |entry| {
            let coldness = policy.coldness(entry, moment);
            offer(
                coldest,
                coldness,
                table.partition,
                table.database,
                entry.key(),
            );
        });
        Some(())
    }

    /// Counts the keys that this node may evict. Returns whether it could lock all partitions.
    fn count(
        &self,
        policy: EvictionPolicy,
        moment: &Moment,
        lock: Lock,
        weights: &mut Weights,
    ) -> bool {
        *weights = Weights::new(moment.now_ms);
        let mut locked = 0;
        for mut guard in self.store.ids().filter_map(|id| lock(self, id)) {
            locked += 1;
            for mode in guard.consistency_modes() {
                guard.show(mode);
                if !self.may_evict(&guard) {
                    continue;
                }
                for database in guard.databases().filter(|it| guard.mode_of(*it) == mode) {
                    let keys = guard.keyspace(database).map_or(0, |it| policy.keys_in(it));
                    weights.add(Table {
                        partition: guard.id(),
                        database,
                        keys,
                    });
                }
            }
        }
        locked == self.store.layout().count()
    }

    /// Returns whether this node chooses the keys to evict in the subpartition that is shown.
    fn may_evict(&self, partition: &PartitionGuard<'_>) -> bool {
        match partition.mode() {
            _ if partition.region().access() != Access::Open => false,
            ConsistencyMode::Linearizable => partition.is_led(),
            ConsistencyMode::Eventual => {
                self.eviction.leads(partition.id()) && partition.closed().is_empty()
            }
        }
    }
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
