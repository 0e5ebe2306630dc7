//! Tells a node that has come back empty from one that only shares its name with a member, such as a load balancer's.
//!
//! The topology looks the same in both cases while that member is down. But a node can never meet its former self.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_cluster::topology::{self, Change, Marker, ProposeError};
use coterie_protocol::NodeId;

use super::upkeep::Upkeep;
use super::{ClusterNode, is_connected};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Makes this node the successor of those that have joined under its name while it was down, as when it was started without
/// its volume.
pub(super) async fn reclaim_name(upkeep: Upkeep) {
    let (cluster, node, before) = (
        &upkeep.cluster,
        upkeep.cluster.own,
        &upkeep.first_topology.members,
    );
    // Nobody can join while the only member is down.
    if before.len() == 1 {
        return;
    }
    let latest = loop {
        match cluster.topology.latest().await {
            Some(latest) => break latest,
            None => tokio::time::sleep(RETRY_AFTER).await,
        }
    };
    let namesakes = Vec::from_iter(latest.namesakes(node));
    let was_stand_in =
        |id: &NodeId| !before.contains_key(id) && !is_connected(&cluster.transport, *id);
    if namesakes.is_empty() || !namesakes.iter().all(was_stand_in) {
        return;
    }
    let directory = topology::directory(&cluster.node().config.load().dir);
    if let Err(error) = offload(move || Marker::SUCCESSOR.create(&directory)).await {
        tracing::warn!(%error, "can't record that this node replaces another");
    }
    cluster.is_successor.store(true, Relaxed);
    // Of two namesakes, the one with the later incarnation is the successor.
    let renewal = Change::RenewIncarnation {
        node,
        from: latest.members[&node].incarnation,
    };
    while let Err(ProposeError::Unavailable(_)) = cluster.topology.propose(renewal.clone()).await {
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

impl ClusterNode {
    /// Returns whether this node has joined under the name of a member, and has never met a node of that name.
    pub(super) fn is_successor(&self) -> bool {
        self.is_successor.load(Relaxed)
    }

    /// Gives up the claim to another member's place for good if a node with this one's name is connected, or none is left.
    pub(super) fn check_namesakes(&self) {
        if !self.is_successor() {
            return;
        }
        let current = self.topology.current();
        let running = (current.namesakes(self.own)).find(|id| is_connected(&self.transport, *id));
        let has_succeeded =
            current.members.contains_key(&self.own) && current.namesakes(self.own).next().is_none();
        if running.is_none() && !has_succeeded || !self.is_successor.swap(false, Relaxed) {
            return;
        }
        if let Some(other) = running {
            tracing::warn!(
                %other,
                "another node has the same 'cluster-announce-hostname' and port, so neither is recognized if it comes back empty"
            );
        }
        let directory = topology::directory(&self.node().config.load().dir);
        self.transport.runtime().spawn(async move {
            if let Err(error) = offload(move || Marker::SUCCESSOR.remove(&directory)).await {
                tracing::warn!(%error, "can't record that this node replaces no other");
            }
        });
    }
}
