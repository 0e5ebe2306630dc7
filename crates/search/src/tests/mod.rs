//! Tests through the public API, with a stand-in for the store.

mod aggregation;
mod budget;
mod definitions;
mod fuzz;
mod maintenance;
mod matching;
mod memory;
mod options;
mod recorded;
mod saving;
mod scan;
mod searching;
mod snapshots;
mod snippets;
mod store;
mod streaming;
mod vectors;
mod words;
