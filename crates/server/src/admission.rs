//! Lets a client in that has connected, or turns it away.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_config::acl::Account;
use coterie_executor::clients::Client;
use coterie_executor::cluster::ports::PortKind;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::OwnedSemaphorePermit;

use crate::connection::{Connection, Dormant, Stream};
use crate::reserve;
use crate::socket::Socket;

/// The answer to a client that [`is_denied`].
pub const PROTECTED: &str = "-DENIED Coterie is in protected mode: no password is set, so only connections from \
    this machine are accepted. Set a password with 'requirepass', or turn protected mode off with \
    'CONFIG SET protected-mode no' from this machine, if the network is trusted.\r\n";

/// A client that has just connected.
pub struct Arrival {
    pub id: u64,
    pub address: String,
    pub local_address: String,
    pub is_local: bool,
    pub port_kind: PortKind,
    pub descriptor: RawFd,
}

impl Arrival {
    /// Describes a client that has connected from `peer` to `local`.
    pub(crate) fn over_tcp(
        id: u64,
        (peer, local): (SocketAddr, SocketAddr),
        port_kind: PortKind,
        descriptor: RawFd,
    ) -> Self {
        Arrival {
            id,
            address: peer.to_string(),
            local_address: local.to_string(),
            is_local: peer.ip().to_canonical().is_loopback(),
            port_kind,
            descriptor,
        }
    }

    /// Returns the state of a client that is not registered yet.
    pub(crate) fn into_client(self, now_ms: u64) -> Client {
        let mut client = Client::new(
            self.id,
            self.address,
            self.local_address,
            self.is_local,
            self.descriptor,
            now_ms,
        );
        client.port_kind = self.port_kind;
        client
    }
}

/// Returns whether protected mode keeps a client out.
pub fn is_denied(node: &Node, is_local: bool) -> bool {
    !is_local && node.config.load().protected_mode && node.acl.default_account().user().no_password
}

/// A client that counts against `maxclients`. It leaves the registry however its task ends, a panic included.
pub struct Registered {
    node: Arc<Node>,
    pub client: Arc<Client>,
    /// Whether it does without TLS only because of `tls-optional`.
    skips_tls: bool,
    /// Its place in the [`reserve`], if the node was full.
    _reserved: Option<Box<OwnedSemaphorePermit>>,
}

impl Registered {
    /// Registers a client; `None` if there are too many.
    pub fn new(node: Arc<Node>, arrival: Arrival) -> Option<Registered> {
        Registered::with(node, arrival, None)
    }

    /// The same for a RESP client, which may ask a full node for a reserved connection.
    pub(crate) async fn or_reserved(
        node: Arc<Node>,
        arrival: Arrival,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> Option<Registered> {
        if !node.is_at_maxclients() {
            return Registered::new(node, arrival);
        }
        let Some(permit) = Box::pin(reserve::grant(&node, stream)).await else {
            // Even if there is room by now: its first bytes may be gone.
            node.statistics.rejected_connections.fetch_add(1, Relaxed);
            return None;
        };
        Registered::with(node, arrival, Some(Box::new(permit)))
    }

    fn with(
        node: Arc<Node>,
        arrival: Arrival,
        reserved: Option<Box<OwnedSemaphorePermit>>,
    ) -> Option<Registered> {
        let client = Arc::new(arrival.into_client(node.now_ms()));
        client.outbox.attach(node.engine.working_memory());
        let most = match reserved {
            Some(_) => usize::MAX,
            None => node.config.load().maxclients as usize,
        };
        if !node.clients.add(client.clone(), most) {
            node.statistics.rejected_connections.fetch_add(1, Relaxed);
            return None;
        }
        Some(Registered {
            node,
            client,
            skips_tls: false,
            _reserved: reserved,
        })
    }

    /// Counts the client among those without TLS at a port that has it.
    pub(crate) fn skip_tls(&mut self) {
        self.skips_tls = true;
        self.node
            .statistics
            .clients_without_tls
            .fetch_add(1, Relaxed);
    }

    /// Returns the client's connection, logged in as `user` if there is one.
    pub fn connection<S: Stream>(&self, stream: S, user: Option<Arc<Account>>) -> Connection<S> {
        let mut session = self.session();
        if let Some(user) = user {
            session.log_in(&user);
        }
        Connection::new(stream, self.node.clone(), session)
    }

    /// Returns a session of the default user.
    pub fn session(&self) -> Session {
        let mut session = Session::new(self.client.clone(), false);
        session.begin_as(self.node.acl.default_account());
        session
    }
}

impl Drop for Registered {
    fn drop(&mut self) {
        if self.client.is_too_slow.load(Relaxed) {
            let statistics = &self.node.statistics;
            statistics.output_limit_closings.fetch_add(1, Relaxed);
        }
        if self.skips_tls {
            self.node
                .statistics
                .clients_without_tls
                .fetch_sub(1, Relaxed);
        }
        self.node.clients.remove(self.client.id);
    }
}

/// Has a client without TLS served on this thread.
pub async fn admit(mut stream: Socket, node: Arc<Node>, arrival: Arrival) {
    node.statistics.connections.fetch_add(1, Relaxed);
    if is_denied(&node, arrival.is_local) {
        let _ = stream.write_all(PROTECTED.as_bytes()).await;
        return;
    }
    let Some(registered) = Registered::or_reserved(node, arrival, &mut stream).await else {
        let _ = stream
            .write_all(b"-ERR max number of clients reached\r\n")
            .await;
        return;
    };
    serve(stream, registered).await;
}

/// The same for a client that is let in.
pub async fn serve(stream: Socket, registered: Registered) {
    // A client stays logged in if the default user needs no password now.
    registered.node.await_users().await;
    let mut dormant = Dormant::new(stream, registered.session());
    // A task keeps room for all that it ever holds, so this one holds little.
    tokio::spawn(async move {
        let _socket = loop {
            poll_fn(|context| dormant.poll_work(context)).await;
            let served = Box::pin(dormant.serve(registered.node.clone()));
            match served.await {
                ControlFlow::Continue(again) => dormant = again,
                ControlFlow::Break(socket) => break socket,
            }
        };
        // A client who sees the connection close finds that it has left the registry.
        drop(registered);
    });
}
