//! The files of a node: the write-ahead log, checkpoints, and the value files of the disk tier.
//!
//! It stores bytes, and must not know what a record or a value means.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

pub mod tier;
#[doc(hidden)]
pub mod wal;

use coterie_base::{histogram, lasting, lock, seams, system, version, wakeups};

#[cfg(test)]
coterie_base::unit_tests!();
