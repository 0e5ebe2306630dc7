//! Connects the crates of data types to the executor: their command tables, and their access to keys.
//!
//! It must not know what their commands compute.
//!
//! This crate is internal, and may change in any version.

pub mod modules;

use coterie_base::seams;
use coterie_engine::engine;
use coterie_executor::{executor, node};
use coterie_store::store;
