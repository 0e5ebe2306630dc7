//! Plans which partitions move to which nodes, and reports the progress.

use std::collections::BTreeSet;

use coterie_protocol::{NodeId, PartitionId};

use super::assignment::{Candidate, Present, Wishes, assign};
use super::replica_set;
use super::state::{MemberState, Topology};
use super::substitutes::Substitutes;

/// Progress of all moves. Partitions that are neither moving nor done wait for others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Progress {
    /// Number of partitions that are moving.
    pub moving: usize,
    /// Number of partitions that are on the nodes where they should be.
    pub done: usize,
    /// Number of all partitions.
    pub total: usize,
}

impl Topology {
    /// Returns the plans that are missing or outdated: partitions that are not moving yet, each with the replicas that
    /// it should get. An outdated plan of a partition that is in place already is cancelled by planning its present
    /// replicas.
    pub fn plan(&self) -> Vec<(PartitionId, Vec<NodeId>)> {
        self.plan_with(&BTreeSet::new())
    }

    /// As [`plan`](Self::plan), given the members that are down.
    pub(crate) fn plan_with(&self, down: &BTreeSet<NodeId>) -> Vec<(PartitionId, Vec<NodeId>)> {
        self.plan_avoiding(down, BTreeSet::new())
    }

    /// As [`plan_with`](Self::plan_with), as if healing had recorded these `lost` members too.
    pub(super) fn plan_avoiding(
        &self,
        down: &BTreeSet<NodeId>,
        mut lost: BTreeSet<NodeId>,
    ) -> Vec<(PartitionId, Vec<NodeId>)> {
        lost.extend(self.healed_nodes().filter(|it| down.contains(it)));
        let present: Vec<Present> = (self.placements.iter())
            .map(
                |placement| match (&placement.change, placement.under_way()) {
                    (_, Some(change)) => self.present(&change.to, &[]),
                    (Some(change), None) => self.present(&placement.replicas, &change.to),
                    (None, None) => self.present(&placement.replicas, &[]),
                },
            )
            .collect();
        let targets = self.targets(&present, down, &lost);
        let mut plans = Vec::new();
        for (index, target) in targets.into_iter().enumerate() {
            let placement = &self.placements[index];
            let meant = match &placement.change {
                Some(change) => &change.to,
                None => &placement.replicas,
            };
            if placement.under_way().is_none() && *meant != target {
                plans.push((PartitionId(index as u16), target));
            }
        }
        plans
    }

    /// Returns the replicas that each partition should have.
    fn targets(
        &self,
        present: &[Present],
        down: &BTreeSet<NodeId>,
        lost: &BTreeSet<NodeId>,
    ) -> Vec<Vec<NodeId>> {
        let (candidates, replicas) = (self.candidates(), self.wanted_replicas());
        if self.aims_at_single(down) {
            let set = replica_set::choose(&candidates, present, replicas, down, self.leader_zone());
            if !set.is_empty() {
                return vec![set; present.len()];
            }
        }
        let wishes = Wishes {
            leader_zone: self.leader_zone(),
            limits_sets: self.limits_replica_sets(),
        };
        let mut targets = assign(wishes, &candidates, present, replicas);
        Substitutes::new(self, down, lost, &targets).apply(&mut targets);
        targets
    }

    /// Returns the progress of all moves.
    pub fn progress(&self) -> Progress {
        let moving = self.placements.iter().filter(|p| p.under_way().is_some());
        let done = self.placements.iter().filter(|p| p.change.is_none());
        Progress {
            moving: moving.count(),
            done: done.count(),
            total: self.placements.len(),
        }
    }

    /// Returns the number of partitions that move, are planned to, or lack a replica that the next plan will add.
    pub fn unsettled(&self) -> usize {
        let nodes = self.candidates().iter().filter(|it| it.weight > 0).count();
        let wanted = self.wanted_replicas().min(nodes);
        let placements = self.placements.iter();
        placements
            .filter(|it| it.change.is_some() || it.replicas.len() < wanted)
            .count()
    }

    /// Internal: returns how many more nodes the replicas of the policies need. A server that has always been alone needs none.
    pub fn missing_nodes(&self) -> usize {
        let nodes = self.candidates().iter().filter(|it| it.weight > 0).count();
        if self.has_grown() {
            self.wanted_replicas().saturating_sub(nodes)
        } else {
            0
        }
    }

    pub(super) fn candidates(&self) -> Vec<Candidate> {
        let normal = |state| state == MemberState::Normal;
        (self.members.iter())
            .filter(|(_, member)| normal(member.state))
            .map(|(&node, member)| Candidate {
                node,
                zone: member.zone.clone(),
                weight: member.weight,
            })
            .collect()
    }

    /// Returns a placement in which replaced nodes are substituted by their replacements.
    fn present(&self, replicas: &[NodeId], planned: &[NodeId]) -> Present {
        let place = |&node: &NodeId| match self.members.get(&node).map(|member| member.state) {
            Some(MemberState::Replaced(by)) if !replicas.contains(&by) => by,
            _ => node,
        };
        Present {
            replicas: replicas.iter().map(place).collect(),
            planned: planned.to_vec(),
        }
    }
}
