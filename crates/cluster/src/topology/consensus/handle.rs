//! Interface of the consensus on the topology to the rest of the node.

use std::future::ready;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_base::offload::try_offload;
use coterie_base::supervision::supervised;
use coterie_protocol::{ClusterId, Epoch, NodeId};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use openraft::{EmptyNode, SnapshotPolicy};
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;

use super::inbound;
use super::log::LogStore;
use super::machine::{Machine, Published, Raft};
use super::network::Network;
use super::patience::Patience;
use super::proposals::{Core, ProposeError, Status, ToLeader};
use super::salvage::Salvage;
use super::snapshots::Snapshots;
use super::standing::{self, Life};
use super::steward::Steward;
use super::types::{Fetch, RaftTransport};
use super::writer::WriterThread;
use crate::topology::join::Joined;
use crate::topology::moves::mover::Mover;
use crate::topology::moves::participant::Participant;
use crate::topology::{BoxFuture, Change, DataPlane, Description, Policy, Topology};

/// Number of log entries after which a snapshot is made.
const SNAPSHOT_EVERY: u64 = 500;
/// Number of entries that stay in the log although a snapshot covers them, for nodes that lag a little.
const KEEP: u64 = 200;
/// Time limit for writing the log when the node stops.
const CLOSE: Duration = Duration::from_secs(5);
/// Maximum number of the leader's orders that wait for this node.
const ORDERS: usize = 64;

/// Returns whether a node seems alive.
pub type Liveness = Arc<dyn Fn(NodeId) -> bool + Send + Sync>;

/// Intervals and timeouts of the consensus.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Interval between the heartbeats of the leader.
    pub heartbeat: Duration,
    /// Minimum time without a leader after which a node stands for election.
    pub election_min: Duration,
    /// Maximum time without a leader after which a node stands for election.
    pub election_max: Duration,
}

impl Default for Timing {
    /// Returns timeouts for one data centre, and for nodes that may be busy for most of a second.
    fn default() -> Self {
        Timing {
            heartbeat: Duration::from_millis(250),
            election_min: Duration::from_millis(1000),
            election_max: Duration::from_millis(2000),
        }
    }
}

impl Timing {
    /// Returns timeouts for nodes that are a round trip apart. The library gives each call the time of one heartbeat.
    pub fn across(round_trip: Duration) -> Timing {
        let local = Timing::default();
        Timing {
            heartbeat: local.heartbeat + 2 * round_trip,
            election_min: local.election_min + 4 * round_trip,
            election_max: local.election_max + 8 * round_trip,
        }
    }
}

/// Settings of a node's part in the consensus.
#[derive(Clone)]
pub struct Options {
    /// Id of this node.
    pub node: NodeId,
    /// Directory of the log and the snapshots; created if missing. It must contain nothing else.
    pub directory: PathBuf,
    /// See [`Timing`].
    pub timing: Timing,
    /// Time limit of [`TopologyHandle::propose`].
    pub propose_within: Duration,
    /// Maximum number of partitions that move at a time.
    pub moves_at_once: usize,
    /// Tells the leader which nodes are alive.
    pub live: Liveness,
}

/// Reason why a node can't take part in the consensus.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A file can't be read or written.
    #[error("topology: {0}")]
    Io(#[from] io::Error),
    /// The directory belongs to a cluster already.
    #[error("the directory {0} belongs to a cluster")]
    Occupied(PathBuf),
    /// The directory belongs to no cluster, so there is nothing to restart.
    #[error("the directory {0} belongs to no cluster")]
    Vacant(PathBuf),
    /// The consensus library reported an error.
    #[error("consensus: {0}")]
    Consensus(String),
    /// The change that founds the cluster was not accepted.
    #[error("the cluster can't be created: {0}")]
    Found(#[from] ProposeError),
}

struct Running {
    tasks: JoinSet<()>,
    orders: Option<mpsc::Receiver<Vec<Fetch>>>,
    writer: Option<WriterThread>,
}

/// This node's part in the consensus on the topology. Clones share the same state.
#[derive(Clone)]
pub struct TopologyHandle {
    pub(super) core: Arc<Core>,
    directory: Arc<Path>,
    running: Arc<Mutex<Running>>,
}

impl TopologyHandle {
    /// Whether a directory belongs to a node of a cluster. Such a node must be started with [`restart`](Self::restart).
    pub fn exists(directory: &Path) -> bool {
        standing::is_known(directory)
    }

    /// Returns the cluster that a directory belongs to, if there is one.
    pub fn cluster_of(directory: &Path) -> io::Result<Option<ClusterId>> {
        Ok(Salvage::known(directory)?.map(|known| known.cluster))
    }

    /// Returns the last topology that a node knew before it was removed from its cluster, without the node itself.
    /// `None` if it was not removed.
    pub fn removal_in(directory: &Path) -> io::Result<Option<Topology>> {
        standing::load_removed(directory)
    }

    /// Saves that this node was removed from the cluster: see [`removal_in`](Self::removal_in).
    pub async fn remember_removal(&self) -> io::Result<()> {
        let (core, directory) = (Arc::clone(&self.core), self.directory.clone());
        blocking(move || {
            let mut topology = Topology::clone(&core.published.current());
            topology.members.remove(&core.node);
            standing::save_removed(&directory, &topology)
        })
        .await
    }

    /// Founds a cluster that consists of this node. `policy` applies to all databases without their own.
    pub async fn create(
        options: Options,
        transport: Arc<dyn RaftTransport>,
        cluster: ClusterId,
        partitions: u16,
        description: Description,
        policy: Policy,
    ) -> Result<TopologyHandle, StartError> {
        if Self::exists(&options.directory) {
            return Err(StartError::Occupied(options.directory));
        }
        let directory = options.directory.clone();
        let node = options.node;
        let (handle, empty) = Self::open(options, transport, Topology::empty()).await?;
        let consensus = |error: &dyn ToString| StartError::Consensus(error.to_string());
        if empty {
            let voters = [(node, EmptyNode::new())];
            let founded = handle
                .core
                .raft
                .initialize(std::collections::BTreeMap::from(voters));
            founded.await.map_err(|error| consensus(&error))?;
        } else {
            let elected = handle.core.raft.trigger().elect(false).await;
            elected.map_err(|error| consensus(&error))?;
        }
        // An interrupted start may have founded the cluster already.
        if !handle.current().is_founded() {
            let change = Change::Found {
                cluster,
                partitions,
                node,
                description,
                policy,
            };
            handle.propose(change).await?;
        }
        save_known(&directory, &handle.current()).await?;
        Ok(handle)
    }

    /// Takes part again, with the content of the directory. The last known topology is available at once.
    pub async fn restart(
        options: Options,
        transport: Arc<dyn RaftTransport>,
    ) -> Result<TopologyHandle, StartError> {
        let directory = options.directory.clone();
        let Some(known) = blocking(move || standing::load_known(&directory)).await? else {
            return Err(StartError::Vacant(options.directory));
        };
        let node = options.node;
        let (handle, _) = Self::open(options, transport, known).await?;
        let alone = handle.status().voters == [node];
        if alone {
            // No other node can lead, so there is no need to wait for an election timeout.
            let elected = handle.core.raft.trigger().elect(false).await;
            elected.map_err(|error| StartError::Consensus(error.to_string()))?;
        }
        Ok(handle)
    }

    /// Takes part in a cluster that has accepted this node.
    pub async fn join(
        options: Options,
        transport: Arc<dyn RaftTransport>,
        joined: Joined,
    ) -> Result<TopologyHandle, StartError> {
        if Self::exists(&options.directory) {
            return Err(StartError::Occupied(options.directory));
        }
        let directory = options.directory.clone();
        let (handle, _) = Self::open(options, transport, joined.topology.clone()).await?;
        save_known(&directory, &joined.topology).await?;
        Ok(handle)
    }

    /// Opens the files and starts the consensus. Also returns whether the log was empty.
    fn open(
        options: Options,
        transport: Arc<dyn RaftTransport>,
        known: Topology,
    ) -> BoxFuture<'static, Result<(TopologyHandle, bool), StartError>> {
        Box::pin(async move {
            let published = Arc::new(Published::new(known));
            let directory = options.directory.clone();
            let shared = Arc::clone(&published);
            let patience = Arc::new(Patience::default());
            let writers = Arc::clone(&patience);
            let opened = blocking(move || {
                std::fs::create_dir_all(&directory)?;
                let snapshots = Snapshots::open(&directory, Arc::clone(&writers))?;
                let (log, writer) = LogStore::open(&directory, writers)?;
                Ok((log, writer, Machine::open(snapshots, shared)))
            });
            let (log, writer, machine) = opened.await?;
            let empty = log.is_empty();
            let network = Network {
                transport: Arc::clone(&transport),
            };
            let config = Arc::new(config(options.timing)?);
            let raft = Raft::new(options.node, config, network, log, machine).await;
            let raft = raft.map_err(|error| StartError::Consensus(error.to_string()))?;
            let (orders, receiver) = mpsc::channel(ORDERS);
            let core = Arc::new(Core {
                node: options.node,
                raft,
                published,
                transport,
                live: options.live,
                mover: Mutex::new(Mover::new(options.moves_at_once)),
                wake: Notify::new(),
                orders,
                patience,
                propose_within: options.propose_within,
                election_max: options.timing.election_max,
            });
            let mut tasks = JoinSet::new();
            let (shared, tick) = (Arc::clone(&core), options.timing.heartbeat);
            tasks.spawn(supervised("topology-steward", move || {
                Steward::new(Arc::clone(&shared), tick).run()
            }));
            let running = Arc::new(Mutex::new(Running {
                tasks,
                orders: Some(receiver),
                writer: Some(writer),
            }));
            let handle = TopologyHandle {
                core,
                directory: options.directory.into(),
                running,
            };
            Ok((handle, empty))
        })
    }

    /// Begins a new [`Life`] for this run of the node.
    pub async fn begin_life(&self, clock_ms: u64) -> Life {
        let directory = self.directory.clone();
        let begun = blocking(move || Ok(standing::next_life(&directory, clock_ms))).await;
        begun.unwrap_or(Life {
            time_ms: clock_ms,
            incarnation: clock_ms,
        })
    }

    /// Saves the present [`Life`]. Must be called every
    /// [`LIFE_NOTED_EVERY`](crate::topology::LIFE_NOTED_EVERY).
    pub async fn keep_life(&self, life: Life) -> io::Result<()> {
        let directory = self.directory.clone();
        blocking(move || standing::save_life(&directory, life)).await
    }

    /// Returns the newest topology that this node knows.
    pub fn current(&self) -> Arc<Topology> {
        self.core.published.current()
    }

    /// Returns a receiver of the topology that is notified of new epochs.
    pub fn watch(&self) -> watch::Receiver<Arc<Topology>> {
        self.core.published.watch()
    }

    /// Returns the epoch that a node has reported to this one as drained.
    #[cfg(test)]
    pub(crate) fn reported_epoch(&self, node: NodeId) -> Epoch {
        self.core.mover.lock().drained(node)
    }

    /// Loses what a leader of a released version loses when it restarts and resumes its term.
    #[cfg(test)]
    pub(crate) fn forget_reports(&self, moves_at_once: usize) {
        *self.core.mover.lock() = Mover::new(moves_at_once);
    }

    /// Returns the status of the consensus, as far as this node knows.
    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// Returns why this node can't write the topology's files; `None` if it can.
    pub fn write_failure(&self) -> Option<String> {
        self.core.patience.failure()
    }

    /// Proposes a change to the leader, and waits until this node knows of it. Returns the epoch that contains the
    /// change.
    pub fn propose(&self, change: Change) -> BoxFuture<'_, Result<Epoch, ProposeError>> {
        Box::pin(self.core.propose(change))
    }

    /// Returns a topology with all changes that were agreed before the call; `None` if no majority confirms one in time.
    pub fn latest(&self) -> BoxFuture<'_, Option<Arc<Topology>>> {
        Box::pin(self.core.latest())
    }

    /// Starts this node's part in moves. May be called only once for a handle and its clones.
    pub fn run_moves(&self, plane: Arc<dyn DataPlane>) {
        let mut running = self.running.lock();
        let Some(orders) = running.orders.take() else {
            debug_assert!(false, "moves run once");
            return;
        };
        let core = Arc::clone(&self.core);
        let orders = Arc::new(tokio::sync::Mutex::new(orders));
        running.tasks.spawn(supervised("moves", move || {
            let (core, plane) = (Arc::clone(&core), Arc::clone(&plane));
            let orders = Arc::clone(&orders);
            async move {
                let reporter = Arc::new(ToLeader(Arc::clone(&core)));
                let topology = core.published.current();
                let participant = Participant::new(core.node, plane, reporter, topology);
                let (topologies, leaders) = (core.published.watch(), core.leader_changes());
                let mut orders = orders.lock().await;
                participant.run(topologies, leaders, &mut orders).await;
            }
        }));
    }

    /// Answers another node's `Channel::Raft` call.
    pub fn handle_raft<'a>(&'a self, _from: NodeId, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        match self.write_failure() {
            // The library would queue each of the leader's attempts, with its entries, for as long as the disk is full.
            Some(failure) => Box::pin(ready(super::network::reply::<(), _>(Err(failure)))),
            None => Box::pin(super::network::answer(&self.core.raft, request)),
        }
    }

    /// Answers another node's `Channel::Topology` call.
    pub fn handle_topology<'a>(
        &'a self,
        from: NodeId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(inbound::answer(&self.core, from, request))
    }

    /// Answers a [`JoinRequest`](crate::topology::JoinRequest) of a node that is no member yet.
    pub fn handle_join<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Vec<u8>> {
        Box::pin(inbound::join(&self.core, request))
    }

    /// Whether [`handle_join`](Self::handle_join) would propose to admit a node. Changes nothing.
    pub fn would_admit(&self, request: &[u8]) -> bool {
        inbound::would_admit(&self.core, request)
    }

    /// Completes when the consensus has stopped without being asked to, and returns the reason. The known topology then
    /// stays in force, and this node learns of no newer one.
    pub async fn failure(&self) -> String {
        let mut metrics = self.core.raft.metrics();
        loop {
            let state = metrics.borrow_and_update().running_state.clone();
            match state {
                Err(Fatal::Stopped) => return std::future::pending().await,
                Err(error) => return error.to_string(),
                Ok(()) if metrics.changed().await.is_err() => {
                    return "its task has ended".to_owned();
                }
                Ok(()) => {}
            }
        }
    }

    /// Stops this node's part in the consensus. The known topology stays readable.
    pub async fn shutdown(&self) {
        let (mut tasks, writer) = {
            let mut running = self.running.lock();
            (std::mem::take(&mut running.tasks), running.writer.take())
        };
        tasks.shutdown().await;
        self.core.patience.end();
        if let Err(error) = self.core.raft.shutdown().await {
            tracing::warn!(%error, "the topology's Raft instance did not shut down cleanly");
        }
        let Some(writer) = writer else {
            return;
        };
        let closed = try_offload(|| writer.join());
        if tokio::time::timeout(CLOSE, closed).await.is_err() {
            tracing::warn!("the topology's log was not closed in time");
        }
    }
}

fn config(timing: Timing) -> Result<openraft::Config, StartError> {
    let millis = |duration: Duration| duration.as_millis() as u64;
    let config = openraft::Config {
        cluster_name: "topology".to_owned(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: millis(timing.election_max),
        install_snapshot_timeout: 5000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: KEEP,
        replication_lag_threshold: 2 * SNAPSHOT_EVERY,
        // A learner may join again without its files.
        allow_log_reversion: Some(true),
        // A former leader that campaigned at its start would depose a successor with a lower id.
        enable_leader_restore: Some(false),
        ..openraft::Config::default()
    };
    (config.validate()).map_err(|error| StartError::Consensus(error.to_string()))
}

async fn save_known(directory: &Path, topology: &Topology) -> Result<(), StartError> {
    let (directory, topology) = (directory.to_owned(), topology.clone());
    blocking(move || standing::save_known(&directory, &topology)).await?;
    Ok(())
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    try_offload(work).await?
}
