//! Keeps a side's state, which is an agreed value.

use std::io;
use std::sync::Arc;

use coterie_cluster::topology::{joins_others, region};
use coterie_config::Config;
use coterie_executor::admission::region::unblock_writers;
use coterie_executor::consensus;
use coterie_executor::feeds::region::{Region, Role};
use coterie_executor::metadata::agreed_value::{AgreedValue, Importance};
use coterie_executor::node::Node;

use super::{ControlError, Step, users};

/// The `change-log-size` of a linked side that has set none.
const CHANGE_LOG_BYTES: u64 = 1 << 30;

/// Returns the `change-log-size` that a side with these settings has once it is linked.
pub(super) fn change_log_size(config: &Config) -> u64 {
    match config.change_log_size {
        0 => CHANGE_LOG_BYTES,
        bytes => bytes,
    }
}

/// Checks the state of a standalone server before its data is opened, and keeps the change log on if it is linked.
pub fn prepare_start(config: &mut Config) -> io::Result<()> {
    // If something is wrong with the directory, opening the data reports it.
    if !config.dir.join(region::NAME).exists() {
        return Ok(());
    }
    let region = REGION.read(&config.dir)?.unwrap_or_default();
    if joins_others(config) {
        return Err(io::Error::other(
            "this server was linked to another region, so it can join a cluster only with an empty data directory",
        ));
    }
    if region.link.is_some() {
        config.change_log_size = change_log_size(config);
    }
    Ok(())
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
    let take = |region: &mut Region| {
        *region = region.after(&step)?;
        Ok(())
    };
    consensus::change(node, &REGION, take).await
}

pub const REGION: AgreedValue<Region> = AgreedValue {
    name: region::NAME,
    // A node that does not know its role might accept writes as a second primary.
    importance: Importance::Vital,
    if_damaged: "This server can't tell whether it is a primary or a standby",
    predates_checksum: true,
    side_file: Some((users::FILE, |node, it| users::prepare_for(node, it.role))),
    encode: |region| serde_json::to_vec(region).unwrap_or_default(),
    decode: |bytes| serde_json::from_slice(bytes).ok(),
    current: |node| Region::clone(&current(node)),
    apply,
};

fn apply(node: &Node, region: Region) {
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
