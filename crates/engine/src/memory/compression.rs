//! Compresses large values in memory, a few at a time, and expands them when that is turned off.

use std::collections::HashSet;

use coterie_disk::tier::compression::compress;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::cold::ValueCopy;
use coterie_store::value::cold::Wait;
use coterie_store::{AccessClock, Entry, Kind, PartitionGuard, Store, ValueType};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A value that has changed more recently is likely to change again, which would expand it.
const UNCHANGED_MS: u64 = 1000;
/// Memory that a compressed value takes besides its frame, and the size below which that leaves no gain.
const OVERHEAD_BYTES: usize = 168;
const BYTES_MIN: usize = 256;
/// Larger values would hold their partition's lock for too long while they are expanded.
const STRING_BYTES_MAX: usize = 8 << 20;
const COLLECTION_BYTES_MAX: usize = 1 << 20;
/// Limits of the work under one lock.
const SLICE_KEYS: usize = 512;
const SLICE_BYTES: usize = 256 << 10;
/// Number of incompressible values that are remembered. Further ones are tried in each pass.
const REMEMBERED_MAX: usize = 200_000;

/// Goes over all keys again and again.
#[derive(Default)]
pub struct Compressor {
    /// `compress-values-above`.
    pub above: u64,
    /// Bytes that may still be expanded.
    pub room: u64,
    /// Number of values that were compressed or expanded.
    pub converted: u64,
    partition: u16,
    database: u16,
    position: u64,
    /// Hashes of key and version of the incompressible values in this pass, and in the one before.
    incompressible: HashSet<u64>,
    incompressible_before: HashSet<u64>,
}

enum Action {
    /// With the hash of key and version.
    Compress(u64),
    /// The same for a value that has been tried.
    Skip(u64),
    /// Drop the expanded copy that reads have left.
    Unload,
    Expand,
}

impl Compressor {
    /// Handles the next keys. Returns whether the pass has more.
    pub fn step(&mut self, store: &Store, now_ms: u64, clock: &AccessClock) -> bool {
        let (id, database) = (PartitionId(self.partition), DatabaseId(self.database));
        let Some(mut partition) = lock(store, id, database) else {
            return true;
        };
        let (mut chosen, mut failed, mut keys, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        let next = partition.keyspace(database).and_then(|keyspace| {
            keyspace.scan_until(self.position, |entry| {
                match self.action_for(entry, now_ms, clock) {
                    Some(Action::Skip(hash)) => failed.push(hash),
                    Some(action) => {
                        bytes += entry.value_bytes();
                        chosen.push((entry.key().to_vec(), action));
                    }
                    None => {}
                }
                keys += 1;
                keys >= SLICE_KEYS || bytes >= SLICE_BYTES
            })
        });
        let mut copies = Vec::new();
        for (key, action) in chosen {
            match action {
                Action::Compress(hash) => {
                    copies.extend(partition.copy_value(database, &key).map(|it| (hash, it)))
                }
                Action::Expand => {
                    self.converted += u64::from(partition.promote(database, &key, Wait::No).is_ok())
                }
                Action::Unload => partition.unload(database, &key),
                Action::Skip(_) => {}
            }
        }
        let garbage = partition.take_garbage();
        self.advance(next, partition);
        drop(garbage);
        for (hash, copy) in copies {
            match compress(&copy.bytes)
                .filter(|it| it.len() + OVERHEAD_BYTES <= copy.bytes.len() / 8 * 7)
            {
                Some(frame) => self.converted += u64::from(install(store, id, &copy, frame)),
                None => failed.push(hash),
            }
        }
        failed.truncate(REMEMBERED_MAX - self.incompressible.len());
        self.incompressible.extend(failed);
        let has_more = self.partition < store.layout().count();
        if !has_more {
            self.partition = 0;
            self.incompressible_before = std::mem::take(&mut self.incompressible);
        }
        has_more
    }

    fn action_for(&mut self, entry: &Entry, now_ms: u64, clock: &AccessClock) -> Option<Action> {
        let bytes = entry.spillable_bytes()?;
        let most = match entry.stored_type() {
            ValueType::Core(Kind::String) => STRING_BYTES_MAX,
            _ => COLLECTION_BYTES_MAX,
        };
        let is_large =
            (1..bytes as u64).contains(&self.above) && (BYTES_MIN..=most).contains(&bytes);
        let is_settled = entry.version().millis().abs_diff(now_ms) >= UNCHANGED_MS;
        match entry.compressed() {
            None if is_large && is_settled && !entry.is_stub() => {
                let hash = xxh3_64_with_seed(entry.key(), entry.version().0);
                Some(match self.incompressible_before.contains(&hash) {
                    true => Action::Skip(hash),
                    false => Action::Compress(hash),
                })
            }
            None => None,
            Some(_) if !is_large && bytes as u64 <= self.room => {
                self.room -= bytes as u64;
                Some(Action::Expand)
            }
            Some(_) => {
                (!entry.is_cold() && !clock.is_recent(entry.access())).then_some(Action::Unload)
            }
        }
    }

    fn advance(&mut self, next: Option<u64>, mut partition: PartitionGuard<'_>) {
        self.position = next.unwrap_or(0);
        let has_later = partition.consistency_modes().any(|mode| {
            partition.show(mode);
            partition.databases().any(|it| it.0 > self.database)
        });
        match next {
            Some(_) => {}
            None if has_later => self.database += 1,
            None => (self.partition, self.database) = (self.partition + 1, 0),
        }
    }
}

fn lock(store: &Store, id: PartitionId, database: DatabaseId) -> Option<PartitionGuard<'_>> {
    let mut partition = store.lock_briefly(id)?;
    partition.show(partition.mode_of(database));
    Some(partition)
}

fn install(store: &Store, id: PartitionId, copy: &ValueCopy, frame: Vec<u8>) -> bool {
    let Some(mut partition) = lock(store, id, copy.database) else {
        return false;
    };
    let is_installed = partition.install_compressed(copy, frame.into());
    let garbage = partition.take_garbage();
    drop(partition);
    drop(garbage);
    is_installed
}

#[cfg(test)]
mod tests {
    use coterie_protocol::{Partitions, Version};
    use coterie_store::effect::{Effect, StringEncoding};

    use super::*;

    const DATABASE: DatabaseId = DatabaseId(0);
    const ID: PartitionId = PartitionId(0);

    fn clock() -> AccessClock {
        AccessClock::new(UNCHANGED_MS, None)
    }

    fn put(store: &Store, key: &[u8], value: &[u8], version: u64) {
        let (encoding, expire_at) = (StringEncoding::Raw, None);
        let put = Effect::Put {
            key,
            value,
            encoding,
            expire_at,
        };
        store
            .lock(ID)
            .apply(DATABASE, &put, Version(version), &clock());
    }

    /// Returns the number of compressed values after a pass.
    fn pass(compressor: &mut Compressor, store: &Store, above: u64) -> u64 {
        compressor.above = above;
        while compressor.step(store, UNCHANGED_MS, &clock()) {}
        store.lock(ID).cold_totals().compressed
    }

    #[test]
    fn a_value_that_gains_too_little_is_left_alone_until_it_changes() {
        let (store, mut compressor) = (
            Store::new(Partitions::default(), 1, 7),
            Compressor::default(),
        );
        let value = Vec::from_iter((0..=255).chain([0; 128]));
        assert!(compress(&value).is_some());
        put(&store, b"key", &value, 1);
        for _ in 0..3 {
            assert_eq!(pass(&mut compressor, &store, 1), 0);
            // With the same version, so only another attempt would notice.
            put(&store, b"key", &[0; 1000], 1);
        }
        put(&store, b"key", &[0; 1000], 2);
        assert_eq!(pass(&mut compressor, &store, 1), 1);
    }

    #[test]
    fn values_are_expanded_only_as_far_as_there_is_room() {
        let (store, mut compressor) = (
            Store::new(Partitions::default(), 1, 7),
            Compressor::default(),
        );
        (0..5).for_each(|key| put(&store, &[key], &[0; 1000], 1));
        assert_eq!(pass(&mut compressor, &store, 999), 5);
        store.allow_copies(2500);
        for key in (0..5).cycle().take(15) {
            store
                .lock(ID)
                .load(DATABASE, &[key], 0, Wait::No, Some(&clock()))
                .unwrap();
        }
        assert_eq!(store.lock(ID).cold_totals().copy_bytes, 2000);
        compressor.room = 3500;
        assert_eq!(pass(&mut compressor, &store, 0), 2);
    }
}
