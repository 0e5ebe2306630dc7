//! Memory of the process, as the allocator and the operating system report it.

// Unit tests run many nodes in one process, whose total says nothing about any of them. They go without jemalloc's
// statistics, which also tests that configuration without another build.
#[cfg_attr(all(feature = "jemalloc", not(test)), path = "memory/jemalloc.rs")]
#[cfg_attr(any(not(feature = "jemalloc"), test), path = "memory/external.rs")]
mod allocator;

pub use allocator::{HAS_STATISTICS, allocator_name, allocator_report, purge};

use super::Node;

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
        let (rss, shared) = resident_set().unwrap_or_default();
        ProcessMemory {
            rss,
            anonymous: rss.saturating_sub(shared),
            ..allocator::statistics().unwrap_or_default()
        }
    }
}

impl Node {
    /// Returns the bytes that the process has allocated, or those of the dataset if the allocator has no statistics.
    pub(crate) fn used_memory(&self) -> usize {
        allocator::statistics()
            .map_or_else(|| self.engine.store().allocated_bytes(), |it| it.allocated)
    }

    /// Returns the bytes besides the dataset that count towards `maxmemory`.
    pub(crate) fn measure_overhead(&self) -> u64 {
        allocator::statistics().map_or(0, |it| self.overhead(it.allocated))
    }
}

/// Returns the size of the resident set and of its file-backed part, in bytes: the second and third number of
/// `/proc/self/statm`, which are in pages (proc_pid_statm(5)).
fn resident_set() -> Option<(usize, usize)> {
    let text = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split_ascii_whitespace().skip(1);
    let mut bytes = || Some(pages.next()?.parse::<usize>().ok()? * rustix::param::page_size());
    Some((bytes()?, bytes()?))
}

/// Returns the physical memory of the machine, in bytes.
pub fn total_system_bytes() -> u64 {
    let system = rustix::system::sysinfo();
    system.totalram * u64::from(system.mem_unit)
}
