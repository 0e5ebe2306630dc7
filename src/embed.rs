//! The embeddable API: a node in the caller's process, with or without sockets.

mod builder;
mod database;

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::DatabaseId;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep};

pub use builder::Builder;
pub use database::Database;

use coterie_executor::cluster::{ClusterView, LayoutState, LayoutStatus};
use coterie_executor::node;
use coterie_executor::readiness::failures;

use crate::running::{Running, Temporary};

/// Pause between two checks of a node that is not ready.
const READINESS_INTERVAL: Duration = Duration::from_millis(20);

/// A node in this process. Its commands take the same path as those of network clients.
///
/// Call [`Node::stop`] before the program ends: dropping a node does not shut it down gracefully, unless it is
/// [ephemeral](Builder::ephemeral).
///
/// # Examples
/// ```
/// use coterie::{Commands, Node};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// for run in 1..=2 {
///     let node = Node::builder().directory(directory.path()).listen(false).start()?;
///     assert_eq!(node.database(0).increment("runs", 1).await?, run);
///     node.stop().await?;
/// }
/// # Ok(())
/// # }
/// ```
pub struct Node {
    shared: Arc<node::Node>,
    /// `None` once the node is stopping.
    running: Option<Running>,
    temporary: Option<Temporary>,
    stopped: Arc<SetOnce<()>>,
}

/// Error of [`Node::wait_until_ready`].
#[derive(Clone, Debug, thiserror::Error)]
#[error("the node is not ready: {}", reasons.join(" "))]
#[non_exhaustive]
pub struct NotReady {
    /// The reasons at the end of the wait, as sentences.
    pub reasons: Vec<String>,
}

impl Node {
    /// Returns a builder with the default settings of a server.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the database with this number. If the number is not below the setting `databases`, every command fails.
    pub fn database(&self, number: u16) -> Database {
        Database::new(
            self.shared.clone(),
            self.stopped.clone(),
            DatabaseId(number),
        )
    }

    /// Waits until the cluster has at least so many members, its partitions have their replicas and leaders, and all data
    /// can be read and written through this node. Members that are down count, too.
    ///
    /// # Errors
    /// The timeout has passed. The node keeps running.
    pub async fn wait_until_ready(
        &self,
        members: usize,
        timeout: Duration,
    ) -> Result<(), NotReady> {
        let began = Instant::now();
        loop {
            match self.readiness(members) {
                Err(_) if began.elapsed() < timeout => sleep(READINESS_INTERVAL).await,
                result => return result,
            }
        }
    }

    fn readiness(&self, members: usize) -> Result<(), NotReady> {
        let view = ClusterView::of(&self.shared);
        let mut reasons = failures(&self.shared, &view);
        let joined = view.topology.members.len();
        if joined < members {
            reasons.push(format!("The cluster has {joined} of {members} members."));
        }
        match LayoutStatus::of(&self.shared, &view).state {
            LayoutState::Moving => reasons.push("Partitions are migrating.".into()),
            LayoutState::Electing => reasons.push("Leaders are being elected.".into()),
            LayoutState::Stable => {}
        }
        match reasons.is_empty() {
            true => Ok(()),
            false => Err(NotReady { reasons }),
        }
    }

    /// Closes all connections, syncs the write-ahead log, and releases the data directory and the ports. Writes and blocked
    /// calls of a [`Database`] fail from then on, and the data is freed with the last handle. Once begun, the stop goes on
    /// even if this future is dropped.
    ///
    /// # Errors
    /// The log could not be synced, or the node had failed.
    pub async fn stop(mut self) -> std::io::Result<()> {
        let stopping = tokio::spawn(async move {
            // A long command goes on when its caller stops waiting.
            self.shared.long_commands.drain().await;
            self.shared.stop(false);
            let running = self.running.take().expect("a node stops only once");
            let result = running.until_stopped().await;
            drop(self);
            result
        });
        stopping.await?
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The threads of an ephemeral node must end before their files are removed.
        if self.temporary.is_some()
            && let Some(running) = self.running.take()
            && let Err(error) = running.stop_blocking()
        {
            tracing::warn!(%error, "an ephemeral node did not shut down gracefully");
        }
        if self.running.is_none() {
            let _ = self.stopped.set(());
        }
    }
}

#[cfg(test)]
mod lifecycle_tests;
#[cfg(test)]
mod tests;
