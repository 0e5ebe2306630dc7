//! A running node: the state that all its connections share.

pub mod checkpoints;
mod dialect;
pub mod distributed;
mod eviction;
pub mod maintenance;
mod settings;
mod shutdowns;
pub mod tiering;
mod working_memory;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use coterie_base::audit::AuditLog;
use coterie_base::clock::Clock;
use coterie_base::lock::Mutex;
use coterie_config::acl::{Acl, KnownCommands};
use coterie_config::tls::Certificates;
use coterie_config::{Config, Durability};
use coterie_engine::transaction::long_commands;
use coterie_engine::{Engine, EvictionPolicy, Moment};
use coterie_lua::functions::Functions;
use coterie_lua::scripts::Scripts;
use coterie_protocol::{DatabaseId, PartitionId};
use coterie_replication::Replication;
use coterie_store::access::LfuSettings;
use coterie_store::{AccessClock, Partition, View};
use tokio::sync::watch;

use crate::clients::Registry;
use crate::clients::blocked::BlockedClients;
use crate::clients::pause::Pause;
use crate::cluster::Cluster;
use crate::messaging::monitor::Monitors;
use crate::messaging::pubsub::{PubSub, Remote};
use crate::messaging::tracking::Tracking;
use crate::telemetry::latency::LatencyMonitor;
pub use crate::telemetry::resources::usable_memory;
use crate::telemetry::slowlog::SlowLog;
use crate::telemetry::statistics::Statistics;
pub use shutdowns::Shutdowns;

/// Whether the node runs or is about to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// It serves clients.
    Running,
    /// It was asked to stop.
    Stopping {
        /// Whether a checkpoint is made first.
        checkpoint: bool,
    },
}

/// A node's place in a cluster.
struct ClusterPlace {
    cluster: Arc<dyn Cluster>,
    /// `None` for a node that was removed.
    replication: Option<Arc<Replication>>,
}

/// Returns why a node could not start again.
type NodeCheck = Box<dyn Fn(&Node) -> Option<String> + Send + Sync>;

/// A running node, shared by its connections and background tasks.
pub struct Node {
    /// State and log.
    pub engine: Arc<Engine>,
    /// Clients that wait for keys.
    pub blocked: Arc<BlockedClients>,
    /// Transactions across partitions.
    pub distributed: distributed::Distributed,
    /// Settings in force; `CONFIG SET` replaces them.
    pub config: ArcSwap<Config>,
    /// Counters.
    pub statistics: Statistics,
    /// Users and their permissions.
    pub acl: Acl,
    /// The users, libraries and settings of the cluster, as far as they are in force here.
    pub agreed: crate::metadata::agreed::Agreed,
    /// `REPLICAOF`.
    pub inbound: crate::feeds::inbound::Inbound,
    /// The link that carries changes between regions.
    pub region_link: crate::feeds::region_link::RegionLink,
    /// The role of its cluster as a primary or a standby.
    pub region: crate::feeds::region::Regional,
    /// Certificates for TLS; set at the start if the settings use it.
    pub certificates: OnceLock<Arc<Certificates>>,
    /// The ports at which other nodes serve clients.
    pub peer_ports: ArcSwap<crate::cluster::ports::PeerPorts>,
    /// Connections.
    pub clients: Registry,
    /// Replicas that are Redis servers.
    pub feeds: crate::feeds::outbound::Feeds,
    /// The state that features keep for themselves.
    pub extensions: crate::extensions::Extensions,
    /// `MONITOR`.
    pub monitors: Monitors,
    /// `CLIENT PAUSE`.
    pub pause: Pause,
    /// Commands that run on threads of their own.
    pub long_commands: Arc<long_commands::LongCommands>,
    /// `SCRIPT`.
    pub scripts: Arc<Scripts>,
    /// `FUNCTION`.
    pub functions: Functions,
    /// `FT.CREATE`.
    pub indexes: crate::metadata::indexes::Indexes,
    /// Subscriptions of this node's clients.
    pub pubsub: PubSub,
    /// Subscriptions of other nodes' clients.
    pub remote: Remote,
    /// Messages that wait for commits.
    pub messages: crate::messaging::messages::Messages,
    /// Keys that clients may have cached.
    pub tracking: Tracking,
    /// `SLOWLOG`.
    pub slow_log: SlowLog,
    /// `COMMANDLOG` of large requests.
    pub large_requests: SlowLog,
    /// `COMMANDLOG` of large replies.
    pub large_replies: SlowLog,
    /// `HOTKEYS`.
    pub hot_keys: crate::telemetry::load::HotKeys,
    /// `CLUSTER SLOT-STATS`.
    pub slot_loads: crate::telemetry::load::SlotLoads,
    /// `LATENCY`.
    pub latency: LatencyMonitor,
    pub audit: Arc<AuditLog>,
    /// Clock that measures the durations of commands.
    pub ticks: quanta::Clock,
    /// `INFO`'s `run_id`: 40 hexadecimal digits, new at each start.
    pub run_id: String,
    /// Time of the start, Unix milliseconds.
    pub started_ms: u64,
    /// TCP port for clients, that for TLS if it is the only one; 0 if there is none.
    pub port: AtomicU64,
    /// Number of threads that serve clients.
    pub threads: AtomicUsize,
    /// Highest memory use seen, in bytes.
    pub peak_bytes: AtomicUsize,
    /// Time of that use, Unix milliseconds.
    pub peak_ms: AtomicU64,
    /// The latest sample of disk space and memory limit.
    pub resources: Mutex<crate::telemetry::resources::Resources>,
    /// Lowest memory use besides the data seen so far, in bytes: what an idle server needs.
    pub idle_bytes: AtomicUsize,
    /// Whether expired keys are removed before a client asks for them (`DEBUG SET-ACTIVE-EXPIRE`).
    pub active_expire: AtomicBool,
    /// Whether another checkpoint follows the running one (`BGREWRITEAOF`).
    pub checkpoint_scheduled: AtomicBool,
    /// Shutdowns that can still be cancelled.
    pub shutdowns: Shutdowns,
    limits: eviction::Limits,
    place: OnceLock<ClusterPlace>,
    phase: watch::Sender<Phase>,
    /// Set if the program around this node can start it again.
    restart_check: OnceLock<NodeCheck>,
    /// The contents of the files when the node last read or wrote them; `None` until it has started.
    pub configured: Mutex<Option<crate::metadata::configured::Configured>>,
    /// Whether the last request to stop was one to start again.
    wants_restart: AtomicBool,
    failure: OnceLock<String>,
    is_removed: AtomicBool,
    /// Whether its directory belongs to a cluster that it can't reach, because it was started without ports.
    pub is_detached: AtomicBool,
    /// Whether clients are kept from the data, because a restore or import is unfinished.
    pub is_restoring: AtomicBool,
    clock: Clock,
}

/// Reads outside transactions lock one partition at a time.
impl View for Node {
    fn look(&self, id: PartitionId, database: DatabaseId, visit: &mut dyn FnMut(&Partition)) {
        self.engine.store().look(id, database, visit);
    }

    fn look_at_all(&self, id: PartitionId, visit: &mut dyn FnMut(&Partition)) {
        self.engine.store().look_at_all(id, visit);
    }
}

impl Node {
    /// Creates a node with an open engine. `commands` are the commands that ACL rules can name.
    pub fn new(
        engine: Engine,
        config: Config,
        clock: Clock,
        commands: &'static KnownCommands,
    ) -> Arc<Node> {
        let run_id: String = (0..40)
            .map(|_| char::from(b"0123456789abcdef"[rand::random_range(0..16)]))
            .collect();
        config.redis_version.show_to_scripts();
        engine.log().keep_room_for_deletes(config.disk_tier);
        engine.log().allow_direct_io(config.direct_io);
        if config.change_log_size > 0 {
            engine.set_change_log_size(config.change_log_size);
        }
        engine.set_clock(&clock);
        let node = Arc::new(Node {
            distributed: distributed::Distributed::new(engine.store().layout().count()),
            blocked: BlockedClients::new(engine.waited_keys().clone()),
            long_commands: engine.long_commands().clone(),
            engine: engine.into(),
            acl: Acl::without(
                commands,
                &config.rename_command,
                config.requirepass.expose().as_bytes(),
            ),
            agreed: crate::metadata::agreed::Agreed::default(),
            inbound: crate::feeds::inbound::Inbound::default(),
            region_link: crate::feeds::region_link::RegionLink::new(clock.clone()),
            region: crate::feeds::region::Regional::new(config.region_max_lag_ms.into()),
            config: ArcSwap::from_pointee(config),
            statistics: Statistics::new(commands.own_count()),
            certificates: OnceLock::new(),
            peer_ports: ArcSwap::default(),
            clients: Registry::default(),
            feeds: crate::feeds::outbound::Feeds::default(),
            extensions: Default::default(),
            monitors: Monitors::default(),
            pause: Pause::default(),
            scripts: Arc::default(),
            functions: Functions::default(),
            indexes: crate::metadata::indexes::Indexes::default(),
            pubsub: PubSub::default(),
            remote: Remote::default(),
            messages: crate::messaging::messages::Messages::default(),
            tracking: Tracking::default(),
            slow_log: SlowLog::default(),
            large_requests: SlowLog::default(),
            large_replies: SlowLog::default(),
            hot_keys: crate::telemetry::load::HotKeys::default(),
            slot_loads: crate::telemetry::load::SlotLoads::default(),
            latency: LatencyMonitor::default(),
            audit: Arc::new(AuditLog::new(clock.clone())),
            ticks: quanta::Clock::new(),
            run_id,
            started_ms: clock.now_ms(),
            port: AtomicU64::new(0),
            threads: AtomicUsize::new(0),
            peak_bytes: AtomicUsize::new(0),
            peak_ms: AtomicU64::new(0),
            resources: Mutex::default(),
            idle_bytes: AtomicUsize::new(usize::MAX),
            active_expire: AtomicBool::new(true),
            checkpoint_scheduled: AtomicBool::new(false),
            shutdowns: Shutdowns::default(),
            limits: eviction::Limits::new(),
            place: OnceLock::new(),
            phase: watch::Sender::new(Phase::Running),
            restart_check: OnceLock::new(),
            configured: Mutex::new(None),
            wants_restart: AtomicBool::new(false),
            failure: OnceLock::new(),
            is_removed: AtomicBool::new(false),
            is_detached: AtomicBool::new(false),
            is_restoring: AtomicBool::new(false),
            clock,
        });
        crate::messaging::notify::attach(&node);
        node.resize_working_memory();
        node
    }

    /// Creates a node in a fresh directory, with defaults that suit most tests.
    #[cfg(feature = "testing")]
    pub fn made_up(
        directory: &std::path::Path,
        config: Config,
        commands: &'static KnownCommands,
    ) -> Arc<Node> {
        let options = coterie_engine::EngineOptions::for_tests(directory, 16, 4);
        let (engine, _) = Engine::open(options).unwrap();
        Node::new(engine, config, Clock::System, commands)
    }

    /// Makes the node part of a cluster: from then on it replicates what it executes. Called once, before clients are
    /// accepted. `replication` is `None` if the node was removed from its cluster.
    pub fn enter_cluster(&self, cluster: Arc<dyn Cluster>, replication: Option<Arc<Replication>>) {
        if let Some(replication) = &replication {
            replication.audit_in(self.audit.clone());
        }
        let place = ClusterPlace {
            cluster,
            replication,
        };
        let is_first = self.place.set(place).is_ok();
        assert!(is_first, "a node has one place in one cluster");
    }

    /// Returns the cluster that the node belongs or belonged to.
    pub fn cluster(&self) -> Option<&Arc<dyn Cluster>> {
        self.place.get().map(|place| &place.cluster)
    }

    /// Returns the replication to other nodes; `None` if the node is in no cluster or was removed from it.
    #[inline]
    pub fn replication(&self) -> Option<&Arc<Replication>> {
        self.place.get()?.replication.as_ref()
    }

    /// Tells the cluster, if there is one, that this many bytes are about to be copied.
    #[inline]
    pub fn announce(&self, bytes: usize) {
        if let Some(replication) = self.replication() {
            replication.announce(bytes);
        }
    }

    /// Returns the node's clock.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Returns the current time in Unix milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Returns the current time in Unix microseconds.
    pub fn now_micros(&self) -> u64 {
        self.clock.now_micros()
    }

    /// Returns the current moment, with the access clock that these settings ask for.
    pub fn moment(&self, config: &Config) -> Moment {
        self.moment_with(config, None)
    }

    /// The same for a caller that may have just read the clock of leases.
    pub(crate) fn moment_with(&self, config: &Config, uptime_ns: Option<u64>) -> Moment {
        let now_ms = self.clock.now_ms_with(uptime_ns);
        Moment {
            now_ms,
            access: AccessClock::new(now_ms, uses_counted(config)),
            touch: true,
            client: 0,
            database: DatabaseId::DEFAULT,
        }
    }

    /// Returns whether writes to a database are acknowledged only once they are on disk.
    #[inline]
    pub fn is_synced(&self, config: &Config, database: DatabaseId) -> bool {
        match self.replication() {
            Some(replication) => replication.is_synced(database),
            None => config.durability == Durability::Always,
        }
    }

    /// Returns whether this is so for any database.
    pub fn has_synced(&self, config: &Config) -> bool {
        match self.replication() {
            Some(replication) => replication.has_synced(),
            None => config.durability == Durability::Always,
        }
    }

    /// Returns the bytes received from and sent to other nodes since the start.
    pub fn link_bytes(&self) -> (u64, u64) {
        let Some(replication) = self.replication() else {
            return (0, 0);
        };
        let counters = replication.transport.counters();
        (counters.bytes_received, counters.bytes_sent)
    }

    /// Asks the node to stop, after a checkpoint if `checkpoint` is set. Cancels a restart that is under way.
    pub fn stop(&self, checkpoint: bool) {
        self.phase.send_if_modified(|phase| {
            self.wants_restart.store(false, Ordering::Relaxed);
            let running = *phase == Phase::Running;
            if running {
                *phase = Phase::Stopping { checkpoint };
            }
            running
        });
    }

    /// Notes that the program around this node starts it again if it [wants that](Self::wants_restart).
    pub fn allow_restart(&self, check: NodeCheck) {
        self.restart_check.get_or_init(|| check);
    }

    /// Returns whether the node's settings are those of its process' command line.
    pub fn can_restart(&self) -> bool {
        self.restart_check.get().is_some()
    }

    /// Returns why a new start would fail, as far as that can be known. This blocks on the disk.
    pub fn restart_obstacle(&self) -> Option<String> {
        match self.restart_check.get() {
            Some(check) => check(self),
            None => Some("it is still starting, or is embedded in another program".to_owned()),
        }
    }

    /// Asks the node to stop and start again. Returns false if nobody would start it, or if it stops already.
    pub fn restart(&self) -> bool {
        self.phase.send_if_modified(|phase| {
            let begins = *phase == Phase::Running && self.restart_check.get().is_some();
            if begins {
                self.wants_restart.store(true, Ordering::Relaxed);
                *phase = Phase::Stopping { checkpoint: false };
            }
            begins
        })
    }

    /// Returns whether the node stops in order to start again.
    pub fn wants_restart(&self) -> bool {
        self.wants_restart.load(Ordering::Relaxed)
    }

    /// Stops the node because of an unrecoverable failure.
    pub fn fail(&self, reason: String) {
        tracing::error!("{reason}; stopping");
        // The first reason is the one to report.
        let _ = self.failure.set(reason);
        self.stop(false);
    }

    /// Notes that the node was removed from its cluster and serves no data any more. Returns whether this was not known
    /// yet.
    pub fn set_removed(&self) -> bool {
        !self.is_removed.swap(true, Ordering::Relaxed)
    }

    /// Returns whether the node was removed from its cluster.
    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Relaxed)
    }

    /// Returns the reason if the node stopped because of a failure.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Returns a receiver that changes when the node is asked to stop.
    pub fn phase(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    /// Records the current memory use. Returns the highest use so far and the lowest use besides the data, in bytes.
    pub fn note_memory(&self, allocated_bytes: usize) -> (usize, usize) {
        let idle = allocated_bytes.saturating_sub(self.engine.store().allocated_bytes());
        let peak = self
            .peak_bytes
            .fetch_max(allocated_bytes, Ordering::Relaxed);
        if allocated_bytes > peak {
            self.peak_ms.store(self.now_ms(), Ordering::Relaxed);
        }
        let least = self.idle_bytes.fetch_min(idle, Ordering::Relaxed);
        (peak.max(allocated_bytes), least.min(idle))
    }
}

/// Returns the settings of LFU counters; `None` if the eviction policy does not use them.
pub fn uses_counted(config: &Config) -> Option<LfuSettings> {
    EvictionPolicy::lfu_settings(config)
}
