//! Finds damaged records in value files, and marks their stubs.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::tier::{Address, FileId, ReadError, Record, Scan, Scanned};
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_store::View;

use super::sweep::{Lock, Sweep};
use crate::Engine;

/// Bytes of a file that are read in one step.
const STEP_BYTES: usize = 1 << 20;

/// One pass over all files that checks their records.
pub struct Scrub {
    /// The files that are left, the next one last.
    files: Vec<FileId>,
    current: Option<(FileId, Scan)>,
}

impl Scrub {
    pub fn begin(engine: &Engine) -> Self {
        let files = engine.tiering.tier.files();
        Scrub {
            files: files.iter().rev().map(|file| file.id).collect(),
            current: None,
        }
    }

    /// Checks some records, and returns the bytes of the valid ones; `None` at the end. No lock may be held.
    pub fn step(&mut self, engine: &Engine) -> Option<u64> {
        let tiering = &engine.tiering;
        // A scan would keep the file from being deleted.
        let is_used = |(file, _): &(FileId, Scan)| !tiering.retired.lock().contains(*file);
        if let Some((file, mut scan)) = self.current.take().filter(is_used)
            && let Some(records) = engine.next_records(file, &mut scan)
        {
            self.current = Some((file, scan));
            let bytes = records.iter().map(|it| u64::from(it.address().size)).sum();
            tiering.scrubbed_bytes.fetch_add(bytes, Relaxed);
            return Some(bytes);
        }
        let file = self.files.pop()?;
        self.current = tiering.tier.scan(file).map(|scan| (file, scan));
        Some(0)
    }
}

impl Engine {
    /// Reads the next valid records of a file, and marks the stubs of damaged ones. Returns `None` at its end.
    pub(super) fn next_records(&self, file: FileId, scan: &mut Scan) -> Option<Vec<Record>> {
        let (mut records, mut damaged, mut bytes) = (Vec::new(), Vec::new(), 0);
        while bytes < STEP_BYTES
            && let Some(scanned) = scan.next()
        {
            match scanned {
                Scanned::Record(record) => {
                    bytes += record.address().size as usize;
                    records.push(record);
                }
                Scanned::Damaged(offsets) => {
                    tracing::warn!(file, ?offsets, "a value file is damaged");
                    bytes += offsets.len();
                    damaged.push(offsets);
                }
                Scanned::Unreadable(offsets, error) => {
                    tracing::warn!(file, ?offsets, %error, "a value file can't be read");
                    bytes += offsets.len();
                }
            }
        }
        if !damaged.is_empty() {
            self.mark_ranges(file, &damaged);
        }
        (bytes > 0).then_some(records)
    }

    /// Searches all stubs for those that address damaged bytes, since the keys in these can't be trusted.
    fn mark_ranges(&self, file: FileId, ranges: &[Range<u32>]) {
        let lock: Lock<'_, '_> = &|id| Some(self.store.lock(id));
        let is_hit = |address: &Address| {
            address.file == file && ranges.iter().any(|it| it.contains(&address.offset))
        };
        let (mut sweep, mut found) = (Sweep::default(), Vec::new());
        while sweep.next((&self.store, lock), &mut found, |it| {
            let all = it
                .cold_pages()
                .map(|page| page.address())
                .chain(it.cold_address());
            Some(Vec::from_iter(all.filter(is_hit))).filter(|hit| !hit.is_empty())
        }) {
            for (found, addresses) in found.drain(..) {
                addresses
                    .into_iter()
                    .for_each(|it| self.mark_damaged(&found.key, it));
            }
        }
    }

    /// Marks the stubs whose reads have found damage.
    pub(super) fn mark_reported(&self) {
        let reported = std::mem::take(&mut *self.tiering.source.reported.lock());
        for (address, key) in reported {
            self.mark_damaged(&key, address);
        }
    }

    /// Marks a stub if a further read confirms the damage, since the stub loses its address for good.
    pub(super) fn mark_damaged(&self, key: &[u8], address: Address) {
        let (source, tier) = (&self.tiering.source, &self.tiering.tier);
        // A cached value replaces its stub instead, so it must stay loaded until the partition is locked.
        let cached = tier.loaded(address);
        let is_lost = || {
            matches!(
                tier.read(address),
                Err(ReadError::Damaged(_) | ReadError::Removed(_))
            )
        };
        if (cached.is_some() || is_lost())
            && self
                .store
                .visit_holders((key, address), |it, key| it.mark_damaged(key, address))
        {
            let key = key[..key.len().min(128)].escape_ascii();
            tracing::error!(%key, %address, "a value on disk is damaged");
            source.damage_found.notify_one();
        }
    }

    /// Returns up to `count_max` keys of a partition whose values are damaged.
    pub fn damaged_keys(&self, id: PartitionId, count_max: usize) -> Vec<(DatabaseId, Vec<u8>)> {
        let (store, mut count) = (&self.store, 0);
        store.look_at_all(id, &mut |subpartition| {
            count += subpartition.cold_totals().damaged as usize
        });
        let lock: Lock<'_, '_> = &|id| Some(store.lock(id));
        let (mut sweep, mut found) = (Sweep::from_partition(id), Vec::new());
        while found.len() < count.min(count_max) && sweep.partition(store) == Some(id) {
            sweep.next((store, lock), &mut found, |it| {
                it.is_damaged().then_some(())
            });
        }
        let found = found.into_iter().take(count_max);
        found
            .map(|(it, ())| (it.database, it.key.into_vec()))
            .collect()
    }
}
