//! The ports of clients: RESP connections, native clients, forwarded requests, and data over HTTP and gRPC.
//!
//! It must not know of the handlers of commands, which it reaches through the executor.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod api;
pub mod server;

#[cfg(test)]
coterie_base::unit_tests!();
