//! The keys of one database in one partition.

pub(crate) mod cold_usage;
pub(crate) mod deadlines;
pub mod marks;
pub(crate) mod subscribers;

use coterie_protocol::Version;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::access::AccessClock;
use crate::containers::table::{Hashed, Place, Table};
use crate::effect::Kind;
use crate::value::collection::{Collection, SmallMut};
use crate::value::entry::{Entry, Parts};
use cold_usage::Usage;
use deadlines::Deadlines;
use subscribers::Subscribers;

impl Hashed for Entry {
    fn hash_with(&self, seed: u64) -> u64 {
        xxh3_64_with_seed(self.key(), seed)
    }

    fn prefetch_name(&self) {
        crate::containers::prefetch::prefetch_line(self.start());
    }
}

/// Number of samples that may hit nothing, in addition to the requested ones.
const SPARE_SAMPLES: usize = 64;

/// Result of a lookup.
pub enum Lookup<'a> {
    /// The entry of a live key.
    Live(&'a mut Entry),
    /// An expired entry, which was removed.
    Expired {
        /// The removed entry.
        entry: Entry,
        /// Bytes by which the keyspace shrank, including the entry. Negative if merging segments made it grow.
        freed_bytes: isize,
    },
}

/// Table of entries with indexes of their expiry times.
pub struct Keyspace {
    entries: Table<Entry>,
    /// Keys with an expiry, for the active expiry cycle and the volatile eviction policies. The exact expiry is in the
    /// entry.
    volatile: Deadlines,
    /// Hashes with expiring fields, by the earliest expiry of a field.
    lapsing: Deadlines,
    entry_bytes: usize,
    usage: Usage,
    /// Hash and location of the key that was looked up last. Most commands go on to change that key.
    last_found: (u64, Place),
    seed: u64,
    /// The indexes that learn of every change of a key.
    pub(crate) subscribers: Subscribers,
}

impl Keyspace {
    /// Creates an empty keyspace with this hash seed.
    pub fn new(seed: u64) -> Self {
        Keyspace {
            entries: Table::new(seed),
            volatile: Deadlines::default(),
            lapsing: Deadlines::default(),
            entry_bytes: 0,
            usage: Usage::default(),
            last_found: Default::default(),
            seed,
            subscribers: Subscribers::default(),
        }
    }

    /// Number of keys, including expired ones that were not collected yet.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Number of keys with an expiry.
    pub fn volatile_len(&self) -> usize {
        self.volatile.len()
    }

    /// Memory of the table of entries, in bytes.
    pub fn table_bytes(&self) -> usize {
        self.entries.allocated_bytes()
    }

    /// Memory of the index of keys with an expiry, in bytes.
    pub fn volatile_table_bytes(&self) -> usize {
        self.volatile.allocated_bytes()
    }

    /// Average memory of one key in the tables, in bytes.
    pub fn table_share(&self, expires: bool) -> usize {
        let mut share = self.table_bytes() / self.len().max(1);
        if expires {
            share += self.volatile_table_bytes() / self.volatile_len().max(1);
        }
        share
    }

    /// Memory of entries and tables, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.entry_bytes
            + self.entries.allocated_bytes()
            + self.volatile.allocated_bytes()
            + self.lapsing.allocated_bytes()
    }

    /// Returns the entry of a key, expired or not.
    #[inline]
    pub fn find(&self, key: &[u8], hash: u64) -> Option<&Entry> {
        self.entries.find(hash, |entry| entry.has_key(key))
    }

    /// Prefetches what a lookup of this hash will touch into the processor's caches.
    #[inline]
    pub fn prefetch(&self, hash: u64) {
        self.entries
            .find(hash, |_| true)
            .inspect(|entry| entry.prefetch());
    }

    pub(crate) fn usage(&self) -> &Usage {
        &self.usage
    }

    pub(crate) fn table(&self) -> &Table<Entry> {
        &self.entries
    }

    /// Looks up a key, and removes its entry if it has expired.
    #[inline]
    pub fn find_live(&mut self, key: &[u8], hash: u64, now_ms: u64) -> Option<Lookup<'_>> {
        let place = self.entries.locate(hash, |entry| entry.has_key(key))?;
        if self.entries.at_mut(place)?.is_expired(now_ms) {
            std::hint::cold_path();
            let before = self.allocated_bytes();
            let entry = self.remove(key, hash)?;
            let freed_bytes = before as isize - self.allocated_bytes() as isize;
            return Some(Lookup::Expired { entry, freed_bytes });
        }
        self.last_found = (hash, place);
        self.entries.at_mut(place).map(Lookup::Live)
    }

    /// Returns the entry of a key, without a search if it is still where it was just found.
    #[inline(always)]
    pub(crate) fn find_again(&mut self, key: &[u8], hash: u64) -> Option<&mut Entry> {
        Self::find_from(&mut self.entries, self.last_found, key, hash)
    }

    /// The same for a caller that needs the other fields meanwhile.
    #[inline(always)]
    fn find_from<'t>(
        entries: &'t mut Table<Entry>,
        (last_hash, place): (u64, Place),
        key: &[u8],
        hash: u64,
    ) -> Option<&'t mut Entry> {
        if last_hash == hash && entries.at(place).is_some_and(|it| it.has_key(key)) {
            return entries.at_mut(place);
        }
        entries.find_mut(hash, |entry| entry.has_key(key))
    }

    /// Returns the entry of a key if it is where the last lookup has ended. That needs no hash.
    #[inline]
    pub(crate) fn just_found(&self, key: &[u8]) -> Option<&Entry> {
        self.entries
            .at(self.last_found.1)
            .filter(|it| it.has_key(key))
    }

    /// Adds an entry. Its key must not be present.
    pub fn insert(&mut self, hash: u64, entry: Entry) {
        self.entry_bytes += entry.allocated_bytes();
        self.usage.count(&entry, 1);
        self.subscribers.note(&entry);
        let times = Times::of(&entry);
        self.entries.insert(hash, entry);
        self.note_times(hash, Times::default(), times);
    }

    /// Makes room for this many keys in all; see `Table::reserve`.
    pub(crate) fn reserve(&mut self, keys: usize) {
        self.entries.reserve(keys);
    }

    /// Removes an entry and returns it.
    pub fn remove(&mut self, key: &[u8], hash: u64) -> Option<Entry> {
        let entry = self.entries.remove(hash, |entry| entry.has_key(key))?;
        self.note_removed(hash, &entry);
        Some(entry)
    }

    fn note_removed(&mut self, hash: u64, entry: &Entry) {
        self.entry_bytes -= entry.allocated_bytes();
        self.usage.count(entry, -1);
        self.subscribers.note(entry);
        self.note_times(hash, Times::of(entry), Times::default());
    }

    /// Changes an entry and updates memory accounting and expiry indexes. Returns `None` if the key does not exist.
    pub fn update<R>(
        &mut self,
        key: &[u8],
        hash: u64,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        self.change::<true, R>(key, hash, change)
    }

    /// The same for a change that no index can see, such as of how a value is kept. It marks nothing.
    pub(crate) fn convert<R>(
        &mut self,
        key: &[u8],
        hash: u64,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        self.change::<false, R>(key, hash, change)
    }

    #[inline(always)]
    fn change<const MARKS: bool, R>(
        &mut self,
        key: &[u8],
        hash: u64,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        let entry = Self::find_from(&mut self.entries, self.last_found, key, hash)?;
        let (bytes, before) = (entry.allocated_bytes(), Times::of(entry));
        let wanted_type = |it: &Entry| MARKS.then(|| self.subscribers.wanted_type(it)).flatten();
        let old_type = wanted_type(entry);
        self.usage.count(entry, -1);
        let result = change(entry);
        let new_type = wanted_type(entry);
        if old_type.is_some() || new_type.is_some() {
            self.subscribers
                .mark(key, &move |it| [old_type, new_type].contains(&Some(it)));
        }
        self.usage.count(entry, 1);
        self.entry_bytes = self.entry_bytes - bytes + entry.allocated_bytes();
        let after = Times::of(entry);
        self.note_times(hash, before, after);
        Some(result)
    }

    /// Replaces a string with one of the same size, neither of which expires: that changes no account and no index.
    /// Returns whether the key has such a string.
    #[inline(always)]
    pub(crate) fn overwrite(&mut self, hash: u64, parts: &Parts<'_>, clock: &AccessClock) -> bool {
        if parts.expire_at.is_none()
            && let Some(entry) = self.find_again(parts.key, hash)
            && entry.overwrite(parts.value, parts.encoding, None)
        {
            entry.set_version(parts.version);
            Self::touch(entry, clock);
            return true;
        }
        false
    }

    /// Changes a collection of a kind without expiring fields, which changes no index. The change must leave elements in it
    /// and make none expire; that of a packed one may refuse. Returns by how many bytes it has grown; `None` if nothing
    /// was done.
    #[inline]
    pub(crate) fn edit_collection(
        &mut self,
        (key, hash, kind): (&[u8], u64, Kind),
        (version, access): (Version, Option<&AccessClock>),
        change: (
            impl FnOnce(&mut Collection),
            impl FnOnce(SmallMut<'_>) -> bool,
        ),
    ) -> Option<isize> {
        let entry = self.entries.find_mut(hash, |entry| entry.has_key(key))?;
        let grown = match entry.collection_mut() {
            Some(collection) => edit_large(collection, kind, change.0)?,
            None => edit_packed(entry, kind, change.1)?,
        };
        self.entry_bytes = self.entry_bytes.wrapping_add_signed(grown);
        entry.set_version(version);
        self.subscribers.note(entry);
        if let Some(clock) = access {
            Self::touch(entry, clock);
        }
        Some(grown)
    }

    /// Updates the expiry indexes after a change of an entry.
    #[inline]
    fn note_times(&mut self, hash: u64, before: Times, after: Times) {
        let (entries, seed) = (&self.entries, self.seed);
        let times_of = |hash| entry_of(entries, seed, hash).map(Times::of);
        let key = (before.key, after.key);
        self.volatile.change(hash, key, |hash| times_of(hash)?.key);
        let field = (before.field, after.field);
        self.lapsing
            .change(hash, field, |hash| times_of(hash)?.field);
    }

    /// Number of hashes with expiring fields.
    pub fn lapsing_len(&self) -> usize {
        self.lapsing.len()
    }

    /// Whether any hash has expiring fields.
    pub(crate) fn has_lapsing(&self) -> bool {
        self.lapsing.len() > 0
    }

    /// Returns a time before which nothing expires, Unix milliseconds.
    pub fn due_at(&self) -> u64 {
        self.volatile.first().min(self.lapsing.first())
    }

    /// Returns the hash of a key that may have expired fields, and its entry unless the key is gone. The caller must
    /// call [`Keyspace::correct_lapsing`] afterwards.
    pub fn next_lapsing(&self, now_ms: u64) -> Option<(u64, Option<&Entry>)> {
        let hash = self.lapsing.due(now_ms)?;
        Some((hash, entry_of(&self.entries, self.seed, hash)))
    }

    /// Corrects the index for the key that [`Keyspace::next_lapsing`] returned.
    pub fn correct_lapsing(&mut self) {
        let (entries, seed) = (&self.entries, self.seed);
        let time_of = |hash| entry_of(entries, seed, hash).map(Times::of)?.field;
        self.lapsing.correct_first(time_of);
    }

    /// Visits the next entries from a position on; see `Table::scan`.
    pub fn scan(&self, from: u64, count: usize, visit: impl FnMut(&Entry)) -> Option<u64> {
        self.entries.scan(from, count, visit)
    }

    /// Visits a few hundred entries around a position; see `Table::scan_segment`.
    pub fn scan_segment(&self, at: u64, visit: impl FnMut(&Entry)) -> Option<u64> {
        self.entries.scan_segment(at, visit)
    }

    /// Visits entries in order of position until `visit` returns true; see `Table::scan_until`.
    pub fn scan_until(&self, from: u64, visit: impl FnMut(&Entry) -> bool) -> Option<u64> {
        self.entries.scan_until(from, visit)
    }

    /// Iterates over all entries, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Consumes the keyspace and iterates over its entries, in no particular order.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = Entry> {
        self.entries.into_elements()
    }

    /// Removes an expired key and returns its entry. Each key that is examined lowers `count` by one. Returns `None` if
    /// no key has expired or `count` reaches 0.
    pub(crate) fn take_expired(&mut self, now_ms: u64, count: &mut usize) -> Option<Entry> {
        let seed = self.seed;
        while *count > 0 {
            let hash = self.volatile.due(now_ms)?;
            *count -= 1;
            let expired = self.entries.remove(hash, |entry| {
                // The table compares only a few bits of the hash.
                entry.is_expired(now_ms) && entry.hash_with(seed) == hash
            });
            if let Some(entry) = &expired {
                self.note_removed(hash, entry);
            }
            let entries = &self.entries;
            let time_of = |hash| entry_of(entries, seed, hash).map(Times::of)?.key;
            self.volatile.correct_first(time_of);
            if expired.is_some() {
                return expired;
            }
        }
        None
    }

    /// Visits up to `count` entries near a random point or, with `volatile_only`, as many random entries with an
    /// expiry.
    pub fn sample(
        &self,
        random: u64,
        count: usize,
        volatile_only: bool,
        mut visit: impl FnMut(&Entry),
    ) {
        if !volatile_only {
            self.entries.sample(random, count, visit);
            return;
        }
        let (mut random, mut left) = (random, count);
        // Up to half of the index may refer to keys that are gone.
        for _ in 0..count + SPARE_SAMPLES {
            let Some(hash) = self.volatile.at_random(random).filter(|_| left > 0) else {
                break;
            };
            let found = entry_of(&self.entries, self.seed, hash);
            if let Some(entry) = found.filter(|entry| entry.expire_at().is_some()) {
                visit(entry);
                left -= 1;
            }
            // Neighbours in the index expire together and were often used together, so each sample is taken elsewhere.
            random = random
                .wrapping_mul(0x5851_F42D_4C95_7F2D)
                .wrapping_add(0x1405_7B7E_F767_814F)
                .rotate_left(32);
        }
    }

    /// Marks an entry as written. If the previous value had expired (`was_over`), the key counts as new.
    pub(crate) fn touch_written(entry: &mut Entry, was_over: bool, clock: &AccessClock) {
        if was_over {
            entry.set_access(clock.initial());
        } else {
            Self::touch(entry, clock);
        }
    }

    /// Records an access to an entry.
    #[inline]
    pub fn touch(entry: &mut Entry, clock: &AccessClock) {
        let before = entry.access();
        let after = clock.touched(before);
        // Avoids a write to the cache line while the bits stay the same, as within one second.
        if after != before {
            entry.set_access(after);
        }
    }
}

#[inline(always)]
fn edit_large(
    collection: &mut Collection,
    kind: Kind,
    change: impl FnOnce(&mut Collection),
) -> Option<isize> {
    if collection.kind() != kind || collection.len() < 2 || collection.next_lapse().is_some() {
        return None;
    }
    let rest = |it: &Collection| it.allocated_bytes() - it.content_bytes();
    let rest_before = cfg!(debug_assertions).then(|| rest(collection));
    let before = collection.content_bytes();
    change(collection);
    debug_assert_eq!(rest_before, Some(rest(collection)));
    Some(collection.content_bytes() as isize - before as isize)
}

#[inline(never)]
fn edit_packed(
    entry: &mut Entry,
    kind: Kind,
    change: impl FnOnce(SmallMut<'_>) -> bool,
) -> Option<isize> {
    (entry.own_small()).filter(|small| small.kind() == kind && small.next_lapse().is_none())?;
    let before = entry.packed_allocation();
    change(SmallMut(entry)).then(|| entry.packed_allocation() as isize - before as isize)
}

/// Expiry of an entry, and the earliest expiry of its fields.
#[derive(Clone, Copy, Default)]
struct Times {
    key: Option<u64>,
    field: Option<u64>,
}

impl Times {
    #[inline]
    fn of(entry: &Entry) -> Self {
        Times {
            key: entry.expire_at(),
            field: entry.next_lapse(),
        }
    }
}

/// Returns the entry with this hash. Two keys with the same hash are not distinguished; the entry itself tells whether
/// it has expired.
fn entry_of(entries: &Table<Entry>, seed: u64, hash: u64) -> Option<&Entry> {
    entries.find(hash, |entry| entry.hash_with(seed) == hash)
}

coterie_base::defragment_fields!(Keyspace: entries, volatile, lapsing);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_again_after_it_has_moved() {
        let mut keys = Keyspace::new(7);
        let entry = |number: u32| Entry::element(&number.to_le_bytes(), b"", None);
        let hash = |number| entry(number).hash_with(7);
        let found = |keys: &mut Keyspace| Some(keys.find_again(&[0; 4], hash(0))?.key().to_vec());
        (0..3000).for_each(|number| keys.insert(hash(number), entry(number)));
        assert!(keys.find_live(&[0; 4], hash(0), 0).is_some());
        for number in (0..3000).rev() {
            assert_eq!(found(&mut keys), Some(vec![0; 4]));
            keys.remove(entry(number).key(), hash(number));
        }
        assert_eq!(found(&mut keys), None);
    }
}
