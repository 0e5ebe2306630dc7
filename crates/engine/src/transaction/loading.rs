//! Makes cold values readable for as long as a transaction holds their locks.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use coterie_base::lock::Mutex;
use coterie_disk::tier::Loaded;
use coterie_protocol::DatabaseId;
use coterie_store::ColdPage;
use coterie_store::effect::Effect;
use coterie_store::value::cold::{ColdError, Wait};

use super::Transaction;

/// Size of the loaded values that stay in memory from one command of a transaction to the next.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// State of a transaction that has met cold values.
#[derive(Default)]
pub(super) struct Loading {
    reads_under_locks: AtomicBool,
    bytes: AtomicUsize,
    /// Whether it has read so much that nothing may stay loaded: what is locked can't be spilled.
    is_scan: bool,
    pins: Mutex<Vec<Loaded>>,
}

impl Transaction<'_> {
    fn loading(&self) -> &Loading {
        self.loading.get_or_init(Box::default)
    }

    /// Returns whether a value may have to be loaded before it is used.
    #[inline(always)]
    pub fn may_have_stubs(&self) -> bool {
        self.engine.store.may_have_stubs()
    }

    /// Lets its thread wait for the disk.
    pub fn read_under_locks(&mut self) {
        self.loading().reads_under_locks.store(true, Relaxed);
    }

    pub fn reads_under_locks(&self) -> bool {
        (self.loading.get()).is_some_and(|it| it.reads_under_locks.load(Relaxed))
    }

    /// Makes the value of a key readable, at least for the current command.
    pub fn load(&mut self, database: DatabaseId, key: &[u8]) -> Result<(), ColdError> {
        let wait = match self.reads_under_locks() {
            true => Wait::Block,
            false => Wait::No,
        };
        let (index, moment) = (self.guard(key), &self.moment);
        let used = (moment.touch && !self.loading().is_scan).then_some(&moment.access);
        self.guards[index].load(database, key, moment.now_ms, wait, used)
    }

    /// Like [`Transaction::get`] for a string that is in memory. Counts nothing for any other key.
    #[inline]
    pub fn get_hot_string(&mut self, database: DatabaseId, key: &[u8]) -> Option<&[u8]> {
        if !self.wanted.is_nothing() {
            self.note_departed();
        }
        let index = self.guard(key);
        let touch = self.moment.touch.then_some(&self.moment.access);
        let value = self.guards[index].get_hot_string(database, key, self.moment.now_ms, touch)?;
        self.lookups.0 += 1;
        Some(value)
    }

    /// Replaces a loaded stub by its value.
    pub fn promote(&mut self, database: DatabaseId, key: &[u8]) -> Result<(), ColdError> {
        let index = self.guard(key);
        self.guards[index].promote(database, key, Wait::No)
    }

    /// Frees the pages of a list or stream that earlier commands have loaded.
    pub fn unload_pages(&mut self, database: DatabaseId, key: &[u8]) {
        let index = self.guard(key);
        self.guards[index].unload_pages(database, key);
    }

    /// Returns the cold page that Redis replicas need for an effect on a key.
    pub fn cold_to_tell(&self, database: DatabaseId, effect: &Effect<'_>) -> Option<&ColdPage> {
        self.guards[self.guard(effect.key()?)].cold_to_tell(database, effect)
    }

    /// Counts a use of a value that is in memory.
    #[inline]
    pub fn count_hit(&mut self) {
        self.guards[0].count_hit();
    }

    /// Keeps a block of a list or stream in memory, at least for the current command.
    pub fn pin(&self, block: Loaded) {
        self.count_loaded(block.len());
        self.loading().pins.lock().push(block);
    }

    pub fn count_loaded(&self, bytes: usize) {
        self.loading().bytes.fetch_add(bytes, Relaxed);
    }

    /// Frees what earlier commands have loaded if that is much, so that a script can read more than fits in memory.
    pub fn limit_loaded(&mut self, coming_bytes: usize) {
        if let Some(loading) = self.loading.get_mut()
            && loading.bytes.load(Relaxed) + coming_bytes > KEPT_BYTES_MAX
        {
            loading.bytes.store(0, Relaxed);
            loading.is_scan = true;
            loading.pins = Mutex::default();
            self.guards.iter_mut().for_each(|guard| guard.unload_all());
        }
    }
}
