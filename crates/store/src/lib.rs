//! Keys and values in memory, and Redis' formats for values.
//!
//! It must not know of commands, settings or connections, and it opens no file or socket.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod rdb;
pub mod store;

#[cfg(test)]
coterie_base::unit_tests!();
