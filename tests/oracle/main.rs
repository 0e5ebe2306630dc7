//! Differential tests: the same input goes to the server under test and to `redis-server`, and the replies must agree.

#[path = "../common/mod.rs"]
mod common;

mod acl;
mod blocking;
mod cluster;
mod command_table;
mod dump;
mod field_expiry;
mod generated;
mod hashes;
mod info;
mod intended;
mod later_info;
mod load;
mod long_collections;
mod mutated;
mod newer_data;
mod newer_dumps;
mod newer_propagation;
mod newer_scripts;
mod pipelines;
mod raw;
mod runner;
mod script;
mod scripts;
mod scripts_seen;
mod sentinel;
mod streams;
mod streams_blocking;
mod transactions;
mod trimming;
mod unchanged;
