//! Streams of changes that enter or leave a cluster: the change feed, standby clusters, and replication from and to Redis.
//! `README.md` maps the folders, and lists their pages.
//!
//! It must not know of the handlers of commands, or of the ports of clients.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod changes;
pub mod redis_replication;
pub mod regions;
pub mod staged_copy;

#[cfg(test)]
coterie_base::unit_tests!();
