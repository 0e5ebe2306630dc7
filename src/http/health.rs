//! Health checks for supervisors and load balancers. They need no login.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use coterie_executor::cluster::ClusterView;
use coterie_executor::cluster::leads::leads;
use coterie_executor::readiness::obstacles;

use super::Site;

/// `/health/live`: the process runs. What makes it not ready is no reason for a restart.
pub async fn live() -> &'static str {
    "live\n"
}

/// `/health/ready`: the node has caught up, and serves all data that has a quorum; otherwise the reasons, a line each.
pub async fn ready(State(site): State<Arc<Site>>) -> (StatusCode, String) {
    let obstacles = obstacles(&site.node, &ClusterView::of(&site.node));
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
