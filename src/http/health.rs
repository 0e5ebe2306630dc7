//! Health checks for supervisors and load balancers. They need no login.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;

use super::Site;
use crate::commands::Slots;
use crate::node::cluster_view::ClusterView;
use crate::node::{Node, Phase};

/// `/health/live`: the process runs. What makes it not ready is no reason for a restart.
pub async fn live() -> &'static str {
    "live\n"
}

/// `/health/ready`: clients can read and write all data through this node; otherwise the reasons, a line each.
pub async fn ready(State(site): State<Arc<Site>>) -> (StatusCode, String) {
    let obstacles = obstacles(&site.node, &ClusterView::of(&site.node));
    if obstacles.is_empty() {
        return (StatusCode::OK, "ready\n".to_owned());
    }
    let text = format!("not ready\n{}\n", obstacles.join("\n"));
    (StatusCode::SERVICE_UNAVAILABLE, text)
}

/// Returns what keeps the node from serving its clients, as sentences.
pub fn obstacles(node: &Node, view: &ClusterView) -> Vec<String> {
    if *node.phase().borrow() != Phase::Running {
        return vec!["The node is stopping.".to_owned()];
    }
    if node.is_removed() {
        return vec!["The node was removed from its cluster.".to_owned()];
    }
    let mut found = Vec::new();
    if node.scripts.is_busy() {
        found.push("A script has exceeded its time limit.".to_owned());
    }
    if node.following.is_loading() {
        found.push("The full sync from the source has not finished.".to_owned());
    }
    if let Some(failure) = &view.log_failure {
        found.push(format!("The write-ahead log is not writable: {failure}."));
    }
    if node.has_stale_topology()
        && let Some(failure) = node.topology_failure()
    {
        found.push(format!("The node's topology is stale: {failure}."));
    }
    let (slots, all) = (Slots::count(view), view.topology.placements.len());
    if slots.failed > 0 {
        found.push(format!(
            "Too few replicas answer: of {all} partitions, {} can't be read and {} can't be written.",
            slots.unreadable, slots.unwritable
        ));
    }
    found
}
