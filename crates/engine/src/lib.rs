//! One node's durable data: transactions, crash recovery, checkpoints, expiry, eviction and the disk tier.
//!
//! It must not know of commands, clients or the network.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod engine;

#[cfg(test)]
coterie_base::unit_tests!();
