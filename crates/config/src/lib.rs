//! The configuration of a node: settings, users, certificates and the service manager.
//!
//! It must not know of keys or of a running node.
//!
//! This crate is internal, and may change in any version.

pub mod acl;
#[warn(missing_docs)]
pub mod config;
pub mod service;
pub mod tls;

use coterie_base::{events, lock, redis_version, system, text, version};
use coterie_disk::wal;

#[cfg(test)]
coterie_base::unit_tests!();
