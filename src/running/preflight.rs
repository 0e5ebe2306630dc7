//! Finds out, while a node still runs, whether it would come back from a restart. Everything here blocks.

use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use coterie_commands::commands::config::unsaved::Unsaved;
use coterie_config::config::doors::{self, Door};
use coterie_config::config::logging::{self, LoggingError};
use coterie_config::config::{Config, ConfigError};
use coterie_config::service;
use coterie_config::tls::{CertificateError, Certificates};
use coterie_engine::engine::tiering::{TierRefusal, TierSettings};
use coterie_engine::engine::{EngineOptions, RecoveryError, check_databases};
use coterie_executor::node::Node;
use coterie_executor::node::cluster_view::{ClusterView, internal_port};
use coterie_executor::node::configured::Configured;

use super::cluster::{self, ClusterError};
use super::{NodeError, configured};

/// Why a node would not come back, or not with its data and its cluster.
#[derive(Debug, thiserror::Error)]
pub(super) enum Obstacle {
    #[error(transparent)]
    Settings(#[from] ConfigError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(transparent)]
    Certificates(#[from] CertificateError),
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
    #[error("{0} is a pipe, which can't be read a second time")]
    Pipe(PathBuf),
    #[error(
        "'dir' is {0} now, which is not the data directory in use. Stop the node to move its data"
    )]
    Directory(PathBuf),
    #[error("can't listen on {0}: {1}")]
    Listen(String, io::Error),
    #[error("the other nodes would refuse it, because {0} has changed")]
    CutOff(&'static str),
}

/// Checks what a start reads and opens, other than the contents of the data directory.
pub(super) fn check(node: &Node) -> Result<(), Obstacle> {
    let now = node.config.load_full();
    let files = reread(&now)?;
    let next = Unsaved::of(node, Some(&files)).settings_over(&files.config);
    check_data(node, &now, &next)?;
    check_settings(&next)?;
    node.engine.check_fit(&next, 0)?;
    logging::check_file(&next)?;
    check_cluster(node, &now, &next)?;
    check_ports(node, &now, &next)?;
    if let Some(path) = &next.unixsocket {
        check_unix_socket(path)
            .map_err(|error| Obstacle::Listen(path.display().to_string(), error))?;
    }
    service::check_program().map_err(Obstacle::Program)
}

/// Checks what needs neither the data nor a port, and creates no file.
pub(super) fn check_settings(config: &Config) -> Result<(), Obstacle> {
    EngineOptions::of(config).ok_or(NodeError::Partitions)?;
    TierSettings::of(config).check()?;
    cluster::check_size(config)?;
    if config.uses_tls() {
        Certificates::open(config)?;
    }
    Ok(())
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
    if next.tls_cluster != now.tls_cluster {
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
fn addresses(node: &Node, config: &Config) -> Result<Vec<Door>, Obstacle> {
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
            let door = Door::read(word, port);
            all.push(door.map_err(|error| Obstacle::Listen(format!("{word}:{port}"), error))?);
        }
    }
    if config.cluster_port != 0 || node.replication().is_some() && config.client_port() != 0 {
        let port = internal_port(config, config.client_port()).ok_or(ClusterError::Port)?;
        let has_secret = !config.cluster_secret.is_empty() || config.cluster_secret_file.is_some();
        all.extend(cluster::internal_doors(
            cluster::internal_bind(config),
            port,
            has_secret,
        )?);
    }
    Ok(all)
}

fn check_ports(node: &Node, now: &Config, next: &Config) -> Result<(), Obstacle> {
    let overlap = |one: &Door, other: &Door| {
        let ips = [one.address.ip(), other.address.ip()];
        one.address.port() == other.address.port()
            && ips[0].is_ipv4() == ips[1].is_ipv4()
            && (ips[0] == ips[1] || ips.iter().any(|ip| ip.is_unspecified()))
    };
    let (held, wanted) = (addresses(node, now)?, addresses(node, next)?);
    for (index, door) in wanted.iter().enumerate() {
        let opened = door.open(|mut address| {
            // The port will be free by then, but the machine must have the address.
            if held.iter().any(|other| overlap(door, other)) {
                address.set_port(0);
            }
            doors::listen(address, 1)?;
            match wanted[..index].iter().any(|other| overlap(door, other)) {
                true => Err(io::Error::new(
                    ErrorKind::AddrInUse,
                    "the address is configured twice",
                )),
                false => Ok(()),
            }
        });
        opened.map_err(|error| Obstacle::Listen(door.address.to_string(), error))?;
    }
    Ok(())
}

fn check_unix_socket(path: &Path) -> io::Result<()> {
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
