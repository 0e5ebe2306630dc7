//! The reasons why a node can't start in its cluster.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use coterie_cluster::topology::{self, JoinError};
use coterie_cluster::transport::{self, CallError};

/// Why a node can't be part of a cluster.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The port for other nodes can't be opened.
    #[error("can't listen for other nodes: {0}")]
    Transport(#[from] transport::StartError),
    /// The topology's files or its consensus failed.
    #[error(transparent)]
    Topology(#[from] topology::StartError),
    /// An address in `join` can't be resolved.
    #[error("'{0}' in 'join' can't be resolved")]
    Address(String),
    /// An address in `join` leads only to this node.
    #[error(
        "'{0}' in 'join' is this node itself. To give all nodes the same list, set 'cluster-size'"
    )]
    Itself(String),
    /// The node could not find the others.
    #[error("'cluster-size' needs 'join', with the addresses of all nodes")]
    NoJoinList,
    /// The cluster refused the node.
    #[error("can't join the cluster: {0}")]
    Join(#[from] JoinError),
    /// No node answered.
    #[error("can't join the cluster at {address}: {error}")]
    Unreachable {
        /// Address that was tried last.
        address: String,
        /// Error of the last attempt.
        error: CallError,
    },
    /// The port for other nodes does not answer, although a server answers clients there, or may.
    #[error(
        "can't join the cluster at {address}: its cluster port, {internal}, does not answer ({error}). Is this a \
         Coterie node, with that 'cluster-port' and the same 'cluster-secret'? Without a secret, it only talks to nodes on its own \
         machine"
    )]
    Silent {
        /// Address that was tried last.
        address: String,
        /// Address where it should listen for nodes.
        internal: SocketAddr,
        /// Error of the last attempt.
        error: CallError,
    },
    /// The server there is not a Coterie node.
    #[error("can't join the cluster at {address}: {server} is listening there, not a Coterie node")]
    Stranger {
        /// Address that was tried.
        address: String,
        /// Name and version that the server reports.
        server: String,
    },
    /// The data directory already holds data or another topology.
    #[error(
        "the data directory {0} has been used before: a node must join with an empty one, because its old data is \
         not part of the cluster"
    )]
    Occupied(PathBuf),
    /// The file with the secret can't be read.
    #[error("can't read 'cluster-secret-file' {path}: {source}")]
    Secret {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The file with the second secret can't be read.
    #[error("can't read 'cluster-second-secret-file' {0}: {1}")]
    SecondSecret(PathBuf, #[source] std::io::Error),
    /// An address to listen on can't be resolved.
    #[error("'{0}' in 'cluster-bind' or 'bind' is neither an IP address nor the name of a host")]
    Bind(String),
    /// The node listens on several addresses, and nothing tells which of them the others reach.
    #[error(
        "this machine has the addresses {0:?}, but no default route and no route to a node in 'join': \
         set 'cluster-announce-ip' to the one that other nodes reach"
    )]
    Ambiguous(Vec<IpAddr>),
    /// There is no port for other nodes.
    #[error("no cluster port is available: set 'cluster-port'")]
    Port,
    /// A thread can't be started.
    #[error("can't start a thread: {0}")]
    Thread(#[from] std::io::Error),
}
