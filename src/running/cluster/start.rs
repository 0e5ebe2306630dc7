//! Starts a node in its cluster: the one that its data directory belongs to, the one that it is told to join, or a new
//! one of its own.

mod address;
pub(super) mod bootstrap;
mod error;
mod join;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use coterie_base::offload::{offload, try_offload};
use coterie_cluster::membership::Membership;
use coterie_cluster::topology::{
    self, Description, Joined, Marker, Options, Policy, RecoveryPlan, Salvage, TopologyHandle,
};
use coterie_cluster::transport::{self, Secrets, Transport};
use coterie_config::Config;
use coterie_config::listen::ListenAddress;
use coterie_config::tls::Certificates;
use coterie_disk::wal;
use coterie_executor::cluster::{self, REMOVED, own_id};
use coterie_executor::metadata::agreed_value;
use coterie_executor::node::Node;
use coterie_executor::upgrade;
use coterie_protocol::{ClusterId, NodeId, Partitions};
use coterie_replication::Replication;
use tokio::sync::watch;

use super::handler::{Calls, Dispatch};
use super::plane::Plane;
use super::removal::Former;
use super::restore::restore;
use super::upkeep::{Upkeep, set_topology};
use super::{ClusterNode, agreement, is_connected, recovery, secrets, stretch};

pub use error::ClusterError;

/// Time without any data after which a connection is considered broken and opened again.
const BROKEN_AFTER: Duration = Duration::from_secs(2);
/// Highest number of partitions that move at the same time.
const MOVES_AT_ONCE: usize = 16;

/// Returns the hash seed of the cluster that the data directory belongs to; `None` if it belongs to none.
pub fn known_seed(config: &Config) -> Result<Option<u64>, ClusterError> {
    let directory = topology::directory(&config.dir);
    if !directory.is_dir() {
        // If something is wrong with the directory, opening the data reports it.
        return Ok(None);
    }
    let cluster = TopologyHandle::cluster_of(&directory).map_err(topology::StartError::from)?;
    Ok(cluster.map(ClusterId::seed))
}

/// Decides the cluster version of a node that is no member yet: that of the cluster which it will join or create.
pub(crate) fn choose_first_version(node: &Node) -> std::io::Result<()> {
    let config = node.config.load_full();
    match topology::joins_others(&config) {
        _ if TopologyHandle::exists(&topology::directory(&config.dir)) => Ok(()),
        true => agreed_value::remove_file(node, topology::version::NAME),
        false => upgrade::begin_cluster(node),
    }
}

/// Makes the node part of its cluster. Returns `None` if the node was removed from its cluster, or if no other node can
/// join it: because it is an ephemeral server or its port for other nodes is missing or taken, and it was not told to be
/// part of a cluster. While it waits for other nodes, it sends the reason to `report`.
pub fn start(
    node: &Arc<Node>,
    report: watch::Sender<String>,
) -> Result<Option<Arc<ClusterNode>>, ClusterError> {
    let config = node.config.load_full();
    let directory = topology::directory(&config.dir);
    if let Some(plan) = RecoveryPlan::committed(&directory).map_err(topology::StartError::from)? {
        wait(recovery::install(&plan, node, &directory))?.map_err(topology::StartError::from)?;
    }
    // The start itself reports a topology that can't be read.
    if TopologyHandle::exists(&directory)
        && let Ok(stored) = stored_topology(&directory)
    {
        coterie_commands::config::edits::note_stored(node, &stored.common);
    }
    let former = TopologyHandle::removal_in(&directory).map_err(topology::StartError::from)?;
    if let Some(topology) = former {
        node.set_removed();
        tracing::error!("{REMOVED}");
        let own = own_id(node.engine.log().id());
        coterie_commands::agreement::put_in_force(node, topology.common.clone());
        coterie_commands::agreement::compare_with_own(node);
        let topology = Arc::new(topology);
        node.enter_cluster(Arc::new(Former { own, topology }), None);
        return Ok(None);
    }
    if config.stays_alone() {
        return Ok(None);
    }
    let is_member = TopologyHandle::exists(&directory);
    let must = needs_port(&config);
    let client_port = config.client_port();
    if client_port == 0 && config.cluster_port == 0 {
        if is_member {
            start_detached(node, &directory).map_err(topology::StartError::from)?;
        }
        return Ok(None);
    }
    let has_secret = !config.cluster_secret.is_empty() || config.cluster_secret_file.is_some();
    if config.port == 0 && !config.tls_cluster && !has_secret && !must {
        // Its port for nodes would let any process of this machine in without a certificate.
        return Ok(None);
    }
    let started = start_on(node, &config, directory, report);
    match started {
        Ok(cluster) => Ok(Some(cluster)),
        Err(error @ (ClusterError::Transport(_) | ClusterError::Port)) if !must => {
            tracing::warn!(%error, "no other node can join this one");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Refuses settings with which a node could not join the others.
pub fn check_join(config: &Config) -> Result<(), ClusterError> {
    if config.cluster_size > 1 && config.join.is_empty() {
        Err(ClusterError::NoJoinList)
    } else if config.joins() && !needs_port(config) {
        Err(ClusterError::Port)
    } else {
        Ok(())
    }
}

/// Returns whether a start fails if it can't open the port for other nodes.
pub fn needs_port(config: &Config) -> bool {
    let is_member = TopologyHandle::exists(&topology::directory(&config.dir));
    config.cluster_port != 0 || config.client_port() != 0 && (is_member || config.joins())
}

/// Returns whether a server that has always been alone is told to join others, which it can't do with its directory.
pub fn is_occupied(config: &Config, topology: &topology::Topology) -> bool {
    // The last member of a cluster that has shrunk may still have the `join` setting it joined with.
    topology::joins_others(config) && !topology.has_grown()
}

/// Reads the latest topology from the disk, without the consensus.
pub(crate) fn stored_topology(directory: &Path) -> std::io::Result<topology::Topology> {
    let logged = Salvage::read(directory)?.topology();
    // A node that has just joined knows more than its log.
    Ok(match Salvage::known(directory)? {
        Some(known)
            if (known.common.revision, known.epoch) > (logged.common.revision, logged.epoch) =>
        {
            known
        }
        _ => logged,
    })
}

/// Returns the settings with the stored value of a cluster-wide one, for use before those are in force.
pub(crate) fn with_agreed(
    config: &Config,
    known: Option<&topology::Topology>,
    name: &str,
) -> Config {
    let agreed = known.and_then(|it| it.common.get(topology::Topic::Setting, name.as_bytes()));
    let agreed = agreed.and_then(|value| config.with_entry(name.as_bytes(), value).ok());
    agreed.unwrap_or_else(|| config.clone())
}

/// Starts a member without its cluster, with the agreed users, libraries and settings from the disk.
fn start_detached(node: &Node, directory: &Path) -> std::io::Result<()> {
    let topology = stored_topology(directory)?;
    if topology.members.len() > 1 {
        node.is_detached.store(true, Relaxed);
        tracing::warn!(
            "this member of a cluster has neither 'port' nor 'cluster-port': it is read-only, and its data may be stale or incomplete"
        );
    }
    coterie_commands::agreement::put_in_force(node, topology.common);
    coterie_commands::agreement::compare_with_own(node);
    Ok(())
}

fn start_on(
    node: &Arc<Node>,
    config: &Arc<Config>,
    directory: PathBuf,
    report: watch::Sender<String>,
) -> Result<Arc<ClusterNode>, ClusterError> {
    let own = own_id(node.engine.log().id());
    let dispatch = Dispatch::new(node.clone());
    let description = address::describe(config)?;
    let partitions = node.engine.store().layout();
    let mut options = transport_options(config, own, partitions, node.certificates.get())?;
    (options.advertise, options.clock) = (Some(description.internal), node.clock().clone());
    if options.secret.is_none() {
        tracing::info!("no cluster-secret: this node only talks to nodes on this machine");
    } else {
        warn_if_unreachable(description.internal, &options.listen);
    }
    let transport = wait(Transport::start(options, dispatch.clone()))??;
    transport.set_round_trip_ms(config.cluster_round_trip_ms);
    let begin = Begin {
        own,
        dispatch,
        transport: transport.clone(),
        config: config.clone(),
        description,
        directory,
        report,
    };
    // All tasks of the cluster run on the transport's runtime.
    let (send, receive) = std::sync::mpsc::sync_channel(1);
    transport.runtime().spawn(async move {
        coterie_base::allocator::arena::join();
        let _ = send.send(begin.run().await);
    });
    let ended = |_| Err(std::io::Error::other("the thread 'cluster' ended").into());
    receive.recv().unwrap_or_else(ended).inspect_err(|_| {
        // Releases the port and the node, so that the program can try again.
        let _ = wait(transport.stop());
    })
}

/// Blocks until a future is ready that needs no particular runtime.
pub(crate) fn wait<T: Send>(future: impl Future<Output = T> + Send) -> std::io::Result<T> {
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            Ok(runtime.block_on(future))
        });
        thread
            .join()
            .unwrap_or_else(|_| Err(std::io::Error::other("a thread panicked")))
    })
}

pub(super) fn transport_options(
    config: &Config,
    own: NodeId,
    partitions: Partitions,
    certificates: Option<&Arc<Certificates>>,
) -> Result<transport::Options, ClusterError> {
    let port = cluster::internal_port(config, config.client_port()).ok_or(ClusterError::Port)?;
    let Secrets { first, second } = secrets::read(config)?;
    let secret = (!first.is_empty()).then_some(first);
    let anywhere = SocketAddr::from(([0; 4], port));
    let mut options = transport::Options::new(anywhere, ClusterId::default(), own, partitions);
    options.listen = internal_addresses(internal_bind(config), port, secret.is_some())?;
    options.source = config.bind_source_addr;
    // Room for the largest value, its key and its framing.
    let largest = usize::try_from(config.proto_max_bulk_len).unwrap_or(usize::MAX);
    options.body_limit = options.body_limit.max(largest.saturating_add(1 << 20));
    // Room for the largest record and its framing.
    options.node_body_limit = wal::MAX_PAYLOAD + (1 << 20);
    (options.secret, options.second_secret) = (secret, second);
    if config.tls_cluster {
        options.certificates = certificates.cloned();
    }
    // Reconnects sooner than TCP would retransmit what was lost in a short network failure.
    options.broken_after = BROKEN_AFTER;
    options.max_drift = Duration::from_millis(config.max_drift_ms.into());
    Ok(options)
}

/// Returns the setting with the addresses to listen on for other nodes.
pub fn internal_bind(config: &Config) -> &[String] {
    if config.cluster_bind.is_empty() {
        &config.bind
    } else {
        &config.cluster_bind
    }
}

/// Returns the addresses to listen on: those of `bind`. Without a secret, nodes only talk to nodes on the same machine,
/// so these are loopback addresses.
pub fn internal_addresses(
    bind: &[String],
    port: u16,
    has_secret: bool,
) -> Result<Vec<ListenAddress>, ClusterError> {
    let listen_address = |word: &String| match ListenAddress::read(word, port) {
        Ok(listen_address) if has_secret => Ok(listen_address),
        Ok(listen_address) => Ok(listen_address.local()),
        Err(_) => Err(ClusterError::Bind(word.clone())),
    };
    let mut listen_addresses: Vec<ListenAddress> = Vec::new();
    for word in bind {
        let listen_address = listen_address(word)?;
        if listen_addresses
            .iter()
            .all(|other| other.address != listen_address.address)
        {
            listen_addresses.push(listen_address);
        }
    }
    Ok(listen_addresses)
}

/// Warns if nodes on other machines may know of this node but can't reach it.
fn warn_if_unreachable(internal: SocketAddr, listen: &[ListenAddress]) {
    let is_local = listen
        .iter()
        .all(|listen_address| listen_address.address.ip().is_loopback());
    if is_local && !internal.ip().is_loopback() {
        tracing::warn!(
            announced = %internal,
            "nodes on other machines can't reach this one, which listens on loopback addresses only: set 'bind' or \
             'cluster-bind'"
        );
    }
}

/// The part of the start that runs on the cluster's own runtime.
struct Begin {
    own: NodeId,
    dispatch: Arc<Dispatch>,
    transport: Arc<Transport>,
    config: Arc<Config>,
    description: Description,
    directory: PathBuf,
    /// The reason why the node is not ready, for health checks.
    report: watch::Sender<String>,
}

impl Begin {
    async fn run(self) -> Result<Arc<ClusterNode>, ClusterError> {
        let is_back = TopologyHandle::exists(&self.directory);
        if !is_back {
            Marker::LEADERS
                .create(&self.directory)
                .map_err(topology::StartError::from)?;
        }
        let topology = self.topology().await?;
        let current = topology.current();
        // A full disk must not keep a single server from starting.
        if current.members.len() == 1
            && let Err(error) = Marker::LEADERS.create(&self.directory)
        {
            tracing::warn!(%error, "can't record that this node is the only member");
        }
        if self.config.cluster_size == 1
            && let Err(error) = Marker::FOUNDER.create(&self.directory)
        {
            tracing::warn!(%error, "can't record that other nodes may join this one");
        }
        self.transport.set_cluster(current.cluster);
        let is_new = self.config.joins() && (!is_back || !current.has_grown());
        let node = &self.dispatch.node;
        let replication = self.replication(current, is_back).await?;
        let life = topology.begin_life(self.latest_ms()).await;
        replication.begin_life(life.time_ms);
        node.remote.begin_life(life.time_ms);
        self.compare_policy(&topology.current());
        agreement::put_in_force(node, topology.current().common.clone()).await;
        coterie_commands::agreement::compare_with_own(node);
        node.agreed.lease.expire();
        replication.configure(&node.config.load());
        let members = topology.current();
        let membership = Membership::resume(
            self.transport.clone(),
            life.incarnation,
            members.members.keys().copied(),
        );
        let cluster = Arc::new(ClusterNode {
            own: self.own,
            node: Arc::downgrade(node),
            description: self.description.clone(),
            transport: self.transport.clone(),
            topology: topology.clone(),
            replication: replication.clone(),
            membership: membership.clone(),
            is_new: Arc::new(is_new.into()),
            is_successor: Arc::new(Marker::SUCCESSOR.exists(&self.directory).into()),
            in_sync_credit: members.placements.iter().map(|_| 0.into()).collect(),
            healing_blocked: Arc::default(),
            metadata_leases: Arc::default(),
        });
        // From here on the node replicates what it executes: for other nodes at once, and for clients, which are
        // accepted later.
        node.enter_cluster(cluster.clone(), Some(replication.clone()));
        self.dispatch.enter(&cluster);
        // Opens the links, and applies changes of the topology since it was read.
        set_topology(&replication, topology.current()).await;
        topology.run_moves(Arc::new(Plane(replication.clone())));
        let upkeep = Upkeep {
            cluster: cluster.clone(),
            topology,
            replication,
            membership,
            life,
            first_topology: members,
        };
        let own = node.clone();
        offload(move || coterie_commands::config::edits::anticipate(&own)).await;
        upkeep.start();
        if cluster.is_cluster_of_one() && !node.agreed.is_begun() {
            // Before any client can change a user in memory only. After a failure, a task repeats it.
            cluster.share().await;
        }
        Ok(cluster)
    }

    /// Returns the current time, or that of the latest change of data if the clock was set back since.
    fn latest_ms(&self) -> u64 {
        let node = &self.dispatch.node;
        let store = node.engine.store();
        let changes = store.ids().map(|id| store.lock(id).version().millis());
        changes.fold(node.now_ms(), u64::max)
    }

    /// Creates the replication for the known topology. On the first of several nodes, this walks over all data, so it
    /// must not run on the links' thread.
    async fn replication(
        &self,
        topology: Arc<topology::Topology>,
        is_back: bool,
    ) -> Result<Arc<Replication>, ClusterError> {
        let node = &self.dispatch.node;
        let (own, engine) = (self.own, node.engine.clone());
        let (transport, clock) = (self.transport.clone(), node.clock().clone());
        let resumes = is_back
            && topology.members.len() > 1
            && topology.members.contains_key(&own)
            && Marker::LEADERS.exists(&self.directory);
        let made = try_offload(move || {
            if resumes {
                engine.resume_linearizable();
            }
            Replication::new(own, engine, transport, topology, clock, is_back)
        });
        Ok(made.await.map_err(std::io::Error::other)?)
    }

    /// Warns if this node's settings ask for another replication policy than the cluster uses.
    fn compare_policy(&self, topology: &topology::Topology) {
        let configured = cluster::configured_policy(&self.config);
        let agreed = Policy {
            durability: None,
            ..topology.default_policy
        };
        if configured != agreed {
            tracing::warn!(
                ?configured,
                ?agreed,
                "the settings replicas, write-quorum, read-quorum, hinted-handoff and sloppy-quorum of this node \
                 are overridden by the cluster's default policy (COTERIE.POLICY SET DEFAULT changes it)"
            );
        }
    }

    async fn topology(&self) -> Result<TopologyHandle, ClusterError> {
        let calls = Arc::new(Calls(self.transport.clone()));
        let (own, transport) = (self.own, self.transport.clone());
        let dispatch = Arc::downgrade(&self.dispatch);
        let is_live = move |id| {
            let dispatch = dispatch.upgrade();
            match dispatch.as_ref().and_then(|it| it.cluster.get()) {
                Some(cluster) => cluster.is_live(id),
                None => id == own || is_connected(&transport, id),
            }
        };
        let mut options = Options {
            node: self.own,
            directory: self.directory.clone(),
            timing: stretch::timing(&self.config, None),
            propose_within: Duration::from_secs(10),
            moves_at_once: MOVES_AT_ONCE,
            live: Arc::new(is_live),
        };
        if TopologyHandle::exists(&self.directory) {
            let restored = restore(&self.dispatch, &self.transport, &self.directory).await;
            restored.map_err(topology::StartError::from)?;
            let directory = self.directory.clone();
            // The restart reports unreadable files.
            let stored = offload(move || stored_topology(&directory).ok()).await;
            options.timing = stretch::timing(&self.config, stored.as_ref());
            // A lone node has its version in a file, and no member that could still run the last release.
            if let Some(stored) = stored.filter(|it| it.members.len() > 1) {
                self.transport.set_cluster_version(stored.version());
            }
            let handle = TopologyHandle::restart(options, calls).await?;
            if is_occupied(&self.config, &handle.current()) {
                handle.shutdown().await;
                return Err(ClusterError::Occupied(self.config.dir.clone()));
            }
            self.transport.set_cluster(handle.current().cluster);
            return Ok(handle);
        }
        let Some(joined) = self.admission().await? else {
            let partitions = self.dispatch.node.engine.store().layout().count();
            let description = self.description.clone();
            let seed = self.dispatch.node.engine.store().seed();
            let id = ClusterId::new(rand::random(), seed);
            let policy = cluster::configured_policy(&self.config);
            let founded =
                TopologyHandle::create(options, calls, id, partitions, description, policy);
            return Ok(founded.await?);
        };
        options.timing = stretch::timing(&self.config, Some(&joined.topology));
        if joined.topology.namesakes(self.own).next().is_some() {
            Marker::SUCCESSOR
                .create(&self.directory)
                .map_err(topology::StartError::from)?;
        }
        let id = joined.topology.cluster;
        self.transport.set_cluster(id);
        self.dispatch.node.engine.store().reseed(id.seed());
        Ok(TopologyHandle::join(options, calls, joined).await?)
    }

    /// Has a cluster admit this node, which belongs to none. Returns `None` if it is to create one.
    async fn admission(&self) -> Result<Option<Joined>, ClusterError> {
        if !self.config.joins() {
            return Ok(None);
        }
        if self.dispatch.node.engine.store().has_keys() {
            return Err(ClusterError::Occupied(self.config.dir.clone()));
        }
        if self.config.cluster_size == 0 {
            return self.join().await.map(Some);
        }
        // An earlier start has won the votes, and was interrupted.
        if Marker::FOUNDER.exists(&self.directory) {
            return Ok(None);
        }
        let joined = self.bootstrap().await?;
        if joined.is_none() {
            tracing::info!("all nodes are new, so this one creates the cluster");
            Marker::FOUNDER
                .create(&self.directory)
                .map_err(topology::StartError::from)?;
            upgrade::begin_cluster(&self.dispatch.node).map_err(topology::StartError::from)?;
        }
        Ok(joined)
    }
}
