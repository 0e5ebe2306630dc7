//! The files of a node: the write-ahead log, checkpoints, and the value files of the disk tier.
//!
//! It stores bytes, and must not know what a record or a value means. `crates/disk/README.md` describes its design.
//!
//! This crate is internal, and may change in any version.

pub mod tier;
pub mod wal;

#[cfg(test)]
coterie_base::unit_tests!();
