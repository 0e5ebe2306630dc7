//! Loads the cold values that replication needs before it locks their partitions.

use std::collections::BTreeSet;

use coterie_disk::tier::{Address, Loaded};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::effect::{Effect, Effects};
use coterie_store::{Partition, PartitionGuard};

use crate::records::sections;
use crate::{Engine, MANY};

/// A window takes one part in this many of the memory, within these bounds in bytes.
const WINDOW_FRACTION: u64 = 64;
const WINDOW_BYTES_MIN: u64 = 256 << 10;
const WINDOW_BYTES_MAX: u64 = 4 << 20;
/// Longer effects take too long to search on the thread of the links. The thread that applies them loads their values.
const SEARCHED_BYTES_MAX: usize = 1 << 20;
/// The same holds for the edits of a record beyond this number.
const SEARCHED_EDITS_MAX: usize = 1024;
/// A value can be spilled or moved while others are loaded. One that is missing this often is probably unreadable.
const ATTEMPTS_MAX: usize = 8;

/// Cold values that are to be read together.
#[derive(Default)]
pub struct Missing {
    pub(crate) addresses: BTreeSet<Address>,
    /// Their size in memory.
    pub(crate) bytes: usize,
}

/// Returns those of some effects that depend on the value of their key.
pub fn edits(
    database: DatabaseId,
    effects: &[u8],
) -> impl Iterator<Item = (DatabaseId, Effect<'_>)> {
    Effects::new(database, effects)
        .map_while(Result::ok)
        .filter(|(_, it)| it.needs_value())
}

impl Missing {
    pub(crate) fn add(&mut self, address: Address, bytes: usize) {
        if self.addresses.insert(address) {
            self.bytes += bytes;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Returns whether it fills the largest window.
    pub fn is_large(&self) -> bool {
        self.bytes as u64 >= WINDOW_BYTES_MAX
    }

    /// Adds the value of a key if it is on disk as a whole.
    pub fn add_key(&mut self, partition: &Partition, database: DatabaseId, key: &[u8]) {
        if let Some(address) = partition.missing(database, key) {
            self.add(
                address,
                partition
                    .find(database, key, 0)
                    .map_or(0, |it| it.value_bytes()),
            );
        }
    }

    /// Adds the values that applying or merging some effects would read.
    pub(crate) fn add_effects(
        &mut self,
        partition: &Partition,
        database: DatabaseId,
        effects: &[u8],
    ) {
        for (database, effect) in edits(database, effects) {
            self.add_effect(partition, database, &effect);
        }
    }

    fn add_effect(&mut self, partition: &Partition, database: DatabaseId, effect: &Effect<'_>) {
        if let Some(page) = partition.cold_to_tell(database, effect) {
            self.add(page.address(), page.bytes());
        }
        if let Some(key) = partition.missing_for(database, effect).and(effect.key()) {
            self.add_key(partition, database, key);
            for page in partition.cold_pages_for(database, effect) {
                if !page.is_loaded() {
                    self.add(page.address(), page.bytes());
                }
            }
        }
    }

    /// Reads the values concurrently. They stay in memory until the result is dropped.
    pub async fn load(self, engine: &Engine) -> Vec<Loaded> {
        match self.is_empty() {
            true => Vec::new(),
            false => Box::pin(engine.tiering().preload(Vec::from_iter(self.addresses))).await,
        }
    }

    /// The same for a thread that may block.
    pub fn load_blocking(self, engine: &Engine) -> Vec<Loaded> {
        match self.is_empty() {
            true => Vec::new(),
            false => engine
                .tiering()
                .preload_blocking(&Vec::from_iter(self.addresses)),
        }
    }

    /// Keeps the values in memory; `None` unless all are there.
    fn pin(&self, engine: &Engine) -> Option<Vec<Loaded>> {
        self.addresses
            .iter()
            .map(|it| engine.tiering().tier().loaded(*it))
            .collect()
    }
}

/// Keeps the values for the next items of a sequence in memory.
#[derive(Default)]
pub struct Window {
    loaded: Vec<Loaded>,
    /// Number of items that it covers, from the current one on.
    items: usize,
}

impl Window {
    /// Advances to the next item. Returns whether that needs another window, and then releases this one.
    #[inline]
    pub fn advance(&mut self) -> bool {
        self.items = self.items.saturating_sub(1);
        if self.items == 0 {
            self.loaded.clear();
        }
        self.items == 0
    }

    /// Loads the result of [`Engine::next_window`].
    pub async fn load(&mut self, engine: &Engine, (missing, items): (Missing, usize)) {
        (self.loaded, self.items) = (missing.load(engine).await, items);
    }

    /// The same for a thread that may block and holds no partition. It makes room in memory first.
    pub fn load_blocking(&mut self, engine: &Engine, (missing, items): (Missing, usize)) {
        engine.block_for_memory();
        (self.loaded, self.items) = (missing.load_blocking(engine), items);
    }
}

impl Engine {
    /// Returns the values that the first of some items need, as many as may be in memory at once, and the number of those items.
    pub fn next_window<T>(
        &self,
        items: impl Iterator<Item = T>,
        mut add: impl FnMut(&mut Missing, T),
    ) -> (Missing, usize) {
        let mut missing = Missing::default();
        if self.store.may_have_stubs() {
            let share = self.tiering().settings().memory_bytes / WINDOW_FRACTION;
            for (index, item) in items.enumerate() {
                add(&mut missing, item);
                if missing.bytes as u64 >= share.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX) {
                    return (missing, index + 1);
                }
            }
        }
        (missing, usize::MAX)
    }

    /// Locks a partition that another node has named, unless that takes long.
    fn lock_to_search(&self, id: PartitionId) -> Option<PartitionGuard<'_>> {
        let is_free = id.0 < self.store.layout().count() && !self.long_commands.holds(id);
        is_free.then(|| self.store.lock_briefly(id))?
    }

    /// Adds the value of a key.
    pub fn find_missing_key(&self, missing: &mut Missing, database: DatabaseId, key: &[u8]) {
        if let Some(mut guard) = self.lock_to_search(self.store.partition_of(key)) {
            guard.show(guard.mode_of(database));
            missing.add_key(&guard, database, key);
        }
    }

    /// Adds the values that a record of another node needs. It may be malformed.
    pub fn find_missing(
        &self,
        missing: &mut Missing,
        id: PartitionId,
        database: DatabaseId,
        effects: &[u8],
    ) {
        if effects.len() > SEARCHED_BYTES_MAX {
            return;
        }
        if id == MANY {
            let all = sections::decode(effects, LogOffset::ZERO).map_while(Result::ok);
            for section in all.filter(|it| it.partition != MANY) {
                self.find_missing(
                    missing,
                    section.partition,
                    section.database,
                    section.payload,
                );
            }
            return;
        }
        let mut edits = edits(database, effects).take(SEARCHED_EDITS_MAX).peekable();
        if let Some(mut guard) = edits.peek().and_then(|_| self.lock_to_search(id)) {
            for (database, effect) in edits {
                guard.show(guard.mode_of(database));
                missing.add_effect(&guard, database, &effect);
            }
        }
    }

    /// Keeps the values that some effects need in memory; `None` if applying them would wait for the disk.
    #[inline]
    pub(crate) fn pin_for(
        &self,
        partition: &Partition,
        database: DatabaseId,
        effects: &[u8],
    ) -> Option<Vec<Loaded>> {
        if !partition.may_have_stubs() {
            return Some(Vec::new());
        }
        let mut missing = Missing::default();
        missing.add_effects(partition, database, effects);
        missing.pin(self)
    }

    /// Reads them concurrently under a lock that is held for long.
    pub(crate) fn load_for(
        &self,
        partition: &Partition,
        database: DatabaseId,
        effects: &[u8],
    ) -> Vec<Loaded> {
        let mut missing = Missing::default();
        if partition.may_have_stubs() {
            missing.add_effects(partition, database, effects);
        }
        missing.load_blocking(self)
    }

    /// Locks the eventually consistent subpartition of a partition once the values that `add` names are in memory, or have proved
    /// unreadable.
    pub async fn lock_loaded(
        &self,
        id: PartitionId,
        add: impl Fn(&mut Missing, &Partition),
    ) -> (PartitionGuard<'_>, Vec<Loaded>) {
        let mut loaded = Vec::new();
        for _ in 0..ATTEMPTS_MAX {
            let mut missing = Missing::default();
            {
                let guard = self.store.lock_eventual(id);
                if guard.may_have_stubs() {
                    add(&mut missing, &guard);
                }
                if let Some(pinned) = missing.pin(self) {
                    return (guard, pinned);
                }
            }
            loaded = missing.load(self).await;
        }
        (self.store.lock_eventual(id), loaded)
    }
}
