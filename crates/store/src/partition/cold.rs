//! What partitions know of the disk tier: its source of values, their counters, and the values that they have loaded.

use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering};
use std::sync::{Arc, OnceLock};

use coterie_protocol::DatabaseId;
use smallvec::SmallVec;

use crate::keyspace::cold_usage::{ColdTotals, Counters};
use crate::value::blocks::PageSource;
use crate::value::cold::ColdSource;
use crate::{Partition, Store};

/// State that all partitions of a store share.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) source: OnceLock<Arc<dyn ColdSource>>,
    pub(crate) pages: OnceLock<Arc<PageSource>>,
    may_have_stubs: AtomicBool,
    /// Bytes that further expanded copies of compressed values may take.
    room_for_copies: AtomicIsize,
    pub modules: crate::partition::maintenance::Notes,
}

impl Shared {
    /// Takes room for an expanded copy, if there is enough.
    pub(crate) fn reserve_copy(&self, bytes: usize) -> bool {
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
    pub(crate) hits: u64,
    pub(crate) misses: u64,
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
            .pages
            .get_or_init(|| PageSource::new(source.clone()));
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

    fn counters(&self) -> impl Iterator<Item = &Counters> {
        self.databases
            .iter()
            .flatten()
            .filter_map(|it| it.usage().counters())
    }

    pub fn cold_totals(&self) -> ColdTotals {
        let mut all = ColdTotals {
            hits: self.cold.hits,
            misses: self.cold.misses,
            ..ColdTotals::default()
        };
        self.counters().for_each(|it| all.add(it.totals));
        all
    }

    /// Visits the files that the stubs of each database address, with the size of those records.
    pub fn live_bytes(&self, mut visit: impl FnMut(u32, u64)) {
        for (&file, &bytes) in self.counters().flat_map(|it| &it.files) {
            visit(file, bytes);
        }
    }
}
