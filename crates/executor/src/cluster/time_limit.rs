//! How long a node waits for others.

use std::time::Duration;

use coterie_cluster::transport::sending_time;

use crate::node::Node;

/// Returns how long to wait for other nodes if this many bytes have to be sent, behind those that are under way.
pub fn time_limit(node: &Node, bytes: usize) -> Duration {
    let replication = node.replication();
    let under_way = replication.map_or(0, |replication| replication.peers.under_way());
    let timeout_ms = node.config.load().write_timeout_ms;
    Duration::from_millis(timeout_ms.into()) + sending_time(bytes + under_way) + tolerance(node)
}

/// Returns the time that `failure-timeout-ms` and `cluster-round-trip-ms` add to each wait for another node.
pub fn tolerance(node: &Node) -> Duration {
    let replication = node.replication();
    replication.map_or(Duration::ZERO, |it| it.transport.request_tolerance())
}
