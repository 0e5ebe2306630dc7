//! The handlers and descriptions of all commands, and the import of Redis' files, which replays commands.
//!
//! It must not know of the protocol or port by which a request has come.
//!
//! This crate is internal, and may change in any version.

pub mod commands;
pub mod import;

#[cfg(test)]
mod tests;

use coterie_base::{aside, clock, lock, long_double, system, text, version};
use coterie_cluster::{topology, transport};
use coterie_config::{acl, config, service};
use coterie_disk::wal;
use coterie_engine::engine;
use coterie_executor::{executor, node};
use coterie_feeds::{changes, redis_replication, regions};
use coterie_lua::lua;
use coterie_replication::replication;
use coterie_store::{rdb, store};

#[cfg(test)]
coterie_base::unit_tests!();
