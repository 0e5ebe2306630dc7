//! State of a node as the master of Redis replicas: the stream of commands that they share, and how far each has come.

mod backlog;
mod modules;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::test_hooks::watch;
use coterie_rdb::StreamFormat;
use coterie_rdb::export::Format;
use coterie_rdb::tap::AmbiguousStreams;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::clients::Client;
use crate::cluster::ClusterView;
use crate::node::Node;
use backlog::Backlog;
pub use backlog::{Audience, Chunk, Writer, take_argument};
pub use modules::Module;
use modules::Probe;

/// Number of requests that may wait for the task that writes the stream.
const WISHES_MAX: usize = 64;
/// Number of the latest probes whose answers are recognized.
const PROBES_MAX: usize = 256;
/// Position of a replica that has none in the stream.
const NOWHERE: u64 = u64::MAX;

/// A client that has asked for a copy or for the stream.
pub struct Replica {
    pub client: Arc<Client>,
    /// The address that it listens at.
    pub host: String,
    pub port: u16,
    pub format: Format,
    /// Whether it wants the stream, and not only a copy.
    pub follows: bool,
    /// Whether it tells how far it has come. A tool that has sent `SYNC` knows no offsets.
    pub acknowledges: bool,
    /// Whether it has announced itself as Coterie.
    pub is_coterie: bool,
    /// Whether it is known to have the expiry of set members.
    pub has_member_expiry: bool,
    /// Whether it has its copy.
    pub is_online: AtomicBool,
    /// Whether it has to be heard from: it has been sent its copy, and is of a kind that acknowledges.
    pub is_owing: AtomicBool,
    /// Offset before which the stream has the keys that its copy has left out.
    pub complete_at: AtomicU64,
    /// Offset up to which it has been handed the stream.
    position: AtomicU64,
    /// The offset that it has applied, and when it said so in Unix milliseconds; `None` before it first does.
    pub acknowledged: Mutex<Option<(u64, u64)>>,
}

impl Replica {
    pub fn new(
        client: Arc<Client>,
        (host, port): (String, u16),
        format: Format,
        follows: bool,
    ) -> Self {
        Replica {
            client,
            host,
            port,
            format,
            follows,
            acknowledges: follows,
            is_coterie: false,
            has_member_expiry: false,
            is_online: AtomicBool::new(false),
            is_owing: AtomicBool::new(false),
            complete_at: AtomicU64::new(0),
            position: AtomicU64::new(NOWHERE),
            acknowledged: Mutex::new(None),
        }
    }

    pub fn address(&self) -> (String, u16) {
        (self.host.clone(), self.port)
    }

    /// Returns whether it has confirmed all keys, and all changes before an offset.
    pub fn has_reached(&self, offset: u64) -> bool {
        self.offset() >= Some(offset.max(self.complete_at.load(Relaxed)))
    }

    /// Returns the offset that it has applied, as far as is known.
    pub fn offset(&self) -> Option<u64> {
        self.acknowledged.lock().map(|(offset, _)| offset)
    }
}

/// A request to the task that writes the stream. Each is answered when the stream has all writes that were acknowledged before.
pub enum Wish {
    /// Begins a copy at the end of the stream. It is dropped if a source can't vouch for the copy.
    Copy(Arc<Replica>, CopyPlan, oneshot::Sender<Begun>),
    /// Asks the replicas how far they are. The answer is the end of the stream.
    Acknowledgements(oneshot::Sender<u64>),
}

/// Describes a copy of the keys.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct CopyPlan {
    /// Random.
    pub number: u64,
    pub format: Format,
    /// Whether the stream follows, which tells what expires.
    pub is_followed: bool,
    /// It is sent behind the request, where earlier versions ignore it.
    #[serde(skip)]
    pub streams: AmbiguousStreams,
    /// The newest one that the reader takes. It is sent in the same way.
    #[serde(skip)]
    pub stream_format: StreamFormat,
    /// Whether the reader takes the expiry of set members. It is sent in the same way.
    #[serde(skip)]
    pub keeps_member_expiry: bool,
}

/// A copy that has begun.
pub struct Begun {
    /// The offset from which the stream has the changes that the copy lacks.
    pub offset: u64,
    /// The nodes that have its keys; `None` for this one.
    pub leaders: Vec<Option<Arc<coterie_replication::Peer>>>,
    pub libraries: Arc<coterie_lua::functions::Libraries>,
}

#[derive(Default)]
struct State {
    backlog: Backlog,
    replicas: Vec<Arc<Replica>>,
    /// When the last replica that follows has left, in Unix milliseconds, and the offset then.
    left: Option<(u64, u64)>,
    ended: Option<String>,
    probes: VecDeque<Probe>,
    /// The addresses of replicas with the modules that they have lacked since their last copy, and the client id that they had.
    missing: BTreeMap<((String, u16), Module), u64>,
}

impl State {
    /// Notes that a replica lacks a module. Returns whether that is new.
    fn note_missing(&mut self, replica: &Replica, module: Module) -> bool {
        let key = (replica.address(), module);
        self.missing.insert(key, replica.client.id).is_none()
    }
}

/// An outbound replication stream: one history of changes, with its own replication id. It ends when it can't go on without a gap.
pub struct ReplicationStream {
    pub id: String,
    /// Names the stream at the nodes that it takes changes from.
    pub number: u64,
    pub wishes: mpsc::Sender<Wish>,
    /// Changes when the stream grows or ends.
    pub grown: watch::Sender<()>,
    state: Mutex<State, { place::ENTRY }>,
}

impl ReplicationStream {
    /// Returns the offsets between which the stream is kept.
    pub fn extent(&self) -> (u64, u64) {
        self.state.lock().backlog.extent()
    }

    pub fn replicas(&self) -> Vec<Arc<Replica>> {
        self.state.lock().replicas.clone()
    }

    /// Returns why the stream has ended; `None` while it goes on.
    pub fn ended(&self) -> Option<String> {
        self.state.lock().ended.clone()
    }

    /// Has a replica go on from the present end of the stream, which is returned.
    pub fn place(&self, replica: &Replica) -> u64 {
        let (_, end) = self.extent();
        if replica.follows {
            replica.position.store(end, Relaxed);
        }
        end
    }

    /// Has all changes so far appended to the stream, and asks the replicas how far they are. Returns its last offset; `None`
    /// if it has ended.
    pub async fn catch_up(&self) -> Option<u64> {
        let (answer, answered) = oneshot::channel();
        self.wishes
            .send(Wish::Acknowledgements(answer))
            .await
            .ok()?;
        answered.await.ok()
    }

    /// Returns the commands that test replicas for a module. They have to be appended next.
    pub fn probe(&self, module: Module) -> Chunk {
        let mut state = self.state.lock();
        let (probe, chunk) = Probe::at(state.backlog.extent().1, module);
        state.probes.push_front(probe);
        state.probes.truncate(PROBES_MAX);
        chunk
    }

    /// Notes whether the next acknowledgement of a replica shows that it has failed a probe, and returns its module.
    fn check_probes(&self, replica: &Replica, offset: u64) -> Option<Module> {
        let answers = replica.offset().map(|before| [before, offset]);
        let mut state = self.state.lock();
        if answers.is_none() {
            // Only now has it loaded its copy. After one that was broken off, it would ask to resume with its gaps.
            let (address, own) = (replica.address(), replica.client.id);
            (state.missing).retain(|it, client| it.0 != address || *client == own);
        }
        let failed = state.probes.iter().find(|it| Some(it.failure) == answers);
        let module = failed?.module;
        if state.note_missing(replica, module) {
            drop(state);
            tracing::warn!(
                replica = replica.client.address,
                "a Redis replica has no {} module, and so lacks the {}. Restart it with the module, and update replica-modules and replica-version",
                module.name(),
                module.contents()
            );
        }
        Some(module)
    }

    /// Returns the modules that a replica has needed and lacks.
    pub fn missing_modules(&self, replica: &Replica) -> Vec<Module> {
        let (address, state) = (replica.address(), self.state.lock());
        let missing = state.missing.keys().filter(|it| it.0 == address);
        missing.map(|it| it.1).collect()
    }

    /// Takes the next bytes for a replica; `None` if it has all.
    pub fn next_for(&self, replica: &Replica) -> Option<Bytes> {
        let mut state = self.state.lock();
        let (bytes, left_out) = (state.backlog).read(replica.position.load(Relaxed), replica)?;
        replica.position.fetch_add(bytes.len() as u64, Relaxed);
        if let Some(module) = left_out
            && state.note_missing(replica, module)
        {
            drop(state);
            tracing::warn!(
                replica = replica.client.address,
                "a Redis replica lacks the {}, and no longer counts. If its version has that, raise replica-version and reconnect it",
                module.contents()
            );
        }
        Some(bytes)
    }

    /// Appends to the stream, and keeps `kept_bytes` of it beyond what replicas need. Drops and returns those that are more
    /// than `lag_bytes` behind.
    pub fn append(&self, chunk: Chunk, kept_bytes: u64, lag_bytes: u64) -> Vec<Arc<Replica>> {
        let mut state = self.state.lock();
        let (_, end) = state.backlog.extent();
        let is_slow = |replica: &mut Arc<Replica>| {
            end.saturating_sub(replica.position.load(Relaxed)) > lag_bytes.max(kept_bytes)
        };
        let slow = state.replicas.extract_if(.., is_slow).collect();
        state.backlog.push(chunk);
        let positions = state.replicas.iter().map(|it| it.position.load(Relaxed));
        let needed = positions.min().unwrap_or(NOWHERE);
        state.backlog.trim(needed, kept_bytes);
        drop(state);
        self.grown.send_replace(());
        slow
    }

    pub fn detach(&self, replica: &Arc<Replica>, now_ms: u64) {
        let mut state = self.state.lock();
        state.replicas.retain(|other| !Arc::ptr_eq(other, replica));
        if replica.is_online.load(Relaxed) {
            state.left = Some((now_ms, state.backlog.extent().1));
        }
    }

    /// Ends the stream if it has no replica, and none that has left since a time could go on. Returns whether it did.
    pub fn end_if_unused(&self, since_ms: u64) -> bool {
        let mut state = self.state.lock();
        let (first, _) = state.backlog.extent();
        let is_awaited =
            (state.left).is_some_and(|(at_ms, offset)| at_ms >= since_ms && offset >= first);
        let is_unused = state.replicas.is_empty() && !is_awaited;
        if is_unused {
            state.ended = Some("it has no replicas".to_owned());
        }
        is_unused
    }

    /// Ends the stream. Returns the replicas that have begun to follow it.
    pub fn end(&self, reason: String) -> Vec<Arc<Replica>> {
        let mut state = self.state.lock();
        state.ended.get_or_insert(reason);
        state.backlog = Backlog::default();
        let mut replicas = std::mem::take(&mut state.replicas);
        drop(state);
        self.grown.send_replace(());
        replicas.retain(|replica| replica.position.load(Relaxed) != NOWHERE);
        replicas
    }
}

/// A node's outbound replication: its current stream, and the state that outlasts one.
pub struct Feeds {
    current: Mutex<Option<Arc<ReplicationStream>>, { place::TABLE }>,
    /// Random; the end of the present stream's id, or of the next one's.
    unique: Mutex<u128>,
    /// The addresses of replicas with the modules whose probes they have failed, in any stream.
    failed_probes: Mutex<BTreeSet<((String, u16), Module)>>,
    /// Changes when a replica acknowledges an offset, or leaves.
    pub acknowledged: watch::Sender<()>,
    /// Numbers of full copies, of replicas that went on from the backlog, and of those that wanted to and could not.
    pub syncs: [AtomicU64; 3],
}

impl Default for Feeds {
    fn default() -> Self {
        Feeds {
            current: Mutex::new(None),
            unique: Mutex::new(rand::random()),
            failed_probes: Mutex::default(),
            acknowledged: watch::Sender::default(),
            syncs: Default::default(),
        }
    }
}

impl Feeds {
    /// Returns the stream, unless there is none or it has ended.
    pub fn current(&self) -> Option<Arc<ReplicationStream>> {
        self.current
            .lock()
            .clone()
            .filter(|it| it.ended().is_none())
    }

    /// Returns the replicas that follow the stream.
    pub fn followers(&self) -> Vec<Arc<Replica>> {
        let mut replicas = self.current().map(|it| it.replicas()).unwrap_or_default();
        replicas.retain(|replica| replica.follows);
        replicas
    }

    /// Notes the offset that a replica has applied.
    pub fn acknowledge(&self, replica: &Replica, offset: u64, now_ms: u64) {
        if let Some(module) = self
            .current()
            .and_then(|it| it.check_probes(replica, offset))
        {
            self.failed_probes
                .lock()
                .insert((replica.address(), module));
        }
        *replica.acknowledged.lock() = Some((offset, now_ms));
        self.acknowledged.send_replace(());
    }

    /// Returns whether a replica at the same address was ever found to lack a module.
    pub fn has_lacked(&self, replica: &Replica, module: Module) -> bool {
        self.failed_probes
            .lock()
            .contains(&(replica.address(), module))
    }

    pub fn reset_counters(&self) {
        self.syncs.iter().for_each(|count| count.store(0, Relaxed));
    }

    /// Returns the replication id that the next stream will have. It begins like the id of the cluster, or of a node without one.
    pub fn next_id(&self, node: &Node) -> String {
        let view = ClusterView::of(node);
        let own = match view.topology.cluster {
            cluster if cluster.0 != 0 => cluster.to_string(),
            _ => view.own.to_string(),
        };
        format!("{own:.16}{:024x}", *self.unique.lock() >> 32)
    }

    /// Adds a replica that goes on from an offset of the stream with an id; `None` if the backlog does not allow that.
    pub fn resume(
        &self,
        replica: &Arc<Replica>,
        id: &[u8],
        offset: u64,
    ) -> Option<Arc<ReplicationStream>> {
        let feed = self.current().filter(|feed| feed.id.as_bytes() == id)?;
        // It may have the module by now, but not what it has missed.
        if !feed.missing_modules(replica).is_empty() {
            return None;
        }
        let mut state = feed.state.lock();
        if state.ended.is_some() || !state.backlog.can_resume(offset) {
            return None;
        }
        replica.position.store(offset, Relaxed);
        state.replicas.push(replica.clone());
        drop(state);
        Some(feed)
    }

    /// Adds a replica that needs a full sync. If that begins a stream, the caller has to write it and answer the returned wishes.
    pub fn attach(
        &self,
        node: &Node,
        replica: &Arc<Replica>,
    ) -> (Arc<ReplicationStream>, Option<mpsc::Receiver<Wish>>) {
        let id = self.next_id(node);
        let mut current = self.current.lock();
        if let Some(feed) = current.as_ref() {
            let mut state = feed.state.lock();
            if state.ended.is_none() {
                state.replicas.push(replica.clone());
                return (feed.clone(), None);
            }
        }
        *self.unique.lock() = rand::random();
        let (wishes, received) = mpsc::channel(WISHES_MAX);
        let feed = Arc::new(ReplicationStream {
            id,
            number: rand::random(),
            wishes,
            grown: watch::Sender::default(),
            state: Mutex::new(State {
                replicas: vec![replica.clone()],
                ..State::default()
            }),
        });
        (current.insert(feed).clone(), Some(received))
    }
}
