//! One node's durable data: transactions, crash recovery, checkpoints, expiry, eviction and the disk tier.
//!
//! It must not know of commands, clients or the network.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod engine;

use coterie_base::{allocator, clock, lasting, lock, seams, wakeups};
use coterie_config::config;
use coterie_disk::{tier, wal};
use coterie_order as order;
use coterie_store::{rdb, store};

#[cfg(test)]
coterie_base::unit_tests!();
