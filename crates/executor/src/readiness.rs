//! Judges whether a node can serve now, for the health checks of all ports, the console and `coterie-ctl`.

use std::sync::atomic::Ordering::Relaxed;

use coterie_protocol::PartitionId;

use crate::admission::region::check_complete;
use crate::cluster::{ClusterView, Liveness, Slots};
use crate::feeds::region::Role;
use crate::node::{Node, Phase};

impl Node {
    /// Returns whether the node refuses further clients. That is none of the [`obstacles`], since it serves those that it has.
    pub fn is_at_maxclients(&self) -> bool {
        self.clients.len() >= self.config.load().maxclients as usize
    }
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
    if node.inbound.is_loading() {
        found.push("The full sync from the source has not finished.".to_owned());
    }
    if node.is_restoring.load(Relaxed) {
        found.push("A restore or import has not finished.".to_owned());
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
    // Otherwise, the loss of one partition would take all nodes out of a load balancer.
    let needs_no_leader = node.engine.store().eventual_partitions() > 0;
    let is_served = |id| has_quorum(view, id) && (needs_no_leader || !is_stalled(node, id));
    if !view.partitions().iter().any(is_served) {
        found.extend(unserved(node, view));
    }
    found.extend(catching_up(node, view));
    found
}

/// Returns the obstacles, and also names lost partitions while others are served.
pub fn failures(node: &Node, view: &ClusterView) -> Vec<String> {
    let mut found = obstacles(node, view);
    let unserved = unserved(node, view).filter(|it| !node.is_removed() && !found.contains(it));
    found.extend(unserved);
    found
}

/// Returns a sentence about the partitions whose requests fail at this node, if there are any.
fn unserved(node: &Node, view: &ClusterView) -> Option<String> {
    let (slots, all) = (Slots::count(view), view.topology.placements.len());
    if slots.failed > 0 {
        return Some(format!(
            "Too few replicas answer: of {all} partitions, {} can't be read and {} can't be written.",
            slots.unreadable, slots.unwritable
        ));
    }
    let stalled = stalled_partitions(node, view);
    (stalled > 0).then(|| {
        format!("The replicas that answer can't elect a leader for {stalled} of {all} partitions.")
    })
}

/// Returns a sentence about what the node has yet to receive or build, before another one may be stopped.
pub fn catching_up(node: &Node, view: &ClusterView) -> Option<String> {
    if !node.has_current_metadata() || node.file_reports().delays_readiness.load(Relaxed) {
        return Some("The node is catching up on users, functions and indexes.".to_owned());
    }
    let data = node.cluster().and_then(|it| it.awaited_data(view));
    data.or_else(|| match node.indexes.check_rebuild(node) {
        0 => None,
        count => Some(format!("The node is rebuilding {count} indexes.")),
    })
}

/// Returns all of these sentences as one line, for a field of `INFO`.
pub fn obstacles_line(node: &Node, view: &ClusterView) -> String {
    obstacles(node, view).join(" ").replace(['\r', '\n'], " ")
}

/// Returns the number of partitions that have a quorum, and whose requests fail for lack of a leader.
pub fn stalled_partitions(node: &Node, view: &ClusterView) -> usize {
    let topology = &view.topology;
    if topology
        .policies
        .values()
        .chain([&topology.default_policy])
        .all(|it| it.merges())
    {
        return 0;
    }
    let ids = view.partitions().iter();
    ids.filter(|id| is_stalled(node, *id) && has_quorum(view, *id))
        .count()
}

fn is_stalled(node: &Node, partition: PartitionId) -> bool {
    node.others().is_some_and(|it| it.is_stalled(partition))
        && !node
            .cluster()
            .is_some_and(|it| it.has_unreachable_replica(partition))
}

fn has_quorum(view: &ClusterView, partition: PartitionId) -> bool {
    let serving = view.serving(partition);
    serving.read.max(serving.write) != Liveness::Down
}
