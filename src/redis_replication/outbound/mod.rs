//! A node as the master of Redis replicas: it sends them a snapshot, and then the changes of all leaders. See `docs/internals/feeds.md`.

mod barrier;
mod copy;
pub(crate) mod leaders;
pub(crate) mod link;
mod pump;

pub(crate) use barrier::wait;
pub(crate) use barrier::wait_before_stop;

/// Why a feed or a copy can't go on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FeedError {
    #[error("{0}")]
    Source(String),
    #[error("another node does not answer")]
    Silent,
    #[error("another node is too old to feed replicas, or has sent something malformed")]
    Malformed,
    #[error("not all partitions have a leader that this node reaches")]
    Leaderless,
    #[error("other nodes have not confirmed in time that it would have all writes")]
    Unvouched,
    #[error("can't keep the copy in the data directory: {0}")]
    Spool(#[from] std::io::Error),
    #[error(
        "the encoding of a stream depends on the server that will load the file: use coterie-ctl export --for, \
         or set redis-version 7.0.15 if that server is older than Redis 8.8 and Valkey 9.1"
    )]
    AmbiguousStream,
    #[error("the replica has left")]
    Left,
}
