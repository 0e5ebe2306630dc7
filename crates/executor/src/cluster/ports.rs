//! The ports at which nodes serve clients. The topology has only one for each member.

use std::collections::BTreeMap;

use coterie_config::Config;
use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

/// The kind of port that a client has connected to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PortKind {
    pub is_tls: bool,
    pub is_sentinel: bool,
}

impl PortKind {
    pub const PLAIN: PortKind = PortKind {
        is_tls: false,
        is_sentinel: false,
    };
    pub const TLS: PortKind = PortKind {
        is_tls: true,
        is_sentinel: false,
    };

    /// Returns the kind of `sentinel-port`. It must not be a way around TLS on a node that has no plain port, and
    /// `tls-replication` is what turns TLS on in Redis' Sentinel.
    pub fn sentinel(config: &Config) -> PortKind {
        PortKind {
            is_tls: is_known_by_tls(config) || config.tls_port != 0 && config.tls_replication,
            is_sentinel: true,
        }
    }

    /// Returns the kind of `api-port`, which must not be a way around TLS either.
    pub fn api(config: &Config) -> PortKind {
        match config.tls_api || config.has_only_tls_port() {
            true => PortKind::TLS,
            false => PortKind::PLAIN,
        }
    }
}

/// The ports that a node announces. Other nodes decode this, so new fields go at the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ClientPorts {
    pub plain: Option<u16>,
    pub tls: Option<u16>,
    pub sentinel: Option<u16>,
}

/// The ports that other nodes have announced since this one started.
pub type PeerPorts = BTreeMap<NodeId, ClientPorts>;

impl ClientPorts {
    pub fn of(config: &Config) -> ClientPorts {
        let announced = set(config.cluster_announce_port);
        let (plain, tls) = match set(config.cluster_announce_tls_port) {
            // By itself, `cluster-announce-port` stands for the port in the topology.
            None if is_known_by_tls(config) => (None, announced),
            tls => (announced, tls),
        };
        ClientPorts {
            plain: plain.or(set(config.port)),
            tls: tls.or(set(config.tls_port)),
            sentinel: set(config.sentinel_port),
        }
    }

    /// Returns the port for data with or without TLS, or the other one if the node has only that.
    pub fn for_data(self, is_tls: bool) -> Option<u16> {
        match is_tls {
            true => self.tls.or(self.plain),
            false => self.plain.or(self.tls),
        }
    }
}

/// Returns the port that the topology has for a node with these settings.
pub(crate) fn port_in_topology(config: &Config) -> u16 {
    set(config.cluster_announce_port).unwrap_or(config.client_port())
}

fn is_known_by_tls(config: &Config) -> bool {
    set(config.tls_port) == Some(config.client_port())
}

fn set(port: u16) -> Option<u16> {
    (port != 0).then_some(port)
}
