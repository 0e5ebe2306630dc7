//! Whether clients see one Redis or a Redis Cluster.

use crate::node::Node;

/// Returns whether a node was started as part of a cluster, or its cluster has ever had several members.
pub fn is_member(node: &Node) -> bool {
    node.config.load().joins() || node.cluster().is_some_and(|it| it.topology().has_grown())
}

/// Returns whether clients are told that this is a cluster.
pub fn is_cluster(node: &Node) -> bool {
    let config = node.config.load();
    let is_hidden = || {
        let can_be_hidden = node
            .cluster()
            .is_some_and(|it| it.topology().can_be_hidden());
        config.disables_cluster() && can_be_hidden
    };
    config.cluster_enabled
        || is_member(node) && (config.redirects() || config.announces_members() && !is_hidden())
}

/// Returns whether a member presents its cluster as one Redis.
pub fn poses_as_standalone(node: &Node) -> bool {
    is_member(node) && !is_cluster(node)
}
