//! Changes of the topology, and how each produces the next topology.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use coterie_protocol::internal::request_id::CLIENT_ORIGIN;
use coterie_protocol::{
    ClusterId, DatabaseId, Epoch, Incarnation, NodeId, PartitionId, Partitions, Quorum,
};
use serde::{Deserialize, Serialize};

use super::common::{AMENDMENT_BYTES_MAX, Amendment, COMMON_BYTES_MAX};
use super::state::{Member, MemberState, Move, Placement, Policy, Step, Topology};

/// Maximum number of members in a topology. Joining has a lower limit.
pub const MAX_MEMBERS: usize = 1024;
/// Maximum number of replicas in a policy.
pub const MAX_REPLICAS: u8 = 16;

/// A node's description of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Description {
    /// Address for clients.
    pub address: SocketAddr,
    /// Hostname that clients are told instead of the address, if there is one.
    pub hostname: Option<String>,
    /// Address for other nodes: TCP and UDP.
    pub internal: SocketAddr,
    /// Zone of the node. Replicas of a partition are spread over zones.
    pub zone: String,
    /// Share of the partitions, relative to other nodes. 0 for none.
    pub weight: u32,
}

/// Identifies the present step of a partition's move, so that a change that completes it is applied only once.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stage {
    /// The partition.
    pub partition: PartitionId,
    /// Present step of the move.
    pub step: Step,
    /// Epoch at which the step began.
    pub since: Epoch,
}

/// A change of the topology. Each one that is accepted and has an effect begins the next epoch.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Change {
    /// Creates a cluster of one node that holds all partitions. Only possible as the first change.
    Found {
        /// Id of the new cluster.
        cluster: ClusterId,
        /// The number of partitions: a power of two up to 16384.
        partitions: u16,
        /// The first node.
        node: NodeId,
        /// Description of the node.
        description: Description,
        /// Default policy, for databases without their own.
        policy: Policy,
    },
    /// Adds a node. Has no effect if it is a member already with the same description.
    AddMember {
        /// The node.
        node: NodeId,
        /// Description of the node.
        description: Description,
    },
    /// Replaces the description of a member.
    UpdateMember {
        /// The node.
        node: NodeId,
        /// The new description.
        description: Description,
    },
    /// Gives a new incarnation to a member that has lost its data or was restored from a copy.
    RenewIncarnation {
        /// The node.
        node: NodeId,
        /// The previous incarnation, so that a repeated change has no effect.
        from: Incarnation,
    },
    /// Moves all partitions of a member to other nodes.
    Drain {
        /// The node.
        node: NodeId,
    },
    /// Lets a member that is drained or replaced hold partitions again. See [`Topology::check_resume`].
    Resume {
        /// The node.
        node: NodeId,
    },
    /// Replaces a member by another one, which takes over its partitions.
    Replace {
        /// The node to be replaced, alive or dead.
        old: NodeId,
        /// The node that takes over.
        new: NodeId,
    },
    /// Removes a member that is drained or replaced and holds no partitions any more.
    RemoveMember {
        /// The node.
        node: NodeId,
    },
    /// Changes the policy of a database.
    SetPolicy {
        /// The database.
        database: DatabaseId,
        /// The new policy.
        policy: Policy,
    },
    /// Changes the default policy, for databases without their own.
    SetDefaultPolicy {
        /// The new policy.
        policy: Policy,
    },
    /// Plans moves: the new replicas of each partition, the preferred coordinator first. Its present replicas cancel an
    /// earlier plan.
    Plan {
        /// The plans. None of the partitions may be moving.
        moves: Vec<(PartitionId, Vec<NodeId>)>,
    },
    /// Completes the present step of moves and begins the next one. After the last step the new replicas replace the
    /// old ones.
    Advance {
        /// Present steps of the moves.
        stages: Vec<Stage>,
    },
    /// Cancels moves whose new replicas do not serve reads yet.
    RollBack {
        /// Present steps of the moves.
        stages: Vec<Stage>,
    },
    /// Changes users, libraries or settings. Proposed only once all members can decode it.
    Amend(Amendment),
}

/// Reason why a change is refused.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum Refusal {
    /// There is a cluster already.
    #[error("the cluster exists already")]
    Founded,
    /// There is no cluster yet.
    #[error("there is no cluster yet")]
    NotFounded,
    /// The number of partitions is invalid.
    #[error("the number of partitions must be a power of two from 1 to 16384, not {0}")]
    InvalidPartitions(u16),
    /// The node is not a member.
    #[error("node {0} is not a member")]
    UnknownMember(NodeId),
    /// The node is a member already, with another description.
    #[error("node {0} is a member already")]
    DuplicateMember(NodeId),
    /// Another member has the same address.
    #[error("address {address} already belongs to node {of}")]
    DuplicateAddress {
        /// The address.
        address: SocketAddr,
        /// The member that has it.
        of: NodeId,
    },
    /// The cluster has the maximum number of members.
    #[error("a cluster has at most {MAX_MEMBERS} members")]
    TooManyMembers,
    /// All incarnations have been assigned.
    #[error("this cluster has used all 65535 actor ids, which identify the incarnations of nodes")]
    OutOfIncarnations,
    /// No other member could hold the partitions.
    #[error("no other node could hold the partitions of node {0}")]
    LastMember(NodeId),
    /// The member must be drained or replaced first.
    #[error("node {0} must be drained or replaced before it is removed")]
    NotDrained(NodeId),
    /// The member still holds partitions.
    #[error("node {node} still holds {partitions} partitions")]
    HoldsPartitions {
        /// The node.
        node: NodeId,
        /// Number of partitions that it holds.
        partitions: usize,
    },
    /// The replacement is invalid: a node can't replace itself or a member that another node replaces already, and it
    /// can't replace any while it is drained or replaced itself.
    #[error("node {new} can't replace node {old}")]
    InvalidReplacement {
        /// The node to be replaced.
        old: NodeId,
        /// The node that was to take over.
        new: NodeId,
    },
    /// The numbers in the policy are invalid.
    #[error("replicas must be from 1 to {MAX_REPLICAS}, and quorums from 1 to that number")]
    InvalidPolicy,
    /// The number of replicas can't change while partitions move.
    #[error(
        "partitions are migrating; change the number of replicas after rebalancing has finished"
    )]
    Moving,
    /// The partition does not exist.
    #[error("there is no partition {0}")]
    UnknownPartition(PartitionId),
    /// The new replicas are invalid.
    #[error("the new replicas of partition {0} are empty, repeated or not members")]
    InvalidTarget(PartitionId),
    /// The partition is moving already.
    #[error("partition {0} is already migrating")]
    UnderWay(PartitionId),
    /// The move is at another step, as a concurrent change was faster.
    #[error("the migration of partition {0} is not at this step")]
    OtherStep(PartitionId),
    /// The new replicas serve reads already.
    #[error("the migration of partition {0} can no longer be rolled back")]
    NoWayBack(PartitionId),
    /// There is no drain or replacement to cancel.
    #[error("node {0} is not being drained or replaced")]
    NotLeaving(NodeId),
    /// The drain is complete and can't be cancelled any more.
    #[error(
        "the drain of node {0} is finished: it holds no partitions and can only be removed; it can join again with an \
         empty directory"
    )]
    Drained(NodeId),
    /// Another amendment was made since this one was drafted.
    #[error("it conflicts with a concurrent change")]
    Outdated,
    /// An amendment exceeds a limit.
    #[error(
        "a cluster's users, function libraries and settings are limited to {} MiB in total, and to {} MiB per change",
        COMMON_BYTES_MAX >> 20,
        AMENDMENT_BYTES_MAX >> 20
    )]
    TooLarge,
}

impl Topology {
    /// Returns the topology after a change, or an equal one if the change has no effect.
    pub fn apply(&self, change: &Change) -> Result<Topology, Refusal> {
        if !self.is_founded() && !matches!(change, Change::Found { .. }) {
            return Err(Refusal::NotFounded);
        }
        let mut next = self.clone();
        next.epoch = Epoch(self.epoch.0 + 1);
        match change {
            Change::Found {
                cluster,
                partitions,
                node,
                description,
                policy,
            } => {
                next.found(*cluster, *partitions, *node, description)?;
                next.default_policy = *policy;
            }
            Change::AddMember { node, description } => next.add(*node, description)?,
            Change::UpdateMember { node, description } => next.update(*node, description)?,
            Change::RenewIncarnation { node, from } => next.renew_incarnation(*node, *from)?,
            Change::Drain { node } => next.drain(*node)?,
            Change::Resume { node } => next.member_mut(*node)?.state = MemberState::Normal,
            Change::Replace { old, new } => next.replace(*old, *new)?,
            Change::RemoveMember { node } => next.remove(*node)?,
            Change::SetPolicy { database, policy } => {
                next.check_policy(*policy, self.policy(*database))?;
                next.policies.insert(*database, *policy);
            }
            Change::SetDefaultPolicy { policy } => {
                next.check_policy(*policy, self.default_policy)?;
                next.default_policy = *policy;
            }
            Change::Plan { moves } => {
                moves
                    .iter()
                    .try_for_each(|(id, to)| next.plan_move(*id, to))?;
            }
            Change::Advance { stages } => {
                stages.iter().try_for_each(|stage| next.advance(*stage))?;
            }
            Change::RollBack { stages } => {
                stages.iter().try_for_each(|stage| next.roll_back(*stage))?;
            }
            Change::Amend(amendment) => Arc::make_mut(&mut next.common).amend(amendment)?,
        }
        next.check();
        Ok(next.unless_equal(self))
    }

    /// Returns this topology, with the epoch of `before` if nothing else differs.
    fn unless_equal(mut self, before: &Topology) -> Topology {
        let epoch = std::mem::replace(&mut self.epoch, before.epoch);
        if self != *before {
            self.epoch = epoch;
        }
        self
    }

    fn found(
        &mut self,
        cluster: ClusterId,
        partitions: u16,
        node: NodeId,
        description: &Description,
    ) -> Result<(), Refusal> {
        if self.cluster != ClusterId::default() {
            return Err(Refusal::Founded);
        }
        let count = Partitions::new(partitions).ok_or(Refusal::InvalidPartitions(partitions))?;
        self.cluster = cluster;
        self.add(node, description)?;
        self.placements = count
            .iter()
            .map(|_| Placement::stable(vec![node]))
            .collect();
        Ok(())
    }

    fn add(&mut self, node: NodeId, description: &Description) -> Result<(), Refusal> {
        if let Some(member) = self.members.get(&node) {
            let same = member.describes(description);
            return if same {
                Ok(())
            } else {
                Err(Refusal::DuplicateMember(node))
            };
        }
        if self.members.len() >= MAX_MEMBERS {
            return Err(Refusal::TooManyMembers);
        }
        let incarnation = self.next_incarnation()?;
        self.members
            .insert(node, Member::new(description, incarnation));
        Ok(())
    }

    fn update(&mut self, node: NodeId, description: &Description) -> Result<(), Refusal> {
        // Checked first: a node that was removed must learn that, even if another member has its addresses now.
        self.member_mut(node)?;
        self.check_addresses(node, description)?;
        self.member_mut(node)?.describe(description);
        Ok(())
    }

    fn renew_incarnation(&mut self, node: NodeId, from: Incarnation) -> Result<(), Refusal> {
        if self.member_mut(node)?.incarnation == from {
            let incarnation = self.next_incarnation()?;
            self.member_mut(node)?.incarnation = incarnation;
        }
        Ok(())
    }

    fn drain(&mut self, node: NodeId) -> Result<(), Refusal> {
        if self.member_mut(node)?.state == MemberState::Normal {
            self.member_mut(node)?.state = MemberState::Draining;
        }
        self.check_left(node)
    }

    /// Checks that the drain or replacement of a node can still be cancelled. Called before [`Change::Resume`] is
    /// proposed, not when it is applied: nodes of earlier versions apply that change without this check, and all nodes
    /// must come to the same result.
    pub fn check_resume(&self, node: NodeId) -> Result<(), Refusal> {
        let member = self.members.get(&node);
        let member = member.ok_or(Refusal::UnknownMember(node))?;
        if member.state == MemberState::Normal {
            Err(Refusal::NotLeaving(node))
        } else if self.holds(node) == 0 {
            Err(Refusal::Drained(node))
        } else {
            Ok(())
        }
    }

    fn replace(&mut self, old: NodeId, new: NodeId) -> Result<(), Refusal> {
        self.member_mut(old)?;
        let takes = self.member_mut(new)?.state == MemberState::Normal;
        let before = self.member_mut(old)?.state;
        let again = before == MemberState::Replaced(new);
        if old == new || !takes || (matches!(before, MemberState::Replaced(_)) && !again) {
            return Err(Refusal::InvalidReplacement { old, new });
        }
        self.member_mut(old)?.state = MemberState::Replaced(new);
        self.check_left(old)
    }

    fn remove(&mut self, node: NodeId) -> Result<(), Refusal> {
        if self.member_mut(node)?.state == MemberState::Normal {
            return Err(Refusal::NotDrained(node));
        }
        let partitions = self.holds(node);
        if partitions > 0 {
            return Err(Refusal::HoldsPartitions { node, partitions });
        }
        self.members.remove(&node);
        // A node that is gone replaces no other. Members that it was replacing are drained instead.
        for member in self.members.values_mut() {
            if member.state == MemberState::Replaced(node) {
                member.state = MemberState::Draining;
            }
        }
        Ok(())
    }

    /// Checks that a policy is valid and may follow `before`.
    fn check_policy(&self, policy: Policy, before: Policy) -> Result<(), Refusal> {
        let possible = |quorum| match quorum {
            Quorum::Count(count) => (1..=policy.replicas).contains(&count),
            Quorum::Majority | Quorum::All => true,
        };
        if !(1..=MAX_REPLICAS).contains(&policy.replicas)
            || !possible(policy.write_quorum)
            || !possible(policy.read_quorum)
        {
            return Err(Refusal::InvalidPolicy);
        }
        let moving = self.placements.iter().any(|p| p.under_way().is_some());
        if moving && policy.replicas != before.replicas {
            return Err(Refusal::Moving);
        }
        Ok(())
    }

    fn plan_move(&mut self, partition: PartitionId, to: &[NodeId]) -> Result<(), Refusal> {
        let distinct: BTreeSet<NodeId> = to.iter().copied().collect();
        let known = distinct.iter().all(|node| self.members.contains_key(node));
        let since = self.epoch;
        let placement = self.placement_mut(partition)?;
        if placement.under_way().is_some() {
            return Err(Refusal::UnderWay(partition));
        }
        if to.is_empty() || distinct.len() != to.len() || !known {
            return Err(Refusal::InvalidTarget(partition));
        }
        placement.change = (placement.replicas != to).then(|| Move {
            to: to.to_vec(),
            step: Step::Planned,
            since,
        });
        Ok(())
    }

    fn advance(&mut self, stage: Stage) -> Result<(), Refusal> {
        let (epoch, counts) = (self.epoch, self.replica_counts());
        let placement = self.at_stage(stage)?;
        let next = match stage.step {
            // No node gains or loses data: only the order changes.
            Step::Planned if placement.same_sets(&counts) => None,
            Step::Planned => Some(Step::WriteBothReadOld),
            Step::WriteBothReadOld => Some(Step::WriteBothReadNew),
            Step::WriteBothReadNew => None,
        };
        match (next, &mut placement.change) {
            (Some(step), Some(change)) => {
                change.step = step;
                change.since = epoch;
            }
            (_, change) => {
                if let Some(change) = change.take() {
                    placement.replicas = change.to;
                }
            }
        }
        Ok(())
    }

    fn roll_back(&mut self, stage: Stage) -> Result<(), Refusal> {
        let placement = self.at_stage(stage)?;
        if stage.step == Step::WriteBothReadNew {
            return Err(Refusal::NoWayBack(stage.partition));
        }
        placement.change = None;
        Ok(())
    }

    fn placement_mut(&mut self, partition: PartitionId) -> Result<&mut Placement, Refusal> {
        (self.placements.get_mut(partition.index())).ok_or(Refusal::UnknownPartition(partition))
    }

    /// Returns the placement of a partition if its move is at this step.
    fn at_stage(&mut self, stage: Stage) -> Result<&mut Placement, Refusal> {
        let placement = self.placement_mut(stage.partition)?;
        match &placement.change {
            Some(change) if (change.step, change.since) == (stage.step, stage.since) => {
                Ok(placement)
            }
            _ => Err(Refusal::OtherStep(stage.partition)),
        }
    }

    fn member_mut(&mut self, node: NodeId) -> Result<&mut Member, Refusal> {
        (self.members.get_mut(&node)).ok_or(Refusal::UnknownMember(node))
    }

    fn next_incarnation(&mut self) -> Result<Incarnation, Refusal> {
        let next = self
            .last_incarnation
            .0
            .checked_add(1)
            .filter(|next| *next < CLIENT_ORIGIN)
            .ok_or(Refusal::OutOfIncarnations)?;
        self.last_incarnation = Incarnation(next);
        Ok(self.last_incarnation)
    }

    /// Refuses the addresses of a description if another member has one of them.
    pub(super) fn check_addresses(
        &self,
        node: NodeId,
        description: &Description,
    ) -> Result<(), Refusal> {
        let others = self.members.iter().filter(|(other, _)| **other != node);
        for (&of, member) in others {
            for (address, theirs) in [
                (description.address, member.address),
                (description.internal, member.internal),
            ] {
                if address == theirs {
                    return Err(Refusal::DuplicateAddress { address, of });
                }
            }
        }
        Ok(())
    }

    /// Refuses if no member is left that can hold partitions. `node` is the one that the refusal names.
    fn check_left(&self, node: NodeId) -> Result<(), Refusal> {
        let holds = |member: &Member| member.state == MemberState::Normal && member.weight > 0;
        let left = self.members.values().any(holds);
        if left {
            Ok(())
        } else {
            Err(Refusal::LastMember(node))
        }
    }

    /// Returns the number of partitions of which a node is, or may become, a replica.
    pub fn holds(&self, node: NodeId) -> usize {
        let may_become = |placement: &Placement| {
            let change = placement.change.as_ref();
            change.is_some_and(|change| change.to.contains(&node))
        };
        let holds =
            |placement: &&Placement| placement.replicas.contains(&node) || may_become(placement);
        self.placements.iter().filter(holds).count()
    }

    fn check(&self) {
        let members = |nodes: &[NodeId]| nodes.iter().all(|node| self.members.contains_key(node));
        for placement in &self.placements {
            debug_assert!(
                !placement.replicas.is_empty(),
                "every partition has a replica"
            );
            debug_assert!(members(&placement.replicas), "replicas are members");
            debug_assert!(placement.change.as_ref().is_none_or(|c| members(&c.to)));
        }
    }
}

impl Member {
    fn new(description: &Description, incarnation: Incarnation) -> Member {
        let description = description.clone();
        Member {
            address: description.address,
            hostname: description.hostname,
            internal: description.internal,
            zone: description.zone,
            weight: description.weight,
            incarnation,
            state: MemberState::Normal,
        }
    }

    /// Replaces the member's description.
    pub fn describe(&mut self, description: &Description) {
        let state = self.state;
        *self = Member::new(description, self.incarnation);
        self.state = state;
    }

    /// Whether the member has this description.
    pub fn describes(&self, description: &Description) -> bool {
        self.description() == *description
    }

    /// Returns the member's description.
    pub fn description(&self) -> Description {
        Description {
            address: self.address,
            hostname: self.hostname.clone(),
            internal: self.internal,
            zone: self.zone.clone(),
            weight: self.weight,
        }
    }
}
