//! Brings the data of many keys into the processor's caches at once.
//!
//! A lookup waits for memory twice, for the bucket and then for the entry. Here each of these steps is begun for all keys
//! before the next one, so that the waits overlap.

use coterie_protocol::{DatabaseId, PartitionId};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::table::Table;
use super::{Entry, Store};

/// Number of keys that are worth prefetching together: more would push each other out of the caches.
pub const PREFETCH_KEYS: usize = 32;

/// Keys that are about to be looked up.
pub struct Prefetch<'a> {
    store: &'a Store,
    targets: SmallVec<[Target<'a>; PREFETCH_KEYS]>,
}

struct Target<'a> {
    place: (PartitionId, DatabaseId),
    hash: u64,
    element: Option<&'a [u8]>,
}

impl<'a> Prefetch<'a> {
    /// Begins without keys.
    #[inline]
    pub fn new(store: &'a Store) -> Self {
        Prefetch {
            store,
            targets: SmallVec::new(),
        }
    }

    /// Returns whether there are enough keys.
    pub fn is_full(&self) -> bool {
        self.targets.len() >= PREFETCH_KEYS
    }

    /// Adds a key, and the field or member that is wanted of it. Prefetches its bucket.
    #[inline]
    pub fn add(&mut self, database: DatabaseId, key: &[u8], element: Option<&'a [u8]>) {
        let place = (self.store.partition_of(key), database);
        self.store.with_table(place, |table| {
            let hash = xxh3_64_with_seed(key, table.seed());
            table.prefetch_bucket(hash);
            self.targets.push(Target {
                place,
                hash,
                element,
            });
        });
    }

    /// Prefetches the entries, then the buckets of their elements, then those. Forgets the keys.
    pub fn finish(&mut self) {
        for target in &self.targets {
            self.store
                .with_table(target.place, |table| prefetch_entry(table, target.hash));
        }
        self.for_elements(Table::prefetch_bucket);
        self.for_elements(prefetch_entry);
        self.targets.clear();
    }

    fn for_elements(&self, step: impl Fn(&Table<Entry>, u64)) {
        for target in &self.targets {
            let Some(element) = target.element else {
                continue;
            };
            self.store.with_table(target.place, |table| {
                // Another key with a similar hash would only waste a prefetch.
                let collection = table
                    .find(target.hash, |_| true)
                    .and_then(Entry::collection);
                if let Some(elements) = collection.and_then(|it| it.hash_table()) {
                    step(elements, xxh3_64_with_seed(element, elements.seed()));
                }
            });
        }
    }
}

impl Store {
    /// Looks at the keys of a database in a partition, unless it is locked. One lock at a time, so that other cores
    /// hardly ever wait for a prefetch.
    #[inline]
    fn with_table(
        &self,
        (id, database): (PartitionId, DatabaseId),
        look: impl FnOnce(&Table<Entry>),
    ) {
        if let Some(halves) = self.partitions[id.index()].0.try_lock()
            && let Some(keyspace) = halves.get(halves.half_of(database)).keyspace(database)
        {
            look(keyspace.table());
        }
    }
}

/// Prefetches the first entry that may have a hash.
#[inline]
pub(super) fn prefetch_entry(table: &Table<Entry>, hash: u64) {
    if let Some(entry) = table.find(hash, |_| true) {
        entry.prefetch();
    }
}

/// Begins to load the cache line with an address, which need not be valid.
#[inline]
#[allow(unsafe_code, unused_variables)]
pub(super) fn prefetch_line<T>(address: *const T) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch never faults, whatever the address, and changes nothing a program can see.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
}
