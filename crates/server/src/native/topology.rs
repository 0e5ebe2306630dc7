//! The topology as a native client needs it: the addresses that it can use, and each partition's leader first.

use std::net::SocketAddr;

use coterie_cluster::topology::{Member, Step, Topology};
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::endpoints::Endpoints;
use coterie_executor::node::Node;
use coterie_executor::session::Origin;
use coterie_protocol::internal::client::{ClientMember, ClientTopology};
use coterie_protocol::{NodeId, PartitionId};

/// Returns the topology for a client; `None` before there is one.
pub(super) fn describe(node: &Node, origin: &Origin) -> Option<ClientTopology> {
    if origin.user.is_none() {
        let topology = node.replication()?.routes().topology.clone();
        return with_addresses(node, &topology, &|_, member| member.internal);
    }
    let endpoints = Endpoints::of(node, &origin.client);
    with_addresses(node, &ClusterView::of(node).topology, &|id, member| {
        SocketAddr::new(endpoints.ip(member), endpoints.port(id, member))
    })
}

fn with_addresses(
    node: &Node,
    topology: &Topology,
    address: &dyn Fn(NodeId, &Member) -> SocketAddr,
) -> Option<ClientTopology> {
    let members = Vec::from_iter(topology.members.iter().map(|(id, member)| ClientMember {
        node: *id,
        internal: address(*id, member),
    }));
    let place = |id: NodeId| {
        let index = members.binary_search_by_key(&id, |member| member.node);
        index.ok().and_then(|index| u16::try_from(index).ok())
    };
    let replicas = topology
        .placements
        .iter()
        .zip(0..)
        .map(|(placement, number)| {
            let mut readers = match &placement.change {
                Some(change) if change.step == Step::WriteBothReadNew => change.to.clone(),
                _ => placement.replicas.clone(),
            };
            if let Some(leader) = node
                .replication()
                .and_then(|it| it.connected_leader(PartitionId(number)))
            {
                readers.sort_by_key(|id| *id != leader.id);
            }
            readers.into_iter().filter_map(place).collect()
        });
    let replicas = replicas.collect();
    ClientTopology::new(topology.cluster, topology.epoch, members, replicas)
}
