//! Finds out whether a start would succeed, for `--check-config` and before a restart. Everything here blocks.

use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::{Path, PathBuf};

use coterie_cluster::topology;
use coterie_commands::config::unsaved::Unsaved;
use coterie_commands::import::FirstStart;
use coterie_config::listen::{self, ListenAddress};
use coterie_config::logging::{self, LoggingError};
use coterie_config::{Config, ConfigError, service};
use coterie_engine::tiering::TierRefusal;
use coterie_engine::{RecoveryError, check_databases, check_stored};
use coterie_executor::cluster::{ClusterView, internal_port};
use coterie_executor::metadata::configured::Configured;
use coterie_executor::node::Node;
use coterie_protocol::DatabaseId;
use rustix::fs::{Access, access};

use super::cluster::{self, ClusterError};
use super::{NodeError, checked_settings, configured, damage, engine_options};

/// Why a node would not come back, or not with its data and its cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(transparent)]
    Settings(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Logging(#[from] LoggingError),
    #[error(transparent)]
    Data(#[from] RecoveryError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Tier(#[from] TierRefusal),
    #[error(transparent)]
    Program(io::Error),
    #[error(
        "the installed program reads data format {0}, and the upgrade to format {1} can no longer be rolled back"
    )]
    OlderProgram(u32, u32),
    #[error("an ephemeral server starts without data")]
    Ephemeral,
    #[error("{0} is a pipe, which can't be read a second time")]
    Pipe(PathBuf),
    #[error(
        "'dir' is {0} now, which is not the data directory in use. Stop the node to move its data"
    )]
    Directory(PathBuf),
    #[error(
        "database {0} has had keys since the last checkpoint, and only {1} databases are configured. If it is empty now, run SAVE"
    )]
    Database(DatabaseId, u32),
    #[error("can't write to 'dir' {0}: {1}")]
    Unwritable(PathBuf, io::Error),
    #[error("can't listen on {0}: {1}")]
    Listen(String, io::Error),
    #[error("the other nodes would refuse it, because {0} has changed")]
    CutOff(&'static str),
}

/// Checks the restart of a running node, which knows its data and its peers.
pub(super) fn check(node: &Node) -> Result<(), Obstacle> {
    let now = node.config.load_full();
    let files = reread(&now)?;
    if now.ephemeral || files.config.ephemeral {
        return Err(Obstacle::Ephemeral);
    }
    let (next, _) = checked_settings(&files, &Unsaved::of(node, Some(&files)))?;
    coterie_commands::check_version_of_users(node, &files.users).map_err(NodeError::Users)?;
    check_data(node, &now, &next)?;
    node.engine.check_fit(&next, 0)?;
    check_cluster(node, &now, &next)?;
    check_outputs(&next, &addresses(&now)?)?;
    let stored = node.engine.log().format().version.format();
    match service::next_data_format().map_err(Obstacle::Program)? {
        Some(format) if format < stored => Err(Obstacle::OlderProgram(format, stored)),
        _ => Ok(()),
    }
}

/// Checks a start from outside. It leaves nothing behind, and a node may be running in the same directory.
pub(super) fn check_start(files: &Configured) -> Result<(), Obstacle> {
    let (config, _) = checked_settings(files, &Unsaved::default())?;
    cluster::read_secrets(&config)?;
    check_directory(&config.dir)
        .map_err(|error| Obstacle::Unwritable(config.dir.clone(), error))?;
    FirstStart::source(&config).map_err(NodeError::from)?;
    coterie_commands::module_values::register_types();
    let stored = match check_stored(&engine_options(&config)?) {
        Err(error) if damage::may_heal(&error, &config) => Default::default(),
        checked => checked?,
    };
    if let Some(database) = stored
        .last_database
        .filter(|it| u32::from(it.0) >= config.databases)
    {
        return Err(Obstacle::Database(database, config.databases));
    }
    coterie_commands::agreement::check_values(&config.dir).map_err(NodeError::from)?;
    let directory = topology::directory(&config.dir);
    if topology::TopologyHandle::exists(&directory)
        && cluster::stored_topology(&directory).is_ok_and(|it| cluster::is_occupied(&config, &it))
    {
        return Err(ClusterError::Occupied(config.dir).into());
    }
    let held = if stored.is_in_use {
        addresses(&config)?
    } else {
        Vec::new()
    };
    check_outputs(&config, &held)
}

/// Checks that files can be created in a directory, which itself may have to be created first.
fn check_directory(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    match path.ancestors().find(|it| it.symlink_metadata().is_ok()) {
        Some(existing) if existing.is_dir() => {
            Ok(access(existing, Access::WRITE_OK | Access::EXEC_OK)?)
        }
        _ => Err(ErrorKind::NotADirectory.into()),
    }
}

/// Checks the log and the listeners. The addresses in `held` are those of the running node.
fn check_outputs(config: &Config, held: &[ListenAddress]) -> Result<(), Obstacle> {
    logging::filter(config)?;
    match config.logfile.clone().filter(|it| !it.exists()) {
        Some(path) => {
            check_directory(&path).map_err(|source| LoggingError::Open { path, source })?
        }
        None => logging::check_file(config)?,
    }
    check_ports(&addresses(config)?, held)?;
    match &config.unixsocket {
        Some(path) => check_unix_socket(path, &config.dir)
            .map_err(|error| Obstacle::Listen(path.display().to_string(), error)),
        None => Ok(()),
    }
}

/// Reads the settings and users as the next start will.
pub(super) fn reread(now: &Config) -> Result<Configured, Obstacle> {
    refuse_pipe(now.file())?;
    let next = service::reload_settings(now)?;
    refuse_pipe(next.aclfile.as_deref())?;
    Ok(configured(next)?)
}

/// A drained pipe reads as an empty file, which is valid and has no password.
fn refuse_pipe(path: Option<&Path>) -> Result<(), Obstacle> {
    let pipe = path.filter(|path| path.metadata().is_ok_and(|it| it.file_type().is_fifo()));
    pipe.map_or(Ok(()), |path| Err(Obstacle::Pipe(path.to_owned())))
}

fn check_data(node: &Node, now: &Config, next: &Config) -> Result<(), Obstacle> {
    let directory = next.dir.canonicalize().ok();
    if directory.is_none() || directory != now.dir.canonicalize().ok() {
        return Err(Obstacle::Directory(next.dir.clone()));
    }
    let (created, configured) = (now.partitions, next.partitions);
    if created != configured {
        return Err(RecoveryError::Partitions {
            created,
            configured,
        }
        .into());
    }
    if next.databases < now.databases {
        check_databases(node.engine.store(), next.databases)?;
    }
    Ok(())
}

fn check_cluster(node: &Node, now: &Config, next: &Config) -> Result<(), Obstacle> {
    refuse_pipe(next.cluster_secret_file.as_deref())?;
    let secrets = cluster::read_secrets(next)?;
    let Some(replication) = node.replication() else {
        return Ok(());
    };
    let (view, transport) = (ClusterView::of(node), &replication.transport);
    if cluster::is_occupied(next, &view.topology) {
        return Err(ClusterError::Occupied(next.dir.clone()).into());
    }
    // For a node that is cut off already, the change may be the remedy.
    let mut others = view.topology.members.keys().filter(|id| **id != view.own);
    if !others.any(|id| cluster::is_connected(transport, *id)) {
        return Ok(());
    }
    let with_tls = if next.tls_cluster { next } else { now };
    if next.tls_cluster != now.tls_cluster && !with_tls.tls_optional {
        return Err(Obstacle::CutOff("'tls-cluster'"));
    }
    let in_force = transport.secrets();
    let mut accepted = std::iter::once(&secrets.first).chain(&secrets.second);
    match accepted.any(|it| *it == in_force.first || Some(it) == in_force.second.as_ref()) {
        true => Ok(()),
        false => Err(Obstacle::CutOff("the cluster secret")),
    }
}

/// Returns the TCP addresses without which the node does not start.
fn addresses(config: &Config) -> Result<Vec<ListenAddress>, Obstacle> {
    let ports = [
        (&config.bind, config.port),
        (&config.bind, config.tls_port),
        (&config.bind, config.sentinel_port),
        (&config.bind, config.api_port),
        (&config.http_bind, config.http_port),
    ];
    let mut all = Vec::new();
    for (bind, port) in ports.into_iter().filter(|(_, port)| *port != 0) {
        for word in bind {
            let listen_address = ListenAddress::read(word, port);
            all.push(
                listen_address
                    .map_err(|error| Obstacle::Listen(format!("{word}:{port}"), error))?,
            );
        }
    }
    if cluster::needs_port(config) {
        let port = internal_port(config, config.client_port()).ok_or(ClusterError::Port)?;
        let has_secret = !config.cluster_secret.is_empty() || config.cluster_secret_file.is_some();
        all.extend(cluster::internal_addresses(
            cluster::internal_bind(config),
            port,
            has_secret,
        )?);
    }
    Ok(all)
}

fn check_ports(wanted: &[ListenAddress], held: &[ListenAddress]) -> Result<(), Obstacle> {
    let overlap = |one: &ListenAddress, other: &ListenAddress| {
        let ips = [one.address.ip(), other.address.ip()];
        one.address.port() == other.address.port()
            && ips[0].is_ipv4() == ips[1].is_ipv4()
            && (ips[0] == ips[1] || ips.iter().any(|ip| ip.is_unspecified()))
    };
    for (index, listen_address) in wanted.iter().enumerate() {
        let opened = listen_address.open(|mut address| {
            // The port will be free by then, but the machine must have the address.
            if held.iter().any(|other| overlap(listen_address, other)) {
                address.set_port(0);
            }
            listen::listen(address, 1)?;
            match wanted[..index]
                .iter()
                .any(|other| overlap(listen_address, other))
            {
                true => Err(io::Error::new(
                    ErrorKind::AddrInUse,
                    "the address is configured twice",
                )),
                false => Ok(()),
            }
        });
        opened.map_err(|error| Obstacle::Listen(listen_address.address.to_string(), error))?;
    }
    Ok(())
}

fn check_unix_socket(path: &Path, data: &Path) -> io::Result<()> {
    // A first start creates the data directory before the socket.
    let (socket, data) = (std::path::absolute(path)?, std::path::absolute(data)?);
    if socket
        .parent()
        .is_some_and(|it| !it.exists() && data.starts_with(it))
    {
        return SocketAddr::from_pathname(path).map(drop);
    }
    // A start replaces a socket that is there.
    if path
        .symlink_metadata()
        .is_ok_and(|it| it.file_type().is_socket())
    {
        return Ok(());
    }
    UnixListener::bind(path)?;
    std::fs::remove_file(path)
}
