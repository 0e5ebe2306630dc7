//! Types for the consensus library, and the messages between nodes.

use std::fmt;

use coterie_protocol::{Epoch, NodeId, PartitionId};
use openraft::alias;
use serde::{Deserialize, Serialize};

use crate::topology::plane::BoxFuture;
use crate::topology::{Change, Refusal, Topology};

openraft::declare_raft_types!(
    /// Types of the Raft group, whose log consists of changes of the topology.
    pub TypeConfig:
        D = Change,
        R = Response,
        NodeId = NodeId,
        Node = openraft::EmptyNode,
);

/// Result of a change: the epoch after it, or the reason why it was refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Response(pub Result<Epoch, Refusal>);

pub type RaftEntry = alias::EntryOf<TypeConfig>;
pub type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub type LogId = alias::LogIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub type Snapshot = alias::SnapshotOf<TypeConfig, Topology>;

/// Writes a change for the library's log lines, without its content, which can have the hashes of passwords.
impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a change of the topology")
    }
}

/// Kind of a call, which selects the method that handles it on the other node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Channel {
    /// [`TopologyHandle::handle_raft`](super::TopologyHandle::handle_raft).
    Raft,
    /// [`TopologyHandle::handle_topology`](super::TopologyHandle::handle_topology).
    Topology,
}

/// Reason why a call got no answer. The call may have taken effect nevertheless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("can't reach node {to}: {reason}")]
pub struct TransportError {
    /// The node that was called.
    pub to: NodeId,
    /// Description of the error.
    pub reason: String,
}

/// Sends calls to other nodes.
pub trait RaftTransport: Send + Sync + 'static {
    /// Calls a member and returns its answer. A call that takes too long is dropped by the caller.
    fn call(
        &self,
        to: NodeId,
        channel: Channel,
        body: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>>;
}

/// Call of the consensus library to another node. Released versions read it, too.
#[derive(Serialize, Deserialize)]
pub(super) enum RaftRequest {
    Append(openraft::raft::AppendEntriesRequest<TypeConfig>),
    Vote {
        vote: Vote,
        last_log_id: Option<LogId>,
    },
    Snapshot {
        vote: Vote,
        meta: SnapshotMeta,
        topology: Topology,
    },
}

/// The answer to [`RaftRequest::Append`].
#[derive(Serialize, Deserialize)]
pub(super) enum AppendAnswer {
    Success,
    /// Only the entries up to this one were accepted.
    PartialSuccess(Option<LogId>),
    /// The log lacks the entry before those that were sent.
    Conflict,
    HigherVote(Vote),
}

/// Other calls between nodes.
#[derive(Serialize, Deserialize)]
pub(super) enum TopologyRequest {
    /// To the leader: a change to propose.
    Propose(Change),
    /// To the leader: this node's progress in moves.
    Report(Report),
    /// From the leader: partitions that the receiver should fetch.
    Synchronize(Vec<Fetch>),
    /// To the leader: asks for its epoch, once a majority has confirmed that it leads.
    Confirm,
}

/// Report of a node to the leader. What it says stays true.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// No request of an epoch before this one is in flight on the node, or will be accepted.
    pub drained: Epoch,
    /// Partitions that the node has fetched, with the epoch at which their step began.
    pub in_sync: Vec<(PartitionId, Epoch)>,
}

/// A partition that a new replica should fetch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Fetch {
    /// The partition.
    pub partition: PartitionId,
    /// Epoch at which the step of its move began.
    pub since: Epoch,
    /// Old replicas to fetch from. They accept no requests of earlier epochs any more.
    pub from: Vec<NodeId>,
}

/// The answer to a [`TopologyRequest`].
#[derive(Serialize, Deserialize)]
pub(super) enum TopologyAnswer {
    Proposed(Response),
    /// The receiver is not the leader. Names the leader if the receiver knows one.
    NotLeader(Option<NodeId>),
    /// The leader's epoch.
    Reported(Epoch),
    Accepted,
    /// The result of the request is unknown.
    Unavailable(String),
}
