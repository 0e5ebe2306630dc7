//! The state that a node's connections share, and the execution of requests for all front ends.
//!
//! It must not know of sockets of clients, or of any command but through its `CommandSpec`.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod executor;
pub mod node;

use coterie_base::{allocator, aside, clock, histogram, lasting, lock, seams, system, wakeups};
use coterie_cluster::{topology, transport};
use coterie_config::{acl, config, tls};
use coterie_disk::{tier, wal};
use coterie_engine::engine;
use coterie_lua::lua;
use coterie_order as order;
use coterie_replication::replication;
use coterie_store::{rdb, store};

#[cfg(test)]
coterie_base::unit_tests!();
