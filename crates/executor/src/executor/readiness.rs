//! Readiness of a node, for the health checks of all ports.

use crate::executor::admission::region::check_complete;
use crate::node::cluster_view::{ClusterView, Slots};
use crate::node::{Node, Phase};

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
    if check_complete(node).is_err() {
        found.push("The copy from the primary region has not finished.".to_owned());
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
