//! Memory of the process, as the allocator and the operating system report it.

use std::io;

use coterie_base::allocator::{Controls, Statistics, controls};

use crate::node::Node;
pub use coterie_base::system::total_memory as total_system_bytes;
use coterie_base::system::{Resident, resident_memory};

/// Memory of the process, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessMemory {
    /// Bytes that the program has allocated.
    pub allocated: usize,
    /// Pages that contain these allocations.
    pub active: usize,
    /// Physical memory that the allocator holds.
    pub resident: usize,
    /// Physical memory of the process, including the pages of mapped files (mostly the log's).
    pub rss: usize,
    /// The same without mapped files, whose pages the system can reclaim.
    pub anonymous: usize,
}

impl ProcessMemory {
    /// Reads the current figures. A figure that the system does not report is 0.
    pub fn read() -> Self {
        let Resident { total: rss, files } = resident_memory().unwrap_or_default();
        let Statistics {
            allocated,
            active,
            resident,
        } = statistics().unwrap_or_default();
        ProcessMemory {
            allocated,
            active,
            resident,
            rss,
            anonymous: rss.saturating_sub(files),
        }
    }
}

impl Node {
    /// Returns the bytes that the process has allocated, or those of the dataset if the allocator has no statistics.
    pub fn used_memory(&self) -> usize {
        statistics().map_or_else(|| self.engine.store().allocated_bytes(), |it| it.allocated)
    }

    /// The same as of the last sample, which is up to a second old and much cheaper.
    pub fn sampled_memory(&self) -> usize {
        let sample = controls().and_then(Controls::last_statistics);
        sample.map_or_else(|| self.used_memory(), |it| it.allocated)
    }
}

fn statistics() -> Option<Statistics> {
    controls()?.statistics()
}

/// Returns whether the allocator reports the memory of the process.
pub fn has_statistics() -> bool {
    controls().is_some()
}

/// Returns the allocator's name and version.
pub fn allocator_name() -> String {
    controls().map_or_else(|| "external".to_owned(), Controls::name)
}

/// Returns unused pages to the operating system. May take long.
pub fn purge() -> io::Result<()> {
    controls().ok_or(io::ErrorKind::Unsupported)?.purge()
}

/// Returns the allocator's own report.
pub fn allocator_report() -> io::Result<Vec<u8>> {
    controls().ok_or(io::ErrorKind::Unsupported)?.report()
}
