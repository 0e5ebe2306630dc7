//! Tests through the public API, with a stand-in for the store.

mod aggregation;
mod definitions;
mod fuzz;
mod maintenance;
mod options;
mod recorded;
mod scan;
mod searching;
mod store;
mod vectors;
