//! The context of a request: its client, and the client's settings. All parts of a request, and all attempts at it,
//! share it.

use std::sync::Arc;

use coterie_config::acl::Account;
use coterie_protocol::internal::sender::Sender;
use coterie_protocol::quorum::Quorum;
use coterie_protocol::{DatabaseId, RespVersion};
use tokio::time::Instant;

use super::Client;
use crate::node::Node;

/// Quorums of a connection's requests (`COTERIE.CONSISTENCY`, `READONLY`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Consistency {
    /// Number of replicas that must agree before a read is answered; `None` for the database's policy.
    pub read: Option<Quorum>,
    /// Number of replicas that must have a write before it is acknowledged; `None` for the database's policy.
    pub write: Option<Quorum>,
    /// Whether reads are answered from this node's own data if it has any, however stale (`READONLY`).
    pub local_reads: bool,
}

/// The client of a request, and the settings that the request is executed with.
#[derive(Clone)]
pub struct Origin {
    /// The client, as other connections see it (`CLIENT LIST`, `CLIENT KILL`).
    pub client: Arc<Client>,
    /// The real client, if that one stands for another node.
    pub sender: Option<Sender>,
    /// Account that it is logged in as; `None` if permissions are not checked, as for requests of this server or
    /// another node.
    pub user: Option<Arc<Account>>,
    /// The selected database.
    pub database: DatabaseId,
    /// Protocol version of the replies.
    pub resp: RespVersion,
    /// `CLIENT NO-TOUCH`: reading a key does not count as use.
    pub no_touch: bool,
    /// Quorums that override the database's policy.
    pub consistency: Consistency,
    /// Whether another node forwarded the request and expects it to be executed here.
    pub forwarded: bool,
    /// Whether the request is never answered with `MOVED`, because the caller could not follow.
    pub proxied: bool,
    /// Whether the server makes the request itself.
    pub internal: bool,
    /// Whether the request comes from the server that this one follows.
    pub is_link: bool,
    /// Number of times that the request was sent on because routes had changed.
    pub tries: u8,
    /// Deadline of the request, once it was sent on.
    pub deadline: Option<Instant>,
}

impl Origin {
    /// Returns the context of a client with default settings.
    pub fn new(client: Arc<Client>) -> Self {
        Origin {
            client,
            sender: None,
            user: None,
            database: DatabaseId(0),
            resp: RespVersion::Resp2,
            no_touch: false,
            consistency: Consistency::default(),
            forwarded: false,
            proxied: false,
            internal: false,
            is_link: false,
            tries: 0,
            deadline: None,
        }
    }

    /// Returns the context of a caller that has no RESP connection, and whose permissions are not checked. `address` names
    /// it in the slow log and in `MONITOR`.
    pub fn of_caller(node: &Node, address: &str) -> Self {
        let (id, now_ms) = (node.clients.next_id(), node.now_ms());
        let client = Client::new(id, address.into(), address.into(), true, -1, now_ms);
        Origin {
            resp: RespVersion::Resp3,
            proxied: true,
            ..Origin::new(client.into())
        }
    }

    /// Returns the client that logs name, whichever node it is connected to.
    pub(crate) fn real_client(&self, now_ms: u64) -> Arc<Client> {
        self.client.or_sender(self.sender.as_ref(), now_ms)
    }

    /// Returns the context of a request that the server makes for the same client.
    pub fn internal(&self) -> Self {
        Origin {
            user: None,
            internal: true,
            proxied: true,
            ..self.clone()
        }
    }
}
