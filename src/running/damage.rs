//! Sets the damaged files of a member aside at its start, if the other members can replace them.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use coterie_cluster::topology::{self, Topology};
use coterie_config::config::Config;
use coterie_config::tls::Certificates;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_disk::wal::{self, LogOffset, OpenError, RepairStep};
use coterie_engine::engine::{RecoveryError, value_files};
use coterie_executor::node::cluster_view::own_id;

use super::cluster;

/// Repairs a data directory that has failed to open, if that loses nothing. Returns whether it did.
pub(super) fn heal_data(
    error: &RecoveryError,
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
) -> bool {
    let Some(topology) = healing_cluster(config).filter(|_| is_damage(error, &config.dir)) else {
        return false;
    };
    tracing::warn!(%error, "the data directory is damaged: asking whether the other nodes have its data");
    let repaired =
        check_others(config, certificates, &topology).and_then(|()| repair(&config.dir, &topology));
    repaired
        .inspect_err(|reason| tracing::warn!("this node does not repair itself: {reason}"))
        .is_ok()
}

/// Handles the error of loading the function libraries, which a cluster also has in its metadata.
pub(super) fn heal_functions(error: io::Error, config: &Config) -> io::Result<()> {
    let is_agreed = || healing_cluster(config).is_some_and(|it| it.common.is_begun());
    if error.kind() != ErrorKind::InvalidData || !is_agreed() {
        return Err(error);
    }
    let step = wal::move_away(&config.dir.join("functions")).map_err(io::Error::other)?;
    tracing::warn!(%error, "{step}");
    Ok(())
}

/// Returns the stored topology, if it has other members and healing is not paused.
fn healing_cluster(config: &Config) -> Option<Topology> {
    let topology = cluster::stored_topology(&topology::directory(&config.dir)).ok()?;
    let heals = cluster::with_agreed(config, Some(&topology), "auto-heal").auto_heal;
    (heals && topology.members.len() > 1).then_some(topology)
}

fn is_damage(error: &RecoveryError, directory: &Path) -> bool {
    use {CheckpointError as Checkpoint, OpenError as Log};
    match error {
        RecoveryError::Checkpoint(error) => matches!(
            error,
            Checkpoint::Corrupt { .. } | Checkpoint::CorruptBlock { .. }
        ),
        RecoveryError::Log(
            Log::Corrupt { .. }
            | Log::Truncated { .. }
            | Log::MissingSegment { .. }
            | Log::NotALog { .. },
        ) => true,
        // If all value files are missing, their volume is probably not mounted yet.
        RecoveryError::Log(Log::Io { source, .. }) => {
            source.kind() == ErrorKind::NotFound && value_files::exist(directory)
        }
        _ => false,
    }
}

fn check_others(
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
    topology: &Topology,
) -> io::Result<()> {
    let mut policies = topology.policies.values().chain([&topology.default_policy]);
    if policies.any(|it| it.replicas < 3) {
        return Err(io::Error::other("a database has fewer than three replicas"));
    }
    let asked = cluster::wait(cluster::others_have_everything(
        config,
        certificates,
        topology,
    ))?;
    match asked.map_err(io::Error::other)? {
        true => Ok(()),
        false => Err(io::Error::other(
            "the nodes that answer may lack acknowledged writes. Start all others, and then this one again",
        )),
    }
}

fn repair(directory: &Path, topology: &Topology) -> io::Result<()> {
    let (format, mut steps) = (directory.join("FORMAT"), Vec::new());
    let is_member = |it: wal::Inspection| topology.members.contains_key(&own_id(it.log_id));
    // The node's id follows from that file, which the repair can write anew from a segment.
    if format.exists() && !wal::inspect(directory, LogOffset::ZERO).is_ok_and(is_member) {
        steps.push(wal::move_away(&format).map_err(io::Error::other)?);
    }
    steps.extend(wal::repair(directory).map_err(io::Error::other)?);
    let has_moved = steps
        .iter()
        .any(|it| matches!(it, RepairStep::Moved { .. }));
    let replaced = value_files::repair(directory, has_moved)?;
    for step in steps.iter().map(ToString::to_string).chain(replaced) {
        tracing::warn!("automatic repair: {step}");
    }
    Ok(())
}
