//! Transport between nodes: persistent connections (links), calls with replies, and signed datagrams.
//!
//! The wire format is documented in [`coterie_protocol::internal`]. The transport has a thread of its own, `cluster`,
//! so that a node that is busy with clients still answers its peers. `threads.rs` tells when a worker stands in for it.

mod account;
mod activity;
mod copies;
mod datagrams;
mod encryption;
pub mod endpoint;
mod error;
mod handshake;
mod inbound;
mod link;
mod options;
mod outdated;
mod output;
mod refusals;
mod round_trip;
mod secrets;
mod session;
#[cfg(feature = "testing")]
pub mod simulated;
mod stream;
#[cfg(test)]
mod tests;
mod threads;
mod tolerance;
mod traffic;
mod whereabouts;

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

pub(crate) use activity::Ticks;
pub use activity::{Activity, IDLE_PERIOD};
use arc_swap::ArcSwap;
use bytes::Bytes;
use coterie_base::cluster_version::ClusterVersion;
use coterie_base::lock::{RwLock, place};
use coterie_base::strand::Strand;
use coterie_base::supervision::supervised;
use coterie_config::listen::{self, ListenAddress, local};
use coterie_protocol::internal::handshake::{Introduction, Purpose};
pub use coterie_protocol::internal::{Reason, Refusal, Secret, Service};
use coterie_protocol::{ClusterId, NodeId};

use datagrams::Datagrams;
pub use error::{CallError, DatagramError, SendError};
pub use inbound::Inbound;
use inbound::Registry;
pub use link::{Link, LinkStatus};
pub use options::Options;
pub use outdated::outdated;
use refusals::{Refusals, Refused};
pub use secrets::Secrets;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use tolerance::Tolerance;
pub use traffic::{Counters, LEASE_GRANT, sending_time};

use traffic::{Counts, Traffic};

/// Id of a call, unique among all that its node makes until it stops.
pub type CallId = u64;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1024;
/// Number of retries to find a port that is free for both TCP and UDP.
const PORT_ATTEMPTS: u32 = 32;

/// Receives the messages and events of a transport. Called on the transport's runtime, in order for each connection;
/// must not block.
pub trait Handler: Send + Sync + 'static {
    /// Handles a message on a connection that another node opened. With `call`, the sender expects a reply, which may
    /// be sent now or later.
    fn received(&self, from: &Arc<Inbound>, service: Service, call: Option<CallId>, body: Bytes);

    /// Whether native clients may connect now. A client that is turned away retries, and has lost nothing.
    fn takes_clients(&self) -> bool {
        true
    }

    /// Whether clients need a password or a certificate. Without a cluster secret, other accounts of the machine are then refused as nodes.
    fn has_password(&self) -> bool {
        false
    }

    /// Handles a message that the acceptor pushed on a connection that this node opened.
    fn pushed(&self, from: NodeId, service: Service, body: Bytes);

    /// Handles a change of the link that this node opened to `peer`.
    fn link_changed(&self, peer: NodeId, up: bool);

    /// Handles a datagram. It was signed by `from`, and is not passed on twice.
    fn datagram(&self, from: NodeId, address: SocketAddr, payload: Bytes) {
        let _ = (from, address, payload);
    }

    /// Handles the proof of `peer` that it belongs to a [successor](ClusterId::successor) of this node's cluster.
    fn met_successor(&self, peer: NodeId, successor: ClusterId) {
        let _ = (peer, successor);
    }

    /// Handles the refusal of the node at `address` to communicate with this one.
    fn refused(&self, address: SocketAddr, refusal: &Refusal) {
        let _ = (address, refusal);
    }
}

/// State shared by all connections.
pub(crate) struct Shared {
    options: Options,
    secrets: ArcSwap<Secrets>,
    /// Address that other nodes should dial.
    advertised: SocketAddr,
    /// Random id of this process, which distinguishes it from others that use the same data directory.
    life: u64,
    next_call: Arc<AtomicU64>,
    started: tokio::time::Instant,
    cluster: RwLock<ClusterId>,
    /// `None` once the transport has stopped, since the handler may own the transport.
    handler: RwLock<Option<Arc<dyn Handler>>>,
    links: RwLock<HashMap<NodeId, Arc<Link>>, { place::TABLE }>,
    inbound: Registry,
    copies: copies::Copies,
    datagrams: Datagrams,
    traffic: Arc<Traffic>,
    counts: Counts,
    refusals: Refusals,
    /// Nodes with an older protocol version are refused.
    cluster_version: RwLock<Option<ClusterVersion>>,
    tolerance: Tolerance,
    activity: Arc<Activity>,
}

impl Shared {
    fn new(
        options: Options,
        advertised: SocketAddr,
        handler: Arc<dyn Handler>,
        datagrams: Datagrams,
    ) -> Arc<Shared> {
        Arc::new(Shared {
            secrets: ArcSwap::from_pointee(options.secrets()),
            advertised,
            life: rand::random(),
            next_call: Arc::new(AtomicU64::new(1)),
            started: tokio::time::Instant::now(),
            cluster: RwLock::new(options.cluster),
            handler: RwLock::new(Some(handler)),
            links: RwLock::default(),
            inbound: Registry::default(),
            copies: copies::Copies::default(),
            datagrams,
            traffic: Arc::default(),
            counts: Counts::default(),
            refusals: Refusals::default(),
            cluster_version: RwLock::new(Some(ClusterVersion::OLDEST_WRITTEN)),
            tolerance: Tolerance::default(),
            activity: Arc::default(),
            options,
        })
    }

    fn handler(&self) -> Arc<dyn Handler> {
        let handler = self.handler.read().clone();
        handler.expect("the handler outlives the transport's tasks")
    }

    fn broken_after(&self) -> Duration {
        self.options.broken_after + self.tolerance.get()
    }

    fn handshake_timeout(&self) -> Duration {
        self.options.handshake_timeout + self.tolerance.get() + self.tolerance.round_trips(4)
    }

    fn cluster(&self) -> ClusterId {
        *self.cluster.read()
    }

    fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.links.read().get(&node).cloned()
    }

    fn met(&self, node: NodeId, address: SocketAddr) {
        if let Some(link) = self.link(node) {
            link.met_at(address);
        }
    }

    fn introduction(&self, purpose: Purpose) -> Introduction {
        Introduction {
            purpose,
            cluster: self.cluster(),
            node: self.options.node,
            life: self.life,
            partitions: self.options.partitions.count(),
            clock_ms: self.options.clock.unchecked_ms(),
            address: self.advertised,
        }
    }

    /// Counts and logs that this node refuses a peer.
    fn refusing(&self, address: SocketAddr, refusal: &Refusal) {
        if self.is_own_connection(refusal) {
            return tracing::debug!(%address, "{refusal}");
        }
        Counts::one(&self.counts.refused);
        if refusal.reason == Reason::Cluster && self.cluster() == ClusterId(0) {
            // Peers dial a node before it knows its cluster, and try again.
            tracing::debug!(%address, "refused a node: {refusal}");
        } else if self.is_news(Refused::Connection(address.ip(), refusal.reason)) {
            tracing::warn!(%address, reason = ?refusal.reason, "refused a node: {refusal}");
        }
    }

    /// Returns whether this node has dialled itself, which is normal: all nodes may have the same list in `join`.
    fn is_own_connection(&self, refusal: &Refusal) -> bool {
        *refusal == handshake::own_connection(self.options.node)
    }

    fn is_news(&self, refused: Refused) -> bool {
        self.refusals.is_news(refused, self.started.elapsed())
    }

    /// Logs that a peer refuses this node, and informs the handler.
    fn refused(&self, address: SocketAddr, refusal: &Refusal) {
        let refused = Refused::Connection(address.ip(), refusal.reason);
        if !self.is_own_connection(refusal) && self.is_news(refused) {
            tracing::warn!(%address, reason = ?refusal.reason, "another node refused this node's connection: {refusal}");
        }
        self.handler().refused(address, refusal);
    }

    /// Closes all connections for new frames. Frames that are queued already can still be sent.
    fn close_all(&self) {
        for link in self.links.write().drain().map(|(_, link)| link) {
            link.remove();
        }
        for inbound in self.inbound.all() {
            inbound.close();
        }
    }
}

/// Reason why a transport could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The address can't be listened on.
    #[error("can't listen for other nodes on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: io::Error,
    },
    /// The thread or its runtime can't be started.
    #[error("can't start the cluster thread: {0}")]
    Thread(#[source] io::Error),
}

/// Transport of one node to all others.
pub struct Transport {
    shared: Arc<Shared>,
    runtime: Handle,
    strand: Option<Arc<Strand>>,
    listening: SocketAddr,
    stop: CancellationToken,
    /// Cancelled when the thread ends, even by a panic.
    stopped: CancellationToken,
}

impl Transport {
    /// Listens on TCP and UDP with the same port, and starts the thread.
    pub async fn start(
        options: Options,
        handler: Arc<dyn Handler>,
    ) -> Result<Arc<Transport>, StartError> {
        let open = open(&options.listen)?;
        Transport::start_on(options, handler, open).map_err(StartError::Thread)
    }

    fn start_on(
        options: Options,
        handler: Arc<dyn Handler>,
        open: Vec<(TcpListener, UdpSocket)>,
    ) -> io::Result<Arc<Transport>> {
        let listening: io::Result<Vec<SocketAddr>> =
            open.iter().map(|(tcp, _)| tcp.local_addr()).collect();
        let listening = listening?;
        let reachable = |address: &SocketAddr| SocketAddr::new(local(address.ip()), address.port());
        let nowhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        let advertised = options.advertise.or(listening.first().map(reachable));
        let advertised = advertised.unwrap_or(nowhere);
        let (runtime, strand) = threads::runtime_with_strand()?;
        let datagrams = Datagrams::new(&open, options.source)?;
        let shared = Shared::new(options, advertised, handler, datagrams);
        {
            let _inside = runtime.enter();
            let (watched, activity) = (strand.clone(), shared.activity.clone());
            runtime.spawn(supervised("watch-links", move || {
                threads::watch(watched.clone(), activity.clone())
            }));
            let room = inbound::Room::new(&shared.options);
            for (tcp, udp) in open {
                let listener = Arc::new(tokio::net::TcpListener::from_std(tcp)?);
                let (inside, room) = (shared.clone(), room.clone());
                strand.spawn(supervised("accept-nodes", move || {
                    inbound::listen(inside.clone(), listener.clone(), room.clone())
                }));
                let socket = Arc::new(tokio::net::UdpSocket::from_std(udp)?);
                let inside = shared.clone();
                runtime.spawn(supervised("datagrams", move || {
                    datagrams::receive(inside.clone(), socket.clone())
                }));
            }
        }
        tracing::info!(?listening, %advertised, node = %shared.options.node, "listening for other nodes");
        let (stop, stopped) = (CancellationToken::new(), CancellationToken::new());
        let transport = Arc::new(Transport {
            shared: shared.clone(),
            runtime: runtime.handle().clone(),
            strand: Some(strand),
            listening: listening.first().copied().unwrap_or(nowhere),
            stop: stop.clone(),
            stopped: stopped.clone(),
        });
        std::thread::Builder::new()
            .name("cluster".into())
            .spawn(move || threads::run(runtime, &shared, &stop, stopped))?;
        Ok(transport)
    }

    /// Returns the first address that it listens on, or an unspecified address with port 0 if it listens on none.
    pub fn listening(&self) -> SocketAddr {
        self.listening
    }

    /// Returns the address that other nodes are told to dial.
    pub fn advertised(&self) -> SocketAddr {
        self.shared.advertised
    }

    /// Returns the id of this node.
    pub fn node(&self) -> NodeId {
        self.shared.options.node
    }

    /// Returns the runtime of the thread `cluster`. Tasks that are spawned on it must not block, and end when the
    /// transport stops.
    pub fn runtime(&self) -> Handle {
        self.runtime.clone()
    }

    /// Returns the cluster that this node belongs to, or 0 if it has not joined one yet.
    pub fn cluster(&self) -> ClusterId {
        self.shared.cluster()
    }

    /// Returns the record of whether this node has work.
    #[inline]
    pub fn activity(&self) -> &Arc<Activity> {
        &self.shared.activity
    }

    /// Sets the cluster that this node belongs to. If it changes, all links reconnect; nodes of another cluster then
    /// refuse.
    pub fn set_cluster(&self, cluster: ClusterId) {
        let before = std::mem::replace(&mut *self.shared.cluster.write(), cluster);
        if before != cluster {
            for link in self.shared.links.read().values() {
                link.disconnect();
                link.retry_now();
            }
        }
    }

    /// Returns the secrets in force.
    pub fn secrets(&self) -> Arc<Secrets> {
        self.shared.secrets.load_full()
    }

    /// Replaces the secrets, for datagrams and for new connections.
    pub fn set_secrets(&self, secrets: Secrets) {
        self.shared.secrets.store(Arc::new(secrets));
    }

    /// Sets the nodes to keep links to: dials new ones and drops the links to all others. The list may contain this
    /// node itself.
    pub fn set_peers(&self, peers: impl IntoIterator<Item = (NodeId, SocketAddr)>) {
        let mut links = self.shared.links.write();
        let mut gone = std::mem::take(&mut *links);
        for (node, address) in peers {
            if node == self.node() {
                continue;
            }
            if let Some(link) = gone.remove(&node) {
                link.move_to(address);
                links.insert(node, link);
            } else if let Entry::Vacant(place) = links.entry(node) {
                let link = Arc::new(Link::new(node, address, &self.shared));
                place.insert(link.clone());
                let shared = self.shared.clone();
                self.spawn(supervised("link", move || {
                    link.clone().maintain(shared.clone())
                }));
            }
        }
        drop(links);
        for (node, link) in gone {
            link.remove();
            self.shared.datagrams.forget(node);
        }
    }

    /// Returns the link to a node, or `None` if the node is not a peer. It stays the same object as long as the node is
    /// a peer.
    pub fn link(&self, node: NodeId) -> Option<Arc<Link>> {
        self.shared.link(node)
    }

    /// Returns all links, in no particular order.
    pub fn links(&self) -> Vec<Arc<Link>> {
        self.shared.links.read().values().cloned().collect()
    }

    /// Returns the nodes that this one is connected to, itself included, each with the address where it is dialled.
    pub fn connected(&self) -> Vec<(NodeId, SocketAddr)> {
        let links = self.links();
        let up = links.iter().filter(|link| link.is_up());
        let others = up.map(|link| (link.peer(), link.address()));
        others.chain([(self.node(), self.advertised())]).collect()
    }

    /// Notes that other nodes are connected to a node at this address. If it is a peer and not reachable at its
    /// configured address, it is dialled there.
    pub fn hear_of(&self, node: NodeId, address: SocketAddr) {
        self.shared.met(node, address);
    }

    /// Returns the open connections from other nodes and native clients, in no particular order.
    pub fn inbound(&self) -> Vec<Arc<Inbound>> {
        self.shared.inbound.all()
    }

    /// Makes one call to a node that is not known yet, over a separate connection.
    pub async fn call_address(
        &self,
        address: SocketAddr,
        service: Service,
        body: &[u8],
        deadline: Instant,
    ) -> Result<Bytes, CallError> {
        let body = Bytes::copy_from_slice(body);
        let call = link::call_once(self.shared.clone(), address, service, body);
        let task = self.runtime.spawn(async move {
            tokio::time::timeout_at(deadline.into(), call)
                .await
                .unwrap_or(Err(CallError::Timeout))
        });
        // The call ends when the caller drops this future or the runtime ends.
        let task = AbortOnDropHandle::new(task);
        task.await.unwrap_or(Err(CallError::Broken))
    }

    /// Sends a datagram to a node that has introduced itself in a handshake. Works from any thread. Delivery is not
    /// guaranteed.
    pub fn send_datagram(&self, to: NodeId, payload: &[u8]) -> Result<(), DatagramError> {
        self.shared.datagrams.send(&self.shared, to, payload)
    }

    /// Returns the number of frames received over TCP since the start, without pings, leases, gossip and Raft.
    pub fn messages_received(&self) -> u64 {
        self.shared.traffic.messages_received()
    }

    /// Returns the traffic counters since the start.
    pub fn counters(&self) -> Counters {
        Counters::read(&self.shared.traffic, &self.shared.counts)
    }

    /// Sends the queued frames (within a quarter of a second), closes all connections and ends the thread. Pending
    /// calls end with [`CallError::Broken`]. Tasks that were spawned on the runtime are dropped, and then the handler.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.stopped.cancelled().await;
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Opens sockets for TCP and UDP at each of these addresses. Port 0 stands for the port of the first address.
fn open(listen_addresses: &[ListenAddress]) -> Result<Vec<(TcpListener, UdpSocket)>, StartError> {
    let mut open: Vec<(TcpListener, UdpSocket)> = Vec::new();
    for listen_address in listen_addresses {
        let mut listen_address = *listen_address;
        let first = open.first().and_then(|(tcp, _)| tcp.local_addr().ok());
        if let Some(first) = first.filter(|_| listen_address.address.port() == 0) {
            listen_address.address.set_port(first.port());
        }
        let opened = listen_address
            .open(bind)
            .map_err(|source| StartError::Listen {
                address: listen_address.address,
                source,
            })?;
        open.extend(opened);
    }
    Ok(open)
}

/// Opens sockets for TCP and UDP on the same port.
fn bind(address: SocketAddr) -> io::Result<(TcpListener, UdpSocket)> {
    let mut attempt = 0;
    loop {
        let tcp = listen::listen(address, BACKLOG)?;
        match listen::datagrams(tcp.local_addr()?) {
            Ok(udp) => return Ok((tcp, udp)),
            Err(error) if address.port() != 0 || attempt == PORT_ATTEMPTS => return Err(error),
            Err(_) => attempt += 1,
        }
    }
}
