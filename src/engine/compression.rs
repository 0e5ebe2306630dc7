//! Compresses large values in memory, a few at a time, and expands them when that is turned off.

use coterie_protocol::{DatabaseId, PartitionId};

use super::Engine;
use crate::store::cold::{ValueCopy, Wait};
use crate::store::{AccessClock, Entry, Kind, PartitionGuard};
use crate::tier::compression::compress;

/// A value that has changed more recently is likely to change again, which would expand it.
const UNCHANGED_MS: u64 = 1000;
/// Larger values would hold their partition's lock for too long while they are expanded.
const STRING_BYTES_MAX: usize = 8 << 20;
const COLLECTION_BYTES_MAX: usize = 1 << 20;
/// Limits of the work under one lock.
const SLICE_KEYS: usize = 512;
const SLICE_BYTES: usize = 256 << 10;

/// Progress of one pass over all keys.
#[derive(Clone, Copy, Default)]
pub struct CompressionPass {
    partition: u16,
    database: u16,
    position: u64,
}

enum Action {
    Compress,
    /// Drop the expanded copy that reads have left.
    Unload,
    Expand,
}

fn action_for(entry: &Entry, above: u64, now_ms: u64, clock: &AccessClock) -> Option<Action> {
    let bytes = entry.spillable_bytes()?;
    let most = match entry.kind() {
        Kind::String => STRING_BYTES_MAX,
        _ => COLLECTION_BYTES_MAX,
    };
    let is_large = above > 0 && bytes as u64 > above && bytes <= most;
    let is_settled = entry.version().millis().abs_diff(now_ms) >= UNCHANGED_MS;
    match entry.compressed() {
        None => (is_large && is_settled && !entry.is_stub()).then_some(Action::Compress),
        Some(_) if !is_large => Some(Action::Expand),
        Some(_) => (!entry.is_cold() && !clock.is_recent(entry.access())).then_some(Action::Unload),
    }
}

impl CompressionPass {
    pub fn is_over(&self, engine: &Engine) -> bool {
        self.partition >= engine.store.layout().count()
    }

    /// Handles the next keys, given `compress-values-above`. Returns the number of values that were compressed or expanded.
    pub fn step(&mut self, engine: &Engine, above: u64, now_ms: u64) -> usize {
        let (id, database) = (PartitionId(self.partition), DatabaseId(self.database));
        let clock = engine.access_at(now_ms);
        let Some(mut partition) = lock(engine, id, database) else {
            return 0;
        };
        let (mut copies, mut expanded) = (Vec::new(), 0);
        let is_idle = above == 0 && partition.cold_totals().compressed == 0;
        let (mut chosen, mut keys, mut bytes) = (Vec::new(), 0, 0);
        let keyspace = partition.keyspace(database).filter(|_| !is_idle);
        let next = keyspace.and_then(|keyspace| {
            keyspace.scan_until(self.position, |entry| {
                if let Some(action) = action_for(entry, above, now_ms, &clock) {
                    bytes += entry.value_bytes();
                    chosen.push((entry.key().to_vec(), action));
                }
                keys += 1;
                keys >= SLICE_KEYS || bytes >= SLICE_BYTES
            })
        });
        for (key, action) in chosen {
            match action {
                Action::Compress => copies.extend(partition.copy_value(database, &key)),
                Action::Unload => partition.unload(database, &key),
                Action::Expand => {
                    expanded += usize::from(partition.promote(database, &key, Wait::No).is_ok())
                }
            }
        }
        let garbage = partition.take_garbage();
        self.advance(next, partition);
        drop(garbage);
        expanded
            + copies
                .iter()
                .filter(|copy| install(engine, id, copy))
                .count()
    }

    fn advance(&mut self, next: Option<u64>, mut partition: PartitionGuard<'_>) {
        self.position = next.unwrap_or(0);
        let has_later = partition.halves().any(|half| {
            partition.show(half);
            partition.databases().any(|it| it.0 > self.database)
        });
        match next {
            Some(_) => {}
            None if has_later => self.database += 1,
            None => (self.partition, self.database) = (self.partition + 1, 0),
        }
    }
}

fn lock(engine: &Engine, id: PartitionId, database: DatabaseId) -> Option<PartitionGuard<'_>> {
    let mut partition = engine.store.lock_briefly(id)?;
    partition.show(partition.half_of(database));
    Some(partition)
}

fn install(engine: &Engine, id: PartitionId, copy: &ValueCopy) -> bool {
    let Some(frame) = compress(&copy.bytes) else {
        return false;
    };
    let Some(mut partition) = lock(engine, id, copy.database) else {
        return false;
    };
    let is_installed = partition.install_compressed(copy, frame.into());
    let garbage = partition.take_garbage();
    drop(partition);
    drop(garbage);
    is_installed
}
