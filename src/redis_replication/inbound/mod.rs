//! `REPLICAOF`: a node or a whole cluster follows a Redis, a Valkey or all masters of a Redis Cluster.
//!
//! One node, the runner, has a link to each master. It applies the copy and the stream as a client would, so routing,
//! replication and durability are the usual ones. The data's time is held back to the moment of the source that has
//! been applied, so nothing expires here that the source has extended in time.

pub(crate) mod across;
pub(crate) mod apply;
pub(crate) mod connection;
mod copy;
mod link;
pub(crate) mod lookout;
pub(crate) mod plan;
mod redo;
mod runner;
mod shards;
mod stream;
mod switch;
pub(crate) mod trouble;
pub(crate) mod upkeep;

pub use plan::open;
pub use runner::follow;

/// Name of the command by which the runner tells its progress.
pub(crate) const NEWS: &str = "coterie.following";
/// Name of the command that returns a value with everything that `DUMP` leaves out.
pub(crate) const WHOLE: &str = "coterie.whole";
