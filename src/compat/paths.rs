//! Modules and constants that released versions had at the root of the crate.

pub use coterie_protocol::text::glob;

pub use crate::cluster::{membership, replication, topology, transport};
pub use crate::commands::{report, session};
pub use crate::config::doors;
pub use crate::lua::{self as scripting, REDIS_VERSION, functions, scripts};
pub use crate::node::{
    blocked as blocking, clients, cluster_view, latency, outstanding, pubsub, rates, statistics,
    tracking,
};
pub use crate::store::{effect, events, hyperloglog};
