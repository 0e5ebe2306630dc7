//! Tests through the public API, with a stand-in for the store.

mod aggregation;
mod budget;
mod definitions;
mod expansion;
mod fuzz;
mod maintenance;
mod matching;
mod memory;
mod options;
mod profile;
mod recorded;
mod saving;
mod scan;
mod searching;
mod skipping;
mod snapshots;
mod snippets;
mod spelling;
mod store;
mod streaming;
mod suggestions;
mod vectors;
mod words;
