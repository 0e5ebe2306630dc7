//! Keeps a node that exchanges partitions from getting the new ones long before it gives up the old ones.

use std::collections::BTreeMap;

use coterie_protocol::NodeId;

use crate::topology::{Move, Placement, Topology};

/// A node may exceed its planned number of partitions by one, and by this fraction of them.
const SLACK_DIVISOR: i64 = 32;

/// How many more partitions each node may begin to fetch.
pub(super) struct Space(BTreeMap<NodeId, i64>);

fn arrivals<'m>(placement: &Placement, change: &'m Move) -> impl Iterator<Item = &'m NodeId> {
    (change.to.iter()).filter(|node| !placement.replicas.contains(node))
}

impl Space {
    pub fn of(topology: &Topology) -> Space {
        let mut space = BTreeMap::new();
        for placement in &topology.placements {
            let planned = placement.change.as_ref().map(|it| &it.to);
            for node in planned.unwrap_or(&placement.replicas) {
                *space.entry(*node).or_default() += 1;
            }
        }
        for planned in space.values_mut() {
            *planned += *planned / SLACK_DIVISOR + 1;
        }
        for placement in &topology.placements {
            let arriving = placement.under_way().map(|it| arrivals(placement, it));
            for node in arriving.into_iter().flatten().chain(&placement.replicas) {
                *space.entry(*node).or_default() -= 1;
            }
        }
        Space(space)
    }

    /// Takes the space for a move, if all its new replicas have some.
    pub fn take(&mut self, placement: &Placement, change: &Move) -> bool {
        let fits = arrivals(placement, change).all(|node| self.0[node] > 0);
        for node in arrivals(placement, change).filter(|_| fits) {
            *self.0.entry(*node).or_default() -= 1;
        }
        fits
    }
}
