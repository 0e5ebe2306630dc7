//! One node's durable data: transactions, crash recovery, checkpoints, expiry, eviction and the disk tier.
//!
//! It must not know of commands, clients or the network. `crates/engine/README.md` describes its design.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod backup;
pub mod changes;
mod checkpoint;
mod eventual;
pub mod linearizable;
pub mod memory;
mod notices;
pub mod records;
pub mod recovery;
mod space;
pub mod spool;
pub mod tiering;
pub mod transaction;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use arc_swap::ArcSwap;
use coterie_base::databases::Databases;
use coterie_base::lock::{Mutex, place};
use coterie_base::working_memory::MemoryPool;
use coterie_config::{Config, log_durability};
use coterie_consensus::group::PriorVotes;
use coterie_disk::wal::{self, Log, LogOffset};
use coterie_protocol::{DatabaseId, PartitionId, Partitions};
use coterie_store::access::LfuSettings;
use coterie_store::{AccessClock, Store, View};

use tiering::{TierOptions, Tiering};

pub use checkpoint::{CheckpointClaim, CheckpointError, CheckpointStatus, Checkpoints};
pub use linearizable::backlog::TakesLong;
pub use linearizable::followed::Change;
pub use linearizable::group::Takeover;
pub use linearizable::old_copies::OldCopyEnds;
pub use linearizable::past::NotJoined;
pub use linearizable::snapshot_transfer::LONG_CHUNK_BYTES;
pub use linearizable::snapshot_transfer::{SnapshotChunk, continues_module, has_part};
pub use memory::eviction::{EvictionPolicy, EvictionSettings, OutOfMemory};
pub use memory::expiry::ExpiryCycle;
pub use notices::report::{Basis, Report, Role};
pub use notices::waited_keys::{PlaceId, Serving, WaitedKeys};
pub use notices::watch::{Notice, Wanted, Watch};
pub use records::modes::Modes;
pub use records::payloads::StartBody;
pub use records::{
    CHANGED_OVER, COORDINATED, EFFECTS, FOLLOWED, FORGET, JOINED, LAYOUT, RECEIVED, SECTIONS,
    START, effects_of,
};
pub use recovery::{RecoveryError, RecoverySummary};
pub use recovery::{check::check_stored, check_databases};
pub use transaction::precopy::{Precopied, Precopier};
pub use transaction::{Beside, Locked, Replacement};
pub use transaction::{Scope, Transaction, links};

/// Format of records and checkpoints. Other formats are refused. Additions that leave older data readable raise
/// [`wal::FORMAT_VERSION`] instead.
pub const FORMAT: u16 = 4;

/// Partition number in records whose effects belong to several partitions.
pub const MANY: PartitionId = PartitionId(u16::MAX);

/// The time at which a batch of commands executes, read once for all of them.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// Unix milliseconds.
    pub now_ms: u64,
    /// LRU or LFU bits to store on access.
    pub access: AccessClock,
    /// Whether reading counts as use (not for clients with `NO-TOUCH`).
    pub touch: bool,
    /// Id of the client that sent the commands; 0 for none.
    pub client: u64,
    /// Database of the commands. In a cluster, all that they change is kept like this one.
    pub database: DatabaseId,
}

/// Settings of an engine.
pub struct EngineOptions {
    /// Directory of log and checkpoints.
    pub directory: PathBuf,
    /// Number of databases.
    pub databases: u32,
    /// How slots map to partitions; fixed when a data directory is created.
    pub partitions: Partitions,
    /// Seed of the keys' hashes; `None` for one that belongs to the directory. It determines the order of `SCAN`, so it
    /// must not change once there are keys, and must be the same on all nodes of a cluster.
    pub seed: Option<u64>,
    /// Number of threads for recovery, and for applying a leader's changes.
    pub threads: usize,
    /// Settings of the log.
    pub log: wal::Options,
}

impl EngineOptions {
    /// Returns the options that the settings ask for, unless their number of partitions is invalid.
    pub fn of(config: &Config) -> Option<EngineOptions> {
        let mut log = wal::Options::new(&config.dir);
        let segment_bytes = match config.ephemeral {
            // The temporary directory may be small, or in memory.
            true => config.log_segment_size.min(4 << 20),
            false => config.log_segment_size,
        };
        log.segment_bytes = u32::try_from(segment_bytes).unwrap_or(wal::MAX_SEGMENT_BYTES);
        log.durability = log_durability(config.durability);
        // The segments that a checkpoint frees are recycled for the log up to the next checkpoint, without zero-filling.
        let between = config.checkpoint_log_size.div_ceil(segment_bytes.max(1));
        log.recycled_segments = usize::try_from(between)
            .unwrap_or(usize::MAX)
            .saturating_add(2);
        Some(EngineOptions {
            directory: config.dir.clone(),
            databases: config.databases,
            partitions: Partitions::new(config.partitions)?,
            seed: None,
            threads: config.thread_count(),
            log,
        })
    }

    /// Returns options with the smallest log segments, for the tests of this crate and those above it.
    pub fn for_tests(
        directory: &std::path::Path,
        databases: u32,
        partitions: u16,
    ) -> EngineOptions {
        let mut log = coterie_disk::wal::Options::new(directory);
        log.segment_bytes = coterie_disk::wal::MIN_SEGMENT_BYTES;
        EngineOptions {
            directory: directory.to_owned(),
            databases,
            partitions: Partitions::new(partitions).expect("a power of two"),
            seed: None,
            threads: 1,
            log,
        }
    }
}

/// State in memory and its log.
pub struct Engine {
    store: Store,
    log: Arc<Log>,
    reclaimer: memory::reclaimer::Reclaimer,
    /// See [`Transaction::claim_memory`].
    claimed_bytes: Mutex<u64>,
    eviction: memory::eviction::Pool,
    /// See [`Engine::age_creation_pins`].
    new_creation_pins: std::sync::atomic::AtomicUsize,
    tiering: Arc<Tiering>,
    checkpoints: Checkpoints,
    marks: eventual::Marks,
    retention: Mutex<changes::Retention, { place::ENTRY }>,
    /// See [`Engine::retain_for_backups`].
    backup_log_start: std::sync::atomic::AtomicU64,
    backup_log_bytes: std::sync::atomic::AtomicU64,
    waited_keys: Arc<WaitedKeys>,
    long_commands: Arc<transaction::long_commands::LongCommands>,
    working_memory: Arc<MemoryPool>,
    interruptions: Arc<spool::Interruptions>,
    backlogs: linearizable::backlog::Backlogs,
    appliers: linearizable::appliers::Appliers,
    precopier: OnceLock<Weak<dyn Precopier>>,
    /// See [`Engine::before_group_start`].
    prior_votes: Mutex<PriorVotes, { place::ENTRY }>,
    old_copies: Mutex<linearizable::old_copies::OldCopies>,
    discarded_files: AtomicU64,
    /// See [`Engine::set_everywhere`].
    everywhere: AtomicU64,
    /// The data format of [`Engine::cluster_version`].
    cluster_format: std::sync::atomic::AtomicU32,
    /// See [`Engine::track_written_keys`].
    tracks_written_keys: AtomicBool,
    /// Shared with each full resynchronization that this node sends.
    outbound_snapshots: Arc<()>,
    unlogged_locks: transaction::unlogged_locks::UnloggedLocks,
    /// See [`Engine::set_sibling_databases`].
    sibling_databases: ArcSwap<Databases>,
    /// Whether there are any, which is cheaper for each write to ask.
    has_sibling_databases: AtomicBool,
    time: memory::time::TimeSource,
    watch: Watch,
    /// Settings of LFU counters for changes from other nodes; `None` if the eviction policy does not use them.
    lfu: Mutex<Option<LfuSettings>>,
    segment_bytes: u32,
}

impl Engine {
    /// Opens a data directory, recovering what it holds.
    pub fn open(options: EngineOptions) -> Result<(Engine, RecoverySummary), RecoveryError> {
        Self::open_tiered(options, TierOptions::default())
    }

    /// As [`Engine::open`], with a disk tier.
    pub fn open_tiered(
        options: EngineOptions,
        tier: TierOptions,
    ) -> Result<(Engine, RecoverySummary), RecoveryError> {
        recovery::open(options, None, tier, &OldCopyEnds::new())
    }

    /// The same, but takes incomplete replicas back to their last complete state for good. `ends` must be those of the
    /// engine that has just opened and closed the directory. `lfu` is the initial setting of [`Engine::count_uses`].
    pub fn open_old_copies(
        options: EngineOptions,
        lfu: Option<LfuSettings>,
        tier: TierOptions,
        ends: &OldCopyEnds,
    ) -> Result<(Engine, RecoverySummary), RecoveryError> {
        recovery::open(options, lfu, tier, ends)
    }

    /// Sets how uses are counted for keys that other nodes write, so that they match those written here.
    pub fn count_uses(&self, lfu: Option<LfuSettings>) {
        *self.lfu.lock() = lfu;
    }

    /// Sets whether a leader notes the keys of its changes. That pays only where a commit takes long.
    pub fn track_written_keys(&self, is_on: bool) {
        self.tracks_written_keys.store(is_on, Ordering::Relaxed);
    }

    #[inline(always)]
    pub fn tracks_written_keys(&self) -> bool {
        self.tracks_written_keys.load(Ordering::Relaxed)
    }

    /// Has renames log their values while the result lives. A full resynchronization could have to begin again after each otherwise.
    pub fn announce_snapshot_transfer(&self) -> Arc<()> {
        self.outbound_snapshots.clone()
    }

    fn is_sending_snapshot(&self) -> bool {
        Arc::strong_count(&self.outbound_snapshots) > 1
    }

    /// Sets the databases that keep concurrent values of a string as siblings.
    pub fn set_sibling_databases(&self, databases: Databases) {
        let has_any = databases.iter().next().is_some();
        self.sibling_databases.store(Arc::new(databases));
        self.has_sibling_databases.store(has_any, Ordering::Release);
    }

    /// Returns whether a database is one of those.
    pub fn keeps_siblings(&self, database: DatabaseId) -> bool {
        self.has_sibling_databases.load(Ordering::Acquire)
            && self.sibling_databases.load().contains(database)
    }

    fn access_at(&self, now_ms: u64) -> AccessClock {
        AccessClock::new(now_ms, *self.lfu.lock())
    }

    /// Begins a transaction, and locks the partitions in its scope. `payload` is scratch space that the caller keeps to
    /// spare allocations.
    #[inline]
    pub fn begin<'a>(
        &'a self,
        scope: Scope<'_, '_>,
        moment: Moment,
        payload: &'a mut Vec<u8>,
    ) -> Transaction<'a> {
        self.begin_beside(scope, None, moment, payload)
    }

    /// The same without a call, for the path of all data commands.
    #[inline(always)]
    pub fn begin_inline<'a>(
        &'a self,
        scope: Scope<'_, '_>,
        moment: Moment,
        payload: &'a mut Vec<u8>,
    ) -> Transaction<'a> {
        Transaction::begin(self, scope, None, moment, payload)
    }

    /// The same with the locks of [`Engine::lock_beside`], if there are any.
    #[inline(never)]
    pub fn begin_beside<'a>(
        &'a self,
        scope: Scope<'_, '_>,
        beside: Option<Beside<'a>>,
        moment: Moment,
        payload: &'a mut Vec<u8>,
    ) -> Transaction<'a> {
        Transaction::begin(self, scope, beside, moment, payload)
    }

    /// Syncs and closes the log. Nothing may change afterwards.
    pub fn close(&self) -> std::io::Result<()> {
        self.tiering.close();
        self.log.close()
    }

    /// The disk tier.
    #[inline]
    pub fn tiering(&self) -> &Arc<Tiering> {
        &self.tiering
    }

    /// The data.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the databases that have keys.
    pub fn used_databases(&self) -> Databases {
        let mut used = BTreeSet::new();
        for id in self.store.ids() {
            self.store.look_at_all(id, &mut |subpartition| {
                let databases = subpartition.databases();
                let has_keys =
                    |id: &DatabaseId| subpartition.keyspace(*id).is_some_and(|it| !it.is_empty());
                used.extend(databases.filter(has_keys));
            });
        }
        used.into_iter().collect()
    }

    /// Keys that clients wait for.
    pub fn waited_keys(&self) -> &Arc<WaitedKeys> {
        &self.waited_keys
    }

    /// Commands and backlogs that hold partitions for long.
    pub fn long_commands(&self) -> &Arc<transaction::long_commands::LongCommands> {
        &self.long_commands
    }

    /// Returns the pool in which everything but data reserves its memory.
    pub fn working_memory(&self) -> &Arc<MemoryPool> {
        &self.working_memory
    }

    /// Returns how many large values and databases wait to be freed, and how many were freed since the start.
    pub fn reclaimed(&self) -> (u64, u64) {
        self.reclaimer.counts()
    }

    /// The log.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns about how many bytes the log has grown since the last checkpoint began. A restart would replay them.
    pub fn log_growth(&self) -> u64 {
        self.log_bytes_since(self.checkpoints.status().log_start)
    }

    /// Returns about how many bytes the log has grown since it ended at `then`.
    pub fn log_bytes_since(&self, then: LogOffset) -> u64 {
        let now = self.log.appended();
        let segments = u64::from(now.segment().saturating_sub(then.segment().max(1)));
        (segments * u64::from(self.segment_bytes) + u64::from(now.position()))
            .saturating_sub(u64::from(then.position()))
    }

    /// Returns about where the log ended this many bytes ago.
    pub fn log_back(&self, bytes: u64) -> LogOffset {
        let now = self.log.appended();
        let segments = bytes.div_ceil(u64::from(self.segment_bytes));
        let segments = u32::try_from(segments).unwrap_or(u32::MAX);
        LogOffset::new(now.segment().saturating_sub(segments), now.position())
    }

    /// Returns the status of checkpoints, and the means to start one.
    pub fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }
}

#[cfg(test)]
coterie_base::unit_tests!();
