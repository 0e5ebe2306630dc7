//! Stores the first layout of a cluster, which also records that all members support layouts.
//!
//! A new cluster gets that of its first node's settings when the second node joins: until then, a server stores no
//! cluster-wide settings. An upgraded cluster is sharded.

use std::time::Duration;

use coterie_cluster::topology::{JoinError, layout};
use coterie_config::config::{Layout, Redirect};
use coterie_executor::executor::consensus::agree_for_node;
use coterie_executor::node::Node;

use super::ClusterNode;
use super::upkeep::Upkeep;

/// Pause between checks whether the last member has been upgraded.
const PAUSE: Duration = Duration::from_millis(250);

/// Stores the layout of a cluster that had older members, once it has none.
pub(super) async fn store_after_upgrade(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    while !upkeep.topology.current().uses_layouts() {
        tokio::time::sleep(PAUSE).await;
        let _tried_again = upkeep.cluster.store_first_layout().await;
    }
}

impl ClusterNode {
    /// Returns the layout to store; `None` if there is one already, or a member may not support it.
    fn first_layout(&self) -> Option<Layout> {
        let (topology, config) = (self.topology.current(), self.node().config.load());
        if topology.uses_layouts() || self.replication.without_layouts(&topology).is_some() {
            return None;
        }
        Some(match config.layout {
            _ if topology.has_grown() => Layout::Sharded,
            Layout::Auto if config.redirect == Redirect::Moved => Layout::Sharded,
            layout => layout,
        })
    }

    pub(super) async fn store_first_layout(&self) -> Result<(), JoinError> {
        if self.first_layout().is_none() {
            return Ok(());
        }
        let unstored = || JoinError::Unavailable("its layout could not be stored".to_owned());
        if !self.node().agreed.is_begun() {
            return Err(unstored());
        }
        let draft = |_: &Node| {
            let entries = self.first_layout().map(layout::entries);
            Ok((entries.unwrap_or_default(), ()))
        };
        let stored = agree_for_node(&self.node(), draft).await;
        stored.map_err(|_| unstored())
    }
}
