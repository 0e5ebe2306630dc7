//! Streams of changes that enter or leave a cluster: the change feed, standby clusters, and replication from and to Redis.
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

use coterie_base::{aside, clock, lock, seams};
use coterie_cluster::topology;
use coterie_config::{acl, config, tls};
use coterie_disk::{tier, wal};
use coterie_engine::engine;
use coterie_executor::{executor, node};
use coterie_lua::lua;
use coterie_order as order;
use coterie_replication::replication;
use coterie_store::{rdb, store};

#[cfg(test)]
coterie_base::unit_tests!();
