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

/// Offsets in the cache lines of an entry. The end of one of 112 bytes may be on a third line.
pub(super) const ENTRY_LINES: [usize; 3] = [0, 64, 111];

/// Keys that are about to be looked up.
pub struct Prefetch<'a> {
    store: &'a Store,
    targets: SmallVec<[Target<'a>; PREFETCH_KEYS]>,
}

struct Target<'a> {
    place: (PartitionId, DatabaseId),
    hash: u64,
    element: Option<&'a [u8]>,
    /// The memory that its next step reads. It may have been freed by then.
    next: *const u8,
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

    /// Adds a key, and the field or member that is wanted of it. Returns its partition.
    #[inline]
    pub fn add(
        &mut self,
        database: DatabaseId,
        key: &[u8],
        element: Option<&'a [u8]>,
    ) -> PartitionId {
        let place = (self.store.partition_of(key), database);
        self.store.with_table(place, |table| {
            let hash = xxh3_64_with_seed(key, table.seed());
            self.targets.push(Target {
                place,
                hash,
                element,
                next: table.bucket_address(hash),
            });
        });
        place.0
    }

    /// Prefetches the buckets and the entries of the keys, then those of their elements. Forgets the keys.
    pub fn finish(&mut self) {
        self.load(&[0]);
        self.step(|table, target| entry_address(table, target.hash));
        self.load(&ENTRY_LINES);
        self.targets.retain(|target| target.element.is_some());
        self.step(|table, target| {
            target
                .elements_in(table)
                .map(|(elements, hash)| elements.bucket_address(hash))
        });
        self.load(&[0]);
        self.step(|table, target| {
            target
                .elements_in(table)
                .and_then(|(elements, hash)| entry_address(elements, hash))
        });
        self.load(&ENTRY_LINES);
        self.targets.clear();
    }

    #[inline]
    fn step(&mut self, find: impl Fn(&Table<Entry>, &Target<'_>) -> Option<*const u8>) {
        for target in &mut self.targets {
            self.store.with_table(target.place, |table| {
                target.next = find(table, target).unwrap_or(target.next)
            });
        }
    }

    /// In a loop of its own: a lock would wait until the address of each prefetch before it is translated.
    #[inline]
    fn load(&self, offsets: &[usize]) {
        for offset in offsets {
            self.targets
                .iter()
                .for_each(|target| prefetch_line(target.next.wrapping_add(*offset)));
        }
    }
}

impl Target<'_> {
    /// Returns the table that has the element, and its hash there. Another key with a similar hash only wastes a prefetch.
    fn elements_in<'t>(&self, keys: &'t Table<Entry>) -> Option<(&'t Table<Entry>, u64)> {
        let elements = keys.find(self.hash, |_| true)?.collection()?.hash_table()?;
        Some((elements, xxh3_64_with_seed(self.element?, elements.seed())))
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

/// Returns the address of the first entry that may have a hash.
#[inline]
fn entry_address(table: &Table<Entry>, hash: u64) -> Option<*const u8> {
    table.find(hash, |_| true).map(Entry::start)
}

/// Begins to load the cache line with an address, which need not be valid.
#[inline]
#[allow(unsafe_code, unused_variables)]
pub(super) fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch never faults, whatever the address, and changes nothing a program can see.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(address.cast());
    }
}
