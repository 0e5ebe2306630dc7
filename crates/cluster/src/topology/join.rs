//! Messages by which a node joins a cluster.

use coterie_protocol::{Incarnation, NodeId};
use serde::{Deserialize, Serialize};

use super::change::Description;
use super::state::Topology;
use crate::transport::endpoint::encode;

/// Version of the messages here and of the topology's serialized state.
pub const JOIN_VERSION: u16 = 2;

/// The most members that replication can tell apart. It is checked when a node joins and not when the change is applied,
/// which all versions must do with the same result.
pub const ADMITTED_MAX: usize = 128;

impl Topology {
    /// Checks that another node may join.
    pub(super) fn check_vacancy(&self) -> Result<(), JoinError> {
        match self.members.len() < ADMITTED_MAX {
            true => Ok(()),
            false => Err(JoinError::Refused(format!(
                "a cluster has at most {ADMITTED_MAX} members; drain and remove one first"
            ))),
        }
    }
}

/// Request of a node to join a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// [`JOIN_VERSION`] of the node.
    pub version: u16,
    /// Id of the node.
    pub node: NodeId,
    /// Addresses, zone and weight of the node.
    pub description: Description,
    /// Number of partitions of the node's data.
    pub partitions: u16,
}

/// Answer that admits a node to the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Joined {
    /// The present topology, in which the node is a member.
    pub topology: Topology,
    /// Incarnation of the node: the tie-break between equal versions.
    pub incarnation: Incarnation,
}

/// Why a node may not join.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum JoinError {
    /// The node uses another version of the join protocol.
    #[error("the node speaks version {theirs} of the join protocol, this cluster version {ours}")]
    Version {
        /// Version of the cluster.
        ours: u16,
        /// Version of the node.
        theirs: u16,
    },
    /// The node has another number of partitions.
    #[error("the node has {theirs} partitions, this cluster {ours}")]
    Partitions {
        /// Number of partitions in the cluster.
        ours: u16,
        /// Number of partitions of the node.
        theirs: u16,
    },
    /// A live member has the same id at another address: the data directory was copied, or the node
    /// was told to join twice.
    #[error(
        "node {node} is a member already and alive at {address}; was its data directory copied?"
    )]
    Duplicate {
        /// Id of both nodes.
        node: NodeId,
        /// Address of the member.
        address: std::net::SocketAddr,
    },
    /// The cluster refused the change.
    #[error("{0}")]
    Refused(String),
    /// The cluster could not agree in time.
    #[error("the cluster did not reach consensus in time: {0}")]
    Unavailable(String),
    /// The request or the answer is malformed.
    #[error("the request can't be read")]
    Unreadable,
}

impl JoinRequest {
    /// Serializes the request.
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<JoinRequest, JoinError> {
        // The version is decoded first, as the rest may differ in other versions.
        let (version, _) = postcard::take_from_bytes(bytes).map_err(|_| JoinError::Unreadable)?;
        check_version(version)?;
        postcard::from_bytes(bytes).map_err(|_| JoinError::Unreadable)
    }
}

/// Decodes the answer to a [`JoinRequest`].
pub fn decode_answer(bytes: &[u8]) -> Result<Joined, JoinError> {
    let answer: Result<Joined, JoinError> =
        postcard::from_bytes(bytes).map_err(|_| JoinError::Unreadable)?;
    answer
}

pub fn encode_answer(answer: &Result<Joined, JoinError>) -> Vec<u8> {
    encode(answer)
}

fn check_version(theirs: u16) -> Result<(), JoinError> {
    if theirs == JOIN_VERSION {
        return Ok(());
    }
    Err(JoinError::Version {
        ours: JOIN_VERSION,
        theirs,
    })
}
