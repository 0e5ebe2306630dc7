//! The ports of clients: RESP connections, native clients, forwarded requests, and data over HTTP and gRPC.
//!
//! It must not know of the handlers of commands, which it reaches through the executor.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod api;
pub mod server;

use coterie_base::{allocator, aside, lasting, lock, seams, system, text, wakeups};
use coterie_cluster::{topology, transport};
use coterie_config::{acl, config, tls};
use coterie_disk::tier;
use coterie_executor::{executor, node};
use coterie_feeds::changes;
use coterie_order as order;
use coterie_replication::replication;
use coterie_store::store;

#[cfg(test)]
coterie_base::unit_tests!();
