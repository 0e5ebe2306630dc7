//! Collects a report from every member over the links between nodes, so that the others need no HTTP port.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::aside::try_aside;
use coterie_cluster::doctor::{Answers, Facts};
use coterie_cluster::transport::Service;
use coterie_executor::node::Node;
use coterie_executor::node::cluster_view::{Answer, ClusterView, Liveness};
use coterie_protocol::NodeId;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::node_commands;
use super::nodes::Status;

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
        let order = question.strip_prefix(node_commands::QUESTION)?;
        Some(Box::pin(node_commands::answer(
            node.clone(),
            order.to_vec(),
        )))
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
    let ids = view.topology.members.keys();
    let answers = Vec::from_iter(ids.map(|id| ask(node, view, *id, R::QUESTION)));
    join_all(answers).await
}

/// Returns a member's answer, or why it has given none; `None` if it is down.
pub async fn ask<R: DeserializeOwned>(
    node: &Arc<Node>,
    view: &ClusterView,
    id: NodeId,
    question: &[u8],
) -> Option<Result<R, String>> {
    let call = match view.peer(id).liveness {
        _ if id == view.own => answer(node, question)?,
        Liveness::Down => return None,
        _ => call(node, id, question),
    };
    Some(decode(&timeout(PATIENCE, call).await.unwrap_or_default()))
}

fn call(node: &Node, id: NodeId, question: &[u8]) -> Answer<Vec<u8>> {
    let link = node.replication().and_then(|it| it.peers.find(id)?.link());
    match link.map(|link| link.call(Service::Membership, question)) {
        Some(call) => Box::pin(async { call.await.unwrap_or_default().into() }),
        None => Box::pin(async { Vec::new() }),
    }
}

fn decode<R: DeserializeOwned>(answer: &[u8]) -> Result<R, String> {
    let reason = match answer {
        [] => "it does not answer",
        _ => "it runs an earlier version",
    };
    serde_json::from_slice(answer).map_err(|_| reason.to_owned())
}
