//! Connects the crates of data types to the executor: their command tables, and their access to keys.
//!
//! It must not know what their commands compute.
//!
//! This crate is internal. Only what the crate `coterie` has released is kept from one version to the next.

#[doc(hidden)]
pub mod modules;

use coterie_base::seams;
use coterie_engine::engine;
use coterie_executor::{executor, node};
use coterie_store::store;
