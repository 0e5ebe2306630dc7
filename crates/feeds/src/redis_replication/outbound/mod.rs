//! Outbound replication: a node sends Redis replicas a snapshot, and then the changes of all leaders.
//!
//! The replicas share one replication stream, a `ReplicationStream`. See `crates/feeds/docs/redis-replicas.md`.

mod barrier;
mod copy;
pub mod deferred;
pub mod indexes;
pub mod leaders;
pub mod link;
mod pump;
mod requirements;
pub mod save;
pub mod source;

pub use barrier::wait;
pub use barrier::wait_before_stop;

/// Why the replication stream or a copy can't go on.
#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    #[error("{0}")]
    Source(String),
    #[error("another node does not answer")]
    Silent,
    #[error("another node is too old to serve Redis replicas, or sent a malformed message")]
    Malformed,
    #[error("some partitions have no reachable leader")]
    Leaderless,
    #[error("other nodes did not confirm in time that the snapshot would contain all writes")]
    Unvouched,
    #[error("can't write the RDB snapshot to the data directory: {0}")]
    Spool(#[from] std::io::Error),
    #[error(
        "the encoding of a stream depends on the server that will load the file: use coterie-ctl export --for"
    )]
    AmbiguousStream,
    #[error("the replica could exit on loading it, because {0}")]
    Unloadable(#[from] requirements::Unmet),
    #[error("the replica disconnected")]
    Left,
}
