//! The configuration of a node: settings, users, certificates and the service manager.
//!
//! It must not know of keys or of a running node.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

#[doc(hidden)]
pub mod acl;
#[warn(missing_docs)]
pub mod config;
#[doc(hidden)]
pub mod service;
#[doc(hidden)]
pub mod tls;

use coterie_base::{events, lock, redis_version, system, text, version};
use coterie_disk::wal;

#[cfg(test)]
coterie_base::unit_tests!();
