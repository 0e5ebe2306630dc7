//! Clocks, locks, supervised tasks, the allocator, the calls that differ between operating systems, and the hooks at
//! which tests replace sockets, time and chance.
//!
//! It must not know of the data directory, keys or other nodes.
//!
//! This crate is internal, and may change in any version.

pub mod allocator;
pub mod atomic_bits;
pub mod audit;
pub mod clock;
pub mod cluster_version;
pub mod compaction;
pub mod databases;
pub mod events;
pub mod histogram;
pub mod lock;
pub mod long_double;
pub mod offload;
pub mod redis_version;
pub mod simd;
pub mod strand;
pub mod supervision;
pub mod system;
pub mod test_hooks;
pub mod text;
pub mod version;
pub mod wakeups;
pub mod working_memory;

#[cfg(test)]
crate::unit_tests!();
