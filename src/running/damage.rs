//! Sets the damaged files of a member aside at its start, if the other members can replace them.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use coterie_cluster::topology::healing::Cause;
use coterie_cluster::topology::{self, Topology};
use coterie_config::Config;
use coterie_config::tls::Certificates;
use coterie_disk::wal::checkpoint::CheckpointError;
use coterie_disk::wal::{self, LogOffset, OpenError};
use coterie_engine::RecoveryError;
use coterie_engine::recovery::value_files;
use coterie_executor::cluster::own_id;

use super::cluster;

/// Repairs a data directory that has failed to open, if that loses nothing. Returns whether it did.
pub(super) fn heal_data(
    error: &RecoveryError,
    config: &Config,
    certificates: Option<&Arc<Certificates>>,
) -> bool {
    let Some(topology) = stored_cluster(config).filter(|_| is_damage(error, &config.dir)) else {
        return false;
    };
    tracing::warn!(%error, "the data directory is damaged: asking whether the other nodes have its data");
    let repaired = check_others(config, certificates, &topology)
        .and_then(|()| repair(&config.dir, &topology).map_err(io::Error::other));
    repaired
        .inspect_err(|reason| tracing::warn!("this node does not repair itself: {reason}"))
        .is_ok()
}

/// Returns whether a start would try to repair this error of the data directory.
pub(super) fn may_heal(error: &RecoveryError, config: &Config) -> bool {
    is_damage(error, &config.dir) && stored_cluster(config).is_some()
}

/// Handles the error of loading the function libraries, which a cluster also has in its metadata.
pub(super) fn heal_functions(error: io::Error, config: &Config) -> io::Result<()> {
    let is_agreed =
        || stored_cluster(config).is_some_and(|it| it.common.is_begun() && heals(config, &it));
    if error.kind() != ErrorKind::InvalidData || !is_agreed() {
        return Err(error);
    }
    let step = wal::move_away(&config.dir.join("functions")).map_err(io::Error::other)?;
    tracing::warn!(%error, "{step}");
    Ok(())
}

/// Returns the stored topology, if it has other members.
pub(super) fn stored_cluster(config: &Config) -> Option<Topology> {
    let topology = cluster::stored_topology(&topology::directory(&config.dir)).ok();
    topology.filter(|it| it.members.len() > 1)
}

fn heals(config: &Config, topology: &Topology) -> bool {
    cluster::with_agreed(config, Some(topology), "auto-heal").auto_heal
}

fn is_damage(error: &RecoveryError, directory: &Path) -> bool {
    use CheckpointError as Checkpoint;
    use OpenError as Log;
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
    let asked = cluster::wait(cluster::intact_without_this_node(
        config,
        certificates,
        topology,
    ))?;
    let latest = asked.map_err(io::Error::other)?.ok_or_else(|| {
        io::Error::other(
            "the nodes that answer may lack acknowledged writes. Start all others, and then this one again. If they run \
             but wait for this one, repair it by hand, or give it up with `coterie-ctl cluster recover`",
        )
    })?;
    if !heals(config, &latest) {
        return Err(io::Error::other("healing is paused"));
    }
    let mut policies = latest.policies.values().chain([&latest.default_policy]);
    match policies.any(|it| it.merges() || it.replicas < 3) {
        true => Err(io::Error::other(Cause::WeakPolicy)),
        false => Ok(()),
    }
}

fn repair(directory: &Path, topology: &Topology) -> Result<(), Box<dyn Error + Send + Sync>> {
    let (format, mut steps) = (directory.join("FORMAT"), Vec::new());
    // The node's id follows from that file, which the repair can write anew from a segment.
    let is_wrong = match wal::inspect(directory, LogOffset::ZERO) {
        Err(OpenError::NotALog { .. }) => true,
        found => !topology.members.contains_key(&own_id(found?.log_id)),
    };
    if is_wrong && format.exists() {
        let _lock = wal::DirectoryLock::acquire(directory)?;
        steps.push(wal::move_away(&format)?);
    }
    steps.extend(wal::repair(directory)?);
    // Even if only values are missing, the node must neither vote nor be ready until it is resynchronized.
    wal::note_repair(directory)?;
    let replaced = value_files::repair(directory, true)?;
    for step in steps.iter().map(ToString::to_string).chain(replaced) {
        tracing::warn!("automatic repair: {step}");
    }
    Ok(())
}
