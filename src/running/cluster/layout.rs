//! The upkeep of a cluster's layout.
//!
//! A new cluster gets the layout of its first node's settings when the second node joins: until then, a server stores no
//! cluster-wide settings. A cluster from before layouts is sharded.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::topology::{JoinError, layout};
use coterie_config::Layout;
use coterie_executor::cluster::{ClusterView, masters};
use coterie_executor::consensus::agree_for_node;
use coterie_executor::node::Node;

use super::ClusterNode;
use super::upkeep::Upkeep;

/// Pause between attempts to store the first layout.
const PAUSE: Duration = Duration::from_millis(250);
const NOTE_SLOTS_EVERY: Duration = Duration::from_secs(1);

/// Stores the layout of a cluster that has none.
pub(super) async fn store_after_upgrade(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    while !upkeep.topology.current().uses_layouts() {
        tokio::time::sleep(PAUSE).await;
        let _tried_again = upkeep.cluster.store_first_layout().await;
    }
}

impl ClusterNode {
    /// Returns the layout to store; `None` if there is one already.
    fn first_layout(&self) -> Option<Layout> {
        let (topology, config) = (self.topology.current(), self.node().config.load());
        if topology.uses_layouts() {
            return None;
        }
        Some(match config.layout {
            _ if topology.has_grown() => Layout::Sharded,
            Layout::Auto if config.redirects() => Layout::Sharded,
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

/// Logs the layout whenever it changes, or a spare joins.
pub(super) async fn log_changes(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (mut watch, mut logged) = (upkeep.topology.watch(), None);
    loop {
        let topology = watch.borrow_and_update().clone();
        let is_single = topology.aims_at_single(&BTreeSet::new());
        let now = (
            is_single,
            is_single && topology.has_spares(&BTreeSet::new()),
        );
        if topology.uses_layouts() && logged.replace(now) != Some(now) {
            let reason = topology.layout_reason();
            match now {
                (true, true) => tracing::info!(
                    "the layout is single and further nodes are spares, because {reason}"
                ),
                (true, false) => tracing::info!("the layout is single, because {reason}"),
                (false, _) => tracing::info!("the layout is sharded, because {reason}"),
            }
        }
        if watch.changed().await.is_err() {
            return;
        }
    }
}

/// Notes the slots of which this node is the master, whenever a member's state or a leader changes, and in between.
pub(super) async fn remember_slots(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (node, mut members) = (upkeep.cluster.node(), upkeep.membership.watch());
    let mut leaders = upkeep.replication.linearizable.leaders.watch();
    let mut ticks = coterie_base::clock::ticks(NOTE_SLOTS_EVERY);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Ok(()) = members.changed() => {}
            Ok(()) = leaders.changed() => {}
        }
        if masters::is_one_of_masters(&node) {
            let (view, node) = (ClusterView::of(&node), node.clone());
            offload(move || masters::note_share(&node, &view)).await;
        }
    }
}
