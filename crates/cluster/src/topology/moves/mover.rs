//! The leader's decisions on moves. Plain state, no I/O.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::{Epoch, NodeId, PartitionId};

use super::space::Space;
use crate::topology::consensus::{Fetch, Report};
use crate::topology::{Change, MemberState, Move, Placement, Policy, Stage, Step, Topology};

/// Inputs of the plan: the members, the number of replicas, and whether the layout is single.
type PlanInput = (Vec<(NodeId, String, u32, MemberState)>, usize, bool);

/// What a node has reported.
#[derive(Default)]
struct Reported {
    drained: Epoch,
    in_sync: BTreeSet<(PartitionId, Epoch)>,
}

/// Decides which moves take their next step.
pub struct Mover {
    /// Maximum number of partitions that move at a time.
    limit: usize,
    reports: BTreeMap<NodeId, Reported>,
    planned_for: Option<(PlanInput, Epoch)>,
}

impl Mover {
    pub fn new(limit: usize) -> Mover {
        Mover {
            limit: limit.max(1),
            reports: BTreeMap::new(),
            planned_for: None,
        }
    }

    /// Records the report of a node. Returns whether it says anything new.
    pub fn report(&mut self, from: NodeId, report: Report) -> bool {
        let known = self.reports.entry(from).or_default();
        let mut new = report.drained > known.drained;
        known.drained = known.drained.max(report.drained);
        for step in report.in_sync {
            new |= known.in_sync.insert(step);
        }
        new
    }

    /// Drops reports that no longer matter: of former members and of finished steps.
    pub fn prune(&mut self, topology: &Topology) {
        self.reports
            .retain(|node, _| topology.members.contains_key(node));
        for reported in self.reports.values_mut() {
            reported.in_sync.retain(|&(partition, since)| {
                let placement = topology.placements.get(partition.index());
                let change = placement.and_then(|placement| placement.change.as_ref());
                // Reports on an epoch that is not known here yet are kept.
                since > topology.epoch || change.is_some_and(|change| change.since == since)
            });
        }
    }

    /// Whether a new plan should be made: when members, the number of replicas or the layout have changed, or when all
    /// moves have ended. Returns true only once for each occasion.
    pub(crate) fn wants_plan(&mut self, topology: &Topology) -> bool {
        let member = |(&node, member): (&NodeId, &crate::topology::Member)| {
            (node, member.zone.clone(), member.weight, member.state)
        };
        let members = topology.members.iter().map(member).collect();
        let is_single = topology.aims_at_single(&BTreeSet::new());
        let input = (members, topology.wanted_replicas(), is_single);
        let quiet = topology.placements.iter().all(|p| p.under_way().is_none());
        let due = match &self.planned_for {
            Some((known, epoch)) => *known != input || (quiet && *epoch != topology.epoch),
            None => true,
        };
        if due {
            self.planned_for = Some((input, topology.epoch));
        }
        due
    }

    /// Requests another plan, as the last one was not agreed.
    pub(crate) fn plan_again(&mut self) {
        self.planned_for = None;
    }

    /// Returns the change that takes the next step of all moves that can take one, or the rollback of moves that have
    /// lost a new replica. `None` if there is neither.
    pub fn next(&self, topology: &Topology, live: &dyn Fn(NodeId) -> bool) -> Option<Change> {
        let counts = topology.replica_counts();
        let mut lost = Vec::new();
        let mut ready = Vec::new();
        let mut under_way = 0;
        for (partition, placement, change) in changes(topology) {
            let stage = Stage {
                partition,
                step: change.step,
                since: change.since,
            };
            let joining = placement.joining(&counts);
            match change.step {
                Step::Planned => {}
                Step::WriteBothReadOld => {
                    under_way += 1;
                    let in_sync = |node| self.in_sync(node, partition, change.since);
                    if !joining.iter().copied().all(live) {
                        lost.push(stage);
                    } else if self.barrier(topology, placement, change, live)
                        && joining.into_iter().all(in_sync)
                    {
                        ready.push(stage);
                    }
                }
                Step::WriteBothReadNew => {
                    under_way += 1;
                    if self.barrier(topology, placement, change, live) {
                        ready.push(stage);
                    }
                }
            }
        }
        if !lost.is_empty() {
            return Some(Change::RollBack { stages: lost });
        }
        if topology.wants_group() {
            // Partitions that share a leader take each step in one epoch, so that their quorums stay the same.
            ready.extend(self.begin(topology, &counts, usize::MAX, live));
            let are_all_ready = ready.len() == topology.placements.len();
            return are_all_ready.then_some(Change::Advance { stages: ready });
        }
        let room = self.limit.saturating_sub(under_way);
        ready.extend(self.begin(topology, &counts, room, live));
        (!ready.is_empty()).then_some(Change::Advance { stages: ready })
    }

    /// Returns the planned moves that can begin: all that need no data, and as many others as there is room for.
    fn begin(
        &self,
        topology: &Topology,
        counts: &BTreeSet<usize>,
        mut room: usize,
        live: &dyn Fn(NodeId) -> bool,
    ) -> Vec<Stage> {
        let mut planned = Vec::from_iter(changes(topology).filter(|it| it.2.step == Step::Planned));
        // Partitions that have lost a replica go before those that only move for balance.
        planned.sort_by_cached_key(|(_, it, _)| it.replicas.iter().copied().all(live));
        let (mut stages, mut deferred, mut space) = (Vec::new(), None, Space::of(topology));
        for (partition, placement, change) in planned {
            let alive = change.to.iter().filter(|&&node| live(node)).count();
            let can_write = 2 * alive > change.to.len();
            let can_fetch = placement.joining(counts).into_iter().all(live);
            let stage = Stage {
                partition,
                step: change.step,
                since: change.since,
            };
            // With fewer replicas than before, a majority of the others may be gone, and what they have with them.
            if placement.same_sets(counts) && alive == change.to.len() {
                stages.push(stage);
            } else if can_write && can_fetch && room > 0 {
                if space.take(placement, change) {
                    room -= 1;
                    stages.push(stage);
                } else {
                    deferred.get_or_insert(stage);
                }
            }
        }
        // Full nodes may wait for each other. If they wait for a dead node instead, only a lost replica may overfill them.
        let are_all_live = |nodes: &[NodeId]| nodes.iter().copied().all(live);
        let is_cycle = changes(topology).all(|(.., change)| are_all_live(&change.to));
        deferred
            .take_if(|it| !is_cycle && are_all_live(&topology.placement(it.partition).replicas));
        let is_quiet = topology
            .placements
            .iter()
            .all(|it| it.under_way().is_none());
        if stages.is_empty() && is_quiet {
            stages.extend(deferred);
        }
        stages
    }

    /// Returns the partitions that each new replica should fetch now.
    pub fn fetches(
        &self,
        topology: &Topology,
        live: &dyn Fn(NodeId) -> bool,
    ) -> BTreeMap<NodeId, Vec<Fetch>> {
        let counts = topology.replica_counts();
        let mut fetches: BTreeMap<NodeId, Vec<Fetch>> = BTreeMap::new();
        for (partition, placement, change) in changes(topology) {
            if change.step != Step::WriteBothReadOld
                || !self.barrier(topology, placement, change, live)
            {
                continue;
            }
            let drained = |node: &NodeId| live(*node) && self.drained(*node) >= change.since;
            let from: Vec<NodeId> = placement.replicas.iter().copied().filter(drained).collect();
            for node in placement.joining(&counts) {
                if live(node) && !self.in_sync(node, partition, change.since) {
                    fetches.entry(node).or_default().push(Fetch {
                        partition,
                        since: change.since,
                        from: from.clone(),
                    });
                }
            }
        }
        // In lockstep, all partitions are moving at once.
        fetches.values_mut().for_each(|it| it.truncate(self.limit));
        fetches
    }

    /// Returns the epoch that a node has reported as drained.
    pub(crate) fn drained(&self, node: NodeId) -> Epoch {
        let reported = self.reports.get(&node);
        reported.map_or(Epoch::default(), |reported| reported.drained)
    }

    fn in_sync(&self, node: NodeId, partition: PartitionId, since: Epoch) -> bool {
        let reported = self.reports.get(&node);
        reported.is_some_and(|reported| reported.in_sync.contains(&(partition, since)))
    }

    /// Whether no request of an epoch before the step can succeed any more: every live member has drained those epochs,
    /// and the old replicas that have not can't form a quorum with each other.
    fn barrier(
        &self,
        topology: &Topology,
        placement: &Placement,
        change: &Move,
        live: &dyn Fn(NodeId) -> bool,
    ) -> bool {
        let drained = |node: NodeId| self.drained(node) >= change.since;
        if !topology
            .members
            .keys()
            .all(|&node| !live(node) || drained(node))
        {
            return false;
        }
        let may_have_requests = |node| !drained(node);
        first_in_the_way(topology, placement, &may_have_requests, live).is_none()
    }
}

/// Returns one of the old replicas that may still have requests of earlier epochs, if there are enough of them to form
/// a quorum. A dead node that the operator has drained or replaced does not count, as it does not come back.
pub(super) fn first_in_the_way(
    topology: &Topology,
    placement: &Placement,
    may_have_requests: &dyn Fn(NodeId) -> bool,
    live: &dyn Fn(NodeId) -> bool,
) -> Option<NodeId> {
    let given_up = |node: NodeId| {
        let state = topology.members.get(&node).map(|member| member.state);
        state != Some(MemberState::Normal) && !live(node)
    };
    let policies = topology.policies.values().copied();
    policies
        .chain([topology.default_policy])
        .find_map(|policy| {
            let count = usize::from(policy.replicas).min(placement.replicas.len());
            let old = placement.replicas[..count].iter().copied();
            let open = old.filter(|node| may_have_requests(*node) && !given_up(*node));
            let first = open.clone().next();
            first.filter(|_| open.count() >= least_quorum(policy, count))
        })
}

/// Returns the smallest number of replicas that can acknowledge a write or answer a read. A policy whose quorums do not
/// intersect guarantees nothing; for it, returns a majority.
fn least_quorum(policy: Policy, replicas: usize) -> usize {
    let read = policy.read_quorum.of(replicas);
    let write = policy.write_quorum.of(replicas);
    if read + write > replicas {
        read.min(write)
    } else {
        replicas / 2 + 1
    }
}

pub(super) fn changes(
    topology: &Topology,
) -> impl Iterator<Item = (PartitionId, &Placement, &Move)> {
    (topology.placements.iter().enumerate()).filter_map(|(index, placement)| {
        let change = placement.change.as_ref()?;
        Some((PartitionId(index as u16), placement, change))
    })
}
