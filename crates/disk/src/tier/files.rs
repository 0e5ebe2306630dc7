//! The value files of a node, from their creation to their removal.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};

use coterie_base::lock::RwLock;

use super::address::{FILE_BYTES_MAX, FileId};
use super::cache::Cache;
use super::dictionary::{COPIES, Dictionaries, SLOT_BYTES};
use super::owner::OWNER_FILE;
use super::pool::Pools;
use super::statistics::Counters;
use super::value_store::ValueStore;

/// Records of keys and values in a [`ValueStore`]. Its locks are leaves, and none is held during I/O.
pub struct Tier {
    pub(super) store: Arc<dyn ValueStore>,
    table: RwLock<Table>,
    pub(super) cache: Cache,
    pub(super) dictionaries: Dictionaries,
    pub(super) pools: Pools,
    pub(super) counters: Counters,
}

struct Table {
    files: BTreeMap<FileId, FilePin>,
    next: FileId,
}

/// Keeps a file from being removed.
#[derive(Clone, Debug)]
pub struct FilePin(pub(super) Arc<File>);

#[derive(Default, Debug)]
pub(super) struct File {
    pub id: FileId,
    /// The end of the last successful append.
    pub bytes: AtomicU32,
    synced_bytes: AtomicU32,
    pub is_open: AtomicBool,
    sync_has_failed: AtomicBool,
    pub dictionary_is_damaged: AtomicBool,
    /// The hash of its dictionary, once that is known.
    pub dictionary: OnceLock<u128>,
}

impl FilePin {
    fn new(id: FileId, bytes: u32) -> FilePin {
        FilePin(Arc::new(File {
            id,
            bytes: bytes.into(),
            synced_bytes: bytes.into(),
            ..File::default()
        }))
    }

    pub(super) fn info(&self) -> FileInfo {
        FileInfo {
            id: self.0.id,
            is_open: self.0.is_open.load(SeqCst),
            bytes: self.0.bytes.load(SeqCst),
            dictionary_bytes: self.0.dictionary.get().map_or(0, |_| COPIES * SLOT_BYTES) as u32,
            has_failed: self.0.sync_has_failed.load(SeqCst)
                || self.0.dictionary_is_damaged.load(SeqCst),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileInfo {
    pub id: FileId,
    pub bytes: u32,
    /// The part of `bytes` that its dictionary takes. After a restart, it is 0 until that has been read.
    pub dictionary_bytes: u32,
    /// A writer may still append to it.
    pub is_open: bool,
    /// Its records must be relocated, because a sync has failed or a copy of its dictionary is damaged.
    pub has_failed: bool,
}

impl Tier {
    /// Lists the files, and neither reads nor changes them.
    pub fn open(store: Arc<dyn ValueStore>) -> io::Result<Arc<Tier>> {
        let mut table = Table {
            files: BTreeMap::new(),
            next: 1,
        };
        for (id, bytes) in store.list()?.into_iter().filter(|it| it.0 != OWNER_FILE) {
            let bytes = bytes.min(FILE_BYTES_MAX.into()) as u32;
            table.files.insert(id, FilePin::new(id, bytes));
            table.next = table.next.max(id.saturating_add(1));
        }
        Ok(Arc::new(Tier {
            store,
            table: RwLock::new(table),
            cache: Cache::default(),
            dictionaries: Dictionaries::default(),
            pools: Pools::new()?,
            counters: Counters::default(),
        }))
    }

    /// Goes back to the files and lengths that a checkpoint lists. To be called before any append.
    pub fn recover(&self, listed: &[(FileId, u32)], next_file: FileId) -> io::Result<()> {
        let mut unlisted = self.table.read().files.clone();
        let mut files = BTreeMap::new();
        for &(id, bytes) in listed {
            if unlisted.remove(&id).is_none() {
                let message = format!("value file {id} of the disk tier is missing");
                return Err(io::Error::new(io::ErrorKind::NotFound, message));
            }
            files.insert(id, FilePin::new(id, bytes.min(FILE_BYTES_MAX)));
        }
        unlisted.keys().try_for_each(|&id| self.store.remove(id))?;
        let next = next_file.max(self.next_file());
        *self.table.write() = Table { files, next };
        Ok(())
    }

    pub fn next_file(&self) -> FileId {
        self.table.read().next
    }

    /// Registers a new file, which the store gets with its first append.
    pub(super) fn create(&self) -> io::Result<FilePin> {
        let mut table = self.table.write();
        let id = table.next;
        table.next = id
            .checked_add(1)
            .ok_or_else(|| io::Error::other("the numbers of value files are used up"))?;
        let file = FilePin::new(id, 0);
        file.0.is_open.store(true, SeqCst);
        table.files.insert(id, file.clone());
        Ok(file)
    }

    /// Gives new files no more of a dictionary that has expired.
    pub(super) fn expire_dictionary(&self) {
        let Some(current) = self.dictionaries.current.lock().clone() else {
            return;
        };
        let table = self.table.read();
        let has_it = |file: &FilePin| file.0.dictionary.get() == Some(&current.hash);
        let (files, is_in_use) = (table.files.len(), table.files.values().rev().any(has_it));
        drop(table);
        if current.has_expired(files, is_in_use) {
            (self.dictionaries.current.lock()).take_if(|it| it.hash == current.hash);
        }
    }

    pub fn pin(&self, file: FileId) -> Option<FilePin> {
        self.table.read().files.get(&file).cloned()
    }

    pub(crate) fn pin_all(&self) -> Vec<FilePin> {
        self.table.read().files.values().cloned().collect()
    }

    /// Returns the files in ascending order.
    pub fn files(&self) -> Vec<FileInfo> {
        self.table
            .read()
            .files
            .values()
            .map(FilePin::info)
            .collect()
    }

    /// Makes all earlier appends durable, and returns each file with its durable length.
    ///
    /// A file whose sync has once failed keeps its earlier length, so callers must check their addresses against the result.
    pub fn sync(&self) -> io::Result<Vec<(FileId, u32)>> {
        let mut durable = Vec::new();
        for FilePin(file) in self.pin_all() {
            // A second sync could succeed although the system has dropped the data.
            let bytes = match file.sync_has_failed.load(SeqCst) {
                true => file.synced_bytes.load(SeqCst),
                false => file.bytes.load(SeqCst),
            };
            if bytes > file.synced_bytes.load(SeqCst) {
                let synced = self.store.sync(file.id);
                synced.inspect_err(|_| file.sync_has_failed.store(true, SeqCst))?;
                file.synced_bytes.fetch_max(bytes, SeqCst);
            }
            if bytes > 0 {
                durable.push((file.id, bytes));
            }
        }
        Ok(durable)
    }

    /// Removes a file unless it is pinned, as it is by reads, scans and its writer. Returns whether it is gone.
    pub fn remove(&self, id: FileId) -> io::Result<bool> {
        let mut table = self.table.write();
        if table
            .files
            .get(&id)
            .is_some_and(|file| Arc::strong_count(&file.0) > 1)
        {
            return Ok(false);
        }
        let file = table.files.remove(&id);
        drop(table);
        if let Some(file) = file
            && let Err(error) = self.store.remove(id)
        {
            self.table.write().files.insert(id, file);
            return Err(error);
        }
        Ok(true)
    }

    pub fn free_bytes(&self) -> Option<u64> {
        self.store.free_bytes()
    }
}
