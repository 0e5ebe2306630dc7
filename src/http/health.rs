//! Health checks for supervisors and load balancers. They need no login.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::leads::leads;
use coterie_executor::node::Node;
use coterie_executor::readiness::obstacles;
use coterie_protocol::internal::Capability;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::Site;

/// Asks whether a node is ready, and below `maxclients`.
const TAKES_CLIENTS: Endpoint<(), bool> = Endpoint {
    since: Some(Capability::Clients),
    is_periodic: true,
    ..Endpoint::new("takes clients")
};
/// Well below the time limit of a probe.
const ANSWERED_WITHIN: Duration = Duration::from_millis(500);

pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&TAKES_CLIENTS, node, |node, _, ()| async move {
        Some(!node.is_at_maxclients() && obstacles(&node, &ClusterView::of(&node)).is_empty())
    });
}

async fn has_room_elsewhere(node: &Node) -> bool {
    let Some(replication) = node.others() else {
        return false;
    };
    let peers = Vec::from_iter(replication.peers.all().iter().skip(1).map(|it| it.id));
    let ask = |id| TAKES_CLIENTS.ask(&replication.transport, id, &(), ANSWERED_WITHIN);
    let mut answers = FuturesUnordered::from_iter(peers.into_iter().map(ask));
    while let Some(answer) = answers.next().await {
        if matches!(answer, Ok(true)) {
            return true;
        }
    }
    false
}

/// `/health/live`: the process runs. What makes it not ready is no reason for a restart.
pub async fn live() -> &'static str {
    "live\n"
}

/// `/health/ready`: the node has caught up, and serves all data that has a quorum; otherwise the reasons, a line each.
///
/// A full node fails only while another can take its new clients. Otherwise a load balancer would be left without nodes,
/// and might cut off the clients that are being served.
pub async fn ready(State(site): State<Arc<Site>>) -> (StatusCode, String) {
    let mut obstacles = obstacles(&site.node, &ClusterView::of(&site.node));
    if site.node.is_at_maxclients() && has_room_elsewhere(&site.node).await {
        obstacles.push("The node has reached maxclients, and another has room.".to_owned());
    }
    if obstacles.is_empty() {
        return (StatusCode::OK, "ready\n".to_owned());
    }
    not_ready(&obstacles.join("\n"))
}

/// Returns the answer of a node that is not ready.
pub fn not_ready(reasons: &str) -> (StatusCode, String) {
    let text = format!("not ready\n{reasons}\n");
    (StatusCode::SERVICE_UNAVAILABLE, text)
}

/// `/health/leader`: the node is ready, and leads all partitions or its share of them.
pub async fn leader(State(site): State<Arc<Site>>) -> (StatusCode, &'static str) {
    let view = ClusterView::of(&site.node);
    let is_leader = leads(&site.node, &view)
        .iter()
        .any(|it| it.leader == Some(view.own));
    match is_leader && obstacles(&site.node, &view).is_empty() {
        true => (StatusCode::OK, "leader\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not the leader\n"),
    }
}
