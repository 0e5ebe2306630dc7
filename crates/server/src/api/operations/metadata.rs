//! The node's health, and its view of the cluster.

use std::net::SocketAddr;

use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::cluster::leads::leads;
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::node::Node;
use coterie_executor::readiness;
use coterie_protocol::NodeId;

use crate::api::{ApiError, Caller};

pub struct Metadata {
    pub node_id: String,
    pub cluster_id: String,
    pub version: &'static str,
    pub epoch: u64,
    pub members: Vec<Member>,
    /// In the order of their numbers.
    pub partitions: Vec<Partition>,
}

pub struct Member {
    pub id: String,
    /// The address for Redis clients.
    pub address: String,
    pub is_up: bool,
}

/// The ids of a partition's nodes.
pub struct Partition {
    pub leader: Option<String>,
    pub replicas: Vec<String>,
}

/// Returns the reasons why the node can't serve all data; none if it is healthy.
pub fn obstacles(node: &Node) -> Vec<String> {
    readiness::obstacles(node, &ClusterView::of(node))
}

pub fn metadata(caller: &Caller) -> Result<Metadata, ApiError> {
    caller.check_permission(&["COTERIE.TOPOLOGY"])?;
    let view = ClusterView::of(caller.node());
    let endpoints = Endpoints::of(caller.node(), caller.connection().client());
    let members = view.topology.members.iter().map(|(id, member)| Member {
        id: id.to_string(),
        address: SocketAddr::new(endpoints.ip(member), member.address.port()).to_string(),
        is_up: view.peer(*id).liveness == Liveness::Up,
    });
    let layout = view.partitions();
    let partitions = layout.iter().zip(leads(caller.node(), &view));
    let partitions = partitions.map(|(id, lead)| Partition {
        leader: lead.leader.as_ref().map(NodeId::to_string),
        replicas: view.replicas(id).iter().map(NodeId::to_string).collect(),
    });
    Ok(Metadata {
        node_id: view.own.to_string(),
        cluster_id: view.topology.cluster.to_string(),
        version: env!("CARGO_PKG_VERSION"),
        epoch: view.topology.epoch.0,
        members: members.collect(),
        partitions: partitions.collect(),
    })
}
