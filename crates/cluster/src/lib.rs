//! Connects nodes: `transport` carries messages, `membership` detects failed nodes, `topology` agrees on which nodes
//! hold which partition, and `doctor` judges the result.
//!
//! It must not know of the engine, so it never reads or writes a key.
//!
//! This crate is internal, and may change in any version.

pub mod doctor;
pub mod membership;
pub mod topology;
pub mod transport;

use coterie_base::{aside, clock, lasting, lock, seams, system, wakeups};
use coterie_config::{config, tls};
use coterie_disk::wal;
use coterie_order as order;

#[cfg(test)]
coterie_base::unit_tests!();
