//! Clocks, locks, supervised tasks, the allocator, the calls that differ between operating systems, and the seams at
//! which tests replace sockets, time and chance.
//!
//! It must not know of the data directory, keys or other nodes.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

#[doc(hidden)]
pub mod allocator;
#[doc(hidden)]
pub mod aside;
#[doc(hidden)]
pub mod audit;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod cluster_version;
#[doc(hidden)]
pub mod compaction;
#[doc(hidden)]
pub mod events;
#[doc(hidden)]
pub mod histogram;
#[doc(hidden)]
pub mod lasting;
#[doc(hidden)]
pub mod lock;
#[doc(hidden)]
pub mod long_double;
#[doc(hidden)]
pub mod redis_version;
#[doc(hidden)]
pub mod seams;
#[doc(hidden)]
pub mod simd;
#[doc(hidden)]
pub mod strand;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod text;
#[doc(hidden)]
pub mod version;
#[doc(hidden)]
pub mod wakeups;
#[doc(hidden)]
pub mod working_memory;

#[cfg(test)]
crate::unit_tests!();
