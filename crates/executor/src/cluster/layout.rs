//! The layout of a cluster as clients and operators see it.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use coterie_config::Layout;
use coterie_protocol::{NodeId, PartitionId};

use super::{ClusterView, Liveness};
use crate::node::Node;

/// How far a cluster has come toward its layout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LayoutState {
    /// Partitions are migrating, or about to.
    Moving,
    /// The partitions are in place, and their leaders are being elected.
    Electing,
    Stable,
}

impl LayoutState {
    pub fn as_str(self) -> &'static str {
        match self {
            LayoutState::Moving => "moving",
            LayoutState::Electing => "electing",
            LayoutState::Stable => "stable",
        }
    }
}

/// What one node knows of the layout.
pub struct LayoutStatus {
    pub configured: Layout,
    /// What the configured layout means at present; never `Auto`.
    pub effective: Layout,
    pub state: LayoutState,
    /// Client address of the leader of all partitions, if there is one.
    pub leader: Option<SocketAddr>,
    leader_id: Option<NodeId>,
}

impl LayoutStatus {
    pub fn of(node: &Node, view: &ClusterView) -> LayoutStatus {
        let topology = &view.topology;
        let leader = match node.others() {
            Some(replication) => replication.sole_leader().map(|peer| peer.id),
            None => Some(view.own),
        };
        let state = if topology.unsettled() > 0 || topology.awaits_layout(&view.down()) {
            LayoutState::Moving
        } else if node.others().is_some_and(|it| !it.leaders_match_layout()) {
            LayoutState::Electing
        } else {
            LayoutState::Stable
        };
        LayoutStatus {
            configured: match topology.has_grown() {
                true => topology.configured_layout(),
                false => node.config.load().layout,
            },
            effective: view.effective_layout(),
            state,
            leader: leader.and_then(|id| Some(topology.members.get(&id)?.address)),
            leader_id: leader,
        }
    }

    /// Returns the fields of `INFO cluster` and `CLUSTER INFO`.
    pub fn fields(&self) -> [(&'static str, String); 4] {
        // Not its address: redis-py rejects a `CLUSTER INFO` with a colon in a value.
        let leader = self.leader_id.map(|it| it.to_string()).unwrap_or_default();
        [
            ("cluster_layout", self.effective.to_string()),
            ("cluster_layout_configured", self.configured.to_string()),
            ("cluster_layout_state", self.state.as_str().to_owned()),
            ("cluster_layout_leader", leader),
        ]
    }
}

impl ClusterView {
    /// Returns the layout that the cluster has or is changing to. A standalone server leads all its partitions.
    pub fn effective_layout(&self) -> Layout {
        match !self.topology.has_grown() || self.topology.aims_at_single(&self.down()) {
            true => Layout::Single,
            false => Layout::Sharded,
        }
    }

    /// Returns the master of all slots, if there is only one.
    pub fn sole_master(&self) -> Option<NodeId> {
        let has_one = self.topology.placements.len() == 1 || self.topology.wants_group();
        has_one.then(|| self.master(PartitionId(0)))
    }

    /// Returns the members that cluster clients see only as replicas: the followers in the single layout.
    pub fn followers(&self) -> Vec<NodeId> {
        match self.topology.wants_group() {
            true => self.replicas(PartitionId(0)).into_iter().skip(1).collect(),
            false => Vec::new(),
        }
    }

    /// Returns the members that the planner likely takes for down. A node that has just joined only suspects them.
    fn down(&self) -> BTreeSet<NodeId> {
        let peers = self.peers.iter();
        let down = peers.filter(|(_, peer)| match peer.liveness {
            Liveness::Up => false,
            Liveness::Suspect => !peer.connected,
            Liveness::Down => true,
        });
        down.map(|(id, _)| *id).collect()
    }
}
