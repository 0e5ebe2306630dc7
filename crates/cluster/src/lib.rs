//! Connects nodes: `transport` carries messages, `membership` detects failed nodes, `topology` agrees on which nodes
//! hold which partition, and `doctor` judges the result.
//!
//! It must not know of the engine, so it never reads or writes a key.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

#[doc(hidden)]
pub mod doctor;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod topology;
#[doc(hidden)]
pub mod transport;

use coterie_base::{aside, clock, lasting, lock, seams, system, wakeups};
use coterie_config::{config, tls};
use coterie_disk::wal;
use coterie_store::{order, store};

#[cfg(test)]
coterie_base::unit_tests!();
