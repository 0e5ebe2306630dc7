//! The state that all cold pages of a store share: where they are read from, and their accounts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::{Mutex, place};
use coterie_disk::tier::{Address, FileId};
use smallvec::SmallVec;

use super::cold::{ColdPage, PageStub};
use crate::Kind;
use crate::value::cold::ColdSource;

/// The records that pages address.
#[derive(Default)]
struct Records {
    /// The key of each such page. After `RENAME` or `COPY`, it is not the one in the record.
    holders: BTreeMap<Address, SmallVec<Arc<[u8]>, 1>>,
    /// The first number of each chunk among them. A value can have too many chunks to search for an address.
    chunks: BTreeMap<Address, u64>,
    /// A shared record counts once, but each lost page counts.
    live_bytes: BTreeMap<FileId, u64>,
}

/// Counts every cold page that exists, also in snapshots and in state that is saved for a rollback.
pub struct PageSource {
    pub(super) values: Arc<dyn ColdSource>,
    /// Of the last rank, since a snapshot may be dropped under any lock.
    records: Mutex<Records, { place::LOG_FILE }>,
    value_bytes: AtomicUsize,
    loaded_bytes: AtomicUsize,
    /// A sweep over millions of keys would come to these too rarely.
    keys: Mutex<BTreeSet<Arc<[u8]>>>,
}

impl PageSource {
    pub fn new(values: Arc<dyn ColdSource>) -> Arc<Self> {
        Arc::new(PageSource {
            values,
            records: Mutex::new(Records::default()),
            value_bytes: AtomicUsize::new(0),
            loaded_bytes: AtomicUsize::new(0),
            keys: Mutex::new(BTreeSet::new()),
        })
    }

    /// Adds a key to [`PageSource::keys`], and returns the copy that its pages share.
    pub(super) fn list(&self, key: &[u8]) -> Arc<[u8]> {
        let mut keys = self.keys.lock();
        let shared = keys.get(key).cloned().unwrap_or_else(|| key.into());
        keys.insert(shared.clone());
        shared
    }

    /// The keys that have cold pages, in any database or snapshot.
    pub fn keys(&self) -> Vec<Vec<u8>> {
        let mut keys = self.keys.lock();
        keys.retain(|key| Arc::strong_count(key) > 1);
        keys.iter().map(|key| key.to_vec()).collect()
    }

    /// Stored bytes that pages address, by file.
    pub fn live_bytes(&self) -> BTreeMap<FileId, u64> {
        self.records.lock().live_bytes.clone()
    }

    /// The keys that have a page at an address, in any database or snapshot.
    pub fn holders(&self, address: Address) -> BTreeSet<Arc<[u8]>> {
        let records = self.records.lock();
        records
            .holders
            .get(&address)
            .into_iter()
            .flatten()
            .cloned()
            .collect()
    }

    /// The first number of the chunk at an address.
    pub(crate) fn chunk_at(&self, address: Address) -> Option<u64> {
        self.records.lock().chunks.get(&address).copied()
    }

    /// Memory that all cold pages would take, in bytes.
    pub fn value_bytes(&self) -> usize {
        self.value_bytes.load(Relaxed)
    }

    /// Memory of those that are loaded, in bytes.
    pub fn loaded_bytes(&self) -> usize {
        self.loaded_bytes.load(Relaxed)
    }

    pub(super) fn add(&self, stub: &PageStub, key: &Arc<[u8]>) {
        self.value_bytes.fetch_add(stub.bytes as usize, Relaxed);
        let records = &mut *self.records.lock();
        let holders = records.holders.entry(stub.address).or_default();
        if holders.is_empty() || stub.address == ColdPage::LOST {
            *records.live_bytes.entry(stub.address.file).or_default() +=
                u64::from(stub.address.size);
        }
        holders.push(key.clone());
        if stub.kind == Kind::String {
            records.chunks.insert(stub.address, stub.first as u64);
        }
    }

    pub(super) fn add_loaded(&self, bytes: usize) {
        self.loaded_bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn remove(&self, stub: &PageStub, key: &Arc<[u8]>, is_loaded: bool) {
        self.value_bytes.fetch_sub(stub.bytes as usize, Relaxed);
        if is_loaded {
            self.loaded_bytes.fetch_sub(stub.bytes as usize, Relaxed);
        }
        let records = &mut *self.records.lock();
        let holders = records.holders.entry(stub.address).or_default();
        if let Some(index) = holders.iter().position(|it| it == key) {
            holders.swap_remove(index);
        }
        if holders.is_empty() {
            records.holders.remove(&stub.address);
            records.chunks.remove(&stub.address);
        } else if stub.address != ColdPage::LOST {
            return;
        }
        let files = &mut records.live_bytes;
        let live = files.entry(stub.address.file).or_default();
        *live -= u64::from(stub.address.size);
        if *live == 0 {
            files.remove(&stub.address.file);
        }
    }
}
