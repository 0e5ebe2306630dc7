//! Sets of replicas that a placement gives to quorum reads and writes.
//!
//! `replicas` is always the N of a database's policy: the database uses the first N replicas of a partition, or all if
//! there are fewer.

use std::collections::BTreeSet;

use coterie_protocol::{Epoch, NodeId};

use super::state::{Move, Placement, Step, Topology};

fn first(nodes: &[NodeId], replicas: usize) -> &[NodeId] {
    &nodes[..replicas.min(nodes.len())]
}

impl Placement {
    /// Creates a placement without a move.
    pub fn stable(replicas: Vec<NodeId>) -> Placement {
        Placement {
            replicas,
            change: None,
        }
    }

    /// Returns the replicas that receive writes: the old ones, and during a move also the new ones. A write needs its
    /// quorum in each of the two sets.
    pub fn write_sets(&self, replicas: usize) -> (&[NodeId], Option<&[NodeId]>) {
        let old = first(&self.replicas, replicas);
        let new = self.under_way().map(|change| first(&change.to, replicas));
        (old, new)
    }

    /// Returns the replicas that serve reads. The first live one coordinates read-modify-writes.
    pub fn read_set(&self, replicas: usize) -> &[NodeId] {
        match &self.change {
            Some(change) if change.step == Step::WriteBothReadNew => first(&change.to, replicas),
            _ => first(&self.replicas, replicas),
        }
    }

    /// Whether a node is a replica for some database, or is becoming one in a move that has begun. Data of the
    /// partition on any other node is void, even if a move to that node is planned.
    pub fn involves(&self, node: NodeId) -> bool {
        self.replicas.contains(&node)
            || (self.under_way()).is_some_and(|change| change.to.contains(&node))
    }

    /// Returns the epoch since which a new replica fetches its data, if the node is one that is not complete yet.
    pub fn joins_since(&self, node: NodeId) -> Option<Epoch> {
        let change = self.change.as_ref()?;
        let joins = change.step == Step::WriteBothReadOld
            && change.to.contains(&node)
            && !self.replicas.contains(&node);
        joins.then_some(change.since)
    }

    /// Returns the move, if it has begun.
    pub fn under_way(&self) -> Option<&Move> {
        (self.change.as_ref()).filter(|change| change.step > Step::Planned)
    }

    /// Returns the nodes that must fetch data for the move. `counts` are the numbers of replicas of all policies.
    pub fn joining(&self, counts: &BTreeSet<usize>) -> BTreeSet<NodeId> {
        let Some(change) = &self.change else {
            return BTreeSet::new();
        };
        let new = |&count: &usize| {
            let old = first(&self.replicas, count);
            (first(&change.to, count).iter()).filter(move |node| !old.contains(node))
        };
        counts.iter().flat_map(new).copied().collect()
    }

    /// Whether the move only changes the order of replicas, for policies with these numbers of replicas.
    pub(super) fn same_sets(&self, counts: &BTreeSet<usize>) -> bool {
        let Some(change) = &self.change else {
            return true;
        };
        counts.iter().all(|&count| {
            let old: BTreeSet<_> = first(&self.replicas, count).iter().collect();
            old == first(&change.to, count).iter().collect()
        })
    }
}

impl Topology {
    /// Returns the different numbers of replicas that databases have.
    pub(crate) fn replica_counts(&self) -> BTreeSet<usize> {
        let default = self.default_policy.replicas;
        let of_policies = self.policies.values().map(|policy| policy.replicas);
        of_policies
            .chain([default])
            .map(|count| usize::from(count.max(1)))
            .collect()
    }

    /// Returns the number of replicas that each partition should have: the highest of all databases.
    pub fn wanted_replicas(&self) -> usize {
        self.replica_counts().last().copied().unwrap_or(1)
    }
}
