//! Connects the crates of data types to the executor: their command tables, and their access to keys.
//!
//! It must not know what their commands compute.
//!
//! This crate is internal, and may change in any version.

pub mod modules;
