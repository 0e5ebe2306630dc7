//! A run of slots with its data: the unit of locking, logging, checkpointing and, later, placement.

mod apply;
pub(crate) mod cold;
mod copying;
mod creations;
pub(crate) mod departed;
mod due;
mod journal;
mod lapse;
mod linearizable;
pub mod maintenance;
pub mod marks;
pub(crate) mod merge_state;
mod modules;
mod observers;
mod parts;
pub mod pinned;
mod prepared;
pub mod reader;
mod renaming;
pub mod tap;
mod tapped;
mod time;
pub(crate) mod undo;
mod unlogged;
mod used;
mod walked;
mod weight;

use std::sync::Arc;

use coterie_base::working_memory::MemoryPool;
use coterie_protocol::{DatabaseId, Epoch, HybridClock, PartitionId, Stamp, Version};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::access::AccessClock;
use crate::keyspace::{Keyspace, Lookup};
use crate::linearizable::region::{Access, RegionTable};
use crate::linearizable::replies::LargeReplies;
use crate::value::cold::Wait;
use crate::value::collection::Collection;
use crate::value::entry::Entry;
use crate::value::state::Context;
use cold::Cold;
use creations::Creations;
use departed::Expiry;
use linearizable::Linearizable;
use merge_state::MergeState;
use observers::{Cause, Observers, Removal};
use time::{Time, note_removal};
use used::UsedKeys;

pub(crate) use undo::KeyBefore;
pub use undo::UndoImage;
pub use unlogged::Expired;
pub use walked::Gone;
pub use walked::Walker;

/// Unreachable data that takes long to free.
pub enum Garbage {
    /// A key with a large value, or a collection of many elements.
    Entry(Entry),
    /// All keys of a database.
    Keyspace(Box<Keyspace>),
}

/// A run of slots with its data. Its state changes only by [`Partition::apply`] or [`Partition::merge`], and by
/// expiry.
pub struct Partition {
    id: PartitionId,
    pub(crate) seed: u64,
    pub(crate) clock: HybridClock,
    time: Time,
    pub(crate) databases: SmallVec<Option<Box<Keyspace>>, 2>,
    /// Number of swaps of databases and copies of keys. A checkpoint that is walking the partition starts over when it changes.
    pub(crate) swaps: u64,
    /// No key or field expires before this time, Unix milliseconds.
    due_at: u64,
    pub(crate) observers: Observers,
    /// Memory of all databases, in bytes.
    pub(crate) allocated_bytes: usize,
    /// The part of that which prepared transactions replace. It counts as working memory instead of data.
    pub(crate) replaced_bytes: usize,
    pub(crate) working_memory: Arc<MemoryPool>,
    pub(crate) garbage: Vec<Garbage>,
    /// Additional state of an eventually consistent partition.
    pub(crate) merge_state: Option<Box<MergeState>>,
    pub(crate) cold: Cold,
    /// Additional state of a linearizable replica.
    linearizable: Option<Linearizable>,
    /// Shared by all partitions of a store.
    pub(crate) large_replies: Arc<LargeReplies>,
    pub(crate) region: RegionTable,
    /// Whether another replica decides about changes, so that nothing may be removed here by itself.
    follows: bool,
    used: UsedKeys,
    /// Epoch in which the partition moved to this node, where it started empty; 0 if it did not move.
    joined: Epoch,
    creations: Creations,
}

impl Partition {
    /// An empty partition.
    pub fn new(id: PartitionId, seed: u64) -> Self {
        Partition {
            id,
            seed,
            clock: HybridClock::default(),
            time: Time::ZERO,
            databases: SmallVec::new(),
            swaps: 0,
            due_at: u64::MAX,
            observers: Observers::default(),
            allocated_bytes: 0,
            replaced_bytes: 0,
            working_memory: MemoryPool::unlimited(),
            garbage: Vec::new(),
            merge_state: None,
            cold: Cold::default(),
            linearizable: None,
            large_replies: Arc::default(),
            region: RegionTable::default(),
            follows: false,
            used: UsedKeys::default(),
            joined: Epoch::default(),
            creations: Creations::new(),
        }
    }

    /// Seed of the hashes.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Removes all data and uses another seed from now on.
    pub fn reseed(&mut self, seed: u64) {
        let clock = std::mem::take(&mut self.clock);
        *self = Partition {
            clock,
            time: self.time,
            joined: self.joined,
            working_memory: self.working_memory.clone(),
            cold: std::mem::take(&mut self.cold),
            observers: self.observers.split_off(&[]),
            large_replies: self.large_replies.clone(),
            ..Partition::new(self.id, seed)
        };
    }

    /// Number of the partition.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// Epoch in which the partition moved to this node, where it started empty; 0 if it did not move.
    pub fn joined(&self) -> Epoch {
        self.joined
    }

    /// Sets the epoch that [`Partition::joined`] returns.
    pub fn set_joined(&mut self, since: Epoch) {
        self.joined = since;
    }

    /// Clock that issues the versions of the partition's changes.
    pub fn clock(&mut self) -> &mut HybridClock {
        &mut self.clock
    }

    /// Whether only another region's changes may remove keys, even expired ones.
    #[inline]
    pub fn is_sealed(&self) -> bool {
        self.region.access() != Access::Open
    }

    /// Version of the partition's last change.
    pub fn version(&self) -> Version {
        self.clock.last()
    }

    /// Number of swaps of databases so far.
    pub fn swaps(&self) -> u64 {
        self.swaps
    }

    /// Number of expired keys that were removed since the start.
    pub fn expired(&self) -> u64 {
        self.observers.counts.0
    }

    /// Memory of all databases, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        debug_assert_eq!(
            self.allocated_bytes,
            self.databases
                .iter()
                .flatten()
                .map(|keyspace| keyspace.allocated_bytes())
                .sum::<usize>()
                + self.merge_state.as_ref().map_or(0, |r| r.allocated_bytes())
        );
        self.allocated_bytes
    }

    /// Numbers of all databases that may have keys.
    pub fn databases(&self) -> impl Iterator<Item = DatabaseId> + use<> {
        (0..self.databases.len() as u32).map(|number| DatabaseId(number as u16))
    }

    /// Whether there is any key.
    pub fn has_keys(&self) -> bool {
        let mut keyspaces = self.databases.iter().flatten();
        keyspaces.any(|keyspace| !keyspace.is_empty())
    }

    /// The keys of a database; `None` if it has never had any.
    pub fn keyspace(&self, database: DatabaseId) -> Option<&Keyspace> {
        self.databases.get(database.index())?.as_deref()
    }

    /// Changes the keys of a database, if it has any, and updates the memory account.
    pub(crate) fn change<R>(
        &mut self,
        database: DatabaseId,
        change: impl FnOnce(&mut Keyspace, &mut Vec<Garbage>) -> R,
    ) -> Option<R> {
        let keyspace = self.databases.get_mut(database.index())?.as_deref_mut()?;
        let before = keyspace.allocated_bytes();
        let result = change(keyspace, &mut self.garbage);
        self.allocated_bytes = self.allocated_bytes + keyspace.allocated_bytes() - before;
        self.due_at = self.due_at.min(keyspace.due_at());
        Some(result)
    }

    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.seed)
    }

    /// State that affects how keys of a database merge.
    pub(crate) fn context(&self, database: DatabaseId) -> Context {
        match &self.merge_state {
            Some(merge_state) => merge_state.context(database),
            None => Context {
                floor: Stamp::ZERO,
                watermark: Version::ZERO,
                seed: self.seed,
            },
        }
    }

    /// Removes and returns all keys of a database, and subtracts them from the memory account.
    pub fn take_keyspace(&mut self, database: DatabaseId) -> Option<Box<Keyspace>> {
        let mut keyspace = self.databases.get_mut(database.index())?.take()?;
        keyspace.subscribers.clear();
        self.allocated_bytes -= keyspace.allocated_bytes();
        Some(keyspace)
    }

    /// Restores what [`Partition::take_keyspace`] has removed, and discards the present keys.
    pub fn put_keyspace(&mut self, database: DatabaseId, keyspace: Box<Keyspace>) {
        let now = self.take_keyspace(database);
        self.garbage.extend(now.map(Garbage::Keyspace));
        self.allocated_bytes += keyspace.allocated_bytes();
        self.due_at = self.due_at.min(keyspace.due_at());
        self.make_database(database);
        self.databases[database.index()] = Some(keyspace);
    }

    /// Adds keys that are not there.
    pub(crate) fn put_entries(&mut self, database: DatabaseId, entries: Vec<Entry>) {
        self.make_keyspace(database);
        for entry in entries {
            let hash = self.hash(entry.key());
            self.change(database, |keyspace, _| keyspace.insert(hash, entry));
        }
    }

    /// Prepares a database for keys that are `coming` now, of about `announced` in the end. Its table grows in a few large
    /// steps, but never by more than keys have arrived for: the announcement may be wrong.
    pub fn expect_keys(&mut self, database: DatabaseId, coming: usize, announced: usize) {
        const STEP: usize = 8;
        self.make_keyspace(database);
        self.change(database, |keyspace, _| {
            let mut keys = announced;
            while keys > STEP * (keyspace.len() + coming) {
                keys /= STEP;
            }
            keyspace.reserve(keys);
        });
    }

    /// Discards what [`Partition::take_keyspace`] has removed.
    pub fn discard_keyspace(&mut self, mut keyspace: Box<Keyspace>) {
        // An RDB snapshot outlives a flush that was told key by key.
        if self
            .observers
            .tap
            .as_ref()
            .is_some_and(|it| !it.commands.is_flushed)
        {
            let read = keyspace.iter().filter(|it| it.is_being_read());
            for key in Vec::from_iter(read.map(|it| it.key().to_vec())) {
                if let Some(entry) = keyspace.remove(&key, self.hash(&key)) {
                    discard(&mut self.garbage, entry);
                }
            }
        }
        self.garbage.push(Garbage::Keyspace(keyspace));
    }

    /// Prefetches the memory that a command on this key will read.
    #[inline]
    pub fn prefetch(&self, database: DatabaseId, key: &[u8]) {
        if let Some(keyspace) = self.keyspace(database) {
            keyspace.prefetch(self.hash(key));
        }
    }

    /// Version of a key's entry, even if it has expired; `None` if there is no entry.
    pub fn version_of(&self, database: DatabaseId, key: &[u8]) -> Option<Version> {
        self.entry(database, key).map(Entry::version)
    }

    /// Version of a key's entry for `WATCH`; `None` if it has expired. Does not remove an expired entry.
    pub fn live_version(&self, database: DatabaseId, key: &[u8], now_ms: u64) -> Option<Version> {
        let entry = self.keyspace(database)?.find(key, self.hash(key))?;
        (!entry.is_expired(now_ms)).then(|| entry.watched_version())
    }

    /// The entry of a key unless it has expired, without side effects.
    pub fn find(&self, database: DatabaseId, key: &[u8], now_ms: u64) -> Option<&Entry> {
        let found = self.keyspace(database)?.find(key, self.hash(key));
        found.filter(|entry| !entry.is_expired(now_ms) && !entry.is_lapsed(now_ms))
    }

    /// The entry of a key; an expired one is removed. If there is a clock, the entry's access bits are updated.
    #[inline]
    pub fn get(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        now_ms: u64,
        touch: Option<&AccessClock>,
    ) -> Option<&Entry> {
        if self.follows || self.is_sealed() {
            return match touch.filter(|_| self.follows) {
                Some(clock) => self.get_followed(database, key, now_ms, clock),
                None => self.find(database, key, now_ms),
            };
        }
        let hash = self.hash(key);
        self.lapse_fields(database, key, hash, now_ms);
        let keyspace = self.databases.get_mut(database.index())?.as_deref_mut()?;
        let entry = match keyspace.find_live(key, hash, now_ms)? {
            Lookup::Live(entry) => entry,
            Lookup::Expired { entry, freed_bytes } => {
                // No method can be called here, since the returned entry borrows `databases`.
                let removal = Removal::of(database, &entry, Cause::Lookup);
                self.observers.note(removal, true);
                let mut grown = -freed_bytes;
                match &mut self.merge_state {
                    Some(merge_state) => grown += merge_state.remember(database, hash, entry),
                    None => {
                        self.time.is_untold = true;
                        note_removal((&mut self.clock, &mut self.time), now_ms);
                        discard(&mut self.garbage, entry);
                    }
                }
                self.allocated_bytes = self.allocated_bytes.wrapping_add_signed(grown);
                return None;
            }
        };
        if let Some(clock) = touch {
            Keyspace::touch(entry, clock);
        }
        Some(entry)
    }

    /// Completes a `Put` that was applied without its value.
    pub fn adopt_value(&mut self, database: DatabaseId, key: &[u8], value: bytes::Bytes) {
        self.propagate_key(database, key);
        let hash = self.hash(key);
        self.change(database, |keyspace, _| {
            keyspace.update(key, hash, |entry| entry.adopt(value))
        });
    }

    /// Builds the order index of a hash.
    pub fn index_order(&mut self, database: DatabaseId, key: &[u8]) {
        if self.promote(database, key, Wait::No).is_err() {
            return;
        }
        let hash = self.hash(key);
        self.change(database, |keyspace, _| {
            keyspace.convert(key, hash, |it| {
                it.collection_mut().map(Collection::index_order)
            })
        });
    }

    /// Swaps two databases.
    pub fn swap(&mut self, one: DatabaseId, other: DatabaseId) {
        self.make_database(one.max(other));
        self.databases.swap(one.index(), other.index());
        for database in [one, other].into_iter().filter(|_| one != other) {
            self.change(database, |keyspace, _| keyspace.subscribers.clear());
        }
        (self.observers.pending()).for_each(|it| unlogged::follow_swap(it.0, one, other));
        self.swaps += 1;
    }

    fn make_database(&mut self, database: DatabaseId) {
        if self.databases.len() <= database.index() {
            self.databases.resize_with(database.index() + 1, || None);
        }
    }

    pub(crate) fn make_keyspace(&mut self, database: DatabaseId) {
        self.make_database(database);
        let slot = &mut self.databases[database.index()];
        if slot.is_none() {
            let keyspace = slot.insert(Box::new(Keyspace::new(self.seed)));
            self.allocated_bytes += keyspace.allocated_bytes();
        }
    }

    /// Returns the keys that expired since the partition was locked, with their deadlines, if they are recorded.
    pub fn take_expiries(&mut self) -> Vec<Expiry> {
        std::mem::take(&mut self.observers.departed)
    }

    /// Whether any key expired since the partition was locked, if that is recorded.
    #[inline]
    pub fn has_departed(&self) -> bool {
        !self.observers.departed.is_empty()
    }

    /// Returns the data to be freed after the partition was unlocked.
    pub fn take_garbage(&mut self) -> Vec<Garbage> {
        std::mem::take(&mut self.garbage)
    }

    /// Whether there is data to be freed after the partition was unlocked.
    pub fn has_garbage(&self) -> bool {
        !self.garbage.is_empty()
    }
}

/// Frees an entry, or leaves that to the reclaimer if it takes long.
pub(crate) fn discard(garbage: &mut Vec<Garbage>, mut entry: Entry) {
    // A reader would not find it while it waits for the reclaimer.
    entry.leave_to_readers();
    if entry.is_costly_to_free() {
        garbage.push(Garbage::Entry(entry));
    }
}
