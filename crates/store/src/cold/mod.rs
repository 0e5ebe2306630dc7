//! Cold values: those on disk or compressed, whose entries are stubs.
//!
//! A read *loads* a stub, which keeps its address, so that the value can be dropped again without a write. A change of the
//! value *promotes* it to an ordinary entry. Bytes on disk come from a [`ColdSource`], since the store does no I/O.

mod checkpoint;
mod chunks;
mod loading;
mod pinned;
mod replicas;
mod shelves;
mod spilling;
mod stub;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod usage;
mod value;

use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use coterie_protocol::DatabaseId;
use smallvec::SmallVec;

pub(crate) use self::chunks::read_chunks;
pub use self::pinned::{Pinned, PinnedQueue, UnreadableKey};
pub use self::replicas::encode_damaged;
pub(crate) use self::shelves::damaged;
pub use self::spilling::ValueCopy;
pub(crate) use self::stub::{Stub, Summary};
pub use self::usage::ColdTotals;
pub(crate) use self::usage::Usage;
pub(crate) use self::value::Value;
use coterie_disk::tier::{Address, FileId, FilePin, Loaded};

use crate::blocks::ShelfSource;
use crate::{Partition, Store};

/// How long a reader may wait for a value on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// Not at all: the value must have been preloaded.
    No,
    /// For one read, which may fail.
    Block,
    /// An effect has to be applied. Any error leaves the key damaged, so the source must not report a transient one.
    Required,
}

/// The reason why a cold value can't be had.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ColdError {
    #[error("the value at {0} is not loaded")]
    NotLoaded(Address),
    #[error("the value on disk is damaged")]
    Damaged,
    #[error("the value on disk can't be read: {0}")]
    Unavailable(String),
}

/// Reads values on disk. It is called under the locks of partitions.
pub trait ColdSource: Send + Sync {
    /// Returns the bytes of the [`ValueCopy`] that was written at an address.
    fn read(&self, address: Address, key: &[u8], wait: Wait) -> Result<Bytes, ColdError>;

    /// Keeps a file from being deleted, if the source deletes any.
    fn pin(&self, _file: FileId) -> Option<FilePin> {
        None
    }

    /// Reads values concurrently, so that [`ColdSource::read`] finds them until the result is dropped. Blocks.
    fn preload(&self, _addresses: &[Address]) -> Vec<Loaded> {
        Vec::new()
    }
}

/// State that all partitions of a store share.
#[derive(Default)]
pub(crate) struct Shared {
    source: OnceLock<Arc<dyn ColdSource>>,
    shelves: OnceLock<Arc<ShelfSource>>,
    may_have_stubs: AtomicBool,
    /// Bytes that further expanded copies of compressed values may take.
    room_for_copies: AtomicIsize,
    pub modules: crate::module::Notes,
}

impl Shared {
    /// Takes room for an expanded copy, if there is enough.
    fn reserve_copy(&self, bytes: usize) -> bool {
        let (room, bytes) = (&self.room_for_copies, bytes as isize);
        room.load(Ordering::Relaxed) >= bytes && room.fetch_sub(bytes, Ordering::Relaxed) >= bytes
    }
}

/// A partition's state besides the stubs themselves.
#[derive(Default)]
pub(crate) struct Cold {
    pub shared: Arc<Shared>,
    /// Keys to unload when the partition is unlocked. One that `SWAPDB` has moved stays loaded, like a hot one.
    pub loaded: Vec<(DatabaseId, SmallVec<u8, 32>)>,
    hits: u64,
    misses: u64,
}

impl Cold {
    /// Returns the state for a part of the partition, which the holder of the lock keeps.
    pub fn split_off(&mut self) -> Cold {
        Cold {
            shared: self.shared.clone(),
            loaded: std::mem::take(&mut self.loaded),
            hits: 0,
            misses: 0,
        }
    }

    pub fn join(&mut self, part: &Cold) {
        debug_assert!(part.loaded.is_empty());
        self.hits += part.hits;
        self.misses += part.misses;
    }
}

impl Store {
    /// Sets the source of values on disk, unless there is one.
    pub fn set_cold_source(&self, source: Arc<dyn ColdSource>) {
        let source = self.cold.source.get_or_init(|| source);
        self.cold
            .shelves
            .get_or_init(|| ShelfSource::new(source.clone()));
        self.cold.may_have_stubs.store(true, Ordering::Relaxed);
    }

    /// Lets reads leave expanded copies of this many more bytes beside compressed values.
    pub fn allow_copies(&self, bytes: u64) {
        let bytes = bytes.try_into().unwrap_or(isize::MAX);
        self.cold.room_for_copies.store(bytes, Ordering::Relaxed);
    }

    /// Whether there is a source, or has ever been a stub.
    #[inline]
    pub fn may_have_stubs(&self) -> bool {
        self.cold.may_have_stubs.load(Ordering::Relaxed)
    }
}

impl Partition {
    /// Like [`Store::may_have_stubs`]. If not, the partition has none while it is locked.
    #[inline]
    pub fn may_have_stubs(&self) -> bool {
        self.cold.shared.may_have_stubs.load(Ordering::Relaxed)
    }

    pub(crate) fn expect_stubs(&self) {
        // All cores read this cache line.
        if !self.may_have_stubs() {
            self.cold
                .shared
                .may_have_stubs
                .store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn cold_source(&self) -> Option<&Arc<dyn ColdSource>> {
        self.cold.shared.source.get()
    }
}
