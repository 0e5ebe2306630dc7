//! Keeps the partitions of one dead member from being planned onto another, where they would never arrive.
//!
//! Only members that healing has found lost are passed over. A node that merely restarts keeps its share, for which the
//! others may lack the room.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::NodeId;

use super::assignment::Candidate;
use super::{MemberState, Placement, Topology};

/// Chooses running nodes in place of lost ones.
pub(super) struct Substitutes<'a> {
    topology: &'a Topology,
    down: &'a BTreeSet<NodeId>,
    lost: &'a BTreeSet<NodeId>,
    candidates: Vec<Candidate>,
    /// Number of partitions that each node is to hold.
    loads: BTreeMap<NodeId, u64>,
}

impl<'a> Substitutes<'a> {
    pub(super) fn new(
        topology: &'a Topology,
        down: &'a BTreeSet<NodeId>,
        lost: &'a BTreeSet<NodeId>,
        targets: &[Vec<NodeId>],
    ) -> Self {
        let (mut candidates, mut loads) = (topology.candidates(), BTreeMap::new());
        candidates.retain(|it| it.weight > 0);
        for node in targets.iter().flatten() {
            *loads.entry(*node).or_default() += 1;
        }
        Substitutes {
            topology,
            down,
            lost,
            candidates,
            loads,
        }
    }

    /// Corrects the targets of the partitions that leave a dead member, where enough nodes are running.
    pub(super) fn apply(mut self, targets: &mut [Vec<NodeId>]) {
        let (topology, down) = (self.topology, self.down);
        let is_given_up =
            |id: &NodeId| down.contains(id) && topology.members[id].state != MemberState::Normal;
        for (placement, target) in topology.placements.iter().zip(targets) {
            if placement.replicas.iter().any(is_given_up)
                && target.iter().any(|it| self.is_stuck(placement, *it))
                && let Some(better) = (self.earlier_plan(placement, target))
                    .or_else(|| self.substituted(placement, target))
            {
                for node in better.iter().filter(|it| !target.contains(it)) {
                    *self.loads.entry(*node).or_default() += 1;
                }
                *target = better;
            }
        }
    }

    fn is_stuck(&self, placement: &Placement, node: NodeId) -> bool {
        self.lost.contains(&node) && !placement.replicas.contains(&node)
    }

    /// Returns the present plan if it can be carried out. Migrations begin only once planning changes nothing.
    fn earlier_plan(&self, placement: &Placement, target: &[NodeId]) -> Option<Vec<NodeId>> {
        let planned = &placement.change.as_ref()?.to;
        let is_usable = |node: &NodeId| {
            self.candidates.iter().any(|it| it.node == *node)
                && (!self.down.contains(node) || placement.replicas.contains(node))
        };
        (planned.len() == target.len() && planned.iter().all(is_usable)).then(|| planned.clone())
    }

    /// Returns the target with a running node for each lost one: in the least used zone, and there the least loaded.
    fn substituted(&self, placement: &Placement, target: &[NodeId]) -> Option<Vec<NodeId>> {
        let zone = |node: &NodeId| &self.topology.members[node].zone;
        let mut better = target.to_vec();
        let positions = target.iter().enumerate();
        for (position, lost) in positions.filter(|(_, it)| self.is_stuck(placement, **it)) {
            let rank = |it: &&Candidate| {
                let used = better
                    .iter()
                    .filter(|other| *other != lost && *zone(other) == it.zone);
                let load = self.loads.get(&it.node).unwrap_or(&0) + 1;
                // The same zone keeps the order across zones, and the leader in `leader-zone`.
                (
                    used.count(),
                    it.zone != *zone(lost),
                    (load << 32) / u64::from(it.weight),
                )
            };
            let is_free =
                |it: &&Candidate| !self.down.contains(&it.node) && !better.contains(&it.node);
            let substitute = self.candidates.iter().filter(is_free).min_by_key(rank)?;
            better[position] = substitute.node;
        }
        Some(better)
    }
}
