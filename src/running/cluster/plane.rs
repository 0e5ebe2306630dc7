//! Gives the topology's moves access to this node's data.

use std::sync::Arc;

use coterie_cluster::topology::{BoxFuture, DataPlane, SyncSummary};
use coterie_protocol::{Epoch, NodeId, PartitionId};
use coterie_replication::Replication;

/// Replication as the topology's moves use it.
pub(crate) struct Plane(pub(crate) Arc<Replication>);

impl DataPlane for Plane {
    fn synchronize(
        &self,
        partition: PartitionId,
        since: Epoch,
        from: Vec<NodeId>,
    ) -> BoxFuture<'static, Result<SyncSummary, String>> {
        let replication = self.0.clone();
        Box::pin(async move {
            replication.reached(since).await;
            replication.in_sync(partition).await;
            // The new replica has the leader's damage, and the replica that leaves may have the only intact values.
            replication.repair_partition(partition).await;
            // After this step, nothing would empty a replica from an earlier move if a power loss brought it back.
            let log = replication.engine.log();
            log.wait_until_synced(log.appended()).await;
            if !replication.engine.has_eventual_databases(partition) {
                return Ok(SyncSummary::default());
            }
            match replication.synchronize(partition, &from).await {
                Ok(summary) => Ok(SyncSummary {
                    keys: summary.keys,
                    bytes: summary.bytes,
                }),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn drained(&self, epoch: Epoch) -> BoxFuture<'static, ()> {
        let replication = self.0.clone();
        Box::pin(async move {
            replication.reached(epoch).await;
            replication.epochs.drained(epoch).await;
            replication.settled_in_sets(epoch).await;
            replication.wait_for_consumers().await;
        })
    }

    fn forget(&self, partition: PartitionId, left: Epoch) {
        if self.0.holds(partition) {
            // It has moved back since.
            return;
        }
        self.0.engine.forget(partition, left);
    }
}
