//! The disk tier: joins the stubs of `coterie-store` to the value files of `coterie-disk`.
//!
//! All work is done in blocking steps. A server runs them on two threads (`crates/executor/src/node/tiering.rs`), whereas
//! recovery and the simulation call them directly.

mod budget;
mod collect;
mod damage;
mod disk;
mod drain;
mod hand;
mod numbers;
mod pages;
pub mod preloading;
mod pressure;
pub mod remembered;
mod replicas;
mod retired;
mod settings;
mod source;
mod spill;
mod sweep;
#[cfg(test)]
mod tests;
mod waker;
mod write_back;

use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use coterie_base::clock::Clock;
use coterie_base::lock::{Mutex, MutexGuard, place};
use coterie_disk::tier::{self, Address, Loaded, LocalFiles, ReadError, Tier};
use coterie_store::Store;
use tokio::sync::Notify;

use collect::Collector;
use pressure::Pressure;
use retired::Retired;
use source::Source;
use spill::Spiller;

pub use damage::Scrub;
pub use replicas::HotKeys;
pub use settings::{TierOptions, TierRefusal, TierSettings};
pub use spill::Spilled;
pub use waker::ThreadWaker;

/// The folder of the value files in a data directory.
pub(crate) const VALUES_FOLDER: &str = "values";

/// The disk tier of a store. It exists also while it is turned off, since there may still be cold values.
pub struct Tiering {
    tier: Arc<Tier>,
    /// Unused if the embedding program has its own `ValueStore`.
    local_files: Option<Arc<LocalFiles>>,
    source: Arc<Source>,
    settings: Mutex<TierSettings>,
    is_on: AtomicBool,
    spills_always: AtomicBool,
    /// The clock of the entries' access times, once there is a node.
    clock: OnceLock<Clock>,
    pressure: Arc<Pressure>,
    collector: Mutex<Collector, { place::TURN }>,
    /// Held from the append of a value until its stub is installed, when its file would look unused.
    spiller: Mutex<Spiller, { place::TURN }>,
    retired: Mutex<Retired>,
    pub(crate) numbers: numbers::Numbers,
    /// Whether a checkpoint would free enough space to be worth it.
    wants_checkpoint: AtomicBool,
    /// Whether a task makes the checkpoints that are wanted.
    gets_checkpoints: AtomicBool,
    checkpoint_wanted: Notify,
    /// Whether values were repaired since the last checkpoint began.
    has_unsaved_repairs: AtomicBool,
    /// The pause after each spilled MiB that lets garbage collection catch up, in microseconds.
    delay_micros: AtomicU64,
    /// Whether checkpoints write values back.
    pub(crate) writes_back: AtomicBool,
    is_full: AtomicBool,
    /// Bytes of cold values that eviction may remove from a full tier before garbage collection has its turn.
    evictable_bytes: AtomicU64,
    is_closed: AtomicBool,
    spilled_values: AtomicU64,
    reclaimed_bytes: AtomicU64,
    scrubbed_bytes: AtomicU64,
}

/// State and counters of the disk tier.
pub struct TierStatistics {
    pub is_on: bool,
    /// Whether the disk takes no more values.
    pub is_full: bool,
    /// Whether memory is full of keys and of values that can't be spilled.
    pub is_crowded: bool,
    pub files: tier::Statistics,
    pub cache_bytes: u64,
    /// Reads that blocked a thread which serves other requests.
    pub blocking_reads: u64,
    pub spilled_values: u64,
    pub reclaimed_bytes: u64,
    pub scrubbed_bytes: u64,
    /// How often a writer waited for spilling.
    pub write_waits: u64,
}

impl Tiering {
    /// Lists the value files, and lets the store read from them. Deletes nothing.
    pub fn open(directory: &Path, store: &Store, options: TierOptions) -> io::Result<Arc<Self>> {
        let (tier, local_files) = match options.values {
            Some(values) => (Tier::open(values)?, None),
            None => {
                let open_files_max = options.settings.open_files_max;
                let files = LocalFiles::new(directory.join(VALUES_FOLDER), open_files_max);
                let files = Arc::new(files);
                (Tier::open(files.clone())?, Some(files))
            }
        };
        let pressure = Arc::new(Pressure::new(store.account()));
        let source = Arc::new(Source::new(tier.clone(), pressure.clone()));
        let files = tier.files();
        let tiering = Tiering {
            tier,
            local_files,
            source,
            settings: Mutex::default(),
            is_on: AtomicBool::new(false),
            spills_always: AtomicBool::new(false),
            clock: OnceLock::new(),
            pressure,
            collector: Mutex::default(),
            spiller: Mutex::default(),
            retired: Mutex::new(Retired::new(files.iter().map(|file| file.id))),
            numbers: numbers::Numbers::new(directory),
            wants_checkpoint: AtomicBool::new(false),
            gets_checkpoints: AtomicBool::new(false),
            checkpoint_wanted: Notify::new(),
            has_unsaved_repairs: AtomicBool::new(false),
            delay_micros: AtomicU64::new(0),
            writes_back: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            evictable_bytes: AtomicU64::new(0),
            is_closed: AtomicBool::new(false),
            spilled_values: AtomicU64::new(0),
            reclaimed_bytes: AtomicU64::new(0),
            scrubbed_bytes: AtomicU64::new(0),
        };
        if options.settings.is_on || !files.is_empty() {
            tiering.source.attach(store);
        }
        tiering.configure(options.settings);
        Ok(Arc::new(tiering))
    }

    /// Lets a store have cold values, even if the tier is off.
    pub fn attach(&self, store: &Store) {
        self.source.attach(store);
    }

    /// Applies settings. Locks no partition.
    pub fn configure(&self, settings: TierSettings) {
        *self.settings.lock() = settings;
        self.is_on.store(settings.is_on, Relaxed);
        let spills_always = settings.is_on && settings.spills_always;
        self.spills_always.store(spills_always, Relaxed);
        self.is_full.fetch_and(settings.is_on, Relaxed);
        self.tier.set_cache_bytes(settings.cache_bytes());
        if let Some(files) = &self.local_files {
            files.configure(settings.direct_io, settings.io_uring);
        }
        self.pressure.set_memory(settings.memory_limit());
        self.collector_waker().wake();
    }

    /// Sets the clock by which entries record their last access.
    pub(crate) fn set_clock(&self, clock: &Clock) {
        self.clock.get_or_init(|| clock.clone());
    }

    pub fn tier(&self) -> &Arc<Tier> {
        &self.tier
    }

    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Returns whether no value is to stay in memory.
    #[inline]
    pub fn spills_always(&self) -> bool {
        self.spills_always.load(Relaxed)
    }

    /// Loads values concurrently. They can be read without blocking until the result is dropped. Those that fail are left
    /// out, and fail again where they are needed.
    pub fn preload(
        &self,
        addresses: Vec<Address>,
    ) -> impl Future<Output = Vec<Loaded>> + Send + use<> {
        let tier = self.tier.clone();
        async move {
            let results = tier.load_all(&addresses).await;
            results.into_iter().flatten().collect()
        }
    }

    /// As [`Tiering::preload`], for threads that may block.
    pub(crate) fn preload_blocking(&self, addresses: &[Address]) -> Vec<Loaded> {
        self.read_all(addresses).into_iter().flatten().collect()
    }

    /// The same with the failures, in the order of the addresses.
    pub fn read_all(&self, addresses: &[Address]) -> Vec<Result<Loaded, ReadError>> {
        if !coterie_disk::tier::may_block() {
            (self.source.blocking_reads).fetch_add(addresses.len() as u64, Relaxed);
        }
        self.tier.read_all(addresses)
    }

    /// Returns state and counters. Locks no partition.
    pub fn statistics(&self) -> TierStatistics {
        let is_full = self.is_full.load(Relaxed);
        TierStatistics {
            is_on: self.is_on(),
            is_full,
            is_crowded: !is_full && self.pressure.is_stuck(),
            files: self.tier.statistics(),
            cache_bytes: self.tier.memory_bytes() as u64,
            blocking_reads: self.source.blocking_reads.load(Relaxed),
            spilled_values: self.spilled_values.load(Relaxed),
            reclaimed_bytes: self.reclaimed_bytes.load(Relaxed),
            scrubbed_bytes: self.scrubbed_bytes.load(Relaxed),
            write_waits: self.pressure.waits.load(Relaxed),
        }
    }

    /// Returns the waker of the thread that spills.
    pub fn spiller_waker(&self) -> &ThreadWaker {
        &self.pressure.spiller
    }

    /// Returns the waker of the thread that collects garbage.
    pub fn collector_waker(&self) -> &ThreadWaker {
        &self.source.collector
    }

    /// Waits for the steps that are under way. No file changes afterwards, so another engine may open the directory.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Relaxed);
        self.pressure.set_memory(None);
        self.collector_waker().wake();
        *self.collector.lock() = Collector::default();
        *self.lock_spiller() = Spiller::default();
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    pub fn settings(&self) -> TierSettings {
        *self.settings.lock()
    }

    /// This lock comes after that of the collector.
    fn lock_spiller(&self) -> MutexGuard<'_, Spiller> {
        self.spiller.lock_nth(1)
    }
}
