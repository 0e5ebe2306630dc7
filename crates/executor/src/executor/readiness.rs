//! Judges whether a node can serve now, for the health checks of all ports, the console and `coterie-ctl`.

use crate::executor::admission::region::check_complete;
use crate::node::cluster_view::{ClusterView, Liveness, Slots};
use crate::node::region::Role;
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
    if node.region.role() == Role::Fenced {
        found.push("This region is fenced, since its standby was promoted.".to_owned());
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
    } else if let stalled @ 1.. = stalled_partitions(node, view) {
        found.push(format!(
            "The replicas that answer can't elect a leader for {stalled} of {all} partitions."
        ));
    }
    found.extend(node.cluster().and_then(|it| it.awaited_data(view)));
    found
}

/// Returns all of these sentences as one line, for a field of `INFO`.
pub fn obstacles_line(node: &Node, view: &ClusterView) -> String {
    obstacles(node, view).join(" ").replace(['\r', '\n'], " ")
}

/// Returns the number of partitions whose requests fail for lack of a leader.
fn stalled_partitions(node: &Node, view: &ClusterView) -> usize {
    // Requests may reach a leader through a third node (R15), and eventually consistent databases need none.
    let is_relayed = view
        .peers
        .values()
        .any(|it| !it.answers && it.liveness == Liveness::Up);
    let stalled = node.others().map_or(0, |it| it.stalled_partitions());
    match stalled == 0 || is_relayed || node.engine.store().merging_partitions() > 0 {
        true => 0,
        false => stalled,
    }
}
