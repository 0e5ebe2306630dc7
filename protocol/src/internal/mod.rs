//! The internal protocol between the nodes of a cluster: frames over TCP, datagrams over UDP.
//!
//! All integers are little-endian. A cluster's TCP and UDP ports have the same number.
//!
//! # TCP
//!
//! Both sides first send the eight bytes of [`PREAMBLE`], then only frames ([`frame`] has their layout). The dialler
//! sends calls and one-way frames, the acceptor sends replies and pushes; so two nodes that both make calls hold two
//! connections. Every connection starts with the handshake ([`handshake`] has the layouts):
//!
//! | step | sender | frame | content |
//! | --- | --- | --- | --- |
//! | 1 | dialler | `Hello` | supported versions, a nonce |
//! | 2 | acceptor | `Challenge` | the chosen version, a nonce |
//! | 3 | dialler | `Proof` | proof that it knows the secret, its identity |
//! | 4 | acceptor | `Welcome` | proof that it knows the secret, its identity |
//!
//! The version is the highest that both support, that is, the older node's highest. The layouts of the preamble, the
//! frame header and these four frames never change; a newer version may only append to them. Either side may answer any
//! frame with `Refuse` ([`refusal`]), and then closes the connection.
//!
//! The proof is an HMAC-SHA256 (RFC 2104), keyed with the cluster secret, of `Hello`, `Challenge` and the sender's own
//! frame. It also covers the direction, so that it can't be reflected. Frames after the handshake carry a checksum
//! against corruption but no signature: an attacker who can change traffic between nodes must be kept off that network.
//! A node without a secret connects over loopback addresses only (with an empty key).
//!
//! A native client ([`client`]) opens connections like a node, with the same proof of the secret (and over loopback
//! only without a secret). Its `Proof` says that it is a client and has no identity: cluster, node id, partitions,
//! clock and address are 0. It may use only the service `Client`. It is refused for a wrong secret, an unsupported
//! version, malformed frames, or too many connections. Without the secret, it uses a [`login`] at a client port instead.
//!
//! # UDP
//!
//! Each datagram is signed and protected against replay: see [`datagram`].

pub mod batch;
mod capability;
pub mod client;
#[cfg(feature = "codec")]
pub mod codec;
pub mod datagram;
pub mod delivery;
pub mod envelope;
pub mod execute;
pub mod frame;
pub mod handshake;
pub mod login;
pub mod pubsub;
pub mod refusal;
pub mod request_id;
mod secret;
pub mod sender;
pub mod transaction;

pub use capability::Capability;
pub use frame::{Frame, FrameError, Kind, Scan};
pub use refusal::{Reason, Refusal};
pub use secret::Secret;

/// The first bytes that either side sends on a TCP connection.
pub const PREAMBLE: [u8; 8] = *b"COTERIE\0";

/// The oldest version with which a handshake gets as far as the introductions. Released native clients need it, and an
/// outdated node can then be told how to upgrade.
pub const OLDEST_VERSION: u16 = 1;
/// The oldest version that a node or a native client accepts of a server: that of 0.1.15.
pub const OLDEST_SERVER_VERSION: u16 = 19;
/// The newest version of the internal protocol that this build speaks.
pub const NEWEST_VERSION: u16 = 20;

/// Component of the receiving node that handles a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Service {
    /// Consensus on the topology.
    Raft = 1,
    /// Proposals of topology changes, and queries of the topology.
    Topology = 2,
    /// Membership messages that are too large for a datagram.
    Membership = 3,
    /// Requests to join the cluster; the only service for a node that is not a member yet.
    Join = 4,
    /// Replication: records of the coordinator's log.
    Records = 5,
    /// Acknowledgements: the log offset up to which a replica holds the records.
    Acknowledge = 6,
    /// Commands forwarded by a node that is not a replica of their keys.
    Execute = 7,
    /// Digests of keys, for quorum reads.
    Digests = 8,
    /// States of keys, for read repair.
    State = 9,
    /// Anti-entropy.
    Sync = 10,
    /// Calls of native clients.
    Client = 11,
    /// Like `Records`, with the same body, but acknowledged only once all of its records are on disk.
    DurableRecords = 12,
    /// Published messages, events of keys, and invalidations for client-side caches.
    PubSub = 13,
    /// Changes to function libraries.
    Functions = 14,
    /// Leaders of partitions: votes and leases.
    Consensus = 15,
    /// The log of a leader, and its acknowledgements.
    Changes = 16,
    /// Calls that are answered once the node has a revision of the agreed users, libraries and settings in force.
    Common = 17,
}

impl Service {
    /// Every service.
    pub const ALL: [Service; 17] = [
        Service::Raft,
        Service::Topology,
        Service::Membership,
        Service::Join,
        Service::Records,
        Service::Acknowledge,
        Service::Execute,
        Service::Digests,
        Service::State,
        Service::Sync,
        Service::Client,
        Service::DurableRecords,
        Service::PubSub,
        Service::Functions,
        Service::Consensus,
        Service::Changes,
        Service::Common,
    ];

    /// The service with this number.
    pub fn new(number: u8) -> Option<Service> {
        Service::ALL
            .into_iter()
            .find(|service| *service as u8 == number)
    }
}

/// Reader of the fields of a message. Methods return `None` if too few bytes are left.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*taken)
    }

    fn u8(&mut self) -> Option<u8> {
        self.array::<1>().map(|[byte]| byte)
    }

    fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn u128(&mut self) -> Option<u128> {
        self.array().map(u128::from_le_bytes)
    }
}
