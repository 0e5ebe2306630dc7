//! What replies wait for, and how they are woken when a quorum has their changes.

pub mod barrier;
pub(crate) mod batching_delay;
pub(crate) mod replica_count;
pub mod waiters;
