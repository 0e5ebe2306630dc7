//! Moves work that takes long off the thread of the links, which has to answer pings.

use coterie_base::offload::offload;
use coterie_engine::Engine;
use coterie_protocol::PartitionId;

use crate::Replication;

impl Replication {
    /// Does work that locks a partition, on another thread if a long command holds that.
    pub(crate) async fn with_lock_of<R: Send + 'static>(
        &self,
        partition: PartitionId,
        work: impl FnOnce(&Engine) -> R + Send + 'static,
    ) -> R {
        if !self.engine.long_commands().holds(partition) {
            return work(&self.engine);
        }
        let engine = self.engine.clone();
        offload(move || work(&engine)).await
    }
}
