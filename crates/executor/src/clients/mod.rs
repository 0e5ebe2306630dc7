//! The shared state of a connection. No I/O.

pub mod blocked;
pub(crate) mod forward_batch;
mod memory;
pub mod origin;
pub mod outstanding;
pub mod pause;
mod registry;
pub mod reply_memory;
pub mod route_checks;
pub mod slow_clients;
pub(crate) mod totals;
pub(crate) mod turns;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Poll, Waker};

use bytes::Bytes;
use coterie_base::clock::now_ns;
use coterie_base::lock::{Mutex, place};
use coterie_config::OutputBufferLimit;
use coterie_config::acl::Account;
use coterie_protocol::internal::sender::{Identity, Sender};
use coterie_protocol::{DatabaseId, RespVersion};
use tokio::sync::Notify;

use crate::cluster::ports::PortKind;
use crate::messaging::pubsub::{Outbox, TooSlow};
use crate::messaging::tracking::{KeySet, Mode};
use totals::{StateCounts, States};

pub use memory::{BufferSizes, Buffers, Charge};
pub use registry::Registry;

/// Time after a vain wait for a leader in which a client's next request fails without a wait of its own, in nanoseconds.
const IMPATIENT_FOR_NS: u64 = 250_000_000;

/// The part of a connection's state that other connections can see, and the means to end it.
pub struct Client {
    /// Unique for the life of the process.
    pub id: u64,
    /// Peer address as `ip:port`, or the socket's path with `:0`.
    pub address: String,
    /// Address of the server's side of the connection.
    pub local_address: String,
    /// Whether it connected from this machine.
    pub is_local: bool,
    /// The kind of port that it connected to.
    pub port_kind: PortKind,
    /// File descriptor, as `CLIENT LIST` shows it.
    pub descriptor: i32,
    /// When it connected, Unix milliseconds.
    pub connected_ms: u64,
    /// When it last sent something, Unix milliseconds.
    pub active_ms: AtomicU64,
    /// Sizes of its buffers.
    pub buffers: Buffers,
    /// Counts of the bytes and commands that it has sent and received.
    pub traffic: Traffic,
    /// Whether a message that it has published may still be on its way to subscribers.
    pub(crate) has_published: AtomicBool,
    /// Whether another leader may have some of its writes, which this node's log then tells nothing about.
    pub had_writes_in_doubt: AtomicBool,
    /// Whether a follower has passed its last query of an index on.
    pub(crate) has_queried_leader: AtomicBool,
    /// Until when its requests don't wait for a leader, in nanoseconds.
    impatient_until_ns: AtomicU64,
    /// Whether it has left RESP for the native protocol (`COTERIE.NATIVE`).
    pub is_native: AtomicBool,
    /// Messages to the client besides replies (pub/sub, invalidations).
    pub outbox: Outbox,
    /// Mode of client-side caching; `None` if it is off.
    pub tracking: Mutex<Option<Mode>, { place::ENTRY }>,
    /// The keys that it has read while tracking, since its connection last asked.
    pub(crate) tracked_reads: Mutex<Option<Box<KeySet>>>,
    /// State that its commands change.
    pub details: Mutex<ClientDetails>,
    /// Whether it is disconnected because of `client-output-buffer-limit`.
    pub is_too_slow: AtomicBool,
    /// The state that features keep for this client.
    pub extensions: crate::extensions::Extensions,
    /// The counts of its registry.
    counts: OnceLock<Arc<StateCounts>>,
    /// Whether they include it. It changes under the lock of the details.
    is_counted: AtomicBool,
    silent: AtomicBool,
    killed: AtomicBool,
    wake: Notify,
}

/// State of a client that its commands change; refreshed once per batch.
#[derive(Clone, Debug)]
pub struct ClientDetails {
    /// `CLIENT SETNAME`; empty for none.
    pub name: Vec<u8>,
    /// `CLIENT SETINFO LIB-NAME`.
    pub library_name: Vec<u8>,
    /// `CLIENT SETINFO LIB-VER`.
    pub library_version: Vec<u8>,
    /// Selected database.
    pub database: DatabaseId,
    /// Account that it is logged in as.
    pub user: Option<Arc<Account>>,
    /// Protocol version.
    pub resp: RespVersion,
    /// Full name of the last command (`client|list`).
    pub last_command: &'static str,
    /// Whether `MONITOR` is on.
    pub monitor: bool,
    /// Whether it has sent `PSYNC` or `SYNC`.
    pub is_replica: bool,
    /// `CLIENT NO-EVICT on`.
    pub no_evict: bool,
    /// `CLIENT NO-TOUCH on`.
    pub no_touch: bool,
    /// `CLIENT CAPA redirect`.
    pub follows_redirects: bool,
    /// `CLIENT MAINT_NOTIFICATIONS on`, until the notice is sent.
    pub awaits_notice: Option<Destination>,
    /// Number of commands queued since `MULTI`; `None` outside a transaction.
    pub queued: Option<usize>,
    /// Number of watched keys.
    pub watched: usize,
    /// Whether it waits, because of `CLIENT PAUSE` or for any other reason.
    pub blocked: bool,
    /// Whether its blocking request is on its way to another node, which has not yet put it in a queue.
    pub is_unqueued: bool,
    /// Whether a long command of it runs on another thread.
    pub is_busy: bool,
    /// Number of channels, patterns and shard channels that it is subscribed to, in the order of
    /// [`crate::messaging::pubsub::Topic::ALL`].
    pub listens_to: [usize; 3],
    /// The cached result of [`Client::as_sender`], which a new name or user outdates.
    sender: Option<Sender>,
}

impl ClientDetails {
    /// Returns whether others see it as blocked. They may rely on it being served by their next write.
    #[inline]
    pub(crate) fn is_shown_blocked(&self) -> bool {
        self.blocked && !self.is_unqueued
    }

    /// Names the client. An empty name removes it.
    pub fn set_name(&mut self, name: &[u8]) {
        (self.name, self.sender) = (name.to_vec(), None);
    }

    pub(crate) fn set_user(&mut self, account: &Arc<Account>) {
        (self.user, self.sender) = (Some(account.clone()), None);
    }
}

/// How a notice of maintenance names the node that a client is to move to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Destination {
    /// By its address.
    Ip,
    /// By its host name.
    Hostname,
    /// Not at all: the client connects again as it did at first.
    Unnamed,
}

/// Totals of a connection since it was opened.
#[derive(Default)]
pub struct Traffic {
    /// Bytes read from the client.
    pub input_bytes: Total,
    /// Bytes sent to the client.
    pub output_bytes: Total,
    /// Commands of the client.
    pub commands: Total,
}

/// A count that only its connection adds to, and so needs no atomic addition.
#[derive(Default)]
pub struct Total(AtomicU64);

impl Total {
    /// Adds to the count.
    #[inline]
    pub fn add(&self, more: usize) {
        self.0.store(self.get() + more as u64, Ordering::Relaxed);
    }

    /// Returns the count.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Client {
    /// Creates the state of a client that has just connected.
    pub fn new(
        id: u64,
        address: String,
        local_address: String,
        is_local: bool,
        descriptor: i32,
        now_ms: u64,
    ) -> Self {
        Client {
            id,
            address,
            local_address,
            is_local,
            port_kind: PortKind::PLAIN,
            descriptor,
            connected_ms: now_ms,
            active_ms: AtomicU64::new(now_ms),
            buffers: Buffers::default(),
            traffic: Traffic::default(),
            has_published: AtomicBool::new(false),
            had_writes_in_doubt: AtomicBool::new(false),
            has_queried_leader: AtomicBool::new(false),
            impatient_until_ns: AtomicU64::new(0),
            is_native: AtomicBool::new(false),
            outbox: Outbox::default(),
            tracking: Mutex::new(None),
            tracked_reads: Mutex::new(None),
            details: Mutex::new(ClientDetails {
                name: Vec::new(),
                library_name: Vec::new(),
                library_version: Vec::new(),
                database: DatabaseId(0),
                user: None,
                resp: RespVersion::Resp2,
                last_command: "NULL",
                monitor: false,
                is_replica: false,
                no_evict: false,
                no_touch: false,
                follows_redirects: false,
                awaits_notice: None,
                queued: None,
                watched: 0,
                blocked: false,
                is_unqueued: false,
                is_busy: false,
                listens_to: [0; 3],
                sender: None,
            }),
            is_too_slow: AtomicBool::new(false),
            extensions: Default::default(),
            counts: OnceLock::new(),
            is_counted: AtomicBool::new(false),
            silent: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            wake: Notify::new(),
        }
    }

    /// Returns how its forwarded requests name it.
    #[inline]
    pub(crate) fn as_sender(&self) -> Sender {
        let ClientDetails {
            name, user, sender, ..
        } = &mut *self.details.lock();
        let encode = || {
            Sender::new(&Identity {
                address: self.address.clone(),
                name,
                user: user.as_deref().map_or(&[], Account::name),
            })
        };
        sender.get_or_insert_with(encode).clone()
    }

    /// Returns the client that logs name: this one, unless it is another node that has forwarded a `sender`'s request.
    pub(crate) fn or_sender(self: &Arc<Self>, sender: Option<&Sender>, now_ms: u64) -> Arc<Self> {
        let Some(Identity { address, name, .. }) = sender.and_then(Sender::identity) else {
            return self.clone();
        };
        let client = Client::new(0, address, self.address.clone(), false, -1, now_ms);
        let mut details = self.details.lock().clone();
        details.set_name(name);
        *client.details.lock() = details;
        Arc::new(client)
    }

    /// Notes that a request has failed for lack of a leader. Otherwise, each one of a pipeline would wait anew.
    pub(crate) fn lose_patience(&self) {
        let until_ns = now_ns() + IMPATIENT_FOR_NS;
        self.impatient_until_ns.store(until_ns, Ordering::Relaxed);
    }

    /// Returns whether its requests wait for a leader.
    pub(crate) fn is_patient(&self) -> bool {
        now_ns() >= self.impatient_until_ns.load(Ordering::Relaxed)
    }

    /// Returns whether it is connected through the Unix socket.
    pub(crate) fn is_unix_socket(&self) -> bool {
        // TCP peers never have port 0.
        self.address.ends_with(":0")
    }

    /// Changes its details, of which the registry counts `blocked`, `listens_to` and `watched`.
    #[inline]
    pub(crate) fn change_details(&self, change: impl FnOnce(&mut ClientDetails)) {
        let counted = |details: &ClientDetails| match self.is_counted.load(Ordering::Relaxed) {
            true => States::of(details),
            false => States::default(),
        };
        let mut details = self.details.lock();
        let before = counted(&details);
        change(&mut details);
        let after = counted(&details);
        if before != after
            && let Some(counts) = self.counts.get()
        {
            counts.change(before, after);
        }
    }

    fn set_counted(&self, is_counted: bool) {
        self.change_details(|_| self.is_counted.store(is_counted, Ordering::Relaxed));
    }

    /// Ends the connection soon.
    fn kill(&self) {
        self.killed.store(true, Ordering::Release);
        self.wake.notify_one();
        self.outbox.wake();
    }

    /// Returns whether no request is expected soon, so that the connection should give up memory.
    #[inline]
    pub fn is_silent(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    /// Marks the client as silent or not. Wakes nobody, so it is for the connection's own task.
    #[inline]
    pub fn set_silent(&self, is_silent: bool) {
        self.silent.store(is_silent, Ordering::Relaxed);
    }

    /// Marks the client as silent, and wakes its task if it was not before.
    pub fn report_silence(&self) {
        if !self.silent.swap(true, Ordering::Relaxed) {
            self.outbox.wake();
        }
    }

    /// Sends a message that is not a reply, encoded for the protocol version of the outbox. Disconnects the client if
    /// it does not read fast enough.
    pub fn deliver(&self, message: &Bytes, limit: &OutputBufferLimit) {
        let unsent = self.buffers.sizes().output_bytes;
        if self.outbox.push(message, limit, unsent) == Err(TooSlow) {
            self.give_up();
        }
    }

    /// Disconnects the client if its messages have exceeded the limit for too long.
    pub fn check_outbox(&self, limit: &OutputBufferLimit) {
        let unsent = self.buffers.sizes().output_bytes;
        // A request moves all messages to the replies. The hard limit was checked when they came.
        let checked = match !self.outbox.is_busy() && self.is_subscriber() {
            true => {
                (self.outbox).check_even_if_empty(&OutputBufferLimit { hard: 0, ..*limit }, unsent)
            }
            false => self.outbox.check(limit, unsent),
        };
        if checked == Err(TooSlow) {
            self.give_up();
        }
    }

    fn give_up(&self) {
        self.is_too_slow.store(true, Ordering::Relaxed);
        tracing::warn!(
            client = self.id,
            address = self.address,
            "disconnected a client whose pending messages exceed client-output-buffer-limit"
        );
        self.kill();
    }

    /// Returns whether it had any subscription after its last batch of commands.
    pub fn is_subscriber(&self) -> bool {
        self.details.lock().listens_to != [0; 3]
    }

    /// Returns whether it is logged in as this account.
    pub fn is_user(&self, account: &Arc<Account>) -> bool {
        let details = self.details.lock();
        details
            .user
            .as_ref()
            .is_some_and(|user| Arc::ptr_eq(user, account))
    }

    /// Returns whether the connection is to be closed.
    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    /// Waits until the connection is to be closed.
    pub async fn killed(&self) {
        let (mut notified, mut registered) = (pin!(self.wake.notified()), Waker::noop().clone());
        poll_fn(|context| {
            // The task is polled for each request, and registering takes a lock.
            if !registered.will_wake(context.waker()) {
                registered.clone_from(context.waker());
                let _ready_only_if_killed = notified.as_mut().poll(context);
            }
            match self.is_killed() {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
        // Wakes the next of the tasks that a connection to the API port may have.
        self.wake.notify_one();
    }
}
