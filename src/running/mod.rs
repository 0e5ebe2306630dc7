//! Starting and stopping a node: data directory, background work, server.

mod background;
pub(crate) mod cluster;
mod compression;
mod copies;
mod damage;
mod defragmentation;
mod index_share;
mod preflight;
pub mod restart;
mod temporary;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::clock::{Clock, Steady};
use coterie_base::supervision::supervised;
use coterie_commands::config::unsaved::Unsaved;
use coterie_commands::import::{FirstStart, NotStarted};
use coterie_config::acl::DEFAULT_USER;
use coterie_config::tls::{CertificateError, Certificates};
use coterie_config::{Address, Config, descriptors, redis_files};
use coterie_disk::wal;
use coterie_engine::tiering::{TierOptions, TierRefusal};
use coterie_engine::{
    Engine, EngineOptions, EvictionPolicy, OldCopyEnds, RecoveryError, RecoverySummary,
};
use coterie_executor::metadata::configured::Configured;
use coterie_executor::metadata::history;
use coterie_executor::metadata::version::VERSION;
use coterie_executor::node::checkpoints::make_checkpoint_in_turn;
use coterie_executor::node::{Node, Phase, tiering, uses_counted};
use coterie_executor::{blocking, upgrade};
use coterie_feeds::redis_replication::inbound::plan::check_followed;
use coterie_feeds::redis_replication::{self, outbound};
use coterie_feeds::regions::control;
use coterie_feeds::regions::link::note_restored;
use coterie_server::api::ApiPort;
use coterie_server::{Server, StartError};
use tokio::task::JoinSet;

use crate::http::{self, Http, HttpError};
use crate::tier::ValueStore;
use cluster::{ClusterError, ClusterNode};
pub use temporary::Temporary;

/// A node that has its data, and accepts no clients yet.
pub struct Prepared {
    node: Arc<Node>,
    http_listeners: Vec<std::net::TcpListener>,
    cluster: Option<Arc<ClusterNode>>,
}

/// A node that serves clients until it is asked to stop.
pub struct Running {
    node: Arc<Node>,
    server: Server,
    api: Arc<ApiPort>,
    http: Option<Http>,
    background: JoinSet<()>,
    cluster: Option<Arc<ClusterNode>>,
}

/// Why a node could not start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its data directory could not be recovered.
    #[error(transparent)]
    Recovery(#[from] RecoveryError),
    /// Its libraries of functions, or the file that says whom it follows, could not be loaded, or its disk tier could not
    /// be set up.
    #[error(transparent)]
    Functions(#[from] std::io::Error),
    /// The files of Redis beside its new data directory could not be loaded.
    #[error(transparent)]
    Import(#[from] NotStarted),
    /// It could not become part of its cluster.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// Its server for clients could not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// Its HTTP port could not be opened.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// Its certificates could not be loaded.
    #[error(transparent)]
    Certificates(#[from] CertificateError),
    /// Its users could not be loaded.
    #[error("the users can't be loaded: {0}")]
    Users(String),
    /// `rename-command` names an unknown command.
    #[error("rename-command: there is no command '{0}'")]
    Command(String),
    /// The number of partitions is invalid.
    #[error("'partitions' must be a power of two from 1 to 16384")]
    Partitions,
}

impl Prepared {
    /// Opens the data directory and joins the cluster. Call within a tokio runtime, which is blocked during recovery.
    pub fn new(config: Config) -> Result<Prepared, NodeError> {
        Prepared::with(configured(config)?, &Unsaved::default(), None)
    }

    /// As [`new`](Self::new), with the changes that a restart keeps, and perhaps another store for cold values.
    fn with(
        configured: Configured,
        unsaved: &Unsaved,
        values: Option<Arc<dyn ValueStore>>,
    ) -> Result<Prepared, NodeError> {
        coterie_commands::module_values::register_types();
        coterie_base::version::set_commit(coterie_commit::COMMIT);
        let known = coterie_commands::known_commands();
        let (mut config, certificates) = checked_settings(&configured, unsaved)?;
        let is_tier_configured = configured.config.disk_tier;
        if descriptors::may_raise(&config) {
            descriptors::fit_clients(&mut config);
        }
        for warning in warnings(&configured) {
            tracing::warn!("{warning}");
        }
        if EvictionPolicy::of(config.maxmemory_policy).evicts() || config.disk_tier {
            coterie_base::allocator::arena::share_if_small(config.maxmemory);
        }
        let first_start = FirstStart::prepare(&config)?;
        let (engine, summary) = open_engine(&config, values, certificates.as_ref())?;
        engine.check_fit(&config, 0).map_err(refused)?;
        config.keep_defaults_of(engine.log().format().created);
        tracing::info!(
            entries = summary.checkpoint_entries,
            records = summary.records,
            "data directory recovered"
        );
        if let Some(torn) = &summary.torn_tail {
            tracing::warn!(
                torn,
                "truncated an incomplete record at the end of the write-ahead log"
            );
        }
        let clock = Steady::default();
        clock.offset_ms.store(config.debug_clock_offset_ms, Relaxed);
        let node = Node::new(engine, config, Clock::Steady(clock.into()), known);
        if let Some(certificates) = certificates {
            node.certificates.get_or_init(|| certificates);
        }
        let loaded = &node.statistics.loaded_keys;
        loaded.store(summary.checkpoint_entries, Relaxed);
        *node.configured.lock() = Some(configured.clone());
        node.acl.replace(configured.users.clone());
        node.agreed.note_own(&node.acl, configured.config.into());
        unsaved.restore(&node);
        coterie_commands::open_functions(&node)
            .or_else(|error| damage::heal_functions(error, &node.config.load()))?;
        #[cfg(feature = "search")]
        coterie_indexes::attach(&node);
        cluster::choose_first_version(&node)?;
        // A stored plan overwrites this setting.
        let replicaof = node.config.load().replicaof.clone();
        coterie_commands::agreement::load_values(&node)?;
        if !unsaved.is_handed_over {
            control::users::load(&node)?;
        }
        coterie_commands::config::edits::report_alone(&node);
        // Otherwise the next start would have to spill the same values again.
        let has_spilled = node.engine.tiering().statistics().spilled_values > 0;
        node.checkpoint_scheduled.store(has_spilled, Relaxed);
        tiering::start(&node, is_tier_configured)?;
        coterie_executor::node::maintenance::start(&node)?;
        if let Some(first_start) = first_start {
            first_start.finish(&node)?;
        }
        outbound::save::remove_partial(&node.config.load());
        match node.engine.store().has_keys() {
            true => redis_files::warn_of_stale_snapshot(&node.config.load()),
            false => redis_files::warn_of_unread(&node.config.load()),
        }
        redis_replication::inbound::open(&node, replicaof.clone())?;
        // A port that is taken stops the start before the node has joined a cluster.
        let http_listeners = http::bind(&node.config.load())?;
        // Before the first client is accepted: its requests must go through the cluster, if there is one.
        let start = |report| cluster::start(&node, report);
        let cluster = http::while_starting(&node, &http_listeners, start)??;
        if let Err(refusal) = check_member(&node, replicaof.as_ref()) {
            if let Some(cluster) = &cluster {
                let _ = cluster::wait(cluster.stop());
            }
            return Err(refusal);
        }
        // Only now are the settings of the cluster known, without which a zero must not end the history.
        node.settle_change_log();
        history::open(&node);
        settle_repair(&node.engine);
        Ok(Prepared {
            node,
            http_listeners,
            cluster,
        })
    }

    /// Returns the node.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Starts to serve clients.
    pub fn serve(self) -> Result<Running, NodeError> {
        let Prepared {
            node,
            http_listeners,
            cluster,
        } = self;
        let (server, api, http) = open_ports(&node, http_listeners).inspect_err(|_| {
            // Otherwise it would remain a member, and keep its directory, as long as the program runs.
            if let Some(cluster) = &cluster {
                let _ = cluster::wait(cluster.stop());
            }
        })?;
        let mut running = Running {
            node,
            server,
            api,
            http,
            background: JoinSet::new(),
            cluster,
        };
        running.keep("expire", background::expire);
        running.keep(
            "expired-events",
            coterie_executor::messaging::messages::follow_up_expiries,
        );
        running.keep("evict", background::evict);
        running.keep("tend-clients", background::tend_clients);
        running.keep(
            "delayed-invalidation",
            background::send_delayed_invalidation,
        );
        if running.node.replication().is_none() {
            // Otherwise the thread of the links does so, which learns of commits first.
            running.keep("messages", coterie_executor::messaging::messages::deliver);
        }
        running.keep("evict-clients", background::evict_clients);
        running.keep("purge-memory", background::purge_freed_memory);
        running.keep("checkpoint", background::checkpoint);
        running.keep("metadata-history", history::keep_recording);
        running.keep("renew-certificates", background::renew_certificates);
        running.keep("sample", background::sample);
        if coterie_base::test_hooks::has_threads() {
            running.keep("save-points", outbound::save::keep_saving);
            running.keep("reload-users", coterie_commands::reload_users);
            running.keep("sample-resources", background::sample_resources);
            running.keep("compress-values", compression::compress_values);
            running.keep("defragment", defragmentation::defragment);
        }
        #[cfg(feature = "search")]
        running.keep("index", coterie_indexes::keep_indexing);
        #[cfg(feature = "search")]
        running.keep("save-indexes", coterie_indexes::keep_saving);
        #[cfg(feature = "search")]
        running.keep("index-expiry", coterie_indexes::temporary::drop_idle);
        running.keep("serve-waiting", blocking::serve_always);
        running.keep("region-poll", control::upkeep::poll);
        running.keep("region-resume", control::upkeep::resume);
        running.keep("region-confirm", control::wait::confirm);
        running.keep("announce-masters", coterie_commands::announce_masters);
        running.keep("follow", |node| {
            redis_replication::inbound::follow(node, coterie_commands::check_library)
        });
        running.keep("region-link", coterie_feeds::regions::link::run);
        running.keep("finalize-upgrade", upgrade::finalize_when_ready);
        running.keep("give-notice", coterie_commands::give_notice_of_drains);
        Ok(running)
    }
}

impl Running {
    /// Opens the data directory and starts to serve clients. Call within a tokio runtime, which is blocked during
    /// recovery.
    pub fn start(config: Config) -> Result<Running, NodeError> {
        Running::start_with(config, None)
    }

    /// As [`start`](Self::start), perhaps with another store for cold values.
    pub(crate) fn start_with(
        config: Config,
        values: Option<Arc<dyn ValueStore>>,
    ) -> Result<Running, NodeError> {
        Prepared::with(configured(config)?, &Unsaved::default(), values)?.serve()
    }

    fn keep<F>(&mut self, name: &'static str, work: fn(Arc<Node>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let node = self.node.clone();
        let work = supervised(name, move || work(node.clone()));
        self.background.spawn(work);
    }

    /// Returns the node.
    pub fn node(&self) -> &Arc<Node> {
        &self.node
    }

    /// Stops the node from code that can't await, even on the only thread of its runtime.
    pub(crate) fn stop_blocking(mut self) -> std::io::Result<()> {
        // Aborts these tasks without waiting for them, since their runtime may be the one that is blocked.
        self.background = JoinSet::new();
        self.node.stop(false);
        cluster::wait(self.until_stopped())?
    }

    /// Waits until the node is asked to stop, and stops it: closes connections, makes a checkpoint if requested, and
    /// syncs the log. Returns an error if the node stopped because of a failure or the log can't be synced.
    pub async fn until_stopped(mut self) -> std::io::Result<()> {
        let mut phase = self.node.phase();
        // Can't fail: the node keeps the sender.
        let asked = phase
            .wait_for(|phase| *phase != Phase::Running)
            .await
            .map(|phase| *phase);
        tracing::info!("stopping");
        coterie_commands::give_notice_of_stop(&self.node).await;
        self.api.drain().await;
        if let Some(cluster) = &self.cluster {
            cluster.prepare_stop().await;
        }
        outbound::wait_before_stop(&self.node).await;
        self.background.shutdown().await;
        self.server.stop().await;
        if let Some(http) = self.http.take() {
            http.stop();
        }
        outbound::save::at_stop(&self.node).await;
        if let Some(cluster) = self.cluster.take() {
            cluster.stop().await;
        }
        if matches!(asked, Ok(Phase::Stopping { checkpoint: true }))
            && let Err(error) = make_checkpoint_in_turn(&self.node).await
        {
            tracing::error!(%error, "no checkpoint was written at shutdown; the write-ahead log has all data");
        }
        history::flush(&self.node);
        self.node.engine.close()?;
        tracing::info!("stopped");
        match self.node.failure() {
            Some(reason) => Err(std::io::Error::other(reason)),
            None => Ok(()),
        }
    }
}

/// Opens all ports for clients, or none.
fn open_ports(
    node: &Arc<Node>,
    http_listeners: Vec<std::net::TcpListener>,
) -> Result<(Server, Arc<ApiPort>, Option<Http>), NodeError> {
    let mut server = Server::without_ports(node)?;
    let open = || -> Result<_, NodeError> {
        // First, so that a node which answers `PING` has its API port too.
        let api = ApiPort::open(node, &mut server)?;
        server.open_resp_ports(node)?;
        Ok((api, Http::start(node, http_listeners)?))
    };
    match open() {
        Ok((api, http)) => Ok((server, api, http)),
        Err(error) => {
            let _ = cluster::wait(server.stop());
            Err(error)
        }
    }
}

/// Checks the settings that depend on what the node's cluster has agreed.
fn check_member(node: &Node, replicaof: Option<&Address>) -> Result<(), NodeError> {
    if let Some(source) = replicaof {
        check_followed(node, source)?;
    }
    // The members of a cluster that is just forming have no version yet.
    if (VERSION.current)(node).is_some() {
        let users = coterie_commands::config::edits::files(node).users;
        coterie_commands::check_version_of_users(node, &users).map_err(NodeError::Users)?;
    }
    Ok(())
}

/// Checks the commands that the settings name, and loads their users. Blocks on the disk.
fn configured(config: Config) -> Result<Configured, NodeError> {
    let known = coterie_commands::known_commands();
    let mut turned_off = config.rename_command.iter();
    if let Some(name) = turned_off.find(|name| known.find(name.as_bytes()).is_none()) {
        return Err(NodeError::Command(name.clone()));
    }
    let users = coterie_commands::configured_users(&config).map_err(NodeError::Users)?;
    Ok(Configured { config, users })
}

/// Returns the settings and certificates that a node starts with. This first step of a start changes nothing, so
/// `--check-config` and the check before a restart take it too. Blocks on the disk.
fn checked_settings(
    configured: &Configured,
    unsaved: &Unsaved,
) -> Result<(Config, Option<Arc<Certificates>>), NodeError> {
    let mut config = unsaved.settings_over(&configured.config);
    coterie_engine::tiering::remembered::restore(&mut config);
    let certificates = config.uses_tls().then(|| Certificates::open(&config));
    let certificates = certificates.transpose()?.map(Arc::new);
    TierOptions::of(&config).settings.check().map_err(refused)?;
    EngineOptions::of(&config).ok_or(NodeError::Partitions)?;
    cluster::check_join(&config)?;
    control::storage::prepare_start(&mut config)?;
    Ok((config, certificates))
}

/// Recovers the data directory, after a repair if that is needed and safe.
fn open_engine(
    config: &Config,
    values: Option<Arc<dyn ValueStore>>,
    certificates: Option<&Arc<Certificates>>,
) -> Result<(Engine, RecoverySummary), NodeError> {
    let open_until = |ends: &OldCopyEnds| {
        let tier = TierOptions {
            values: values.clone(),
            ..TierOptions::of(config)
        };
        engine_options(config)
            .map(|options| Engine::open_old_copies(options, uses_counted(config), tier, ends))
    };
    let open = || open_until(&OldCopyEnds::new());
    let is_copy = copies::is_copy(&config.dir);
    if is_copy && damage::stored_cluster(config).is_some() {
        // It may lack synced writes and votes, as after a repair (R11).
        wal::note_copy(&config.dir).map_err(RecoveryError::from)?;
    }
    let opened = match open()? {
        Err(error) if damage::heal_data(&error, config, certificates) => open()?,
        opened => opened,
    };
    let (engine, summary) = opened.map_err(unrecovered)?;
    match note_origin(config, copies::lacks_writes_from(&engine, is_copy)) {
        Ok(()) => {}
        Err(error) if is_copy => return Err(error.into()),
        // A full disk must not keep a node from starting on its own data.
        Err(error) => {
            tracing::warn!(%error, "can't record this start, so a copy or repair of the data directory may go unnoticed");
        }
    }
    let ends = engine.old_copy_ends();
    if ends.is_empty() || !cluster::is_recovering(config) {
        return Ok((engine, summary));
    }
    tracing::warn!(
        partitions = ends.len(),
        "going back to the last complete state of incomplete replicas"
    );
    engine.close()?;
    drop(engine);
    Ok((open_until(&ends)?.map_err(unrecovered)?.0, summary))
}

fn note_origin(config: &Config, lacks_from_ms: Option<u64>) -> std::io::Result<()> {
    if let Some(from_ms) = lacks_from_ms {
        let clock = Steady::default();
        clock.offset_ms.store(config.debug_clock_offset_ms, Relaxed);
        note_restored(&config.dir, from_ms..Clock::Steady(clock.into()).now_ms())?;
    }
    copies::mark_original(&config.dir)
}

/// Names the likely cause if a program that lacks some data types can't read a record or block whose checksum is correct.
fn unrecovered(error: RecoveryError) -> NodeError {
    let is_unknown = matches!(
        error,
        RecoveryError::Record { .. } | RecoveryError::Block { .. }
    );
    if !is_unknown
        || cfg!(all(
            feature = "sketches",
            feature = "time-series",
            feature = "vector-sets"
        ))
    {
        return error.into();
    }
    let hint = "The data may need a feature of Coterie that this program lacks: `json`, `sketches`, `time-series` or `vector-sets`";
    std::io::Error::new(std::io::ErrorKind::InvalidData, format!("{error}. {hint}")).into()
}

fn refused(refusal: TierRefusal) -> NodeError {
    std::io::Error::new(std::io::ErrorKind::InvalidInput, refusal).into()
}

/// Reports a repair before this start, and drops its note: all replicas have recorded their possible log loss by now (R11).
fn settle_repair(engine: &Engine) {
    if engine.log().loss().is_some_and(wal::Loss::includes_synced) {
        tracing::warn!(
            "the data directory was repaired, or is a copy: missing data will be fetched from other replicas, if there are any"
        );
        engine.log().settle_loss();
    }
}

/// Returns warnings about variables and settings that have no effect.
fn warnings(Configured { config, users }: &Configured) -> Vec<String> {
    let (mut found, mut names) = (config.warnings().to_vec(), config.without_effect());
    names.retain(|name| !redis_files::SETTINGS.contains(name));
    if !names.is_empty() {
        let names = names.join(", ");
        found.push(format!("these Redis settings have no effect here: {names}"));
    }
    if config.requirepass_file.is_some() && !config.requirepass.is_empty() {
        found.push("requirepass is ignored because requirepass-file is set".to_owned());
    } else if let Some(user) = users.get(DEFAULT_USER)
        && !config.requirepass.is_empty()
        && !coterie_commands::config::sources::has_password(user, &config.requirepass)
    {
        found.push(
            "requirepass is ignored because aclfile or the setting 'user' gives the default user other passwords".to_owned(),
        );
    }
    found.extend(config.substitutes());
    found
}

fn engine_options(config: &Config) -> Result<EngineOptions, NodeError> {
    let mut options = EngineOptions::of(config).ok_or(NodeError::Partitions)?;
    // An ephemeral node has no next start, and would leave its witness behind.
    options.log.shared_memory = (!config.ephemeral).then(coterie_base::system::shared_memory);
    let seed = cluster::known_seed(config)?;
    Ok(EngineOptions { seed, ..options })
}
