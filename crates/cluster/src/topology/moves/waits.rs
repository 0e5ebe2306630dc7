//! Reasons why moves wait, as far as every node can tell. Only the leader knows the reports of other nodes.

use std::fmt;

use coterie_protocol::{NodeId, PartitionId};

use super::mover::{changes, first_in_the_way};
use crate::topology::{Step, Topology};

/// Reason why a move waits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// This new replica is down.
    NewReplica(NodeId),
    /// Old replicas are down, this one first. Requests that they received before the move may still take effect.
    OldReplica(NodeId),
    /// Other partitions move first.
    Turn,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Wait::NewReplica(node) => {
                write!(f, "node {node}, which is to hold it, is down")
            }
            Wait::OldReplica(node) => write!(
                f,
                "node {node}, which holds it, is down: start it, or drain it if it is gone for good"
            ),
            Wait::Turn => f.write_str("others move first"),
        }
    }
}

impl Topology {
    /// Returns the moves that wait, each with the reason. `live` tells whether a node is alive.
    pub fn waits(&self, live: &dyn Fn(NodeId) -> bool) -> Vec<(PartitionId, Wait)> {
        let counts = self.replica_counts();
        let others_move = self.progress().moving > 0;
        let mut waits = Vec::new();
        for (partition, placement, change) in changes(self) {
            let joining = placement.joining(&counts);
            let missing = joining.into_iter().find(|node| !live(*node));
            let wait = match change.step {
                Step::Planned if placement.same_sets(&counts) => None,
                Step::Planned => missing
                    .or_else(|| down_majority(&change.to, live))
                    .map(Wait::NewReplica)
                    .or(others_move.then_some(Wait::Turn)),
                Step::WriteBothReadOld | Step::WriteBothReadNew => {
                    let in_the_way = first_in_the_way(self, placement, &|node| !live(node), live);
                    let missing = missing.map(Wait::NewReplica);
                    missing.or(in_the_way.map(Wait::OldReplica))
                }
            };
            waits.extend(wait.map(|wait| (partition, wait)));
        }
        waits
    }
}

/// Returns one of these nodes that is down, if too few are up for a majority.
fn down_majority(nodes: &[NodeId], live: &dyn Fn(NodeId) -> bool) -> Option<NodeId> {
    let mut down = nodes.iter().copied().filter(|node| !live(*node));
    let first = down.next()?;
    (2 * (1 + down.count()) >= nodes.len()).then_some(first)
}
