//! Brings the data of many keys into the processor's caches at once.
//!
//! A lookup waits for memory three times: for the partition, the bucket and the entry. Here each of these steps is begun
//! for all keys before the next one, so that the waits overlap.
//!
//! A prefetch itself waits for the translation of its address, and the next lock waits for the prefetch. So a step first
//! collects its addresses under the locks, and then prefetches them in one [`Burst`], in which translations overlap, too.

use std::cell::RefCell;

use coterie_protocol::{DatabaseId, PartitionId};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::containers::prefetch::{Burst, ENTRY_LINES, PREFETCH_KEYS, prefetch_line};
use crate::containers::table::Table;
use crate::keyspace::Keyspace;
use crate::value::entry::is_same_key;
use crate::{Entry, Partition, Store};

/// Average memory of a database's keys above which many strings lie outside their entries, or beyond [`ENTRY_LINES`].
const LONG_KEY_BYTES: usize = 200;

type Targets = SmallVec<Target, PREFETCH_KEYS>;

thread_local!(static POSTPONED: RefCell<Targets> = RefCell::default());

/// Keys that are about to be looked up.
pub struct Prefetch<'a> {
    store: &'a Store,
    targets: Targets,
    /// Key of the last target, if that was kept.
    last_key: Option<&'a [u8]>,
    /// Whether some keys are wanted for their strings.
    wants_strings: bool,
}

#[derive(Clone, Copy, PartialEq)]
struct Target {
    place: (PartitionId, DatabaseId),
    hash: u64,
    /// Hash of the field or member.
    element: Option<u64>,
}

impl<'a> Prefetch<'a> {
    /// Begins without keys.
    #[inline]
    pub fn new(store: &'a Store) -> Self {
        Prefetch {
            store,
            targets: SmallVec::new(),
            last_key: None,
            wants_strings: false,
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
        let partition = self.store.partition_of(key);
        self.store.prefetch_partition(partition);
        self.last_key = None;
        self.push(Target {
            place: (partition, database),
            hash: self.hash(key),
            element: element.map(|element| self.hash(element)),
        });
        partition
    }

    /// Like [`Prefetch::add`]. A key that comes several times in a row is hashed once.
    #[inline(always)]
    pub fn add_kept(
        &mut self,
        database: DatabaseId,
        key: &'a [u8],
        element: Option<&'a [u8]>,
    ) -> PartitionId {
        if self.last_key.is_some_and(|last| is_same_key(last, key))
            && let Some(&last) = self.targets.last().filter(|last| last.place.1 == database)
        {
            if let Some(element) = element {
                let element = Some(self.hash(element));
                self.push(Target { element, ..last });
            }
            return last.place.0;
        }
        let partition = self.add(database, key, element);
        self.last_key = Some(key);
        partition
    }

    #[inline(always)]
    fn hash(&self, name: &[u8]) -> u64 {
        xxh3_64_with_seed(name, self.store.seed())
    }

    #[inline(always)]
    fn push(&mut self, target: Target) {
        if self.targets.last() != Some(&target) {
            self.targets.push(target);
        }
    }

    /// Notes that a string is about to be read or set.
    #[inline]
    pub fn expect_string(&mut self) {
        self.wants_strings = true;
    }

    /// Prefetches the buckets and the entries of the keys, then those of their elements. Forgets the keys.
    pub fn finish(&mut self) {
        if std::mem::take(&mut self.wants_strings) && self.store.has_long_values(&self.targets) {
            self.store.prefetch_all(&mut self.targets.clone());
            self.store.prefetch_strings(&self.targets);
            return self.targets.clear();
        }
        self.store.prefetch_all(&mut self.targets);
    }

    /// Leaves the keys to [`Prefetch::catch_up`], which takes those of this thread's other connections along.
    pub fn postpone(&mut self) {
        POSTPONED.with_borrow_mut(|all| {
            if all.len() + self.targets.len() > PREFETCH_KEYS {
                self.store.prefetch_all(all);
            }
            self.targets.iter().for_each(|target| all.push(*target));
            self.targets.clear();
        });
    }

    /// Prefetches the keys that this thread has postponed.
    pub fn catch_up(store: &Store) {
        POSTPONED.with_borrow_mut(|all| match all.len() {
            // There is nothing for a wait to overlap with.
            0 | 1 => all.clear(),
            _ => store.prefetch_all(all),
        });
    }
}

impl Partition {
    /// Prefetches the buckets and the entries of keys, for a caller that has the lock.
    pub fn prefetch_keys<'k>(&self, database: DatabaseId, keys: impl Iterator<Item = &'k [u8]>) {
        Partition::prefetch_locked(keys.map(|key| (self, database, key)));
    }

    /// The same for keys of several partitions.
    pub fn prefetch_locked<'p, 'k>(
        keys: impl Iterator<Item = (&'p Partition, DatabaseId, &'k [u8])>,
    ) {
        let hashes: SmallVec<_, PREFETCH_KEYS> = keys
            .filter_map(|(it, database, key)| Some((it.keyspace(database)?.table(), it.hash(key))))
            .collect();
        let (mut buckets, mut entries) = (Burst::default(), Burst::default());
        for &(table, hash) in &hashes {
            buckets.add(table.bucket_address(hash));
        }
        buckets.load([0]);
        for &(table, hash) in &hashes {
            entries.add_entry(table, hash);
        }
        entries.load(ENTRY_LINES);
    }
}

impl Store {
    /// Prefetches the lock and the state of a partition.
    #[inline]
    pub fn prefetch_partition(&self, id: PartitionId) {
        let state = &self.partitions[id.index()];
        let start = std::ptr::from_ref(state).cast::<u8>();
        for line in 0..size_of_val(state) / 64 {
            prefetch_line(start.wrapping_add(line * 64));
        }
    }

    fn prefetch_all(&self, targets: &mut Targets) {
        self.step(targets, [0], |_, keys, same, burst| {
            burst.add(keys.bucket_address(same[0].hash));
        });
        self.step(targets, ENTRY_LINES, |partition, keys, same, burst| {
            burst.add(match probable_entry(keys, same) {
                Some(entry) => entry.start(),
                // The key may be about to be created.
                None => partition.creations_address(same[0].place.1, same[0].hash),
            });
        });
        if targets.iter().any(|target| target.element.is_some()) {
            targets.retain(|target| target.element.is_some());
            self.prefetch_elements(targets);
        }
        targets.clear();
    }

    /// Guesses from the partition of the first target. For a single one, there are no waits to overlap.
    fn has_long_values(&self, targets: &[Target]) -> bool {
        let [first, _, ..] = targets else {
            return false;
        };
        let is_long =
            |_: &Partition, keys: &Keyspace| keys.allocated_bytes() > keys.len() * LONG_KEY_BYTES;
        self.with_keyspace(first, is_long) == Some(true)
    }

    /// Returns `None` if the partition is locked, or has no such database.
    #[inline(always)]
    fn with_keyspace<R>(
        &self,
        target: &Target,
        read: impl FnOnce(&Partition, &Keyspace) -> R,
    ) -> Option<R> {
        let (id, database) = target.place;
        let subpartitions = self.partitions.get(id.index())?.0.try_lock()?;
        let partition = subpartitions.get(subpartitions.mode_of(database));
        Some(read(partition, partition.keyspace(database)?))
    }

    /// A long string takes at least one more wait after its entry. The processor follows its first lines by itself.
    #[inline(never)]
    fn prefetch_strings(&self, targets: &[Target]) {
        self.step(targets, [0, 64, 128, 192], |_, keys, same, burst| {
            if let Some(entry) = probable_entry(keys, same).filter(|it| !it.is_cold()) {
                burst.add(entry.value().as_ptr());
            }
        });
    }

    fn prefetch_elements(&self, targets: &[Target]) {
        let mut has_tables = false;
        self.step(targets, [0], |_, keys, same, burst| {
            let Some(entry) = probable_entry(keys, same) else {
                return;
            };
            if let Some(collection) = entry.own_collection() {
                has_tables = true;
                let buckets = elements(same).filter_map(|hash| collection.bucket_address(hash));
                buckets.for_each(|address| burst.add(address));
            } else if entry.is_packed() {
                burst.add_packed(entry);
            }
        });
        if !has_tables {
            return;
        }
        self.step(targets, ENTRY_LINES, |_, keys, same, burst| {
            let Some(collection) = probable_entry(keys, same).and_then(Entry::own_collection)
            else {
                return;
            };
            if let Some(table) = collection.hash_table() {
                elements(same).for_each(|hash| burst.add_entry(table, hash));
            }
        });
    }

    /// Calls `find` with a partition and the keys of a database, for each run of targets with the same key, and prefetches
    /// the `lines` at the addresses that it adds. Skips partitions that are locked. One lock at a time, so that other cores
    /// hardly ever wait for a prefetch.
    #[inline]
    fn step<const LINES: usize>(
        &self,
        targets: &[Target],
        lines: [usize; LINES],
        mut find: impl FnMut(&Partition, &Table<Entry>, &[Target], &mut Burst),
    ) {
        let mut burst = Burst::default();
        for same in targets.chunk_by(|one, other| one.hash == other.hash) {
            self.with_keyspace(&same[0], |partition, keys| {
                find(partition, keys.table(), same, &mut burst)
            });
        }
        burst.load(lines);
    }
}

/// Returns the entry that targets with the same key probably mean. Another key with a similar hash only wastes a prefetch.
#[inline]
fn probable_entry<'t>(keys: &'t Table<Entry>, same: &[Target]) -> Option<&'t Entry> {
    keys.find(same[0].hash, |_| true)
}

fn elements(same: &[Target]) -> impl Iterator<Item = u64> {
    same.iter().filter_map(|target| target.element)
}
