//! Client-side caching: remembers which clients may have cached which keys, and tells them when the keys change
//! (<https://redis.io/docs/latest/develop/reference/client-side-caching/>).
//!
//! Keys that clients have read are stored in a table with the clients' ids, regardless of the database. When a key
//! changes, it leaves the table and its clients receive an invalidation. Clients in broadcast mode receive one for
//! every changed key with one of their prefixes.

#[cfg(test)]
mod schedules;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use coterie_base::lock::{Mutex, RwLock, place};
use coterie_config::OutputBufferLimit;
use coterie_protocol::{Limits, ReplyWriter, RespVersion, Scanner};
use smallvec::SmallVec;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use xxhash_rust::xxh3::xxh3_64;

use crate::clients::{Client, Registry};
use crate::node::Node;

/// Number of locks that the keys are spread over.
const SHARDS: usize = 64;
/// Highest number of keys by which a command that adds keys shrinks the table, when there are too many.
const FORGOTTEN_MAX: usize = 100;
/// Time without another emptied partition after which a `FLUSHALL` is considered complete. It empties the partitions of
/// a cluster one by one, on this node and on others.
const EMPTYING_PAUSE: Duration = Duration::from_millis(50);
/// Longest time that clients wait to be told of a `FLUSHALL`, even if more partitions are emptied.
const EMPTYING_MAX: Duration = Duration::from_secs(1);
/// Channel for invalidations to clients that speak RESP2, which receive them over another connection.
const CHANNEL: &[u8] = b"__redis__:invalidate";

/// How a client tracks keys.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Mode {
    /// Id of the client that receives the invalidations instead; 0 for none.
    pub redirect: u64,
    /// Whether it is told of every changed key with its prefixes, even if it has not read the key.
    pub broadcast: bool,
    /// Whether keys are only remembered if they are read after `CLIENT CACHING YES`.
    pub opt_in: bool,
    /// Whether keys are not remembered if they are read after `CLIENT CACHING NO`.
    pub opt_out: bool,
    /// Whether it is not told of its own changes.
    pub no_loop: bool,
    /// Whether the client that should receive the invalidations is gone.
    pub is_broken: bool,
    /// Prefixes of the keys that it is told of in broadcast mode.
    pub prefixes: BTreeSet<Box<[u8]>>,
}

impl Client {
    /// Returns whether it tracks keys with `NOLOOP`.
    fn has_no_loop(&self) -> bool {
        self.tracking
            .lock()
            .as_ref()
            .is_some_and(|mode| mode.no_loop)
    }
}

/// The client that has made a change, on any node. It fits into a client id, and those of this node stay as they are.
#[derive(Clone, Copy)]
pub struct Writer {
    /// Index of its node among the peers; 0 for this one.
    pub node: usize,
    /// Its id there.
    pub client: u64,
}

impl Writer {
    const CLIENT_BITS: u32 = 56;
    const CLIENT_MASK: u64 = (1 << Self::CLIENT_BITS) - 1;

    pub(crate) fn from_id(id: u64) -> Self {
        Writer {
            node: (id >> Self::CLIENT_BITS) as usize,
            client: id & Self::CLIENT_MASK,
        }
    }

    pub fn id(self) -> u64 {
        ((self.node as u64) << Self::CLIENT_BITS) | (self.client & Self::CLIENT_MASK)
    }
}

/// Ids of clients, ascending.
type Ids = SmallVec<u64, 2>;

/// Keys and the clients that may have cached them.
type Shard = HashMap<Box<[u8]>, Ids>;
/// Prefixes and the clients that are told of changed keys with them.
type Prefixes = BTreeMap<Box<[u8]>, BTreeMap<u64, Arc<Client>>>;

/// Clients that cache keys, and the keys that they may have.
pub struct Tracking {
    shards: Box<[Mutex<Shard>]>,
    prefixes: RwLock<Prefixes, { place::TABLE }>,
    clients: AtomicUsize,
    keys: AtomicUsize,
    items: AtomicUsize,
    /// The total length of the keys.
    key_bytes: AtomicUsize,
    /// Notified when a partition of a cluster was emptied and clients must be told.
    emptied: Notify,
    /// Number of emptied partitions so far, and of those that clients were told of.
    emptyings: AtomicUsize,
    told_emptyings: Mutex<usize, { place::TABLE }>,
    /// Whether a client may cache what it has read from a follower on this node.
    follower_reads: AtomicBool,
}

impl Default for Tracking {
    fn default() -> Self {
        let zero = || AtomicUsize::new(0);
        Tracking {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            prefixes: RwLock::default(),
            clients: zero(),
            keys: zero(),
            items: zero(),
            key_bytes: zero(),
            emptied: Notify::default(),
            emptyings: zero(),
            told_emptyings: Mutex::default(),
            follower_reads: AtomicBool::new(false),
        }
    }
}

impl Tracking {
    /// Returns the number of clients that track keys.
    #[inline]
    pub fn clients(&self) -> usize {
        self.clients.load(Ordering::Relaxed)
    }

    /// Returns the number of remembered keys.
    pub fn keys(&self) -> usize {
        self.keys.load(Ordering::Relaxed)
    }

    /// Returns the number of remembered pairs of a key and a client.
    pub fn items(&self) -> usize {
        self.items.load(Ordering::Relaxed)
    }

    /// Estimates the memory of the table, whose slots and lists may be half empty.
    pub(crate) fn allocated_bytes(&self) -> usize {
        let slots = self.keys() * size_of::<(Box<[u8]>, Ids)>() + self.items() * size_of::<u64>();
        2 * slots + self.key_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of prefixes.
    pub fn prefixes(&self) -> usize {
        self.prefixes.read().len()
    }

    fn shard(&self, key: &[u8]) -> &Mutex<HashMap<Box<[u8]>, Ids>> {
        &self.shards[xxh3_64(key) as usize % SHARDS]
    }

    fn remember(&self, id: u64, key: &[u8]) {
        let mut shard = self.shard(key).lock();
        let ids = match shard.get_mut(key) {
            Some(ids) => ids,
            None => {
                self.keys.fetch_add(1, Ordering::Relaxed);
                self.key_bytes.fetch_add(key.len(), Ordering::Relaxed);
                shard.entry(key.into()).or_default()
            }
        };
        if let Err(place) = ids.binary_search(&id) {
            ids.insert(place, id);
            self.items.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Forgets and returns the clients of a key, except for one that is `kept`.
    fn forget(&self, key: &[u8], kept: Option<u64>) -> Option<Ids> {
        let mut shard = self.shard(key).lock();
        let (key, mut ids) = shard.remove_entry(key)?;
        match kept.and_then(|id| ids.binary_search(&id).ok()) {
            Some(index) => _ = shard.insert(key, Ids::inline([ids.remove(index)])),
            None => {
                self.keys.fetch_sub(1, Ordering::Relaxed);
                self.key_bytes.fetch_sub(key.len(), Ordering::Relaxed);
            }
        }
        self.items.fetch_sub(ids.len(), Ordering::Relaxed);
        Some(ids)
    }

    /// Forgets arbitrary keys while the table is too large, and tells their clients. `added` keys have just come.
    fn limit(
        &self,
        clients: &Registry,
        is_too_large: impl Fn() -> bool,
        added: usize,
        limit: &OutputBufferLimit,
    ) {
        let mut forgotten = 0;
        while is_too_large() && forgotten < added + FORGOTTEN_MAX {
            let start = rand::random_range(0..SHARDS);
            let key = (0..SHARDS).find_map(|step| {
                let shard = self.shards[(start + step) % SHARDS].lock();
                shard.keys().next().cloned()
            });
            let Some(key) = key else {
                return;
            };
            self.invalidate_read(clients, 0, &key, limit);
            forgotten += 1;
        }
    }

    /// Tells clients that keys have changed. `origin` is the client that changed them; 0 for none.
    pub fn invalidate<'k>(
        &self,
        clients: &Registry,
        origin: u64,
        keys: impl Iterator<Item = &'k [u8]>,
        limit: &OutputBufferLimit,
    ) {
        let mut changed = BTreeSet::new();
        for key in keys {
            // A client that was told may have read the key again already.
            if changed.insert(key) {
                self.invalidate_read(clients, origin, key, limit);
            }
        }
        for (prefix, listeners) in &*self.prefixes.read() {
            let keys: Vec<&[u8]> = changed
                .range(&**prefix..)
                .take_while(|key| key.starts_with(prefix))
                .copied()
                .collect();
            if keys.is_empty() {
                continue;
            }
            for client in listeners.values() {
                send_invalidation(clients, client, true, origin, Some(&keys), limit);
            }
        }
    }

    /// Tells the clients that have read a key that it has changed.
    fn invalidate_read(
        &self,
        clients: &Registry,
        origin: u64,
        key: &[u8],
        limit: &OutputBufferLimit,
    ) {
        if self.keys() == 0 {
            return;
        }
        let Some(is_reader) = self
            .shard(key)
            .lock()
            .get(key)
            .map(|ids| ids.contains(&origin))
        else {
            return;
        };
        // A writer that is not told may have read the key again since its change, so it needs the next invalidation.
        let is_kept = is_reader && clients.get(origin).is_some_and(|it| it.has_no_loop());
        for id in self
            .forget(key, is_kept.then_some(origin))
            .into_iter()
            .flatten()
        {
            if let Some(client) = clients.get(id) {
                send_invalidation(clients, &client, false, 0, Some(&[key]), limit);
            }
        }
    }

    /// Notes that a partition was emptied. Clients are told later, once for all partitions.
    pub fn note_emptied(&self) {
        if self.clients() > 0 {
            self.emptyings.fetch_add(1, Ordering::AcqRel);
            self.emptied.notify_one();
        }
    }

    /// Tells clients of the partitions that were emptied since the last call.
    pub(crate) fn clear_if_emptied(&self, clients: &Registry, limit: &OutputBufferLimit) {
        // Held throughout, so that a concurrent caller neither returns before its client is told, nor tells it again.
        let mut told = self.told_emptyings.lock();
        let emptyings = self.emptyings.load(Ordering::Acquire);
        if *told < emptyings {
            self.clear(clients, limit);
            *told = emptyings;
        }
    }

    /// Has keys invalidated when this node applies a leader's change. The leader's invalidation may come before that.
    pub fn note_follower_reads(&self) {
        if !self.has_follower_reads() {
            self.follower_reads.store(true, Ordering::Release);
        }
    }

    pub(crate) fn has_follower_reads(&self) -> bool {
        self.follower_reads.load(Ordering::Acquire)
    }

    /// Waits until partitions were emptied and no more follow, for a limited time.
    pub async fn emptied(&self) {
        self.emptied.notified().await;
        let until = Instant::now() + EMPTYING_MAX;
        while Instant::now() < until
            && timeout(EMPTYING_PAUSE, self.emptied.notified())
                .await
                .is_ok()
        {}
    }

    /// Tells all clients that every key may have changed, and forgets all keys.
    pub fn clear(&self, clients: &Registry, limit: &OutputBufferLimit) {
        for shard in &self.shards {
            let cleared = std::mem::take(&mut *shard.lock());
            let items: usize = cleared.values().map(SmallVec::len).sum();
            self.keys.fetch_sub(cleared.len(), Ordering::Relaxed);
            self.items.fetch_sub(items, Ordering::Relaxed);
            let bytes = cleared.keys().map(|key| key.len()).sum();
            self.key_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        for client in clients.all() {
            let broadcast = client.tracking.lock().as_ref().map(|mode| mode.broadcast);
            if let Some(broadcast) = broadcast {
                send_invalidation(clients, &client, broadcast, 0, None, limit);
            }
        }
    }
}

/// Sends an invalidation of some keys, or of all, to a client. Ignored if the client's mode has changed since the keys
/// were remembered.
fn send_invalidation(
    clients: &Registry,
    client: &Arc<Client>,
    broadcast: bool,
    origin: u64,
    keys: Option<&[&[u8]]>,
    limit: &OutputBufferLimit,
) {
    let mut mode = client.tracking.lock();
    let Some(mode) = mode
        .as_mut()
        .filter(|mode| mode.broadcast == broadcast && !(mode.no_loop && client.id == origin))
    else {
        return;
    };
    let redirect = mode.redirect;
    let other = (redirect > 0).then(|| clients.get(redirect));
    if let Some(None) = other {
        mode.is_broken = true;
    }
    let receiver = match &other {
        Some(Some(other)) => other,
        Some(None) | None => client,
    };
    let version = receiver.outbox.version();
    let mut bytes = Vec::new();
    let mut message = ReplyWriter::new(&mut bytes, version);
    match (version, &other) {
        (RespVersion::Resp3, Some(None)) => {
            message.push(2);
            message.bulk(b"tracking-redir-broken");
            message.integer(redirect as i64);
            return client.deliver(&bytes.into(), limit);
        }
        (RespVersion::Resp3, _) => {
            message.push(2);
            message.bulk(b"invalidate");
        }
        (RespVersion::Resp2, Some(Some(other))) if other.is_subscriber() => {
            message.push(3);
            message.bulk(b"message");
            message.bulk(CHANNEL);
        }
        // RESP2 has no message type for this outside pub/sub.
        (RespVersion::Resp2, _) => return,
    }
    match keys {
        Some(keys) => {
            message.array(keys.len());
            keys.iter().for_each(|key| message.bulk(key));
        }
        None => message.null(),
    }
    receiver.deliver(&receiver.outbox.share(bytes), limit);
}

/// Hashes of keys.
#[derive(Default)]
pub struct KeySet(HashSet<u64>);

impl KeySet {
    pub fn insert(&mut self, key: &[u8]) {
        self.0.insert(xxh3_64(key));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn intersects(&self, other: &KeySet) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    pub fn is_subset(&self, other: &KeySet) -> bool {
        self.0.is_subset(&other.0)
    }
}

/// What a RESP3 invalidation is about.
pub enum Invalidation {
    All,
    Keys(KeySet),
}

impl Invalidation {
    /// Reads an encoded push message; `None` if it is of another kind.
    pub fn parse(message: &[u8]) -> Option<Invalidation> {
        let array = message.strip_prefix(b">2\r\n$10\r\ninvalidate\r\n")?;
        let (mut scanner, mut keys) = (Scanner::new(), KeySet::default());
        if !array.starts_with(b"*")
            || scanner.scan(array, &Limits::default()) != Ok(Some(array.len()))
        {
            return Some(Invalidation::All);
        }
        scanner
            .request(array)
            .iter()
            .for_each(|key| keys.insert(key));
        Some(Invalidation::Keys(keys))
    }
}

/// Client-side caching of one connection, which ends when this is dropped.
pub struct Tracked {
    node: Arc<Node>,
    client: Arc<Client>,
    /// Whether `CLIENT CACHING` applies to the next command.
    caching: bool,
}

impl Tracked {
    /// Turns client-side caching on for a client that does not use it yet.
    pub fn new(node: Arc<Node>, client: Arc<Client>) -> Self {
        // Earlier failovers and flushes don't concern this client.
        node.check_leaders();
        node.check_connections();
        node.send_delayed_invalidation();
        {
            // The lock keeps a second client from reading before the reset.
            let _prefixes = node.tracking.prefixes.write();
            if node.tracking.clients.fetch_add(1, Ordering::Relaxed) == 0 {
                node.tracking.follower_reads.store(false, Ordering::Release);
            }
        }
        *client.tracking.lock() = Some(Mode::default());
        node.refresh_watch();
        Tracked {
            node,
            client,
            caching: false,
        }
    }

    /// Returns the current mode.
    pub fn mode(&self) -> Mode {
        self.client.tracking.lock().clone().unwrap_or_default()
    }

    /// Changes the mode. Prefixes are added to the existing ones.
    pub fn set_mode(&self, mut mode: Mode) {
        if mode.broadcast {
            let mut all = self.node.tracking.prefixes.write();
            for prefix in &mode.prefixes {
                let listeners = all.entry(prefix.clone()).or_default();
                listeners.insert(self.client.id, self.client.clone());
            }
        }
        let mut present = self.client.tracking.lock();
        if let Some(present) = &mut *present {
            mode.prefixes.append(&mut present.prefixes);
        }
        *present = Some(mode);
    }

    /// Returns whether `CLIENT CACHING` applies to the current command.
    pub fn is_caching(&self) -> bool {
        self.caching
    }

    /// Applies `CLIENT CACHING` to the next command.
    pub fn begin_caching(&mut self) {
        self.caching = true;
    }

    /// Ends the effect of `CLIENT CACHING` after a command.
    #[inline]
    pub(crate) fn end_caching(&mut self) {
        self.caching = false;
    }

    /// Moves the keys that the client has read since the last call to a set.
    pub fn move_reads(&self, to: &mut KeySet) {
        if let Some(reads) = &mut *self.client.tracked_reads.lock() {
            to.0.extend(reads.0.drain());
            reads.0.shrink_to(8);
        }
    }

    /// Remembers the keys that the client reads, if its mode asks for that.
    pub fn remember<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let is_wanted = self.client.tracking.lock().as_ref().is_some_and(|mode| {
            let is_left_out = if self.caching {
                mode.opt_out
            } else {
                mode.opt_in
            };
            !mode.broadcast && !is_left_out
        });
        self.node.track(&self.client, keys, is_wanted);
    }
}

impl Node {
    /// Remembers what a script has read apart from its client's session, if the client caches keys. `CLIENT CACHING` is not
    /// known here, so the client may be told of more keys than it has chosen.
    pub(crate) fn track_script_reads<'k>(
        &self,
        client: &Client,
        keys: impl Iterator<Item = &'k [u8]>,
    ) {
        let is_wanted = client.tracking.lock().as_ref().map(|it| !it.broadcast);
        if let Some(is_wanted) = is_wanted {
            self.track(client, keys, is_wanted);
        }
    }

    /// Notes reads for the place of invalidations among the replies, and for the table if that `is_wanted`.
    fn track<'k>(&self, client: &Client, keys: impl Iterator<Item = &'k [u8]>, is_wanted: bool) {
        let mut added = 0;
        for key in keys {
            client
                .tracked_reads
                .lock()
                .get_or_insert_default()
                .insert(key);
            if is_wanted {
                self.tracking.remember(client.id, key);
                added += 1;
            }
        }
        let config = self.config.load();
        let max = config.tracking_table_max_keys;
        let is_too_large = || {
            max > 0 && self.tracking.keys() as u64 > max
                || self.tracking.allocated_bytes() > self.tracking_bytes_max()
        };
        if is_wanted && is_too_large() {
            let limit = config.client_output_buffer_limit.pubsub;
            self.tracking
                .limit(&self.clients, is_too_large, added, &limit);
        }
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        let mode = self.client.tracking.lock().take();
        *self.client.tracked_reads.lock() = None;
        let mut prefixes = self.node.tracking.prefixes.write();
        for prefix in mode.iter().flat_map(|mode| &mode.prefixes) {
            if let Some(listeners) = prefixes.get_mut(prefix) {
                listeners.remove(&self.client.id);
                if listeners.is_empty() {
                    prefixes.remove(prefix);
                }
            }
        }
        drop(prefixes);
        self.node.tracking.clients.fetch_sub(1, Ordering::Relaxed);
        self.node.refresh_watch();
    }
}
