//! Collects a report from every member over the links between nodes, so that the others need no HTTP port.

use std::sync::Arc;
use std::time::Duration;

use coterie_protocol::NodeId;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::nodes::Status;
use crate::aside::try_aside;
use crate::doctor::{Answers, Facts};
use crate::node::Node;
use crate::node::cluster_view::{Answer, ClusterView, Liveness};
use crate::transport::Service;

/// Time for the answers of all members.
const PATIENCE: Duration = Duration::from_secs(3);

/// Bounds the reports that are being gathered, however many pages are open.
static GATHERING: Semaphore = Semaphore::const_new(32);

/// What a node tells about itself. It travels as JSON, so that later versions can add fields.
pub trait Report: Serialize + DeserializeOwned + Send + 'static {
    /// Body of the call that asks for it. Earlier versions answer with something that is no JSON.
    const QUESTION: &[u8];

    /// Gathers it, without waiting for a partition that stays locked.
    fn gather(node: &Node) -> Self;
}

/// Returns the answer to another node's call; `None` if that asks for no report.
pub fn answer(node: &Arc<Node>, question: &[u8]) -> Option<Answer<Vec<u8>>> {
    if question == Status::QUESTION {
        Some(encoded::<Status>(node.clone()))
    } else if question == Facts::QUESTION {
        Some(encoded::<Facts>(node.clone()))
    } else {
        None
    }
}

/// Gathers a report on another thread. The result is empty if too many are under way.
fn encoded<R: Report>(node: Arc<Node>) -> Answer<Vec<u8>> {
    let Ok(permit) = GATHERING.try_acquire() else {
        return Box::pin(async { Vec::new() });
    };
    let gathered = try_aside(move || {
        let _permit = permit;
        serde_json::to_vec(&R::gather(&node)).unwrap_or_default()
    });
    Box::pin(async { gathered.await.unwrap_or_default() })
}

/// Asks all members that are not down, at the same time.
pub async fn survey<R: Report>(node: &Arc<Node>, view: &ClusterView) -> Answers<R> {
    let ask = |id: &NodeId| match view.peer(*id).liveness {
        _ if *id == view.own => Some(encoded::<R>(node.clone())),
        Liveness::Down => None,
        _ => Some(call(node, *id, R::QUESTION)),
    };
    let calls: Vec<_> = view.topology.members.keys().map(ask).collect();
    let (deadline, mut answers) = (Instant::now() + PATIENCE, Vec::new());
    for call in calls {
        answers.push(match call {
            Some(call) => Some(decode(
                &timeout_at(deadline, call).await.unwrap_or_default(),
            )),
            None => None,
        });
    }
    answers
}

fn call(node: &Node, id: NodeId, question: &[u8]) -> Answer<Vec<u8>> {
    let link = node.replication().and_then(|it| it.peers.find(id)?.link());
    match link.map(|link| link.call(Service::Membership, question)) {
        Some(call) => Box::pin(async { call.await.unwrap_or_default().into() }),
        None => Box::pin(async { Vec::new() }),
    }
}

fn decode<R: Report>(answer: &[u8]) -> Result<R, String> {
    let reason = match answer {
        [] => "it does not answer",
        _ => "it runs an earlier version",
    };
    serde_json::from_slice(answer).map_err(|_| reason.to_owned())
}
