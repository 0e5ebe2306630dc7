//! Moves work that takes long off the thread of the links, which has to answer pings.

use coterie_protocol::PartitionId;

use super::Replication;
use crate::engine::Engine;
use crate::seams::has_threads;

impl Replication {
    /// Does work that locks a partition, on another thread if a long command holds that.
    pub(super) async fn with_lock_of<R: Send + 'static>(
        &self,
        partition: PartitionId,
        work: impl FnOnce(&Engine) -> R + Send + 'static,
    ) -> R {
        if !self.engine.long_commands().holds(partition) {
            return work(&self.engine);
        }
        let engine = self.engine.clone();
        aside(move || work(&engine)).await
    }
}

/// Does work on another thread, or in a simulation on this one. A panic comes back to the caller.
pub async fn aside<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> R {
    if !has_threads() {
        return work();
    }
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is being shut down, and drops this task next.
        Err(_) => std::future::pending().await,
    }
}
