//! Leader, term and lease of each partition, as far as this node knows.

use coterie_protocol::{NodeId, PartitionId};
use coterie_replication::Replication;
use coterie_replication::linearizable::Leader;

use crate::cluster::ClusterView;
use crate::node::Node;

/// The leader of a partition, as this node knows it.
#[derive(Clone, Copy)]
pub struct Lead {
    /// `None` during an election, or if too few replicas can be reached.
    pub leader: Option<NodeId>,
    /// Counter of the latest term.
    pub term: u64,
    /// Whether this node leads and may answer reads without asking others, or is idle and can get a lease.
    pub has_lease: bool,
}

/// Returns the lead of each partition, by number.
pub fn leads(node: &Node, view: &ClusterView) -> Vec<Lead> {
    let is_serving = !node.is_removed();
    let alone = Lead {
        leader: is_serving.then_some(view.own),
        term: 0,
        has_lease: is_serving,
    };
    let lead = |partition| match node.others() {
        Some(replication) if is_serving => among_others(replication, view, partition),
        _ => alone,
    };
    view.partitions().iter().map(lead).collect()
}

fn among_others(replication: &Replication, view: &ClusterView, partition: PartitionId) -> Lead {
    let leaders = &replication.linearizable.leaders;
    let term = leaders.term(partition);
    let leader = match replication.leader(partition) {
        Leader::Own(_) => Some(view.own),
        // That peer may only relay to the leader.
        Leader::Peer(_) => replication.peer_of(term.leader()).map(|peer| peer.id),
        Leader::Nobody => None,
    };
    Lead {
        leader,
        term: term.counter(),
        has_lease: leader == Some(view.own) && replication.is_lease_available(partition, term),
    }
}
