//! Has `layout auto` shard once the data needs the room of the spares, and logs each change of the layout.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_cluster::topology::{Entries, Topology, layout};
use coterie_config::config::Layout;
use coterie_executor::executor::consensus::agree_for_node;
use coterie_executor::node::Node;

use super::upkeep::Upkeep;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of checks in a row that must find the node full. Sharding is not undone, and a burst of replies takes room too.
const FULL_CHECKS: u32 = 3;
/// Number of checks after which the counts of recent requests begin another period.
const PERIOD_CHECKS: u64 = 600;

/// Each node watches its own room, so the smallest one decides.
pub(super) async fn watch_room(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (node, mut ticks) = (
        upkeep.cluster.node(),
        coterie_base::clock::ticks(CHECK_EVERY),
    );
    let mut full_for = 0;
    for check in 1u64.. {
        ticks.tick().await;
        if check.is_multiple_of(PERIOD_CHECKS) {
            node.begin_sharding_period();
        }
        let draft = || draft(&upkeep, &node, &upkeep.topology.current());
        full_for = if draft().is_empty() { 0 } else { full_for + 1 };
        if full_for >= FULL_CHECKS {
            let _tried_again = agree_for_node(&node, |_| Ok((draft(), ()))).await;
        }
    }
}

/// Returns the entry that has to change, if any.
fn draft(upkeep: &Upkeep, node: &Node, topology: &Topology) -> Entries {
    let none_down = BTreeSet::new();
    let may_shard = topology.configured_layout() == Layout::Auto && topology.has_spares(&none_down);
    if !may_shard && topology.outgrown().is_some() {
        return layout::outgrown_entries(None);
    }
    let own = upkeep.cluster.own;
    if !may_shard || !topology.aims_at_single(&none_down) || topology.holds(own) == 0 {
        return Entries::new();
    }
    let fullness = node.fullness();
    if fullness.percent < layout::OUTGROWN_PERCENT {
        return Entries::new();
    }
    let (percent, limit) = (fullness.percent, fullness.limit);
    let reason = format!("the data of node {own} has reached {percent} % of {limit}");
    layout::outgrown_entries(Some(&reason))
}

/// Logs the layout whenever it changes, or a spare joins.
pub(super) async fn log_changes(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let (mut watch, mut logged) = (upkeep.topology.watch(), None);
    loop {
        let topology = watch.borrow_and_update().clone();
        let is_single = topology.aims_at_single(&BTreeSet::new());
        let now = (
            is_single,
            is_single && topology.has_spares(&BTreeSet::new()),
        );
        if topology.uses_layouts() && logged.replace(now) != Some(now) {
            let reason = topology.layout_reason();
            match now {
                (true, true) => tracing::info!(
                    "the layout is single and further nodes are spares, because {reason}"
                ),
                (true, false) => tracing::info!("the layout is single, because {reason}"),
                (false, _) => tracing::info!("the layout is sharded, because {reason}"),
            }
        }
        if watch.changed().await.is_err() {
            return;
        }
    }
}
