//! Settings of a transport and their defaults.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock::Clock;
use coterie_config::listen::ListenAddress;
use coterie_config::tls::Certificates;
use coterie_protocol::internal::{NEWEST_VERSION, OLDEST_VERSION, Secret, frame};
use coterie_protocol::{ClusterId, NodeId, Partitions};

use super::Secrets;

/// Settings of a [`Transport`](super::Transport).
#[derive(Clone, Debug)]
pub struct Options {
    /// Addresses to listen on, with TCP and UDP on the same port. Without any, no other node can connect.
    pub listen: Vec<ListenAddress>,
    /// Source address of outgoing connections and datagrams. `None`: the system chooses.
    pub source: Option<IpAddr>,
    /// Address that other nodes should dial. `None`: the first one that it listens on, or loopback if that is
    /// unspecified.
    pub advertise: Option<SocketAddr>,
    /// The cluster secret. Without one, the node communicates over loopback addresses only.
    pub secret: Option<Secret>,
    /// A secret that is accepted from others as well.
    pub second_secret: Option<Secret>,
    /// Certificates for mutual TLS on all connections. `None`: they are not encrypted. Datagrams never are.
    pub certificates: Option<Arc<Certificates>>,
    /// Cluster that the node belongs to. 0 for none: the node can then only ask to join one.
    pub cluster: ClusterId,
    /// Id of this node.
    pub node: NodeId,
    /// Partitioning of the key space. Nodes with another one are refused.
    pub partitions: Partitions,
    /// Wall clock, which is compared with those of the peers.
    pub clock: Clock,
    /// Maximum difference between the clocks of two nodes. Default: 500 ms.
    pub max_drift: Duration,
    /// Supported versions of the internal protocol.
    pub versions: RangeInclusive<u16>,
    /// Maximum size of a frame's body, in bytes. Default: 64 MiB.
    pub body_limit: usize,
    /// Maximum size between nodes, where it is larger than `body_limit`: every entry of one node's log must reach the
    /// others.
    pub node_body_limit: usize,
    /// Bytes that may wait to be sent on a link. At this limit, sending fails as busy. Default: 16 MiB.
    pub output_limit: usize,
    /// Bytes that may wait for a dialler to read them. At this limit, not counting the largest frame, the dialler is
    /// disconnected; from half of it or 4 MiB on, nothing more is read from it. Default: 64 MiB.
    pub reply_limit: usize,
    /// Maximum number of calls that wait for a reply on a link. More calls fail as busy. Default: 65536.
    pub call_limit: usize,
    /// Maximum size of a datagram's payload, in bytes. Default: 1400.
    pub datagram_limit: usize,
    /// Maximum number of open connections from other nodes. Default: 1024.
    pub inbound_limit: usize,
    /// Maximum number of open connections from native clients. Default: 4096.
    pub client_limit: usize,
    /// Interval between pings on a link in use. An idle link pings a fifth as often. Default: 20 ms.
    pub ping_interval: Duration,
    /// A link counts as responsive if anything was received from the peer within this time. Default: 60 ms.
    pub silence: Duration,
    /// A connection is closed if nothing is received, or nothing can be sent, for this long. Default: 5 s.
    pub broken_after: Duration,
    /// Time limit for connecting, and again for the handshake. Default: 1 s.
    pub handshake_timeout: Duration,
    /// Pause before the first redial. It doubles with each failure. Default: 10 ms.
    pub backoff: Duration,
    /// Maximum pause between redials. Default: 1 s.
    pub backoff_limit: Duration,
    /// A simulated network that takes the place of sockets.
    #[cfg(feature = "testing")]
    pub(super) wires: Option<Arc<dyn super::simulated::Wires>>,
}

impl Options {
    /// Returns the maximum size of a frame's body from or to a peer, in bytes.
    pub(super) fn body_limit_of(&self, is_client: bool) -> usize {
        if is_client {
            self.body_limit
        } else {
            self.body_limit.max(self.node_body_limit)
        }
    }

    /// Returns the default settings for a node.
    pub fn new(
        listen: SocketAddr,
        cluster: ClusterId,
        node: NodeId,
        partitions: Partitions,
    ) -> Self {
        Options {
            listen: vec![listen.into()],
            source: None,
            advertise: None,
            secret: None,
            second_secret: None,
            certificates: None,
            cluster,
            node,
            partitions,
            clock: Clock::System,
            max_drift: Duration::from_millis(500),
            versions: OLDEST_VERSION..=NEWEST_VERSION,
            body_limit: frame::DEFAULT_BODY_LIMIT,
            node_body_limit: 0,
            output_limit: 16 << 20,
            reply_limit: 64 << 20,
            call_limit: 65_536,
            datagram_limit: 1400,
            inbound_limit: 1024,
            client_limit: 4096,
            ping_interval: Duration::from_millis(20),
            silence: Duration::from_millis(60),
            broken_after: Duration::from_secs(5),
            handshake_timeout: Duration::from_secs(1),
            backoff: Duration::from_millis(10),
            backoff_limit: Duration::from_secs(1),
            #[cfg(feature = "testing")]
            wires: None,
        }
    }

    /// Returns the secrets to begin with. The first is empty if none is set.
    pub(super) fn secrets(&self) -> Secrets {
        Secrets {
            first: self.secret.clone().unwrap_or_default(),
            second: self.second_secret.clone(),
        }
    }

    /// Whether the node may communicate with this address: without a secret, only over loopback.
    pub(super) fn permits(&self, address: SocketAddr) -> bool {
        self.secret.is_some() || address.ip().to_canonical().is_loopback()
    }
}
