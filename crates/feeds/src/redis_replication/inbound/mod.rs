//! Inbound replication (`REPLICAOF`): a node or a whole cluster follows a Redis, a Valkey or all masters of a Redis Cluster.
//!
//! One node, the runner, has a link to each master. It applies the copy and the stream as a client would, so routing,
//! replication and durability are the usual ones. The data's time is held back to the moment of the source that has
//! been applied, so nothing expires here that the source has extended in time.

pub mod across;
pub mod apply;
pub(crate) mod connection;
mod copy;
pub mod indexes;
mod link;
pub mod lookout;
pub mod plan;
mod redo;
mod runner;
mod shards;
mod source_clock;
mod staged;
mod stream;
mod switch;
mod transaction;
pub mod trouble;
pub mod upkeep;

pub use plan::open;
pub use runner::follow;

/// Name of the command by which the runner reports its progress.
pub const PROGRESS: &str = "coterie.following";
/// Name of the command that returns a value with everything that `DUMP` leaves out.
pub const WHOLE: &str = "coterie.whole";
