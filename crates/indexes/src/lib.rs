//! Keeps a node's secondary indexes up to date with its store, and takes their queries through the cluster.
//!
//! It must not know of other commands, or of the protocol or port by which a request has come.
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod indexes;
