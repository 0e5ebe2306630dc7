//! The cluster as commands see it: its state, and the changes that they can ask for.

pub mod endpoints;
mod layout;
pub mod leads;
pub(crate) mod libraries;
#[cfg(feature = "testing")]
pub mod made_up;
pub mod masters;
mod mode;
pub mod ports;
mod serving;
mod slots;
pub mod time_limit;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_cluster::topology::{
    Amendment, Member, MemberState, Move, Placement, Policy, RecoveryPlan, Step, Topology, Wait,
};
use coterie_config::Config;
use coterie_config::listen::ListenAddress;
use coterie_disk::wal::{Log, LogOffset, NoRoom};
use coterie_protocol::{
    ClusterId, DatabaseId, Epoch, Incarnation, NodeId, PartitionId, Partitions,
};
use sha2::{Digest, Sha256};
use tokio::time::Instant;

use crate::node::Node;

pub use layout::{LayoutState, LayoutStatus};
pub use masters::{is_one_of_masters, own_share};
pub use mode::{is_cluster, is_member, poses_as_standalone};
pub use serving::Serving;
pub use slots::Slots;

/// Distance from the port for clients to the port for nodes, unless `cluster-port` is set.
pub const INTERNAL_PORT_DISTANCE: u16 = 10_000;

/// Error reply of a node that was removed from its cluster.
pub const REMOVED: &str = "CLUSTERDOWN This node was removed from its cluster and serves no data. Use another node; or \
                           stop this one, and start it with an empty data directory and 'join' to use it again";

/// Result of an asynchronous call.
pub type Answer<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The cluster as a node's commands see it.
pub trait Cluster: Send + Sync {
    /// Returns the current topology. Cheap: every connection asks for it.
    fn topology(&self) -> Arc<Topology>;

    /// Returns everything that this node knows about the cluster.
    fn view(&self) -> ClusterView;

    /// Returns the latest topology that this node has learned, even if it does not route by it yet.
    fn agreed_topology(&self) -> Arc<Topology> {
        self.topology()
    }

    /// Returns whether a member's replica of a partition that this node leads has to be resynchronized.
    fn needs_copies(&self, _member: NodeId) -> bool {
        false
    }

    /// Returns why this node can't follow changes of the topology; `None` if it can.
    fn topology_failure(&self) -> Option<String> {
        None
    }

    /// Returns a sentence about the data that this node still waits for; `None` if it has all.
    fn awaited_data(&self, _view: &ClusterView) -> Option<String> {
        None
    }

    /// Internal: returns whether a replica of a partition runs, but only other nodes reach it. It may be the leader (R15).
    fn has_unreachable_replica(&self, _partition: coterie_protocol::PartitionId) -> bool {
        false
    }

    /// Returns why a lost member is not replaced. Only the metadata leader knows.
    fn healing_blocked(&self) -> Option<coterie_cluster::topology::healing::Blocked> {
        None
    }

    /// Proposes a change of the topology. Resolves once the cluster has agreed on it.
    fn propose(&self, change: Proposal) -> Answer<Result<Epoch, ProposalError>>;

    /// Resolves once this node has all users, libraries and settings in force that were agreed before the call.
    fn catch_up(&self) -> Answer<Result<(), ProposalError>> {
        Box::pin(async { Err(ProposalError::no_member()) })
    }

    /// Proposes an amendment. Resolves to `true` once the nodes that can be reached have it in force, and to `false` if
    /// another one came first.
    fn amend(&self, _amendment: Amendment) -> Answer<Result<bool, ProposalError>> {
        Box::pin(async { Err(ProposalError::no_member()) })
    }

    /// Plans a recovery from a lost majority. If the id of that plan is `confirmed`, the survivors restart with it.
    fn recover(
        &self,
        _confirmed: Option<ClusterId>,
    ) -> Answer<Result<RecoveryPlan, ProposalError>> {
        Box::pin(async { Err(ProposalError::no_member()) })
    }

    /// Waits until `replicas` other nodes have this node's log up to `offset`, or until the deadline, if any. Resolves
    /// to the number of nodes that have it then.
    fn wait(
        &self,
        offset: LogOffset,
        replicas: usize,
        safety: Safety,
        deadline: Option<Instant>,
    ) -> Answer<usize>;
}

/// When a replica counts as having a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Safety {
    /// The write survives a crash of the replica's process.
    Stored,
    /// The write survives a power loss.
    Durable,
}

/// Change of the topology that an operator asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Proposal {
    /// Sets the policy of a database.
    SetPolicy(DatabaseId, Policy),
    /// Sets the policy of all databases without one of their own.
    SetDefaultPolicy(Policy),
    /// Moves the partitions of a node to others.
    Drain(NodeId),
    /// Cancels the draining or the replacement of a node.
    Resume(NodeId),
    /// Removes a node that is drained or permanently lost.
    Remove(NodeId),
    /// Replaces a node by another, which gets its partitions.
    Replace {
        /// Node that is replaced.
        old: NodeId,
        /// Member that takes its place.
        new: NodeId,
    },
}

/// Why a change of the topology failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposalError {
    /// The change is not possible in the current topology.
    #[error("ERR {0}")]
    Refused(String),
    /// The node can't propose changes. Nothing changed.
    #[error("CLUSTERDOWN {0}")]
    Unavailable(String),
    /// The outcome is unknown: the cluster may still have agreed on the change.
    #[error("NOQUORUM {0}")]
    Unknown(String),
}

impl ProposalError {
    /// Returns the error of a node that takes no part in a consensus.
    pub fn no_member() -> Self {
        Self::Unavailable("This node is not a member of a cluster. Nothing was done.".into())
    }
}

/// State of the cluster as one node knows it.
#[derive(Clone, Debug)]
pub struct ClusterView {
    /// The node whose view this is.
    pub own: NodeId,
    /// Current topology.
    pub topology: Arc<Topology>,
    /// State of the other members.
    pub peers: BTreeMap<NodeId, PeerView>,
    /// Leader of the consensus on the topology, if known.
    pub leader: Option<NodeId>,
    /// Whether the consensus has a quorum, so that the topology can be changed.
    pub has_quorum: bool,
    /// Why the log of this node accepts no writes; `None` if it accepts them.
    pub log_failure: Option<String>,
    /// Messages sent to other nodes since the start.
    pub messages_sent: u64,
    /// Messages received from other nodes since the start.
    pub messages_received: u64,
}

/// State of another member as a node knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerView {
    /// Whether the member is considered alive.
    pub liveness: Liveness,
    /// Whether it was heard from recently, and its topology is not stale. Only then does it count for quorums.
    pub answers: bool,
    /// Approximate number of bytes of this node's log that it has not acknowledged; `None` if it has acknowledged
    /// nothing yet.
    pub behind_bytes: Option<u64>,
    /// Whether there is a connection to it.
    pub connected: bool,
    /// When the connection was opened, Unix milliseconds.
    pub connected_ms: u64,
    /// When the oldest unanswered ping was sent, Unix milliseconds; 0 if there is none.
    pub ping_sent_ms: u64,
    /// When it last answered, Unix milliseconds; 0 if it never did.
    pub pong_received_ms: u64,
    /// Number of bytes queued for it.
    pub unsent_bytes: usize,
    /// Limit of the bytes queued for it.
    pub buffer_bytes: usize,
    /// Number of members known to suspect it: at most 1, since only this node's own suspicion counts.
    pub suspicions: usize,
}

/// Whether a member is considered alive.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Liveness {
    /// It answers.
    #[default]
    Up,
    /// It does not answer, but may still refute the suspicion.
    Suspect,
    /// It is considered dead.
    Down,
}

impl ClusterView {
    /// Returns the view of a node. A node without a cluster is a cluster of one.
    pub fn of(node: &Node) -> ClusterView {
        if let Some(cluster) = node.cluster() {
            return cluster.view();
        }
        let config = node.config.load();
        let own = own_id(node.engine.log().id());
        let member = own_member(&config, node.port.load(Relaxed) as u16);
        let alone = Placement {
            replicas: vec![own],
            change: None,
        };
        let partitions = usize::from(node.engine.store().layout().count());
        let topology = Topology {
            cluster: ClusterId::default(),
            epoch: Epoch::default(),
            members: BTreeMap::from([(own, member)]),
            placements: vec![alone; partitions],
            policies: BTreeMap::new(),
            default_policy: configured_policy(&config),
            last_incarnation: Incarnation::default(),
            common: Arc::default(),
        };
        ClusterView {
            own,
            topology: Arc::new(topology),
            peers: BTreeMap::new(),
            leader: Some(own),
            has_quorum: true,
            log_failure: log_failure(node.engine.log()),
            messages_sent: 0,
            messages_received: 0,
        }
    }

    /// Returns the state of a member. The node itself is always up and connected.
    pub fn peer(&self, id: NodeId) -> PeerView {
        let unknown = PeerView {
            liveness: Liveness::Suspect,
            ..PeerView::default()
        };
        let own = PeerView {
            connected: true,
            answers: true,
            ..PeerView::default()
        };
        match self.peers.get(&id) {
            _ if id == self.own => own,
            Some(peer) => *peer,
            None => unknown,
        }
    }

    /// Returns the policy of a database.
    pub fn policy(&self, database: DatabaseId) -> Policy {
        self.topology.policy(database)
    }

    /// Returns the replicas of a partition in the order to ask them: those most likely alive first, otherwise as in the
    /// topology. While a partition moves, these are the replicas that reads go to.
    pub fn replicas(&self, partition: PartitionId) -> Vec<NodeId> {
        let mut replicas = self.holders(partition).to_vec();
        replicas.sort_by_key(|id| self.peer(*id).liveness);
        replicas
    }

    fn holders(&self, partition: PartitionId) -> &[NodeId] {
        match self.topology.placements.get(partition.index()) {
            Some(placement) => match &placement.change {
                Some(Move { to, step, .. }) if *step == Step::WriteBothReadNew => to,
                _ => &placement.replicas,
            },
            None => &[],
        }
    }

    /// Returns the member that clients are told is the master of a partition: the first of its replicas that are most
    /// likely alive.
    pub fn master(&self, partition: PartitionId) -> NodeId {
        let holders = self.holders(partition).iter().copied();
        let first = holders.min_by_key(|id| self.peer(*id).liveness);
        // Any node answers for any slot.
        first.unwrap_or(self.own)
    }

    /// Returns how slots map to partitions.
    pub fn partitions(&self) -> Partitions {
        let count = u16::try_from(self.topology.placements.len()).ok();
        count.and_then(Partitions::new).unwrap_or_default()
    }

    /// Returns the moves that wait, each with the reason.
    pub fn waits(&self) -> Vec<(PartitionId, Wait)> {
        let live = |id| self.peer(id).liveness != Liveness::Down;
        self.topology.waits(&live)
    }

    /// Returns the number of partitions that are moving to other replicas.
    pub fn moving(&self) -> usize {
        let placements = self.topology.placements.iter();
        placements
            .filter(|placement| placement.change.is_some())
            .count()
    }
}

impl Node {
    /// Returns whether other nodes have had a later topology for a while. This node's slots, policies and users may then
    /// be out of date, and it replicates nothing.
    pub fn has_stale_topology(&self) -> bool {
        self.replication()
            .is_some_and(|it| it.peers.own().is_stale())
    }

    /// Returns whether a database has the policy `conflicts siblings`.
    pub fn keeps_siblings(&self, database: DatabaseId) -> bool {
        self.engine.keeps_siblings(database)
    }

    /// See [`Cluster::topology_failure`].
    pub fn topology_failure(&self) -> Option<String> {
        self.cluster()?.topology_failure()
    }
}

/// A log counts as full when it has no room for a write of this size.
const SMALL_WRITE_BYTES: usize = 1024;

/// Returns why a log is not writable; `None` if it is. Once it has failed to grow, the rest of its last segment does not count,
/// since that may take only smaller writes than the application's.
pub fn log_failure(log: &Log) -> Option<String> {
    if log.has_failed_to_grow() {
        return log.status().room_failure;
    }
    match log.room(SMALL_WRITE_BYTES) {
        Err(NoRoom::Failed(reason)) => Some(reason),
        _ => None,
    }
}

/// Returns the id of a node, derived from the identity of its log.
pub fn own_id(log: u128) -> NodeId {
    let mut id = NodeId([0; 20]);
    let digest = Sha256::digest(log.to_be_bytes());
    id.0.copy_from_slice(&digest[..20]);
    id
}

/// Returns the policy in the settings, which applies to the databases of a cluster that this node founds.
pub fn configured_policy(config: &Config) -> Policy {
    Policy {
        replicas: config.replicas,
        write_quorum: config.write_quorum,
        read_quorum: config.read_quorum,
        hinted_handoff: config.hinted_handoff,
        sloppy_quorum: config.sloppy_quorum,
        durability: None,
    }
}

/// Returns the description of a node with these settings that serves clients on this port. Its addresses are
/// unspecified if it listens on all addresses and announces none.
pub fn own_member(config: &Config, port: u16) -> Member {
    let ip = config
        .cluster_announce_ip
        .unwrap_or_else(|| bound_ip(&config.bind));
    let internal_ip = match config.cluster_announce_ip {
        None if !config.cluster_bind.is_empty() => bound_ip(&config.cluster_bind),
        _ => ip,
    };
    let first_set = |ports: [u16; 2]| ports.into_iter().find(|port| *port != 0);
    let announced = first_set([config.cluster_announce_port, port]);
    let internal = first_set([config.cluster_announce_bus_port, config.cluster_port]);
    let hostname = &config.cluster_announce_hostname;
    Member {
        address: SocketAddr::new(ip, announced.unwrap_or(0)),
        hostname: (!hostname.is_empty()).then(|| hostname.clone()),
        internal: SocketAddr::new(
            internal_ip,
            internal
                .or_else(|| internal_port(config, port))
                .unwrap_or(0),
        ),
        zone: config.zone.clone(),
        weight: config.weight,
        incarnation: Incarnation::default(),
        state: MemberState::Normal,
    }
}

/// Returns the port to listen on for other nodes; `None` if the port for clients is too high to derive it.
pub fn internal_port(config: &Config, port: u16) -> Option<u16> {
    match config.cluster_port {
        0 => port.checked_add(INTERNAL_PORT_DISTANCE),
        port => Some(port),
    }
}

/// Returns the bound address that is most useful to others: the first that is not a loopback address.
fn bound_ip(bind: &[String]) -> IpAddr {
    let address = |word: &String| {
        let listen_address = ListenAddress::read(word, 0);
        listen_address.map_or(Ipv4Addr::UNSPECIFIED.into(), |listen_address| {
            listen_address.address.ip()
        })
    };
    let mut addresses = bind.iter().map(address);
    let Some(first) = addresses.next() else {
        return Ipv4Addr::UNSPECIFIED.into();
    };
    let mut all = std::iter::once(first).chain(addresses);
    all.find(|ip: &IpAddr| !ip.is_loopback()).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_announces_what_it_is_told_to() {
        let mut config = Config::default();
        let member = own_member(&config, 7001);
        assert_eq!(member.address, "127.0.0.1:7001".parse().unwrap());
        assert_eq!(member.internal, "127.0.0.1:17001".parse().unwrap());
        config.bind = vec!["127.0.0.1".into(), "-192.0.2.7".into()];
        let member = own_member(&config, 7001);
        assert_eq!(member.address, "192.0.2.7:7001".parse().unwrap());
        config.bind = vec!["*".into()];
        config.cluster_port = 5;
        let member = own_member(&config, 7001);
        assert_eq!(member.address, "0.0.0.0:7001".parse().unwrap());
        assert_eq!(member.internal, "0.0.0.0:5".parse().unwrap());
        config.cluster_announce_ip = Some([192, 0, 2, 1].into());
        config.cluster_announce_port = 1;
        config.cluster_announce_bus_port = 2;
        config.cluster_announce_hostname = "a.example".into();
        let member = own_member(&config, 7001);
        assert_eq!(member.address, "192.0.2.1:1".parse().unwrap());
        assert_eq!(member.internal, "192.0.2.1:2".parse().unwrap());
        assert_eq!(member.hostname.as_deref(), Some("a.example"));
    }

    #[test]
    fn a_high_port_leaves_no_room_for_the_one_of_nodes() {
        let mut config = Config::default();
        assert_eq!(internal_port(&config, 55_535), Some(65_535));
        assert_eq!(internal_port(&config, 55_536), None);
        config.cluster_port = 7;
        assert_eq!(internal_port(&config, 55_536), Some(7));
    }

    #[test]
    fn the_id_of_a_node_alone_is_that_of_its_log() {
        assert_eq!(own_id(1), own_id(1));
        assert_ne!(own_id(1), own_id(2));
    }
}
