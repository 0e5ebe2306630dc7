//! Loads all cold values back into memory after the tier was turned off.

use coterie_disk::tier::{Address, ReadError};
use coterie_store::ColdPage;
use coterie_store::value::cold::Wait;

use super::pages::for_each_paged;
use super::sweep::{Found, Lock, Sweep};
use crate::Engine;

/// Bytes of values that are read at once.
const BATCH_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Drain {
    sweep: Sweep,
    /// Stubs that were found, with the size of their values.
    found: Vec<(Found, (Address, usize))>,
}

impl Engine {
    /// Loads some values. Returns `false` at the end of each sweep, and while the tier is on or memory is full.
    pub(super) fn drain_some(&self, drain: &mut Drain) -> bool {
        let (tiering, store) = (&self.tiering, &self.store);
        let settings = tiering.settings();
        // Beyond this, keys would be evicted. The allocator rounds a size up by as much as a quarter.
        let room = match settings.memory_bytes {
            0 => usize::MAX,
            limit => (tiering.pressure.room_below(limit) / 5 * 4) as usize,
        };
        if settings.is_on || room == 0 {
            return false;
        }
        if drain.found.is_empty() {
            let has_stubs = |id| {
                let mut partition = store.lock(id);
                let has_any = partition.consistency_modes().any(|mode| {
                    partition.show(mode);
                    partition.cold_totals().stored_bytes > 0
                });
                has_any.then_some(partition)
            };
            let lock: Lock<'_, '_> = &has_stubs;
            while drain.found.is_empty() {
                let has_more = drain.sweep.next((store, lock), &mut drain.found, |entry| {
                    Some((entry.cold_address()?, entry.value_bytes()))
                });
                if !has_more {
                    drain.sweep = Sweep::default();
                    return self.drain_pages(room);
                }
            }
        }
        let (mut keys, mut addresses, mut bytes) = (Vec::new(), Vec::new(), 0usize);
        while bytes < BATCH_BYTES
            && let Some((key, (address, size))) =
                drain.found.pop_if(|(_, (_, size))| bytes + *size <= room)
        {
            keys.push(key);
            addresses.push(address);
            bytes += size;
        }
        if keys.is_empty() {
            drain.found.clear();
            return false;
        }
        for (found, read) in keys.iter().zip(tiering.read_all(&addresses)) {
            // A value that has moved or can't be read now is left to the next sweep.
            match read {
                Ok(_loaded) => {
                    let mut partition = store.lock_for(found.partition, found.database);
                    let _ = partition.promote(found.database, &found.key, Wait::No);
                }
                Err(ReadError::Damaged(address)) => self.mark_damaged(&found.key, address),
                Err(_) => {}
            }
        }
        true
    }

    /// Loads some pages of lists and streams. Returns whether it did.
    fn drain_pages(&self, room: usize) -> bool {
        let (store, mut pages, mut bytes) = (&self.store, Vec::new(), 0usize);
        for_each_paged(
            (store, &|id| Some(store.lock(id))),
            &mut |partition, found| {
                let all = partition
                    .find_paged(found.database, &found.key)
                    .into_iter()
                    .flat_map(|it| it.cold_pages());
                let mut readable = all.filter(|it| it.address() != ColdPage::LOST);
                while bytes < BATCH_BYTES
                    && let Some(page) = readable.next()
                    && bytes + page.bytes() <= room
                {
                    bytes += page.bytes();
                    pages.push((found.key.clone(), page.address()));
                }
            },
        );
        let mut has_worked = false;
        for (key, address) in pages {
            match self.tiering.tier.read(address) {
                Ok(_loaded) => {
                    has_worked |= store
                        .lock(store.partition_of(&key))
                        .promote_page(&key, address)
                }
                Err(_) => self.mark_damaged(&key, address),
            }
        }
        has_worked
    }
}
