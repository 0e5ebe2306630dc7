//! A node as a member of a cluster: starts and connects transport, topology, membership and replication.
//!
//! A server that no other node has joined is a cluster of one. It listens for other nodes and keeps a topology, but its
//! requests never involve other nodes.

mod agreement;
mod awaited_data;
mod eviction;
mod file_reports;
mod handler;
mod healing;
mod introduction;
mod layout;
mod log_ends;
mod metadata_lease;
mod namesakes;
mod overfull;
pub(crate) mod plane;
mod ports;
mod recorded_replies;
mod recovery;
mod removal;
mod restore;
mod search;
mod secrets;
mod seed;
mod start;
mod stretch;
mod upkeep;
mod view;

use std::sync::atomic::{AtomicBool, AtomicU8};
use std::sync::{Arc, Weak};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_cluster::membership::{Liveness, Membership};
use coterie_cluster::topology::healing::Blocked;
use coterie_cluster::topology::{Description, TopologyHandle};
use coterie_cluster::transport::Transport;
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use coterie_replication::Replication;

pub(super) use recovery::{intact_without_this_node, is_recovering};
pub(super) use secrets::read as read_secrets;
pub use start::{ClusterError, known_seed, start};
pub(super) use start::{
    check_join, choose_first_version, internal_addresses, internal_bind, is_occupied, needs_port,
    stored_topology, wait, with_agreed,
};

/// Longest time that a stopping node waits for the delivery of its pub/sub messages.
const DELIVERY_WAIT: Duration = Duration::from_secs(5);

/// A node's place in its cluster, created once all components have started.
#[derive(Clone)]
pub struct ClusterNode {
    own: NodeId,
    /// Weak, since the node owns its place.
    node: Weak<Node>,
    /// Description of this node for the topology.
    description: Description,
    transport: Arc<Transport>,
    topology: TopologyHandle,
    replication: Arc<Replication>,
    membership: Arc<Membership>,
    /// Whether the node has joined in this run, and has not yet been seen with all of its first partitions.
    is_new: Arc<AtomicBool>,
    /// Whether the node may take the place of a member with its name. See [`namesakes`].
    is_successor: Arc<AtomicBool>,
    /// For each partition, how many more checks may find its replica out of sync before the node is not ready. 0 at the start.
    in_sync_credit: Arc<[AtomicU8]>,
    healing_blocked: Arc<Mutex<Option<Blocked>>>,
    metadata_leases: Arc<metadata_lease::MetadataLeases>,
}

impl ClusterNode {
    /// Returns the node. A caller holds it, or runs on the transport, whose handler does.
    fn node(&self) -> Arc<Node> {
        self.node.upgrade().expect("the node outlives its tasks")
    }

    /// Returns whether a node seems alive to this one.
    fn is_live(&self, id: NodeId) -> bool {
        match self.membership.state(id) {
            Liveness::Up | Liveness::Suspect => true,
            Liveness::Down => false,
            Liveness::Unknown => id == self.own || is_connected(&self.transport, id),
        }
    }

    /// Prepares the other nodes to take over, while this one still serves its clients. A node that has failed does not wait.
    pub(crate) async fn prepare_stop(&self) {
        if self.node().failure().is_none() {
            let seconds = self.node().config.load().shutdown_timeout;
            self.replication
                .prepare_stop(Duration::from_secs(seconds.into()))
                .await;
        }
    }

    /// Disconnects from the cluster. Acknowledged writes are already in the logs.
    pub async fn stop(&self) {
        // On the thread of the elections, which must not release the same partitions at the same time.
        let replication = self.replication.clone();
        let handover = async move { replication.hand_over_all().await };
        let _ = self.transport.runtime().spawn(handover).await;
        let _ = tokio::time::timeout(DELIVERY_WAIT, self.node().messages_received()).await;
        self.membership.leave();
        let topology = self.topology.clone();
        // Its tasks belong to the transport's runtime.
        let _ = self
            .transport
            .runtime()
            .spawn(async move { topology.shutdown().await })
            .await;
        self.transport.stop().await;
    }
}

pub(super) fn is_connected(transport: &Transport, id: NodeId) -> bool {
    transport.link(id).is_some_and(|link| link.is_up())
}
