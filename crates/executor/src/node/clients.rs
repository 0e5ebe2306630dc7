//! The shared state of connections, and the registry of all of them. No I/O.

use std::any::Any;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use crate::lock::{Mutex, place};
use bytes::Bytes;
use coterie_base::working_memory::Reservation;
use coterie_protocol::{DatabaseId, RespVersion};
use tokio::sync::Notify;

use crate::acl::Account;
use crate::config::OutputBufferLimit;
use crate::node::client_totals::{BufferTotals, StateCounts, States};
use crate::node::ports::PortKind;
use crate::node::pubsub::{Outbox, TooSlow};
use crate::node::reply_memory::{SPARE_BYTES, counted_bytes};
use crate::node::tracking::{KeySet, Mode};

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
    /// Whether a follower has passed its last query of an index on.
    pub(crate) has_queried_leader: AtomicBool,
    /// Whether it has left RESP for the native protocol (`COTERIE.NATIVE`).
    pub is_native: AtomicBool,
    /// Messages to the client besides replies (pub/sub, invalidations).
    pub outbox: Outbox,
    /// Mode of client-side caching; `None` if it is off.
    pub tracking: Mutex<Option<Mode>, { place::ENTRY }>,
    /// The keys that it has read while tracking, since its connection last asked.
    pub(super) tracked_reads: Mutex<Option<Box<KeySet>>>,
    /// State that its commands change.
    pub details: Mutex<ClientDetails>,
    /// Whether it is disconnected because of `client-output-buffer-limit`.
    pub is_too_slow: AtomicBool,
    /// The state that features keep for this client.
    #[doc(hidden)]
    pub extensions: super::extensions::Extensions,
    /// Unused; released programs may name it.
    pub watcher: Mutex<Option<Box<dyn Any + Send>>>,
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
    /// Whether a long command of it runs on another thread.
    pub is_busy: bool,
    /// Number of channels, patterns and shard channels that it is subscribed to, in the order of
    /// [`crate::node::pubsub::Topic::ALL`].
    pub listens_to: [usize; 3],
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

/// Sizes of a connection's buffers in bytes, updated by its task whenever they change.
#[derive(Default)]
pub struct Buffers {
    query_bytes: AtomicUsize,
    query_capacity: AtomicUsize,
    output_bytes: AtomicUsize,
    output_capacity: AtomicUsize,
    output_peak: AtomicUsize,
    queued_bytes: AtomicUsize,
    /// The sums of the client's [`Charge`]s: for what it has yet to read, and for its state.
    charged_bytes: AtomicUsize,
    state_bytes: AtomicUsize,
}

/// Memory that is held for a client outside its buffers, and counts with them until this is dropped.
#[derive(Default)]
pub struct Charge {
    /// A client can own its charges.
    client: Weak<Client>,
    memory: Option<Reservation>,
    bytes: usize,
    is_state: bool,
}

impl Charge {
    pub fn new(client: &Arc<Client>, bytes: usize) -> Charge {
        let mut charge = Charge::default();
        charge.client = Arc::downgrade(client);
        charge.memory = client.outbox.another_reservation();
        charge.set(bytes);
        charge
    }

    /// The same for subscriptions and blocked requests, which a client may keep while it is silent.
    pub(crate) fn for_state(client: &Arc<Client>, bytes: usize) -> Charge {
        let mut charge = Charge::new(client, 0);
        charge.is_state = true;
        charge.set(bytes);
        charge
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        let earlier = std::mem::replace(&mut self.bytes, bytes);
        if let Some(memory) = &mut self.memory {
            memory.resize(counted_bytes(bytes, bytes));
        }
        if let Some(client) = self.client.upgrade() {
            let sum = match self.is_state {
                true => &client.buffers.state_bytes,
                false => &client.buffers.charged_bytes,
            };
            sum.fetch_add(bytes.wrapping_sub(earlier), Ordering::Relaxed);
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A reading of [`Buffers`], in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BufferSizes {
    /// Unprocessed input.
    pub query_bytes: usize,
    /// Input buffer, its free space included.
    pub query_capacity: usize,
    /// Replies not yet sent.
    pub output_bytes: usize,
    /// Output buffer, its free space included.
    pub output_capacity: usize,
    /// Highest number of bytes in the output buffer since it was last released.
    pub output_peak: usize,
    /// Commands queued since `MULTI`.
    pub queued_bytes: usize,
}

impl Buffers {
    /// Updates the sizes of the input buffer.
    pub fn set_query(&self, bytes: usize, capacity: usize) {
        self.query_bytes.store(bytes, Ordering::Relaxed);
        self.query_capacity.store(capacity, Ordering::Relaxed);
    }

    /// Updates the sizes of the output buffer.
    pub fn set_output(&self, bytes: usize, capacity: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
        self.output_capacity.store(capacity, Ordering::Relaxed);
        let peak = self.output_peak.load(Ordering::Relaxed).max(bytes);
        self.output_peak
            .store(peak.min(capacity), Ordering::Relaxed);
    }

    /// Updates the size of the commands queued since `MULTI`.
    pub fn set_queued(&self, bytes: usize) {
        self.queued_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Updates the used bytes of the output buffer, in the middle of a batch.
    pub fn set_output_bytes(&self, bytes: usize) {
        self.output_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Returns the latest sizes.
    pub fn sizes(&self) -> BufferSizes {
        BufferSizes {
            query_bytes: self.query_bytes.load(Ordering::Relaxed),
            query_capacity: self.query_capacity.load(Ordering::Relaxed),
            output_bytes: self.output_bytes.load(Ordering::Relaxed),
            output_capacity: self.output_capacity.load(Ordering::Relaxed),
            output_peak: self.output_peak.load(Ordering::Relaxed),
            queued_bytes: self.queued_bytes.load(Ordering::Relaxed),
        }
    }
}

impl BufferSizes {
    /// Returns the memory of all buffers together.
    pub fn total(&self) -> usize {
        self.query_capacity + self.output_capacity + self.queued_bytes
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
            has_queried_leader: AtomicBool::new(false),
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
                is_busy: false,
                listens_to: [0; 3],
            }),
            is_too_slow: AtomicBool::new(false),
            extensions: Default::default(),
            watcher: Mutex::new(None),
            counts: OnceLock::new(),
            is_counted: AtomicBool::new(false),
            silent: AtomicBool::new(false),
            killed: AtomicBool::new(false),
            wake: Notify::new(),
        }
    }

    /// Returns whether it is connected through the Unix socket.
    pub fn is_unix_socket(&self) -> bool {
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

    /// Returns the memory of its buffers, messages and watches, in bytes.
    pub fn buffer_bytes(&self) -> usize {
        let charged = self.buffers.charged_bytes.load(Ordering::Relaxed);
        self.buffers.sizes().total() + self.outbox.bytes() + charged
    }

    /// Returns that without the free space of buffers that its thread has lent it, whose size is a matter of chance.
    fn own_bytes(&self) -> usize {
        let own = |used, capacity| {
            if capacity <= SPARE_BYTES {
                used
            } else {
                capacity
            }
        };
        let sizes = self.buffers.sizes();
        own(sizes.query_bytes, sizes.query_capacity)
            + own(sizes.output_bytes, sizes.output_capacity)
            + sizes.queued_bytes
            + self.outbox.bytes()
            + self.buffers.charged_bytes.load(Ordering::Relaxed)
    }

    /// Returns the part of its memory which counts as working memory: for its requests, and for what it has yet to read.
    pub(super) fn working_bytes(&self) -> (usize, usize) {
        let (sizes, counted) = (self.buffers.sizes(), |bytes| counted_bytes(bytes, bytes));
        let charged = self.buffers.charged_bytes.load(Ordering::Relaxed);
        (
            counted_bytes(sizes.query_bytes, sizes.query_capacity) + counted(sizes.queued_bytes),
            counted_bytes(sizes.output_bytes, sizes.output_capacity)
                + counted(self.outbox.bytes())
                + counted(charged),
        )
    }

    /// Returns the working memory of its subscriptions and its blocked request.
    pub(super) fn state_bytes(&self) -> usize {
        let bytes = self.buffers.state_bytes.load(Ordering::Relaxed);
        counted_bytes(bytes, bytes)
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
        while !self.is_killed() {
            self.wake.notified().await;
        }
        // Wakes the next of the tasks that a connection to the API port may have.
        self.wake.notify_one();
    }
}

/// All connections, by id.
#[derive(Default)]
pub struct Registry {
    clients: Mutex<BTreeMap<u64, Arc<Client>>>,
    next_id: AtomicU64,
    counts: Arc<StateCounts>,
    sampled: Mutex<BufferTotals>,
}

/// The buffers of more connections than this are not measured on demand.
const MEASURED_MAX: usize = 128;

impl Registry {
    /// Returns an id for a new connection, from 1 on.
    pub fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Adds a connection. Returns `false` if there are `max` already.
    pub fn add(&self, client: Arc<Client>, max: usize) -> bool {
        // Before anybody can remove it.
        client.counts.get_or_init(|| self.counts.clone());
        client.set_counted(true);
        let mut clients = self.clients.lock();
        if clients.len() >= max {
            drop(clients);
            client.set_counted(false);
            return false;
        }
        clients.insert(client.id, client);
        true
    }

    /// Removes a connection.
    pub fn remove(&self, id: u64) {
        let removed = self.clients.lock().remove(&id);
        if let Some(client) = removed {
            client.set_counted(false);
        }
    }

    /// Returns the numbers of connections that are blocked, have subscriptions, and watch keys.
    #[doc(hidden)]
    pub fn state_counts(&self) -> [usize; 3] {
        self.counts.read()
    }

    /// Returns the totals of the buffers. Those of many connections are from the last [`Registry::sample`].
    #[doc(hidden)]
    pub fn buffer_totals(&self) -> BufferTotals {
        if self.len() <= MEASURED_MAX {
            self.sample(|_| {});
        }
        *self.sampled.lock()
    }

    /// Visits all connections, and measures their buffers on the way.
    #[doc(hidden)]
    pub fn sample(&self, mut visit: impl FnMut(&Client)) {
        let mut totals = BufferTotals::default();
        for client in self.all() {
            visit(&client);
            totals = totals.with(&client);
        }
        *self.sampled.lock() = totals;
    }

    /// Ends a connection. It leaves the registry at once, and executes nothing after its current command.
    pub fn kill(&self, client: &Client) {
        self.remove(client.id);
        client.kill();
    }

    /// Returns the connections to end so that the buffers of the rest stay within the limit, largest first. Clients
    /// with `CLIENT NO-EVICT` are spared, although their buffers count.
    pub fn above_memory_limit(&self, limit_bytes: u64) -> Vec<Arc<Client>> {
        let sized = |client: Arc<Client>| (client.buffer_bytes() as u64, client);
        let mut clients: Vec<_> = self.all().into_iter().map(sized).collect();
        let mut used: u64 = clients.iter().map(|(bytes, _)| bytes).sum();
        if used <= limit_bytes {
            return Vec::new();
        }
        clients.retain(|(_, client)| !client.details.lock().no_evict);
        clients.sort_by_cached_key(|(bytes, client)| Reverse((client.own_bytes(), *bytes)));
        let mut above = Vec::new();
        for (bytes, client) in clients {
            if used <= limit_bytes {
                break;
            }
            used -= bytes;
            above.push(client);
        }
        above
    }

    /// Returns a connection by its id.
    pub fn get(&self, id: u64) -> Option<Arc<Client>> {
        self.clients.lock().get(&id).cloned()
    }

    /// Returns the number of connections.
    pub fn len(&self) -> usize {
        self.clients.lock().len()
    }

    /// Returns whether there are no connections.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all connections, by ascending id.
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.clients.lock().values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: u64, query_capacity: usize, output_capacity: usize) -> Arc<Client> {
        let client = Client::new(id, format!("127.0.0.1:{id}"), String::new(), true, 0, 0);
        client.buffers.set_query(0, query_capacity);
        client.buffers.set_output(0, output_capacity);
        Arc::new(client)
    }

    fn ids(clients: &[Arc<Client>]) -> Vec<u64> {
        clients.iter().map(|client| client.id).collect()
    }

    #[test]
    fn a_slow_reader_goes_before_a_writer_with_borrowed_buffers() {
        let (registry, reader) = (Registry::default(), client(1, 0, 0));
        let (_unread, writer) = (Charge::new(&reader, 90_000), client(2, 0, SPARE_BYTES));
        writer.buffers.set_query(30_000, SPARE_BYTES);
        assert!(registry.add(reader, 2) && registry.add(writer, 2));
        assert_eq!(ids(&registry.above_memory_limit(600_000)), [1]);
    }

    #[test]
    fn the_largest_clients_go_until_the_rest_fits() {
        let registry = Registry::default();
        for (id, query, output) in [(1, 10, 10), (2, 500, 0), (3, 0, 300), (4, 100, 100)] {
            assert!(registry.add(client(id, query, output), 10));
        }
        assert!(registry.above_memory_limit(1020).is_empty());
        assert_eq!(ids(&registry.above_memory_limit(1019)), [2]);
        assert_eq!(ids(&registry.above_memory_limit(519)), [2, 3]);
        let largest = registry.get(2).expect("added");
        largest.details.lock().no_evict = true;
        assert_eq!(ids(&registry.above_memory_limit(519)), [3, 4, 1]);
        registry.kill(&largest);
        assert!(largest.is_killed() && registry.get(2).is_none());
        assert_eq!(ids(&registry.above_memory_limit(519)), [3]);
    }
}
