//! Tells a node that has come back empty from one that only shares its name with a member, such as a load balancer's.
//!
//! The topology looks the same in both cases while that member is down. But a node can never meet its former self.

use std::sync::atomic::Ordering::Relaxed;

use coterie_base::aside::aside;
use coterie_cluster::topology::{self, Change, Topology, TopologyHandle};
use coterie_protocol::NodeId;

use super::{ClusterNode, is_connected};

impl ClusterNode {
    /// Returns whether this node has joined under the name of a member, and has never met a node of that name.
    pub(super) fn is_successor(&self) -> bool {
        self.is_successor.load(Relaxed)
    }

    /// Becomes the successor of the nodes that have joined under this one's name while it was down, as when it was started
    /// without its volume. `before` is the topology that it knew at its start.
    pub(super) async fn reclaim_name(&self, before: &Topology) {
        let (node, current) = (self.own, self.topology.current());
        let namesakes = Vec::from_iter(current.namesakes(node));
        let was_stand_in =
            |id: &NodeId| !before.members.contains_key(id) && !is_connected(&self.transport, *id);
        if namesakes.is_empty() || !namesakes.iter().all(was_stand_in) {
            return;
        }
        let directory = topology::directory(&self.node().config.load().dir);
        if let Err(error) = aside(move || TopologyHandle::note_successor(&directory)).await {
            tracing::warn!(%error, "can't record that this node replaces another");
        }
        self.is_successor.store(true, Relaxed);
        // Of two namesakes, the one with the later actor is the successor.
        let from = current.members[&node].actor;
        if let Err(error) = self
            .topology
            .propose(Change::RenewActor { node, from })
            .await
        {
            tracing::warn!(%error, "the node that ran in this one's place stays a member: remove it with coterie-ctl node remove");
        }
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
            if let Err(error) = aside(move || TopologyHandle::forget_successor(&directory)).await {
                tracing::warn!(%error, "can't record that this node replaces no other");
            }
        });
    }
}
