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

#[cfg(test)]
coterie_base::unit_tests!();
