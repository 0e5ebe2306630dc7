//! Sizes a node's pool of working memory.

use coterie_base::lock::{Mutex, place};

use super::{Node, usable_memory};

/// The program's code, stacks and small buffers.
const PROCESS_BYTES: u64 = 32 << 20;
/// Keys must be able to leave a node whose data has taken all memory.
const POOL_BYTES_MIN: u64 = 16 << 20;
/// The fractions of the pool that cached scripts and tracked keys may take.
const SCRIPTS_DIVISOR: usize = 4;
const TRACKING_DIVISOR: usize = 4;

/// The last sample of [`usable_memory`], which does I/O.
struct UsableMemory(Mutex<u64, { place::ENTRY }>);

impl Default for UsableMemory {
    fn default() -> Self {
        UsableMemory(Mutex::new(usable_memory()))
    }
}

impl Node {
    /// Reads the limits of the process, which can change while it runs. Blocks.
    pub fn sample_usable_memory(&self) {
        let bytes = usable_memory();
        *self.extensions.get::<UsableMemory>().0.lock() = bytes;
    }

    /// Fits the pool to the settings and the size of the data.
    pub fn resize_working_memory(&self) {
        // The settings are read under the lock, so that an older limit can't replace a newer one.
        let usable = self.extensions.get::<UsableMemory>().0.lock();
        let config = self.config.load();
        let data = self.engine.store().allocated_bytes() as u64 + self.index_bytes();
        let bytes = match config.max_working_memory {
            0 => derived_limit(*usable, config.maxmemory, data),
            bytes => bytes,
        };
        self.engine.working_memory().set_limit(bytes as usize);
        self.scripts.set_limit(bytes as usize / SCRIPTS_DIVISOR);
    }

    /// Returns the working memory of cached scripts and tracked keys. Each keeps to a share of the pool, since they last.
    pub fn cache_bytes(&self) -> usize {
        self.scripts.allocated_bytes() + self.tracking.allocated_bytes()
    }

    pub(crate) fn tracking_bytes_max(&self) -> usize {
        self.engine.working_memory().limit() / TRACKING_DIVISOR
    }
}

/// Returns half of what the data leaves, even once it has reached `maxmemory`. The other half is for buffers that are
/// copied as they grow, freed pages that are still resident, and the page cache.
fn derived_limit(usable: u64, maxmemory: u64, data: u64) -> u64 {
    // A limit that the process can't reach says nothing about the data to come.
    let expected = if maxmemory < usable { maxmemory } else { 0 };
    let data = data.max(expected.min(usable / 4 * 3));
    let fragmentation = data / 8;
    let spare = usable.saturating_sub(data + fragmentation + PROCESS_BYTES);
    (spare / 2).max(usable / 64).max(POOL_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    #[test]
    fn a_full_pool_fits_into_a_container_beside_full_and_fragmented_data() {
        for maxmemory in [16 * MIB, 256 * MIB, 4 * GIB, 500 * GIB] {
            let usable = maxmemory * 3 / 2 + 100 * MIB;
            let pool = derived_limit(usable, maxmemory, 0);
            assert_eq!(pool, derived_limit(usable, maxmemory, maxmemory));
            assert!(pool > maxmemory / 6);
            assert!(maxmemory * 13 / 10 + pool + 60 * MIB < usable);
        }
    }

    #[test]
    fn without_a_tight_limit_the_pool_follows_the_data() {
        for maxmemory in [0, 32 * MIB, u64::MAX] {
            let pool = |data| derived_limit(16 * GIB, maxmemory, data * GIB) / GIB;
            assert_eq!([0, 8, 16].map(pool), [7, 3, 0]);
        }
    }
}
