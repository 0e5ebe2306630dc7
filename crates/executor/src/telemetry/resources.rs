//! Disk space and the memory limit of the node's container, which are sampled because reading them does I/O.

use coterie_base::system::calls;
use coterie_disk::wal::Log;
use rustix::process::{Resource, getrlimit};

use super::memory::total_system_bytes;

/// One sample, in bytes. What is unknown or unlimited is 0.
#[derive(Clone, Copy, Default)]
pub struct Resources {
    pub disk_total: u64,
    pub disk_free: u64,
    /// Disk space by which the write-ahead log can grow before writes are refused.
    pub disk_headroom: u64,
    /// Limit of the process' cgroup, if that is below the memory of the machine.
    pub memory_limit: u64,
}

impl Resources {
    pub fn read(log: &Log) -> Self {
        let space = log.space().ok().filter(|it| it.total < u64::MAX);
        Resources {
            disk_total: space.map_or(0, |it| it.total),
            disk_free: space.map_or(0, |it| it.free),
            disk_headroom: space.and(log.headroom().ok()).unwrap_or(0),
            memory_limit: container_memory().unwrap_or(0),
        }
    }
}

/// Returns the memory that the process can get from its machine, its container and its resource limits, in bytes.
pub fn usable_memory() -> u64 {
    // Both limits count pages that are never touched: those of stacks, and in the address space also mapped files.
    const STACK_BYTES: u64 = 128 << 20;
    let data = (getrlimit(Resource::Data).current).map(|it| it - STACK_BYTES.min(it / 2));
    let address_space = getrlimit(Resource::As).current.map(|it| it / 2);
    let limits = [container_memory(), data, address_space];
    (limits.into_iter().flatten()).fold(total_system_bytes(), u64::min)
}

/// Returns the memory limit of the process' cgroup, if that is below the memory of the machine.
pub(crate) fn container_memory() -> Option<u64> {
    calls()
        .memory_limit()
        .filter(|it| *it < total_system_bytes())
}
