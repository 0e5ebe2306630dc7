//! Keeps a side's state: in the cluster's agreement, or in a file while the node has always been alone.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::{ControlError, Step, users};
use crate::aside::try_aside;
use crate::config::{Config, replace_file};
use crate::executor::admission::region::unblock_writers;
use crate::executor::{CommandError, consensus};
use crate::node::Node;
use crate::node::region::{Region, Role};
use crate::topology::{Common, Entries, Topic, joins_others, region::NAME};

/// The `change-log-size` of a linked side that has set none.
const CHANGE_LOG_BYTES: u64 = 1 << 30;

/// Returns the `change-log-size` that a side with these settings has once it is linked.
pub(super) fn change_log_size(config: &Config) -> u64 {
    match config.change_log_size {
        0 => CHANGE_LOG_BYTES,
        bytes => bytes,
    }
}

/// Reads the state of a standalone server before its data is opened, and keeps the change log on if it is linked.
pub fn read(config: &mut Config) -> io::Result<Option<Region>> {
    let path = config.dir.join(NAME);
    // If something is wrong with the directory, opening the data reports it.
    if !path.exists() {
        return Ok(None);
    }
    let region: Region = serde_json::from_slice(&fs::read(&path)?).map_err(|error| {
        io::Error::other(format!(
            "{} is damaged ({error}), so this server can't tell whether it is a primary or a standby",
            path.display()
        ))
    })?;
    if joins_others(config) {
        return Err(io::Error::other(
            "this server was linked to another region, so it can join a cluster only with an empty data directory",
        ));
    }
    if region.link.is_some() {
        config.change_log_size = change_log_size(config);
    }
    Ok(Some(region))
}

/// Returns the state in force on this node.
pub(super) fn current(node: &Node) -> Arc<Region> {
    node.region.state().unwrap_or_default()
}

/// Returns a state that includes every change that was agreed before the call.
pub async fn latest(node: &Node) -> Result<Arc<Region>, ControlError> {
    if node.agreed.is_begun() {
        consensus::catch_up(node).await?;
    }
    Ok(current(node))
}

/// Takes a step, and returns the state after it. All nodes that can be reached have that in force, or a later one.
pub(crate) async fn change(node: &Arc<Node>, step: Step) -> Result<Region, ControlError> {
    if !node.agreed.is_begun() {
        // As a task, it keeps its turn until the file is written even if the caller is dropped.
        let changed = tokio::spawn(change_file(node.clone(), step)).await;
        return changed.map_err(CommandError::err)?;
    }
    let draft = |node: &Node| {
        let before = current(node);
        let next = before.after(&step);
        let changed = next.as_ref().ok().filter(|next| **next != *before);
        Ok((changed.map(entries).unwrap_or_default(), next))
    };
    Ok(consensus::agree_for_node(node, draft).await??)
}

async fn change_file(node: Arc<Node>, step: Step) -> Result<Region, ControlError> {
    // The semaphore is never closed.
    let _turn = node.agreed.turn.acquire().await;
    if node.others().is_some() || node.agreed.is_begun() {
        return Err(consensus::NOT_BEGUN.into());
    }
    let before = current(&node);
    let next = before.after(&step)?;
    if next != *before {
        let (node, next) = (node.clone(), next.clone());
        let keep = move || {
            users::prepare_for(&node, next.role)?;
            replace_file(
                &node.config.load().dir.join(NAME),
                &serde_json::to_vec(&next)?,
            )
            .map(|()| put(&node, next))
        };
        let kept = try_aside(keep).await;
        kept.map_err(CommandError::err)?.map_err(|error| {
            CommandError::err(format_args!("Can't write the file '{NAME}': {error}"))
        })?;
    }
    Ok(next)
}

/// Applies the agreed state if it has changed since `earlier`. Blocks on the disk.
pub fn put_in_force(node: &Node, common: &Common, earlier: &Common) {
    let Some(value) = common.region().filter(|it| earlier.region() != Some(it)) else {
        return;
    };
    match serde_json::from_slice(value) {
        Ok(region) => put(node, region),
        Err(error) => node.fail(format!(
            "this version can't read the role of its region: {error}"
        )),
    }
    let directory = &node.config.load().dir;
    if let Err(error) = remove(&directory.join(NAME)).and(remove(&directory.join(users::FILE))) {
        tracing::warn!(%error, "could not remove the file '{NAME}', which the cluster overrides");
    }
}

/// Returns the entry for a state that this node has had since it was alone.
pub fn unagreed(node: &Node, common: &Common) -> Entries {
    let region = node.region.state().filter(|_| common.region().is_none());
    region.as_deref().map(entries).unwrap_or_default()
}

fn entries(region: &Region) -> Entries {
    let value = serde_json::to_vec(region).unwrap_or_default();
    Entries::from([((Topic::Setting, NAME.into()), value)])
}

/// Puts a state in force. A cluster's agreement later overrides one that comes from [`read`].
pub fn put(node: &Node, region: Region) {
    let (role, generation) = (region.role, region.generation);
    match role {
        _ if role == node.region.role() => {}
        Role::Fenced => {
            tracing::warn!("the standby region was promoted, so this one accepts no more writes")
        }
        _ => tracing::info!(
            role = role.name(),
            generation,
            "the role of this region has changed"
        ),
    }
    node.region.set_state(region);
    if role != Role::Primary {
        unblock_writers(node);
    }
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
