//! State that the requests of one connection share: its client, its sessions, and the bounds on what it holds.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use coterie_base::lock::Mutex;
use coterie_base::working_memory::{Consumer, Reservation};
use coterie_config::acl::Account;
use coterie_executor::clients::Client;
use coterie_executor::node::Node;
use coterie_executor::session::Session;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::credentials::Login;
use super::{ApiError, ErrorKind};
use crate::admission::{Arrival, Registered};

/// Maximum number of concurrent HTTP/2 streams.
pub const STREAMS_MAX: u32 = 512;
/// Maximum number of requests that may wait for ever. Clients queue the calls that find no free stream, so some must stay free.
const WAITS_MAX: u32 = STREAMS_MAX - 112;
/// Maximum number of requests in progress, including those that go on after their stream was reset.
const REQUESTS_MAX: u32 = 2 * STREAMS_MAX;
/// Size up to which the buffers of a request are not accounted for. The number of requests bounds their sum.
const SMALL_BYTES: usize = 4 * 1024;
/// Largest buffer that an idle session keeps.
const KEPT_BYTES: usize = 64 * 1024;

/// A connection to the API port. It counts against `maxclients` until its last request has ended.
pub struct Connection {
    pub node: Arc<Node>,
    /// Cancelled when the node stops or the client is killed.
    pub stopping: CancellationToken,
    /// The credentials that were verified last.
    pub login: Mutex<Option<Login>>,
    /// The user of the console, if the requests come from there.
    pub console_user: Option<Arc<Account>>,
    /// Whether the next bytes begin an HTTP/1 request.
    pub awaits_head: AtomicBool,
    /// Whether the client may still be sending the body of a request that was answered.
    pub has_refused_body: AtomicBool,
    #[allow(
        clippy::vec_box,
        reason = "a session is large, and moves for each request"
    )]
    idle_sessions: Mutex<Vec<Box<Session>>>,
    requests: AtomicU32,
    waits: AtomicU32,
    buffered_bytes: AtomicUsize,
    registered: Registered,
    _tracked: TaskTrackerToken,
}

impl Connection {
    pub fn new(
        node: Arc<Node>,
        registered: Registered,
        stopping: CancellationToken,
        tracked: TaskTrackerToken,
    ) -> Self {
        let session = Box::new(registered.session());
        Connection {
            node,
            stopping,
            login: Mutex::new(None),
            console_user: None,
            awaits_head: AtomicBool::new(true),
            has_refused_body: AtomicBool::new(false),
            idle_sessions: Mutex::new(vec![session]),
            requests: AtomicU32::new(0),
            waits: AtomicU32::new(0),
            buffered_bytes: AtomicUsize::new(0),
            registered,
            _tracked: tracked,
        }
    }

    /// Returns the connection as `CLIENT LIST` shows it.
    pub fn client(&self) -> &Arc<Client> {
        &self.registered.client
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.node.config.load().api_request_timeout_ms.into())
    }

    /// Describes a further client at the same address. The executor expects one request at a time from each.
    pub(crate) fn another_client(&self) -> Arrival {
        let client = self.client();
        Arrival {
            id: self.node.clients.next_id(),
            address: client.address.clone(),
            local_address: client.local_address.clone(),
            is_local: client.is_local,
            port_kind: client.port_kind,
            descriptor: -1,
        }
    }

    /// Returns a session that no request uses. The caller sets its user and its settings.
    pub(crate) fn take_session(&self) -> Box<Session> {
        let idle = self.idle_sessions.lock().pop();
        idle.unwrap_or_else(|| {
            let client = self.another_client().into_client(self.node.now_ms());
            Box::new(Session::new(Arc::new(client), false))
        })
    }

    /// Keeps a session for a later request, unless a command has left state in it.
    pub(crate) fn return_session(&self, mut session: Box<Session>) {
        if session.payload.capacity() > KEPT_BYTES {
            session.payload = Vec::new();
        }
        if session.can_pack() {
            self.idle_sessions.lock().push(session);
        }
    }

    /// Counts a request as in progress.
    ///
    /// # Errors
    /// The connection has too many, or holds too much memory.
    pub(crate) fn begin_request(self: &Arc<Self>) -> Result<InProgress, ApiError> {
        self.check_memory(0)?;
        let others = self.requests.fetch_add(1, Relaxed);
        let in_progress = InProgress(self.clone());
        if others >= REQUESTS_MAX {
            let message = format!("This connection has {REQUESTS_MAX} requests in progress.");
            return Err(ApiError::new(ErrorKind::Unavailable, message));
        }
        self.client().details.lock().is_busy = true;
        Ok(in_progress)
    }

    /// Counts a request that may wait for ever, such as a stream or a blocking command.
    ///
    /// # Errors
    /// The connection has too many.
    pub(crate) fn begin_wait(self: &Arc<Self>) -> Result<Waiting, ApiError> {
        let others = self.waits.fetch_add(1, Relaxed);
        let waiting = Waiting(self.clone());
        if others >= WAITS_MAX {
            let message = format!(
                "This connection has {WAITS_MAX} watches, subscriptions and blocked commands. Open another one."
            );
            return Err(ApiError::new(ErrorKind::TooMany, message));
        }
        Ok(waiting)
    }

    /// Returns whether a request may be waiting for ever.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waits.load(Relaxed) > 0
    }

    /// Returns whether any memory counts against it.
    pub(crate) fn holds_memory(&self) -> bool {
        self.buffered_bytes.load(Relaxed) > 0
    }

    /// Checks that the connection may hold this many more bytes.
    pub(crate) fn check_memory(&self, more: usize) -> Result<(), ApiError> {
        let bytes = self.buffered_bytes.load(Relaxed) + more;
        if bytes <= SMALL_BYTES || bytes as u64 <= self.node.config.load().client_query_buffer_limit
        {
            return Ok(());
        }
        let message =
            "The requests and unread replies of this connection exceed client-query-buffer-limit.";
        Err(ApiError::new(ErrorKind::Unavailable, message))
    }

    /// Counts a request's memory against the connection's limit, `maxmemory-clients` and the pool.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        (bytes > SMALL_BYTES).then(|| Charge::new(self, bytes))
    }

    /// The same for memory that the caller has reserved in the pool.
    pub(crate) fn charge_reserved(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        (bytes > SMALL_BYTES).then(|| Charge::with(self, bytes, None))
    }

    /// Returns the same bytes, charged until they are dropped.
    pub(crate) fn charged(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        match bytes.len() > SMALL_BYTES {
            true => self.charged_frame(bytes),
            false => bytes,
        }
    }

    /// The same for a part of a stream. Even small ones count, since hyper queues many.
    pub(crate) fn charged_frame(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let _charge = Charge::new(self, bytes.len());
        Bytes::from_owner(Charged { bytes, _charge })
    }
}

/// A request that counts against [`WAITS_MAX`].
pub struct Waiting(Arc<Connection>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.waits.fetch_sub(1, Relaxed);
    }
}

/// A request that keeps its connection from counting as idle.
pub struct InProgress(Arc<Connection>);

impl Drop for InProgress {
    fn drop(&mut self) {
        if self.0.requests.fetch_sub(1, Relaxed) == 1 {
            self.0.client().details.lock().is_busy = false;
        }
    }
}

/// A number of bytes that count against a connection until this is dropped.
pub struct Charge {
    connection: Arc<Connection>,
    bytes: usize,
    _memory: Option<Reservation>,
}

impl Charge {
    fn new(connection: &Arc<Connection>, bytes: usize) -> Charge {
        let mut memory = connection
            .node
            .engine
            .working_memory()
            .reservation(Consumer::Client);
        memory.resize(bytes);
        Charge::with(connection, bytes, Some(memory))
    }

    fn with(connection: &Arc<Connection>, bytes: usize, memory: Option<Reservation>) -> Charge {
        let total = connection.buffered_bytes.fetch_add(bytes, Relaxed) + bytes;
        connection.client().buffers.set_query(total, total);
        Charge {
            connection: connection.clone(),
            bytes,
            _memory: memory,
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let total = self
            .connection
            .buffered_bytes
            .fetch_sub(self.bytes, Relaxed)
            - self.bytes;
        self.connection.client().buffers.set_query(total, total);
    }
}

struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
