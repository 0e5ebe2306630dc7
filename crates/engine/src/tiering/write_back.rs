//! Writes values to their files just before a checkpoint would contain them, and keeps them loaded.
//!
//! Garbage collection needs frequent checkpoints. With stubs alone, they take a fraction of the space and the writes, and most
//! of these values would have been spilled soon anyway.

use std::sync::atomic::Ordering::Relaxed;

use coterie_disk::tier::Address;
use coterie_protocol::PartitionId;
use coterie_store::{Entry, Partition};

use super::pages::{Ends, Outgoing};
use super::spill::{BATCH_BYTES, WORTHWHILE, batch_len};
use super::sweep::{Lock, Sweep};
use crate::Engine;

/// A smaller batch would be padded too much.
const BATCH_BYTES_MIN: u64 = 32 << 10;

fn unwritten(entry: &Entry) -> Option<(u64, u32)> {
    let bytes = entry
        .spillable_bytes()
        .filter(|it| WORTHWHILE.contains(it))?;
    (!entry.is_stub() && !entry.goes_by_page()).then_some((bytes as u64, entry.access()))
}

fn install(outgoing: &Outgoing<'_>, partition: &mut Partition, address: Address) -> bool {
    match outgoing {
        Outgoing::Value(copy) => partition.install_loaded(copy, address),
        page => page.install(partition, address),
    }
}

impl Engine {
    /// Writes a partition's values back if garbage is being collected. Those that are left stay in the checkpoint.
    pub(crate) fn write_back(&self, id: PartitionId) {
        let (tiering, store) = (&self.tiering, &self.store);
        if !tiering.is_on() || !tiering.writes_back.load(Relaxed) {
            return;
        }
        let lock: Lock<'_, '_> = &|id| store.lock_briefly(id);
        let (mut sweep, mut candidates, mut bytes) = (Sweep::from_partition(id), Vec::new(), 0u64);
        loop {
            while bytes < BATCH_BYTES && sweep.partition(store) == Some(id) {
                sweep.next((store, lock), &mut candidates, |entry| {
                    unwritten(entry).inspect(|(size, _)| bytes += size)
                });
            }
            if bytes < BATCH_BYTES_MIN || self.room_for_values() < bytes.cast_signed() {
                return;
            }
            let batch = Vec::from_iter(candidates.drain(..batch_len(&candidates, BATCH_BYTES)));
            bytes -= batch.iter().map(|(_, (size, _))| size).sum::<u64>();
            let mut spiller = tiering.lock_spiller();
            if tiering.is_closed() {
                return;
            }
            if let Err(error) = tiering.write_with(&mut spiller, lock, &batch, Ends::Stay, install)
            {
                tiering.note_full(&error);
                return;
            }
        }
    }
}
