//! The topology as a value. Each change replaces it as a whole and begins the next epoch.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use coterie_disk::wal::Durability;
use coterie_protocol::{ClusterId, DatabaseId, Epoch, Incarnation, NodeId, PartitionId, Quorum};
use serde::{Deserialize, Serialize};

use super::common::Common;

/// The members of a cluster, the replicas of each partition and the replication policies, as of one epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    /// Id of the cluster.
    pub cluster: ClusterId,
    /// Version of the topology. 0 before there is a cluster.
    pub epoch: Epoch,
    /// Members of the cluster.
    pub members: BTreeMap<NodeId, Member>,
    /// Replicas of each partition, by partition number. The length is the number of partitions, which never changes.
    pub placements: Vec<Placement>,
    /// Replication policies by database. Databases that are missing have the default policy.
    pub policies: BTreeMap<DatabaseId, Policy>,
    /// Policy of all other databases. The node that founded the cluster sets it first, from its settings.
    pub default_policy: Policy,
    /// Highest incarnation that was assigned so far.
    pub last_incarnation: Incarnation,
    /// Users, libraries and settings of the whole cluster.
    pub common: Arc<Common>,
}

/// A node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// Address for clients.
    pub address: SocketAddr,
    /// Hostname that clients are told instead of the address, if there is one.
    pub hostname: Option<String>,
    /// Address for other nodes: TCP and UDP.
    pub internal: SocketAddr,
    /// Zone of the node. Replicas of a partition are spread over zones.
    pub zone: String,
    /// Share of the partitions, relative to other nodes. 0 for none.
    pub weight: u32,
    /// Tie-break between equal versions, for versions that this node assigns.
    pub incarnation: Incarnation,
    /// See [`MemberState`].
    pub state: MemberState,
}

/// Role of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberState {
    /// It may hold partitions.
    Normal,
    /// Its partitions move to other nodes; then it can be removed.
    Draining,
    /// Like `Draining`, and this node takes over its partitions.
    Replaced(NodeId),
}

/// Replicas of a partition, and its move if there is one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Placement {
    /// Nodes that hold the partition, the preferred coordinator first. A database with fewer replicas uses the first of
    /// them.
    pub replicas: Vec<NodeId>,
    /// Planned or running move to other replicas.
    pub change: Option<Move>,
}

/// Move of a partition to other replicas.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Move {
    /// New replicas, the preferred coordinator first.
    pub to: Vec<NodeId>,
    /// Present step.
    pub step: Step,
    /// Epoch at which the step began.
    pub since: Epoch,
}

/// The steps of a move; each is an epoch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Step {
    /// Agreed, but not started.
    Planned,
    /// Writes go to the old and the new replicas, reads to the old ones. The new replicas fetch the existing data.
    WriteBothReadOld,
    /// The new replicas are complete and serve reads. The move can't be rolled back any more.
    WriteBothReadNew,
}

/// Replication policy of a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Policy {
    /// N: number of replicas of each key; fewer while the cluster is smaller.
    pub replicas: u8,
    /// W: number of replicas that must hold a write before it is acknowledged.
    pub write_quorum: Quorum,
    /// R: number of replicas that must agree before a read is answered.
    pub read_quorum: Quorum,
    /// Whether a replica that was unavailable is sent the writes that it missed, from the log.
    pub hinted_handoff: bool,
    /// Whether an unavailable replica counts as having acknowledged a write that is kept for it.
    pub sloppy_quorum: bool,
    /// Required durability of a write before it is acknowledged, here and on replicas. `None`: each server's own
    /// setting.
    pub durability: Option<Durability>,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            replicas: 3,
            write_quorum: Quorum::Majority,
            read_quorum: Quorum::Majority,
            hinted_handoff: true,
            sloppy_quorum: false,
            durability: None,
        }
    }
}

impl Policy {
    /// Returns whether both sides of a network partition may accept writes, so that replicas have to merge.
    pub fn merges(&self) -> bool {
        let replicas = usize::from(self.replicas);
        let is_minority = 2 * self.write_quorum.of(replicas) <= replicas;
        self.sloppy_quorum || is_minority && !self.quorums_intersect()
    }

    /// Returns how many of this many replicas must acknowledge a write. Unless they merge, that is at least a majority.
    pub fn acknowledgements(&self, replicas: usize) -> usize {
        let configured = self.write_quorum.of(replicas);
        match self.merges() {
            true => configured.max(1),
            false => configured.max(Quorum::Majority.of(replicas)),
        }
    }

    /// Returns whether every read asks a replica that has acknowledged every write.
    pub(crate) fn quorums_intersect(&self) -> bool {
        let replicas = usize::from(self.replicas);
        self.write_quorum.of(replicas) + self.read_quorum.of(replicas) > replicas
    }
}

impl Topology {
    /// Returns the topology before there is a cluster.
    pub fn empty() -> Topology {
        Topology {
            cluster: ClusterId::default(),
            epoch: Epoch::default(),
            members: BTreeMap::new(),
            placements: Vec::new(),
            policies: BTreeMap::new(),
            default_policy: Policy::default(),
            last_incarnation: Incarnation::default(),
            common: Arc::default(),
        }
    }

    /// Whether there is a cluster.
    pub fn is_founded(&self) -> bool {
        self.epoch > Epoch::default()
    }

    /// Whether the cluster has ever had a second member.
    pub fn has_grown(&self) -> bool {
        // The first member has incarnation 1.
        self.last_incarnation > Incarnation(1)
    }

    /// Returns the policy of a database.
    pub fn policy(&self, database: DatabaseId) -> Policy {
        let own = self.policies.get(&database);
        own.copied().unwrap_or(self.default_policy)
    }

    /// Returns the placement of a partition.
    pub fn placement(&self, partition: PartitionId) -> &Placement {
        &self.placements[partition.index()]
    }
}
