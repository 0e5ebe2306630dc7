//! The disk tier's work for replication: hot keys, repairs, and databases that become eventually consistent.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::databases::Databases;
use coterie_disk::tier::{Address, Loaded};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::value::module::MERGED_BYTES_MAX;
use coterie_store::{ColdPage, ConsistencyMode, Entry, Kind, PageCopy, Partition};

use super::Tiering;
use super::sweep::{Lock, Sweep};
use crate::Engine;
use crate::tiering::preloading::Window;

/// A sample ends after this many entries, or with this many bytes of keys or of values.
const VISITED_MAX: usize = 64 * 1024;
const KEY_BYTES_MAX: usize = 256 << 10;
const VALUE_BYTES_MAX: usize = 16 << 20;

/// Finds recently used values in the partitions that this node leads. Each sample continues where the last one ended.
#[derive(Default)]
pub struct HotKeys(Sweep);

impl HotKeys {
    pub const KEYS_MAX: usize = 8192;

    /// Blocks.
    pub fn next_sample(&mut self, engine: &Engine, now_ms: u64) -> Vec<(DatabaseId, Vec<u8>)> {
        let (store, clock) = (&engine.store, engine.access_at(now_ms));
        let lock: Lock<'_, '_> = &|id| store.voted_term(id).1.then(|| store.lock_briefly(id))?;
        let (mut found, mut visited, mut key_bytes, mut value_bytes) = (Vec::new(), 0, 0, 0);
        while visited < VISITED_MAX
            && found.len() < Self::KEYS_MAX / 2
            && key_bytes < KEY_BYTES_MAX
            && value_bytes < VALUE_BYTES_MAX
        {
            let has_more = self.0.next((store, lock), &mut found, |entry| {
                visited += 1;
                let bytes = entry
                    .spillable_bytes()
                    .filter(|it| super::spill::WORTHWHILE.contains(it))?;
                let fits = key_bytes + entry.key().len() <= 2 * KEY_BYTES_MAX;
                (fits && clock.is_recent(entry.access())).then(|| {
                    key_bytes += entry.key().len();
                    value_bytes += bytes;
                })
            });
            if !has_more {
                self.0 = Sweep::default();
                break;
            }
        }
        Vec::from_iter(
            found
                .into_iter()
                .map(|(it, ())| (it.database, it.key.into_vec())),
        )
    }
}

impl Tiering {
    /// Wakes the task that waits in [`Tiering::damage_found`].
    pub(crate) fn ask_for_repair(&self) {
        self.source.damage_found.notify_one();
    }

    /// Asks for a checkpoint that begins after now, since a repair is not logged.
    pub fn ask_for_checkpoint(&self) {
        self.has_unsaved_repairs.store(true, Relaxed);
        self.checkpoint_wanted.notify_one();
    }
}

/// The parts of collections that are not in memory.
#[derive(Default)]
pub struct ColdCollections {
    addresses: Vec<Address>,
    /// The key of each address.
    keys: Vec<Vec<u8>>,
    /// Their size in memory.
    pub bytes: u64,
    pub is_damaged: bool,
}

impl Engine {
    /// Keeps the values of keys in memory as if clients had read them, until writers need the memory. Blocks.
    pub fn warm(&self, keys: &[(DatabaseId, &[u8])], now_ms: u64) {
        if !self.tiering.is_on() || self.tiering.spills_always() {
            return;
        }
        let (clock, mut window) = (self.access_at(now_ms), Window::default());
        for (index, &(database, key)) in keys.iter().enumerate() {
            if self.tiering.must_wait() || self.tiering.pressure.is_stuck() {
                return;
            }
            if window.advance() {
                let next = self.next_window(keys[index..].iter(), |missing, it| {
                    self.find_missing_key(missing, it.0, it.1)
                });
                window.load_blocking(self, next);
            }
            if let Some(mut guard) = self.store.lock_briefly(self.store.partition_of(key)) {
                guard.show(guard.mode_of(database));
                guard.warm(database, key, &clock);
            }
        }
    }

    /// Counts reads at other replicas as uses of these keys. Blocks only with the disk tier.
    pub fn note_uses(&self, keys: &[(DatabaseId, &[u8])], now_ms: u64) {
        if self.tiering.is_on() && !self.tiering.spills_always() && !self.tiering.must_wait() {
            return self.warm(keys, now_ms);
        }
        let (store, clock) = (&self.store, self.access_at(now_ms));
        let partition = |(_, key): &(DatabaseId, &[u8])| store.partition_of(key);
        for keys in keys.chunk_by(|one, next| partition(one) == partition(next)) {
            for keys in keys.chunks(coterie_store::PREFETCH_KEYS) {
                let Some(mut guard) = store.lock_briefly(partition(&keys[0])) else {
                    break;
                };
                keys.iter().for_each(|it| guard.prefetch(it.0, it.1));
                for &(database, key) in keys {
                    guard.get(database, key, 0, Some(&clock));
                }
            }
        }
    }

    /// Spills the inner pages of a long list or stream that is being built outside the store. Blocks.
    pub(crate) fn spill_scratch(
        &self,
        scratch: &mut Partition,
        database: DatabaseId,
        key: &[u8],
    ) -> io::Result<()> {
        let (tiering, entry) = (&self.tiering, scratch.find(database, key, 0));
        let Some(entry) = entry.filter(|it| tiering.is_on() && it.goes_by_page()) else {
            return Ok(());
        };
        let copies = Vec::from_iter(entry.page_copies(usize::MAX));
        if self.room_for_values() <= 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut spiller = tiering.lock_spiller();
        if tiering.is_closed() {
            return Err(io::ErrorKind::Interrupted.into());
        }
        tiering.source.attach(&self.store);
        // Each write is padded, so small pages go together.
        for batch in copies.chunks(ColdPage::BATCH) {
            let values = Vec::from_iter(batch.iter().map(PageCopy::encode));
            let records = Vec::from_iter(values.iter().map(|it| (key, &it[..])));
            let addresses = spiller.output.writer(tiering).append(&records)?;
            for (copy, address) in batch.iter().zip(addresses) {
                scratch.install_page(database, key, copy, address);
            }
        }
        Ok(())
    }

    /// Returns a key that keeps some databases from becoming eventually consistent, since its value could not travel in one
    /// piece. Blocks.
    pub fn unmergeable_key(&self, databases: &Databases) -> Option<Vec<u8>> {
        let lock: Lock<'_, '_> = &|id| Some(self.store.lock(id));
        let select = |entry: &Entry, mode| {
            let value = (mode == ConsistencyMode::Linearizable && entry.is_large_module())
                .then(|| entry.module())??;
            (value.encoded_bytes_max() > MERGED_BYTES_MAX).then_some(())
        };
        let (mut sweep, mut found) = (Sweep::default(), Vec::new());
        while sweep.next_with_mode((&self.store, lock), &mut found, select) {}
        let (first, ()) = found
            .into_iter()
            .find(|it| databases.contains(it.0.database))?;
        Some(first.key.into_vec())
    }

    /// Finds what has to be read before some databases of a partition can merge, where only strings are on disk. Blocks.
    pub fn cold_collections(&self, id: PartitionId, databases: &Databases) -> ColdCollections {
        let (store, mut all) = (&self.store, ColdCollections::default());
        if !store.may_have_stubs() || databases.without(&self.modes_in(id).0).is_empty() {
            return all;
        }
        let describe = |entry: &Entry| {
            let is_cold = entry.kind() != Kind::String && entry.is_cold();
            (is_cold || entry.has_cold_pages()).then(|| ColdCollections {
                addresses: entry
                    .cold_pages()
                    .map(|it| it.address())
                    .chain(entry.missing())
                    .collect(),
                bytes: if is_cold {
                    entry.value_bytes()
                } else {
                    entry.cold_page_bytes()
                } as u64,
                keys: Vec::new(),
                is_damaged: entry.is_damaged(),
            })
        };
        let lock: Lock<'_, '_> = &|id| Some(store.lock(id));
        let (mut sweep, mut found) = (Sweep::from_partition(id), Vec::new());
        while sweep.partition(store) == Some(id) {
            sweep.next((store, lock), &mut found, describe);
            for (found, one) in found
                .drain(..)
                .filter(|it| databases.contains(it.0.database))
            {
                all.addresses.extend(one.addresses);
                all.keys.resize(all.addresses.len(), found.key.into_vec());
                all.bytes += one.bytes;
                all.is_damaged |= one.is_damaged;
            }
        }
        all
    }

    /// Reads that concurrently; `None` if any of it is damaged or unreadable. Blocks.
    pub(crate) fn load_collections(
        &self,
        id: PartitionId,
        databases: &Databases,
    ) -> Option<Vec<Loaded>> {
        let cold = self.cold_collections(id, databases);
        let mut loaded = Vec::new();
        for addresses in cold.addresses.chunks(256) {
            self.block_for_memory();
            loaded.extend(self.tiering.preload_blocking(addresses));
        }
        for (key, &address) in cold.keys.iter().zip(&cold.addresses) {
            if self.tiering.tier.loaded(address).is_none() {
                self.tiering.report_damage(key, address);
            }
        }
        (!cold.is_damaged && loaded.len() == cold.addresses.len()).then_some(loaded)
    }
}
