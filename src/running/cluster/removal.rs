//! Removal of this node from its cluster: it remembers that, and serves no data any more.

use std::sync::Arc;

use coterie_cluster::topology::{Topology, TopologyHandle};
use coterie_disk::wal::LogOffset;
use coterie_executor::cluster::{
    self, Answer, ClusterView, Proposal, ProposalError, REMOVED, Safety,
};
use coterie_executor::node::Node;
use coterie_protocol::{Epoch, NodeId};
use tokio::time::Instant;

/// Notes that the cluster has removed this node.
pub(super) async fn note(node: &Node, topology: &TopologyHandle) {
    if node.set_removed() {
        tracing::error!("{REMOVED}");
    }
    if let Err(error) = topology.remember_removal().await {
        // After a restart, the other nodes report the removal again.
        tracing::warn!(%error, "can't record that this node was removed from the cluster");
    }
}

/// Last known state of the cluster that this node was removed from.
pub(super) struct Former {
    pub(super) own: NodeId,
    pub(super) topology: Arc<Topology>,
}

impl cluster::Cluster for Former {
    fn topology(&self) -> Arc<Topology> {
        self.topology.clone()
    }

    fn view(&self) -> ClusterView {
        ClusterView {
            own: self.own,
            topology: self.topology.clone(),
            peers: Default::default(),
            leader: None,
            has_quorum: false,
            messages_sent: 0,
            messages_received: 0,
            log_failure: None,
        }
    }

    fn propose(&self, _: Proposal) -> Answer<Result<Epoch, ProposalError>> {
        let refusal = REMOVED.trim_start_matches("CLUSTERDOWN ").to_owned();
        Box::pin(async { Err(ProposalError::Unavailable(refusal)) })
    }

    fn wait(&self, _: LogOffset, _: usize, _: Safety, _: Option<Instant>) -> Answer<usize> {
        Box::pin(async { 0 })
    }
}
