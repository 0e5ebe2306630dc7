//! Stands in for Raft: agrees on changes of the topology at once, and lets each machine learn of them late.

use std::sync::Arc;

use coterie_base::test_hooks::random_range;
use coterie_cluster::topology::{Change, Mover, Quorum, Topology};
use coterie_config::Layout;
use coterie_executor::cluster::made_up;
use coterie_protocol::{DatabaseId, NodeId, PartitionId};

use super::machine::Machine;
use super::{Ms, one_in, one_of};

const STEP_EVERY: Ms = 8;

pub struct Consensus {
    pub topology: Arc<Topology>,
    mover: Mover,
    /// Whether machines learn of changes at once, as without faults.
    is_prompt: bool,
}

impl Consensus {
    pub fn new(topology: Arc<Topology>) -> Consensus {
        Consensus {
            topology,
            mover: Mover::new(4),
            is_prompt: false,
        }
    }

    /// Plans to move a partition to three random nodes, unless it is moving. In the single layout, all go with it.
    pub fn plan_move(&mut self) {
        let partition = PartitionId(random_range(0..self.topology.placements.len() as u16));
        let mut nodes: Vec<NodeId> = self.topology.members.keys().copied().collect();
        let to: Vec<NodeId> = (0..3)
            .map(|_| nodes.remove(random_range(0..nodes.len())))
            .collect();
        if self.topology.placement(partition).change.is_none() {
            let all = (0..self.topology.placements.len() as u16).map(PartitionId);
            let moving = all.filter(|id| *id == partition || self.topology.wants_group());
            let moves = moving.map(|id| (id, to.clone())).collect();
            self.agree(&Change::Plan { moves });
        }
    }

    /// Moves as many partitions at a time as a real cluster, and informs all machines at once.
    pub fn hurry(&mut self) {
        (self.mover, self.is_prompt) = (Mover::new(16), true);
    }

    pub fn drain(&mut self, node: NodeId) {
        self.agree(&Change::Drain { node });
        self.rebalance();
    }

    pub fn set_layout(&mut self, layout: Layout) {
        self.agree(&self.topology.layout_change(layout));
    }

    pub fn set_leader_zone(&mut self, zone: &str) {
        self.agree(&self.topology.leader_zone_change(zone));
    }

    /// Plans the moves that the layout asks for, unless others are under way.
    pub fn rebalance(&mut self) {
        if self
            .topology
            .placements
            .iter()
            .all(|it| it.change.is_none())
        {
            let moves = self.topology.plan();
            if !moves.is_empty() {
                self.agree(&Change::Plan { moves });
            }
        }
    }

    /// Plans a move and takes its first step, before any machine learns of either.
    pub fn begin_move(&mut self, partition: PartitionId, to: Vec<NodeId>) {
        let moves = vec![(partition, to)];
        self.agree(&Change::Plan { moves });
        let step = self.mover.next(&self.topology, &|_| true);
        self.agree(&step.expect("the move can begin"));
    }

    /// Begins a new epoch in which nothing moves.
    pub fn change_unused_policy(&mut self) {
        let mut policy = self.topology.default_policy;
        policy.hinted_handoff = false;
        let database = DatabaseId(1);
        self.agree(&Change::SetPolicy { database, policy });
    }

    pub fn make_eventually_consistent(&mut self, database: DatabaseId) {
        let mut policy = self.topology.default_policy;
        (policy.write_quorum, policy.read_quorum) = (Quorum::Count(1), Quorum::Count(1));
        self.agree(&Change::SetPolicy { database, policy });
    }

    /// Returns whether nothing moves, and all machines know that.
    pub fn is_settled(&self, machines: &[Machine]) -> bool {
        self.topology
            .placements
            .iter()
            .all(|it| it.change.is_none())
            && machines
                .iter()
                .all(|it| it.topology().epoch == self.topology.epoch)
    }

    pub fn step(&mut self, now: Ms, machines: &mut [Machine]) {
        if !now.is_multiple_of(STEP_EVERY) {
            return;
        }
        let reached = machines
            .iter()
            .enumerate()
            .filter(|(_, it)| now >= it.frozen_until.max(it.uninformed_until));
        let reached: Vec<_> = reached
            .filter_map(|(number, it)| {
                Some((made_up::id(number + 1), &it.process.as_ref()?.delegate))
            })
            .collect();
        for &(node, delegate) in &reached {
            let mut mailbox = delegate.mailbox.lock();
            mailbox
                .reports
                .drain(..)
                .for_each(|report| _ = self.mover.report(node, report));
            if let Some(from) = mailbox.spent.take() {
                self.agree(&Change::RenewIncarnation { node, from });
            }
        }
        let live = |node| reached.iter().any(|(id, _)| *id == node);
        if let Some(change) = self.mover.next(&self.topology, &live) {
            self.agree(&change);
        }
        let mut fetches = self.mover.fetches(&self.topology, &live);
        for (node, delegate) in &reached {
            delegate.mailbox.lock().agreed = Some(self.topology.epoch);
            // An order that does not fit is given again.
            let _ = fetches
                .remove(node)
                .map(|order| delegate.orders.try_send(order));
        }
        self.inform(now, machines);
    }

    fn inform(&self, now: Ms, machines: &mut [Machine]) {
        for machine in machines
            .iter_mut()
            .filter(|it| it.topology().epoch < self.topology.epoch && now >= it.uninformed_until)
        {
            if self.is_prompt {
                machine.next_topology = Some(self.topology.clone());
            } else if one_in(24) {
                machine.uninformed_until = now + random_range(0..one_of(&[100, 1000]));
            } else if one_in(2) {
                machine.next_topology = Some(self.topology.clone());
            }
        }
    }

    fn agree(&mut self, change: &Change) {
        self.topology = Arc::new(self.topology.apply(change).expect("a change that fits"));
        self.mover.prune(&self.topology);
        tracing::info!(epoch = self.topology.epoch.0, "AGREED {change:?}");
    }
}
