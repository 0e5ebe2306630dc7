//! Collects a report from every member over the links between nodes, so that the others need no HTTP port.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::try_offload;
use coterie_cluster::doctor::{Answers, Facts};
use coterie_cluster::transport::endpoint::released::Route;
use coterie_cluster::transport::endpoint::{DOWN, Endpoint, EndpointError, Endpoints};
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use futures_util::future::join_all;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::nodes::Status;
use super::{audit, backfill, node_commands};

/// Time for the answers of all members.
const PATIENCE: Duration = Duration::from_secs(3);

/// Bounds the reports that are being gathered, however many pages are open.
static GATHERING: Semaphore = Semaphore::const_new(32);

/// What a node tells about itself. It travels as JSON, so that later versions can add fields.
pub trait Report: Serialize + DeserializeOwned + Send + 'static {
    const ROUTE: Route;
    const ENDPOINT: Endpoint<(), Self> = with_json_reply(Self::ROUTE);

    /// Gathers it, without waiting for a partition that stays locked.
    fn gather(node: &Node) -> Self;
}

pub const fn with_json_reply<Q, R>(route: Route) -> Endpoint<Q, R>
where
    Q: Serialize + DeserializeOwned,
    R: Serialize + DeserializeOwned,
{
    json_reply(Endpoint::at(route))
}

pub const fn large_json_reply<Q, R>(name: &'static str) -> Endpoint<Q, R>
where
    Q: Serialize + DeserializeOwned,
    R: Serialize + DeserializeOwned,
{
    Endpoint {
        has_large_reply: true,
        ..json_reply(Endpoint::new(name))
    }
}

const fn json_reply<Q, R: Serialize + DeserializeOwned>(plain: Endpoint<Q, R>) -> Endpoint<Q, R> {
    Endpoint {
        encode_reply: |reply| serde_json::to_vec(reply).unwrap_or_default(),
        decode_reply: |bytes| serde_json::from_slice(bytes).ok(),
        ..plain
    }
}

/// Serves the calls of the consoles of other nodes.
pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    audit::register(endpoints, node);
    backfill::register(endpoints, node);
    endpoints.serve(&Status::ENDPOINT, node, |node, _, ()| gather(node));
    endpoints.serve(&Facts::ENDPOINT, node, |node, _, ()| gather(node));
    endpoints.serve(&node_commands::ORDER, node, |node, _, order| async move {
        Some(node_commands::execute(&node, &order).await)
    });
}

/// Gathers a report on another thread, unless too many are under way.
async fn gather<R: Report>(node: Arc<Node>) -> Option<R> {
    let permit = GATHERING.try_acquire().ok()?;
    let gathered = try_offload(move || {
        let _permit = permit;
        R::gather(&node)
    });
    gathered.await.ok()
}

/// Asks all members that are not down, at the same time.
pub async fn survey<R: Report>(node: &Arc<Node>, view: &ClusterView) -> Answers<R> {
    let ask = |id: &NodeId| ask(node, view, *id, &R::ENDPOINT, &(), gather(node.clone()));
    let answers = Vec::from_iter(view.topology.members.keys().map(ask));
    join_all(answers).await
}

/// Returns a member's answer, or why it has given none; `None` if it is down. `own` answers for this node.
pub async fn ask<Q, R: Send>(
    node: &Node,
    view: &ClusterView,
    id: NodeId,
    endpoint: &'static Endpoint<Q, R>,
    request: &Q,
    own: impl Future<Output = Option<R>>,
) -> Option<Result<R, String>> {
    let answer = match (view.peer(id).liveness, node.replication()) {
        _ if id == view.own => timeout(PATIENCE, own).await.ok().flatten().ok_or(DOWN),
        (Liveness::Down, _) => return None,
        (_, Some(it)) => endpoint.ask(&it.transport, id, request, PATIENCE).await,
        (_, None) => Err(DOWN),
    };
    Some(answer.map_err(|error| match error {
        EndpointError::Malformed => "it runs an earlier version".to_owned(),
        _ => "it does not answer".to_owned(),
    }))
}
