//! The steps of an upgrade in each member's data directory.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coterie_base::cluster_version::ClusterVersion;
use coterie_base::lock::{Mutex, place};
use coterie_base::offload::offload;
use coterie_base::version::DATA_FORMAT;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_protocol::NodeId;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::rule::{Obstacle, Progress};
use crate::cluster::own_id;
use crate::metadata::agreed_value::remove_file;
use crate::node::Node;

/// The file with which a new cluster begins with the oldest version that this one can write for.
pub(super) const HOLD_FILE: &str = "HOLD-UPGRADE";
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

const STEP: Endpoint<Step, Result<Progress, String>> = Endpoint {
    is_periodic: true,
    ..Endpoint::new("upgrade step")
};

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Step {
    Report,
    /// Only versions before 0.1.16 send this step and the next, which have no effect.
    Hold,
    CopyHold,
    /// Keeps programs before this data format out.
    Prepare(u32),
}

/// Lets one step run at a time.
#[derive(Default)]
struct Turn(Mutex<(), { place::TURN }>);

pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&STEP, node, |node, _, step| {
        offload(move || Some(take(&node, step).map_err(|it| it.to_string())))
    });
}

/// Takes a step on this node, and returns the state after it. Blocks on the disk.
pub(super) fn take(node: &Node, step: Step) -> io::Result<Progress> {
    let _turn = node.extensions.get::<Turn>().0.lock();
    let log = node.engine.log();
    match step {
        Step::Report | Step::Hold | Step::CopyHold => {}
        Step::Prepare(format) => {
            let version = ClusterVersion::of_format(format);
            let version = version.ok_or_else(|| io::Error::other("it has been rolled back"))?;
            log.raise_format(version).map_err(io::Error::other)?;
            remove_file(node, HOLD_FILE)?;
        }
    }
    let format = log.format();
    Ok(Progress {
        prepared: format.version.format(),
        created: format.created.format(),
        ..Progress::at(ClusterVersion::NEWEST)
    })
}

async fn take_here(node: &Arc<Node>, step: Step) -> Result<Progress, Obstacle> {
    let (own, node) = (own_id(node.engine.log().id()), node.clone());
    let taken = offload(move || take(&node, step)).await;
    taken.map_err(|error| Obstacle::Unwritable(own, error.to_string()))
}

/// Returns the other members.
pub(super) fn others(node: &Node) -> Vec<NodeId> {
    let (own, topology) = (
        own_id(node.engine.log().id()),
        node.cluster().map(|it| it.agreed_topology()),
    );
    let members = topology.iter().flat_map(|it| it.members.keys().copied());
    members.filter(|id| *id != own).collect()
}

/// Has this node and then the others take a step. Returns the state of those that have, and why one has not.
pub(super) async fn take_everywhere(
    node: &Arc<Node>,
    others: &[NodeId],
    step: Step,
) -> Result<(Progress, Result<(), Obstacle>), Obstacle> {
    let (mut all, mut outcome) = (take_here(node, step).await?, Ok(()));
    let calls = Vec::from_iter(others.iter().map(|id| ask(node, *id, step)));
    for answer in join_all(calls).await {
        outcome = outcome.and(answer.map(|it| all = all.merge(it)));
    }
    Ok((all, outcome))
}

async fn ask(node: &Node, id: NodeId, step: Step) -> Result<Progress, Obstacle> {
    let transport = &node.replication().ok_or(Obstacle::Detached)?.transport;
    match STEP.ask(transport, id, &step, ANSWER_WITHIN).await {
        Ok(Ok(progress)) if progress.running >= DATA_FORMAT => Ok(progress),
        Ok(Ok(_)) => Err(Obstacle::Older(id)),
        Ok(Err(error)) => Err(Obstacle::Unwritable(id, error)),
        Err(_) => Err(Obstacle::Silent(id)),
    }
}
