//! The host and port under which a client is told of a node. Every reply that names a node takes them from here.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use coterie_cluster::topology::Member;
use coterie_config::EndpointType;
use coterie_protocol::NodeId;

use super::ClusterView;
use super::ports::{ClientPorts, PeerPorts, PortKind, port_in_topology};
use crate::clients::Client;
use crate::node::Node;

/// How a client can reach the members.
#[derive(Debug)]
pub struct Endpoints {
    /// Address of this node that the client is connected to.
    pub local: IpAddr,
    /// The kind of port that it is connected to.
    pub kind: PortKind,
    pub preferred: EndpointType,
    /// This node's port in the topology, and all its ports.
    pub own: (u16, ClientPorts),
    pub peers: Arc<PeerPorts>,
}

impl Endpoints {
    /// Returns the endpoints for a client.
    pub fn of(node: &Node, client: &Client) -> Endpoints {
        let mut endpoints = Endpoints::at(node, client.port_kind);
        // A client of a Unix socket is on this machine.
        if let Ok(local) = client.local_address.parse::<SocketAddr>() {
            endpoints.local = local.ip();
        }
        endpoints
    }

    /// Returns the endpoints for all clients at a kind of port.
    pub fn at(node: &Node, kind: PortKind) -> Endpoints {
        let config = node.config.load();
        Endpoints {
            // Only a node that is alone may not know its address.
            local: Ipv4Addr::LOCALHOST.into(),
            kind,
            preferred: config.cluster_preferred_endpoint_type,
            own: (port_in_topology(&config), ClientPorts::of(&config)),
            peers: node.peer_ports.load_full(),
        }
    }

    /// Returns the address at which to reach a member. If the member listens on all addresses, this is the one that
    /// other nodes use, or else the one at which the client has reached this node.
    pub fn ip(&self, member: &Member) -> IpAddr {
        let known = [member.address.ip(), member.internal.ip()];
        let known = known.into_iter().find(|ip| !ip.is_unspecified());
        known.unwrap_or(self.local).to_canonical()
    }

    /// Returns a member's host name if names are preferred and it has one, otherwise its address.
    pub fn host(&self, member: &Member) -> String {
        match &member.hostname {
            Some(name) if self.preferred == EndpointType::Hostname => name.clone(),
            _ => self.ip(member).to_string(),
        }
    }

    /// Returns the host for a cluster client; `None` if it is to keep the one that it uses.
    pub fn endpoint(&self, member: &Member) -> Option<String> {
        (self.preferred != EndpointType::Unknown).then(|| self.host(member))
    }

    /// Returns all ports of a member. One that has not announced them is taken to be set up like this node if their
    /// ports in the topology are equal, which also covers this node itself.
    pub fn ports(&self, id: NodeId, member: &Member) -> ClientPorts {
        match self.peers.get(&id) {
            Some(ports) => *ports,
            None if member.address.port() == self.own.0 => self.own.1,
            None => ClientPorts {
                plain: Some(member.address.port()),
                ..ClientPorts::default()
            },
        }
    }

    /// Returns the port at which a member serves data to this client.
    pub fn port(&self, id: NodeId, member: &Member) -> u16 {
        let port = self.ports(id, member).for_data(self.kind.is_tls);
        port.unwrap_or(member.address.port())
    }

    /// Returns the target of `MOVED`. Clients split it at the last colon, so an IPv6 address has no brackets.
    pub fn redirection(&self, id: NodeId, member: &Member) -> String {
        let host = self.endpoint(member).unwrap_or_default();
        format!("{host}:{}", self.port(id, member))
    }

    /// Returns the view with this client's port in the address of each member.
    pub fn with_ports(&self, mut view: ClusterView) -> ClusterView {
        for (id, member) in &mut Arc::make_mut(&mut view.topology).members {
            let port = self.port(*id, member);
            member.address.set_port(port);
        }
        view
    }
}
