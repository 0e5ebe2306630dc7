//! Connects the settings of a stretched cluster with the topology and its consensus.

use std::time::Duration;

use coterie_cluster::topology::{Timing, Topic, Topology, leader_zone};
use coterie_config::Config;
use coterie_executor::consensus::agree_for_node;
use coterie_executor::node::Node;

use super::start::with_agreed;
use super::upkeep::Upkeep;

const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Returns the timing of the consensus. It is fixed before the cluster-wide settings are in force, and until the next start.
pub(super) fn timing(config: &Config, known: Option<&Topology>) -> Timing {
    let round_trip_ms = with_agreed(config, known, "cluster-round-trip-ms").cluster_round_trip_ms;
    Timing::across(Duration::from_millis(round_trip_ms.into()))
}

/// Stores this node's `leader-zone` unless the cluster has one. Nodes that each went by their own would pass the leadership
/// back and forth.
pub(super) async fn store_leader_zone(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let unstored = |node: &Node| {
        let (zone, common) = (
            node.config.load().leader_zone.clone(),
            node.agreed.in_force(),
        );
        let is_stored = common.get(Topic::Setting, leader_zone::NAME).is_some();
        (!is_stored && !zone.is_empty()).then(|| leader_zone::entries(&zone))
    };
    let node = upkeep.cluster.node();
    while unstored(&node).is_some() {
        if node.agreed.is_begun() {
            let draft = |node: &Node| Ok((unstored(node).unwrap_or_default(), ()));
            let _tried_again = agree_for_node(&node, draft).await;
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}
