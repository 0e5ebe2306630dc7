//! Modules and constants that released versions had at the root of the crate.
//!
//! Items are listed by name. A glob or a whole module would also export whatever the internal crates share later.

#![allow(missing_docs, reason = "the owning crates document these modules")]

mod base;
mod distribution;
mod execution;
mod state;
mod storage;

pub use base::{acl, clock, doors, events, glob, service, tls};
pub use distribution::{doctor, membership, replication, topology, transport};
pub use execution::{commands, lua, server};
pub use state::node;
pub use storage::{engine, store, wal};

pub use commands::{report, session};
pub use lua::{self as scripting, REDIS_VERSION, functions, scripts};
pub use node::{
    blocked as blocking, clients, cluster_view, latency, outstanding, pubsub, rates, statistics,
    tracking,
};
pub use store::{effect, hyperloglog};

/// The parts of a cluster.
pub mod cluster {
    pub use super::{membership, replication, topology, transport};
}
