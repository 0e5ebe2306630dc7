//! A persistent connection to one peer. This node opens it, and opens it again when it breaks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::strand;
use coterie_protocol::NodeId;
use coterie_protocol::internal::handshake::Purpose;
use coterie_protocol::internal::{Refusal, Service};
use tokio::sync::{Notify, oneshot};
use tokio::time::sleep;

use super::activity::Activity;
use super::error::{CallError, Ended, SendError};
use super::handshake::{self, Opened};
use super::session::{LinkSession, ticks};
use super::tolerance::Tolerance;
use super::traffic::{Traffic, sending_time};
use super::whereabouts::Whereabouts;
use super::{CallId, Shared, Transport};

/// The link to one peer. Its methods work from any thread and never block.
pub struct Link {
    peer: NodeId,
    places: Mutex<Whereabouts>,
    session: ArcSwapOption<LinkSession>,
    silent_after: u32,
    retry: Notify,
    removed: AtomicBool,
    is_watched: AtomicBool,
    traffic: Traffic,
    connects: AtomicU64,
    last_error: Mutex<Option<String>>,
    ping_interval: Duration,
    tolerance: Tolerance,
    activity: Arc<Activity>,
}

/// Status of a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkStatus {
    /// Address where the peer is dialled.
    pub address: SocketAddr,
    /// Time at which the present connection was opened; `None` while the link is down.
    pub connected_since: Option<Instant>,
    /// Version of the internal protocol in use; 0 while the link is down.
    pub version: u16,
    /// Latest round-trip time of a ping; zero before the first.
    pub round_trip: Duration,
    /// How far the peer's clock is ahead, in milliseconds, beyond what the round trip explains.
    pub clock_offset_ms: i64,
    /// See [`Link::silent_for`].
    pub silent_for: Option<Duration>,
    /// Bytes received, over all connections of the link.
    pub bytes_received: u64,
    /// Bytes sent, over all connections of the link.
    pub bytes_sent: u64,
    /// Bytes that wait to be sent.
    pub bytes_waiting: usize,
    /// Number of connections after the first.
    pub reconnects: u64,
    /// Reason why the link is down; `None` while it is up, or if no attempt to connect has ended yet.
    pub last_error: Option<String>,
}

impl Link {
    pub(super) fn new(peer: NodeId, address: SocketAddr, shared: &Shared) -> Link {
        let options = &shared.options;
        Link {
            peer,
            places: Mutex::new(Whereabouts::new(address)),
            session: ArcSwapOption::empty(),
            silent_after: ticks(options.silence, options.ping_interval),
            retry: Notify::new(),
            removed: AtomicBool::new(false),
            is_watched: AtomicBool::new(true),
            traffic: Traffic::within(&shared.traffic),
            connects: AtomicU64::new(0),
            last_error: Mutex::default(),
            ping_interval: options.ping_interval,
            tolerance: shared.tolerance.clone(),
            activity: shared.activity.clone(),
        }
    }

    /// Returns the id of the peer.
    pub fn peer(&self) -> NodeId {
        self.peer
    }

    /// Returns the address where the peer is dialled.
    pub fn address(&self) -> SocketAddr {
        self.places.lock().current()
    }

    pub(super) fn session(&self) -> Option<Arc<LinkSession>> {
        self.session
            .load_full()
            .filter(|session| !session.output.is_closed())
    }

    /// Whether there is a connection.
    pub fn is_up(&self) -> bool {
        self.session
            .load()
            .as_ref()
            .is_some_and(|session| !session.output.is_closed())
    }

    /// Returns the version of the internal protocol in use; 0 while the link is down.
    pub fn protocol_version(&self) -> u16 {
        (self.session.load().as_ref()).map_or(0, |session| session.peer.version)
    }

    /// Sets whether a failure of the peer has to be noticed quickly even while nothing is sent to it.
    pub fn set_watched(&self, is_watched: bool) {
        self.is_watched.store(is_watched, Relaxed);
    }

    pub fn is_watched(&self) -> bool {
        self.is_watched.load(Relaxed)
    }

    /// Returns whether a request awaits the peer's reply.
    pub fn has_calls(&self) -> bool {
        self.session().is_some_and(|it| it.has_calls())
    }

    /// Returns the number of connections so far.
    pub fn connects(&self) -> u64 {
        self.connects.load(Relaxed)
    }

    /// Whether there is a connection and anything was received on it lately (`Options::silence`).
    pub fn is_responsive(&self) -> bool {
        self.session.load().as_ref().is_some_and(|session| {
            let late = session.silence.ticks().saturating_sub(self.silent_after);
            (late == 0 || late * self.ping_interval <= self.round_trips(1))
                && !session.output.is_closed()
        })
    }

    /// Returns the time since anything was received, in steps of the ping interval; `None` while the link is down.
    pub fn silent_for(&self) -> Option<Duration> {
        let session = self.session();
        session.map(|session| session.silence.ticks() * self.ping_interval)
    }

    /// See [`Transport::tolerance`](super::Transport::tolerance).
    pub fn tolerance(&self) -> Duration {
        self.tolerance.get()
    }

    /// See [`Transport::round_trips`](super::Transport::round_trips).
    pub fn round_trips(&self, count: u32) -> Duration {
        self.tolerance.round_trips(count)
    }

    /// Returns the silence beyond the tolerance, by which failure detection judges; `None` while the link is down.
    pub fn overdue_for(&self) -> Option<Duration> {
        Some(self.silent_for()?.saturating_sub(self.tolerance()))
    }

    /// Whether the link [is responsive](Self::is_responsive), or the tolerance accounts for its silence.
    pub fn is_live(&self) -> bool {
        let is_tolerated = |time| time <= self.silent_after * self.ping_interval;
        self.is_responsive() || self.overdue_for().is_some_and(is_tolerated)
    }

    /// Estimates how long the rest of the frame that is being received will take. Zero if there is none, or if little
    /// is missing.
    pub fn arriving(&self) -> Duration {
        let session = self.session.load();
        let missing = session.as_ref().map_or(0, |session| session.arriving());
        sending_time(missing)
    }

    /// Queues a message that expects no reply. Messages and calls of one thread arrive in order, unless the connection
    /// breaks.
    pub fn send(&self, service: Service, body: &[u8]) -> Result<(), SendError> {
        if is_work(service) {
            self.activity.note_work();
        }
        self.send_in_background(service, body)
    }

    /// Like [`send`](Self::send), for periodic messages, which must not keep the cluster awake.
    pub fn send_in_background(&self, service: Service, body: &[u8]) -> Result<(), SendError> {
        match &*self.session.load() {
            Some(session) => session.send(service, body),
            None => Err(SendError::Down),
        }
    }

    /// Queues a call at once and returns a future for its reply. The future ends with [`CallError::Broken`] as soon as
    /// the connection breaks; it has no timeout of its own. Dropping it discards the reply.
    pub fn call(
        &self,
        service: Service,
        body: &[u8],
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        self.queue_call(service, body, is_work(service))
    }

    /// Like [`call`](Self::call), for periodic calls, which must not keep the cluster awake.
    pub fn call_in_background(
        &self,
        service: Service,
        body: &[u8],
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        self.queue_call(service, body, false)
    }

    pub(super) fn queue_call(
        &self,
        service: Service,
        body: &[u8],
        is_work: bool,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        if is_work {
            self.activity.note_work();
        }
        let pending = match self.session.load_full() {
            Some(session) => session.call(service, body, is_work),
            None => Err(SendError::Down),
        };
        async move { pending?.wait().await }
    }

    /// Has frames sent whose thread has held that back.
    pub fn wake(&self) {
        if let Some(session) = &*self.session.load() {
            session.output.wake();
        }
    }

    /// Returns whether a call would be queued now, or fail at once.
    pub fn has_room(&self) -> bool {
        let session = self.session.load();
        session.as_ref().is_none_or(|session| session.has_room())
    }

    /// Waits until less than half of the buffer is used. Returns at once while the link is down.
    pub async fn writable(&self) {
        if let Some(session) = self.session() {
            session.output.writable().await;
        }
    }

    /// Ends the pause before the next attempt to connect, if the link is in one.
    pub(crate) fn retry_now(&self) {
        self.retry.notify_one();
    }

    /// Returns the status of the link.
    pub fn status(&self) -> LinkStatus {
        let session = self.session();
        let session = session.as_deref();
        LinkStatus {
            address: self.address(),
            connected_since: session.map(|session| session.since),
            version: session.map_or(0, |session| session.peer.version),
            round_trip: session.map_or(Duration::ZERO, LinkSession::round_trip),
            clock_offset_ms: session.map_or(0, LinkSession::clock_offset_ms),
            silent_for: self.silent_for(),
            bytes_received: self.traffic.received(),
            bytes_sent: self.traffic.sent(),
            bytes_waiting: session.map_or(0, |session| session.output.waiting()),
            reconnects: self.connects.load(Relaxed).saturating_sub(1),
            last_error: self.last_error.lock().clone(),
        }
    }

    /// Changes the configured address of the peer. Reconnects if it is dialled elsewhere now.
    pub(super) fn move_to(&self, address: SocketAddr) {
        let is_elsewhere = self.places.lock().settle(address);
        if is_elsewhere {
            self.disconnect();
            self.retry_now();
        }
    }

    /// Notes an address at which the peer was seen. It is dialled there if it can't be reached at its configured
    /// address.
    pub(super) fn met_at(&self, address: SocketAddr) {
        let is_news = self.places.lock().meet(address);
        if is_news && !self.is_up() {
            self.retry_now();
        }
    }

    /// Closes the connection, if there is one; [`maintain`](Self::maintain) opens it again.
    pub(super) fn disconnect(&self) {
        if let Some(session) = self.session.load_full() {
            session.close();
        }
    }

    /// Ends the link, as the node is no longer a peer.
    pub(super) fn remove(&self) {
        self.removed.store(true, Relaxed);
        self.disconnect();
        self.retry_now();
    }

    /// Keeps the link connected until it is removed.
    pub(super) async fn maintain(self: Arc<Self>, shared: Arc<Shared>) {
        let options = &shared.options;
        let mut pause = options.backoff;
        while !self.removed.load(Relaxed) {
            let address = self.address();
            let ended = match self.dial(&shared, address).await {
                Ok(opened) => {
                    pause = options.backoff;
                    self.connected(&shared, opened).await
                }
                Err(ended) => {
                    self.places.lock().miss();
                    ended
                }
            };
            let is_unsure = self.places.lock().is_unsure();
            let refused = matches!(ended, Ended::Refusing(_) | Ended::Refused(_));
            self.explain(&shared, address, ended);
            if refused && !is_unsure {
                // The peer would most likely refuse again at once.
                pause = options.backoff_limit;
            }
            // Waits at least for the shortest pause, even after `retry_now`: otherwise two nodes could make each other
            // redial without end.
            sleep(options.backoff.min(pause)).await;
            coterie_base::test_hooks::select! {
                () = sleep(pause.mul_f64(coterie_base::test_hooks::random_range(0.5..1.0))) => {
                    pause = (pause * 2).min(options.backoff_limit);
                }
                () = self.retry.notified() => pause = options.backoff,
            }
        }
    }

    /// Leaves an address alone that another node is known to have: that one would close its link from here in favor of this.
    async fn dial(&self, shared: &Shared, address: SocketAddr) -> Result<Opened, Ended> {
        let links = Vec::from_iter(shared.links.read().values().cloned());
        let other = links
            .iter()
            .find(|it| it.is_up() && it.address() == address)
            .map(|it| it.peer);
        match other.or((address == shared.advertised).then_some(shared.options.node)) {
            Some(node) => Err(Ended::Io(std::io::Error::other(format!(
                "node {node} has this address now"
            )))),
            None => {
                handshake::dial(
                    shared,
                    address,
                    Some(self.peer),
                    Purpose::Link,
                    &self.traffic,
                )
                .await
            }
        }
    }

    async fn connected(self: &Arc<Self>, shared: &Arc<Shared>, opened: Opened) -> Ended {
        let session = Arc::new(LinkSession::new(opened.peer.clone(), shared));
        self.connects.fetch_add(1, Relaxed);
        *self.last_error.lock() = None;
        tracing::info!(peer = %self.peer, address = %self.address(), version = opened.peer.version, "link up");
        // A separate task, so that a panic in the handler ends the connection and not the link.
        let ((end, ended), link, inside) = (oneshot::channel(), self.clone(), shared.clone());
        strand::spawn(async move {
            let _closing = Closing(&link, &session);
            link.session.store(Some(session.clone()));
            let _ = end.send(if link.removed.load(Relaxed) {
                Ended::Here
            } else {
                inside.handler().link_changed(link.peer, true);
                session
                    .run(&inside, opened, &link.traffic, &link.is_watched)
                    .await
            });
        });
        let panicked = |_| Ended::Io(std::io::Error::other("the connection's task panicked"));
        let ended = ended.await.unwrap_or_else(panicked);
        shared.handler().link_changed(self.peer, false);
        ended
    }

    fn explain(&self, shared: &Shared, address: SocketAddr, ended: Ended) {
        if let Ended::Refused(refusal) = &ended {
            shared.refused(address, refusal);
        }
        let text = ended.to_string();
        let mut last = self.last_error.lock();
        if last.as_ref() != Some(&text) && !self.removed.load(Relaxed) {
            tracing::warn!(peer = %self.peer, %address, reason = %text, "link down");
        }
        *last = Some(text);
    }
}

impl Transport {
    /// Completes calls to a peer with replies that have come another way. Each names the [process](super::Inbound::process_id)
    /// that has made its call, since the one before a restart has used the same ids.
    pub fn complete_calls(
        &self,
        peer: NodeId,
        replies: impl IntoIterator<Item = (u64, CallId, Bytes)>,
    ) {
        let Some(session) = self.link(peer).and_then(|link| link.session()) else {
            return;
        };
        for (process, call, body) in replies {
            if process == self.shared.life {
                session.complete(call, (body, None));
            }
        }
    }
}

/// Returns whether messages of a service make a node busy. The other services also run in an idle cluster.
pub(super) fn is_work(service: Service) -> bool {
    !matches!(service, Service::Raft | Service::Membership | Service::Sync)
}

/// Removes the session from the link when dropped, even if the session's task panics or is dropped.
struct Closing<'a>(&'a Link, &'a Arc<LinkSession>);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.session.store(None);
        self.1.close();
    }
}

/// Makes one call over a separate connection.
pub(super) async fn call_once(
    shared: Arc<Shared>,
    address: SocketAddr,
    service: Service,
    body: Bytes,
) -> Result<Bytes, CallError> {
    let traffic = Traffic::within(&shared.traffic);
    let opened = handshake::dial(&shared, address, None, Purpose::Call, &traffic)
        .await
        .map_err(|ended| failed(&shared, address, ended))?;
    let session = Arc::new(LinkSession::new(opened.peer.clone(), &shared));
    let pending = session.clone().call(service, &body, false)?;
    let is_watched = AtomicBool::new(true);
    let result = coterie_base::test_hooks::select! {
        reply = pending.wait() => reply,
        ended = session.run(&shared, opened, &traffic, &is_watched) => Err(failed(&shared, address, ended)),
    };
    session.close();
    result
}

fn failed(shared: &Shared, address: SocketAddr, ended: Ended) -> CallError {
    let refuse = |refusal: Refusal| CallError::Refused(refusal);
    match ended {
        Ended::Refusing(refusal) => refuse(refusal),
        Ended::Refused(refusal) => {
            shared.refused(address, &refusal);
            refuse(refusal)
        }
        Ended::Io(error) => CallError::Unreachable(error.to_string()),
        Ended::Handshake => CallError::Unreachable(ended.to_string()),
        Ended::ByPeer | Ended::Here | Ended::Silent | Ended::Stuck => CallError::Broken,
    }
}
