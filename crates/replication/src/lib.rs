//! Brings writes to all replicas of a partition: elections, log shipping, resynchronization and repair.
//!
//! It ships effects, and must not know of commands or clients.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod replication;

#[cfg(test)]
coterie_base::unit_tests!();
