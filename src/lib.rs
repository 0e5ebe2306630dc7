//! Coterie: a Redis-compatible, durable, distributed key-value database.

pub mod acl;
pub mod clock;
pub mod cluster;
pub mod commands;
mod compat;
pub mod config;
#[doc(hidden)]
pub mod doctor;
mod embed;
pub mod engine;
mod executor;
pub mod http;
mod lasting;
mod lock;
pub mod lua;
pub mod node;
mod order;
mod rdb;
mod redis_replication;
pub mod running;
mod seams;
pub mod server;
pub mod service;
#[cfg(test)]
mod simulation;
pub mod store;
mod text;
pub mod tls;
mod wakeups;
pub mod wal;

pub use embed::{Batch, Builder, CallError, Commands, Database, Level, Node};

// Former paths of these modules, kept for compatibility.
#[doc(hidden)]
pub use cluster::{membership, replication, topology, transport};
#[doc(hidden)]
pub use commands::{report, session};
#[doc(hidden)]
pub use config::doors;
#[doc(hidden)]
pub use coterie_protocol::text::glob;
#[doc(hidden)]
pub use lua::{self as scripting, functions, scripts};
#[doc(hidden)]
pub use node::{
    blocked as blocking, clients, cluster_view, latency, outstanding, pubsub, rates, statistics,
    tracking,
};
#[doc(hidden)]
pub use store::{effect, events, hyperloglog};

pub use lua::REDIS_VERSION;
