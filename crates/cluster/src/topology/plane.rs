//! Interface that moves need from the data path.

use std::future::Future;
use std::pin::Pin;

use coterie_protocol::{Epoch, NodeId, PartitionId};

/// A boxed future that can be sent to other threads.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Result of a synchronisation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SyncSummary {
    /// Number of keys that were fetched.
    pub keys: u64,
    /// Number of bytes that were fetched.
    pub bytes: u64,
}

/// The data path of this node, as moves use it. Dropping a future cancels its work.
pub trait DataPlane: Send + Sync + 'static {
    /// Fetches a partition to this node, which is a new replica since the epoch `since`. Ends when this node has
    /// everything that a sufficient number of the old replicas (`from`) have, so that every acknowledged write is
    /// included. May be called again for a partition that is complete.
    ///
    /// The data path itself must ensure that the partition was empty when that epoch took effect on this node: from
    /// then on, the node takes part in writes.
    fn synchronize(
        &self,
        partition: PartitionId,
        since: Epoch,
        from: Vec<NodeId>,
    ) -> BoxFuture<'static, Result<SyncSummary, String>>;

    /// Completes when no request of an epoch before this one is in flight on this node, and none is accepted any more.
    fn drained(&self, epoch: Epoch) -> BoxFuture<'static, ()>;

    /// Deletes the data of a partition that this node has not held since the epoch `left`, unless a later epoch has
    /// brought the partition back. Called again after a restart, also for partitions that may be empty already.
    fn forget(&self, partition: PartitionId, left: Epoch);
}
