//! The state that a node's connections share, and the execution of requests for all front ends.
//!
//! It must not know of sockets of clients, or of any command but through its `CommandSpec`.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod executor;
pub mod node;

#[cfg(test)]
coterie_base::unit_tests!();
