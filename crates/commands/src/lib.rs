//! The handlers and descriptions of all commands, and the import of Redis' files, which replays commands.
//!
//! It must not know of the protocol or port by which a request has come.
//!
//! This crate is internal, and may change in any version.

mod acl;
pub mod agreement;
mod bitmaps;
mod client;
mod cluster;
pub mod command;
pub mod config;
mod connection;
mod coterie;
mod count;
mod debug;
pub(crate) mod dump;
mod expiry;
mod functions;
mod geo;
mod hashes;
mod help;
mod hot_keys;
mod hyperloglog;
pub mod import;
mod info;
mod items;
#[cfg(feature = "json")]
mod json;
mod keys;
mod latency;
mod lists;
mod memory;
pub mod module_values;
mod modules;
mod object;
mod psync;
mod pubsub;
mod region;
mod region_link;
pub mod replicaof;
pub mod report;
mod rewrite;
mod sampling;
mod scan;
mod scripts;
#[cfg(feature = "search")]
mod search;
mod sentinel;
mod server;
mod sets;
mod slowlog;
mod sort;
mod sorted_sets;
mod streams;
mod strings;
pub mod table;
#[cfg(test)]
mod tests;
mod timeout;
mod transactions;
mod value;
mod wait;
mod watch;
mod whole_values;

pub use acl::{
    check_version as check_version_of_users, configured_users, known_commands, reload_users,
};
pub use client::maintenance::{give_notice_of_drains, give_notice_of_stop};
pub use cluster::cluster_info;
pub use coterie::write_topology;
pub use functions::{
    check_library, hear as hear_of_library, open as open_functions, tell_again as tell_of_libraries,
};
pub use sentinel::announce_masters;

#[cfg(test)]
coterie_base::unit_tests!();
