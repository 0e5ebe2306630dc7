//! Connections that other nodes, or native clients, opened to this one.

use std::any::Any;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::test_hooks::TcpStream;
use coterie_base::{clock, strand};
use coterie_protocol::NodeId;
use coterie_protocol::internal::handshake::Purpose;
use coterie_protocol::internal::{Frame, Kind, Reason, Refusal, Service};
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::copies::Copies;
use super::error::{Ended, SendError};
use super::handshake::{self, Opened, PeerIdentity};
use super::output::Output;
use super::session::{UNASKED, ticks};
use super::stream::{FrameReader, Silence, farewell, on_its_timer, write_queued};
use super::traffic::{Counts, Traffic};
use super::{CallId, Handler, Options, Shared};

/// The queue is not counted as working memory, so further replies wait where they are.
const HIGH_WATER_BYTES: usize = 4 << 20;
/// Interval at which connections are checked for silence of the dialler.
const TICK: Duration = Duration::from_millis(250);
/// Number of silent ticks from which on a dialler does not count as alive.
const ALIVE: u32 = 4;
/// Time for handling the frames of one connection, after which the other tasks of the thread have their turn.
const TURN: Duration = Duration::from_millis(1);
/// The pause after a failed accept (out of file descriptors, say).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A connection that another node or a native client opened. Its methods work from any thread and never block.
pub struct Inbound {
    peer: PeerIdentity,
    output: Output,
    silence: Silence,
    traffic: Traffic,
    state: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Inbound {
    fn new(peer: PeerIdentity, shared: &Shared) -> Inbound {
        let body_limit = shared.options.body_limit_of(peer.who.is_client());
        Inbound {
            peer,
            output: Output::new(shared.options.reply_limit, body_limit)
                .with_high_water(HIGH_WATER_BYTES),
            silence: Silence::default(),
            traffic: Traffic::within(&shared.traffic),
            state: OnceLock::new(),
        }
    }

    /// Returns the id of the node that opened it; 0 for native clients.
    pub fn node(&self) -> NodeId {
        self.peer.who.node
    }

    /// Returns a random number that tells the dialler's process from earlier ones of its node.
    pub fn process_id(&self) -> u64 {
        self.peer.who.life
    }

    /// Whether a native client opened it, which may only use [`Service::Client`].
    pub fn is_client(&self) -> bool {
        self.peer.who.is_client()
    }

    /// Returns the handler's own state for this connection. `make` creates it on first use; it is dropped with the
    /// connection. `None` if the existing state has another type.
    pub fn state<T: Any + Send + Sync>(&self, make: impl FnOnce() -> T) -> Option<&T> {
        self.state.get_or_init(|| Box::new(make())).downcast_ref()
    }

    /// Returns the address where that node wants to be dialled; for a client, the address it connects from.
    pub fn address(&self) -> SocketAddr {
        self.peer.who.address
    }

    /// Whether that node is in no cluster yet; it may then only use [`Service::Join`].
    pub fn is_joining(&self) -> bool {
        self.peer.joining
    }

    /// Returns the maximum size of a frame's body on it, in bytes.
    pub fn body_limit(&self) -> usize {
        self.output.body_limit()
    }

    /// Returns the version of the internal protocol in use on it.
    pub fn version(&self) -> u16 {
        self.peer.version
    }

    /// Returns the number of bytes that wait for the dialler to read them.
    pub fn bytes_waiting(&self) -> usize {
        self.output.waiting()
    }

    /// Sends the reply to a call. Disconnects a dialler that lets too many replies wait.
    pub fn reply(&self, call: CallId, body: &[u8]) {
        self.queue(Kind::Reply, 0, call, body);
    }

    /// The same, with the service of the call in its header. That only tells the dialler's counters what the reply is for.
    pub fn reply_in(&self, service: Service, call: CallId, body: &[u8]) {
        self.queue(Kind::Reply, service as u8, call, body);
    }

    /// Returns whether the dialler has read enough for further replies.
    pub fn has_room_for_replies(&self) -> bool {
        self.output.is_writable()
    }

    /// Waits until the dialler has read enough for further replies. Returns false if the connection has closed
    /// meanwhile: requests that have waited must not be executed then, since they may have been repeated elsewhere.
    pub async fn room_for_replies(&self) -> bool {
        if self.has_room_for_replies() {
            return true;
        }
        self.output.writable().await;
        // As for late requests: another node goes on waiting for replies as long as it is told this.
        self.is_open() && (self.is_client() || self.push(Service::Execute, &[]))
    }

    /// Sends the reply to a call. Returns false instead if it has to wait until the dialler has read more.
    pub fn try_reply(&self, call: CallId, body: &[u8]) -> bool {
        let queued = self.output.reply_if_writable(call, body);
        if queued == Err(SendError::Busy) {
            return false;
        }
        self.close_if_rejected(queued, body.len());
        true
    }

    /// Sends the reply to a call once there is room. The wait ends with the connection if the dialler reads nothing.
    pub async fn reply_when_writable(&self, call: CallId, body: &[u8]) {
        while !self.try_reply(call, body) {
            self.output.writable().await;
        }
    }

    /// Sends a message that the dialler has not asked for. Returns false if the connection is closed, or had to be
    /// closed because the message is too large or too many bytes wait.
    pub fn push(&self, service: Service, body: &[u8]) -> bool {
        self.queue(Kind::Push, service as u8, 0, body)
    }

    /// Like [`push`](Self::push). With `may_wait`, the message leaves with the next other one, at the latest with a pong.
    pub fn push_or_delay(&self, service: Service, body: &[u8], may_wait: bool) -> bool {
        match may_wait {
            true => {
                self.close_if_rejected(self.output.push_delayed(service as u8, body), body.len())
            }
            false => self.push(service, body),
        }
    }

    fn queue(&self, kind: Kind, service: u8, call: CallId, body: &[u8]) -> bool {
        let queued = self.output.push_beside_largest(kind, service, call, body);
        self.close_if_rejected(queued, body.len())
    }

    /// Returns whether a frame was queued. The dialler would not notice a missing one, so it is disconnected.
    fn close_if_rejected(&self, queued: Result<(), SendError>, bytes: usize) -> bool {
        match queued {
            Ok(()) => true,
            Err(SendError::Down) => false,
            Err(reason @ (SendError::Busy | SendError::TooLarge)) => {
                tracing::warn!(peer = %self.node(), %reason, bytes, "closing an inbound connection");
                self.output.close();
                false
            }
        }
    }

    /// Whether the connection is open.
    pub fn is_open(&self) -> bool {
        !self.output.is_closed()
    }

    /// Closes the connection once the queued frames are sent.
    pub fn close(&self) {
        self.output.close();
    }

    fn is_alive(&self) -> bool {
        self.is_open() && self.silence.ticks() < ALIVE
    }

    /// Serves the connection until it breaks or is closed, and returns the reason.
    async fn run(self: &Arc<Self>, shared: &Shared, opened: Opened) -> Ended {
        let Opened {
            mut reader,
            mut writer,
            ..
        } = opened;
        let stuck_after = || shared.broken_after();
        let mut writing = std::pin::pin!(write_queued(
            &self.output,
            &mut writer,
            &self.traffic,
            stuck_after
        ));
        let ended = coterie_base::test_hooks::select! {
            ended = self.read(shared, &mut reader) => ended,
            ended = on_its_timer(self.watch(shared)) => ended,
            ended = &mut writing => return ended,
        };
        if let Ended::Refusing(refusal) = &ended {
            shared.refusing(self.address(), refusal);
            self.output.push_control(Kind::Refuse, 0, &refusal.encode());
            farewell(&self.output, writing, &mut reader).await;
        }
        ended
    }

    async fn read(self: &Arc<Self>, shared: &Shared, reader: &mut FrameReader) -> Ended {
        let mut told = Instant::now();
        // Pings wait behind a large frame, or behind many that take long. Meanwhile, unsolicited pongs tell the dialler
        // that this node is alive.
        let mut tell_alive = || {
            if !self.is_client() && told.elapsed() >= shared.options.ping_interval {
                told = Instant::now();
                self.pong(shared, UNASKED);
            }
        };
        let (handler, mut turn) = (shared.handler(), Turn::begin());
        loop {
            // Backpressure: nothing more is read from a dialler that does not read its replies.
            if !self.output.is_writable() {
                self.output.writable().await;
                turn.resume();
            }
            let received = self.traffic.received();
            let next = reader.next_telling(&self.traffic, &self.silence, |missing| {
                if missing > 0 {
                    tell_alive();
                }
            });
            let next = next.await;
            if self.traffic.received() != received {
                turn.resume();
            }
            if let Err(ended) =
                next.and_then(|(frame, body)| self.handle(shared, &*handler, frame, body))
            {
                return ended;
            }
            if turn.is_over() {
                // The dialler is not silent while its frames wait in the buffer.
                self.silence.heard();
                tell_alive();
                tokio::task::yield_now().await;
                turn = Turn::begin();
            }
        }
    }

    fn handle(
        self: &Arc<Self>,
        shared: &Shared,
        handler: &dyn Handler,
        frame: Frame,
        body: Bytes,
    ) -> Result<(), Ended> {
        shared.copies.hear(self.peer.who.life);
        let refuse = |reason, detail| Err(Ended::Refusing(Refusal::new(reason, detail)));
        match (frame.kind, Service::new(frame.service)) {
            (Kind::Call | Kind::Send, Some(service)) => {
                if self.peer.joining && service != Service::Join {
                    let detail = format!("node {} has not joined this cluster", self.node());
                    return refuse(Reason::NotJoined, detail);
                }
                if self.is_client() != (service == Service::Client) {
                    let detail =
                        "the service Client is for native clients, all others are for nodes";
                    return refuse(Reason::Garbage, detail.to_owned());
                }
                if service == Service::Execute {
                    // The origin may pause before it has said that it is busy, and late requests depend on noticing that.
                    shared.activity.keep_awake();
                }
                let call = (frame.kind == Kind::Call).then_some(frame.call);
                handler.received(self, service, call, body);
                Ok(())
            }
            (Kind::Ping, _) => {
                self.pong(shared, frame.call);
                Ok(())
            }
            (Kind::Refuse, _) => Err(Ended::Refused(Refusal::decode(&body))),
            (kind, _) => refuse(
                Reason::Garbage,
                format!("a frame {kind:?} of service {}", frame.service),
            ),
        }
    }

    fn pong(&self, shared: &Shared, ping: u64) {
        let now = shared.options.clock.unchecked_ms().to_le_bytes();
        self.output.push_control(Kind::Pong, ping, &now);
    }

    async fn watch(&self, shared: &Shared) -> Ended {
        let mut timer = clock::ticks(TICK);
        let mut sent = self.traffic.sent();
        loop {
            timer.tick().await;
            // Pings are not read while many replies wait. A dialler that takes those in is alive all the same.
            let before = std::mem::replace(&mut sent, self.traffic.sent());
            if sent != before && !self.output.is_writable() {
                self.silence.heard();
            }
            if self.silence.tick() > ticks(shared.broken_after(), TICK) {
                return Ended::Silent;
            }
        }
    }
}

/// Adds up the time for handling frames, with one look at the clock for each. The clock of a simulation stands still
/// while a task runs, so no turn is ever over there.
struct Turn {
    since: Instant,
    spent: Duration,
}

impl Turn {
    fn begin() -> Turn {
        Turn {
            since: Instant::now(),
            spent: Duration::ZERO,
        }
    }

    /// Leaves out the time since the last frame, which may have been a wait.
    fn resume(&mut self) {
        self.since = Instant::now();
    }

    /// Counts the time of a frame. Returns whether [`TURN`] is used up.
    fn is_over(&mut self) -> bool {
        let before = std::mem::replace(&mut self.since, Instant::now());
        self.spent += self.since - before;
        self.spent >= TURN
    }
}

/// Open connections, by the node that opened them.
#[derive(Default)]
pub(super) struct Registry(Mutex<HashMap<NodeId, Vec<Arc<Inbound>>>, { place::TABLE }>);

impl Registry {
    /// Registers a connection and closes the one that it replaces. Refuses a second process with the same node id.
    fn admit(&self, new: &Arc<Inbound>, copies: &Copies) -> Result<(), Refusal> {
        let mut nodes = self.0.lock();
        let open = nodes.entry(new.node()).or_default();
        if new.is_client() {
            open.push(new.clone());
            return Ok(());
        }
        if let Some(other) = open
            .iter()
            .find(|other| other.is_alive() && is_duplicate(&other.peer, &new.peer))
        {
            return Err(copies.refuse(&other.peer.who, &new.peer.who));
        }
        if new.peer.who.purpose == Purpose::Link {
            open.iter()
                .filter(|other| other.peer.who.purpose == Purpose::Link)
                .for_each(|other| other.close());
        }
        open.push(new.clone());
        Ok(())
    }

    fn forget(&self, gone: &Arc<Inbound>) {
        let mut nodes = self.0.lock();
        if let Some(open) = nodes.get_mut(&gone.node()) {
            open.retain(|other| !Arc::ptr_eq(other, gone));
            if open.is_empty() {
                nodes.remove(&gone.node());
            }
        }
    }

    pub(super) fn all(&self) -> Vec<Arc<Inbound>> {
        self.0.lock().values().flatten().cloned().collect()
    }
}

fn is_duplicate(one: &PeerIdentity, other: &PeerIdentity) -> bool {
    one.who.life != other.who.life && one.who.address != other.who.address
}

/// Limits on the number of connections, shared by all listeners.
#[derive(Clone)]
pub(super) struct Room {
    nodes: Arc<Semaphore>,
    clients: Arc<Semaphore>,
}

impl Room {
    pub(super) fn new(options: &Options) -> Room {
        Room {
            nodes: Arc::new(Semaphore::new(options.inbound_limit)),
            clients: Arc::new(Semaphore::new(options.client_limit)),
        }
    }
}

/// Accepts connections until the runtime ends.
pub(super) async fn listen(shared: Arc<Shared>, listener: Arc<TcpListener>, room: Room) {
    loop {
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "can't accept a connection from a node");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        #[cfg(feature = "testing")]
        let stream = TcpStream::Real(stream);
        take(&shared, stream, address, &room);
    }
}

/// Serves an accepted connection, if there is room for it.
pub(super) fn take(shared: &Arc<Shared>, stream: TcpStream, address: SocketAddr, room: &Room) {
    let Ok(permit) = room.nodes.clone().try_acquire_owned() else {
        shared.refusing(
            address,
            &Refusal::new(Reason::Busy, "too many connections from other nodes"),
        );
        return;
    };
    let permits = Permits {
        current: permit,
        clients: room.clients.clone(),
    };
    let shared = shared.clone();
    strand::spawn(async move { serve(&shared, stream, address, permits).await });
}

/// Permit for one connection. It is taken from the limit of nodes until the handshake shows a client, so that clients
/// leave room for nodes.
struct Permits {
    current: OwnedSemaphorePermit,
    clients: Arc<Semaphore>,
}

impl Permits {
    fn for_client(&mut self) -> Result<(), Refusal> {
        let permit = self.clients.clone().try_acquire_owned();
        self.current = permit.map_err(|_| Refusal::new(Reason::Busy, "too many native clients"))?;
        Ok(())
    }
}

async fn serve(shared: &Arc<Shared>, stream: TcpStream, address: SocketAddr, mut permits: Permits) {
    let mut admitted = None;
    let traffic = Traffic::within(&shared.traffic);
    let opened = handshake::accept(shared, stream, address, &traffic, async |peer| {
        if peer.who.is_client() {
            if !shared.handler().takes_clients() {
                return Err(Ended::Here);
            }
            permits.for_client()?;
        }
        let link = shared.link(peer.who.node);
        if let Some(session) = link
            .filter(|link| link.is_responsive())
            .and_then(|link| link.session())
            && is_duplicate(&session.peer, peer)
        {
            return Err(shared.copies.refuse(&session.peer.who, &peer.who).into());
        }
        let inbound = Arc::new(Inbound::new(peer.clone(), shared));
        shared.inbound.admit(&inbound, &shared.copies)?;
        admitted = Some(Registered(shared, inbound));
        Ok(())
    })
    .await;
    let ended = match (opened, &admitted) {
        (Ok(opened), Some(Registered(_, inbound))) => {
            Counts::one(&shared.counts.accepted);
            if let Some(link) = shared.link(inbound.node()) {
                link.retry_now();
            }
            tracing::debug!(peer = %inbound.node(), %address, "connection accepted");
            inbound.run(shared, opened).await
        }
        (Ok(_), None) => Ended::Here,
        (Err(ended), _) => ended,
    };
    match &ended {
        // Logged already.
        Ended::Refusing(_) => {}
        Ended::Refused(refusal) => shared.refused(address, refusal),
        reason => tracing::debug!(%address, %reason, "connection closed"),
    }
}

/// An admitted connection. It is closed and unregistered when this is dropped, however it ends.
struct Registered<'a>(&'a Shared, Arc<Inbound>);

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        self.1.close();
        self.0.inbound.forget(&self.1);
    }
}
