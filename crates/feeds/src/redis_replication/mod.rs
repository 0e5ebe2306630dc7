//! Redis' replication protocol: a node as the replica of a Redis server, and as the master of Redis replicas.
//!
//! The commands that start them are in `crates/commands/src/replicaof/` and `crates/commands/src/psync/`.

pub mod definitions;
pub mod dialect;
pub mod inbound;
pub mod losses;
mod normalize;
pub mod outbound;
mod repeated_add;
pub mod samples;
pub mod valkey_json;

pub use normalize::normalize;
pub use repeated_add::is_repeated_add;
