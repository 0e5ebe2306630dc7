//! Decides how a cluster replaces the members that it has lost. Plain state, no I/O, no clock.
//!
//! It makes the same changes as an operator would, for one member at a time. A member that comes back empty has a new id,
//! so the old one is replaced and removed. One that stays down is drained but remains a member, so that it is used again if
//! it returns.

use std::collections::{BTreeMap, BTreeSet};

use coterie_protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::{Change, Entries, Member, MemberState, Placement, Policy, Topic, Topology};

/// Share of a node's capacity, in percent, up to which healing gives it data.
const FULL_PERCENT: u64 = 80;

/// Name of the entry with the ids of the nodes that healing has taken out of use, or is about to. Only these are resumed automatically.
pub const NAME: &[u8] = b"healed-nodes";
/// Number of removed nodes that stay in that entry, so that an operator's command about one of them still succeeds.
const REMOVED_MAX: usize = 16;
/// By how many percentage points a node may become fuller than the fullest one is now. Equal nodes differ in overhead.
const SLACK_PERCENT: u64 = 5;

/// The metadata leader's view of a member.
#[derive(Clone, Copy, Debug)]
pub struct Observed {
    pub is_up: bool,
    /// Whether it has been up, or down, for `heal-after` without a break.
    pub is_steady: bool,
    /// Its own report, if it has given one.
    pub room: Option<Room>,
    /// Whether it reports that it has joined under the name of a member, and has never met a node of that name.
    pub is_successor: bool,
}

/// How much data a node has, and can take.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Room {
    pub used_bytes: u64,
    pub limit_bytes: u64,
    pub has_keys: bool,
}

/// The next thing to agree on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Remedy {
    Record(Entries),
    Propose(Change),
}

/// A lost member that keeps its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("node {node} is not replaced automatically, because {cause}")]
pub struct Blocked {
    pub node: NodeId,
    pub cause: Cause,
}

/// Why a lost member is not replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Cause {
    #[error("another node is being drained or replaced")]
    Busy,
    #[error("some partitions have lost the majority of their replicas")]
    NoQuorum,
    #[error("it may have the only copy of acknowledged writes, by the policy of a database")]
    WeakPolicy,
    #[error("no running node can take its partitions")]
    NoNode,
    #[error("its partitions would be in fewer zones")]
    Zones,
    #[error("the other nodes lack the room, or don't report it")]
    NoRoom,
}

impl Cause {
    pub const ALL: [Cause; 6] = [
        Cause::Busy,
        Cause::NoQuorum,
        Cause::WeakPolicy,
        Cause::NoNode,
        Cause::Zones,
        Cause::NoRoom,
    ];

    /// Returns its name in `CLUSTER INFO`.
    pub fn code(self) -> &'static str {
        match self {
            Cause::Busy => "busy",
            Cause::NoQuorum => "quorum",
            Cause::WeakPolicy => "policy",
            Cause::NoNode => "nodes",
            Cause::Zones => "zones",
            Cause::NoRoom => "room",
        }
    }
}

impl Member {
    /// Returns whether both were started under the same name: a hostname and port, or else an address.
    fn has_name_of(&self, other: &Member) -> bool {
        match (&self.hostname, &other.hostname) {
            (Some(own), Some(its)) => {
                own.eq_ignore_ascii_case(its) && self.address.port() == other.address.port()
            }
            (None, None) => self.address == other.address,
            _ => false,
        }
    }
}

impl Topology {
    /// Returns the ids of the nodes that healing has taken out of use, the latest first.
    pub fn healed_nodes(&self) -> impl Iterator<Item = NodeId> {
        let ids = self.common.get(Topic::Setting, NAME).unwrap_or_default();
        ids.as_chunks().0.iter().copied().map(NodeId)
    }

    /// Returns the entries of an amendment that adds a node to those, or takes it out.
    pub fn healed_entries(&self, node: NodeId, is_healed: bool) -> Entries {
        let mut removed = 0;
        let kept = self.healed_nodes().filter(|it| *it != node).filter(|it| {
            let is_member = self.members.contains_key(it);
            removed += usize::from(!is_member);
            is_member || removed <= REMOVED_MAX
        });
        let ids = is_healed.then_some(node).into_iter().chain(kept);
        let value = ids.flat_map(|id| id.0).collect();
        Entries::from([((Topic::Setting, NAME.into()), value)])
    }

    /// Returns the other members that have the name of this one.
    pub fn namesakes(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let own = self.members.get(&node);
        (self.members.iter())
            .filter(move |(id, it)| **id != node && own.is_some_and(|own| it.has_name_of(own)))
            .map(|(id, _)| *id)
    }

    /// Returns the member that has joined under the name of one that is down. Only that member knows whether both have
    /// run at the same time: see [`Observed::is_successor`].
    pub fn successor(&self, old: NodeId, is_up: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let former = self.members.get(&old).filter(|_| !is_up(old))?;
        let mut namesakes = self.namesakes(old).filter(|it| is_up(*it));
        // A name that several running nodes share, such as a load balancer's, identifies none.
        let (Some(id), None) = (namesakes.next(), namesakes.next()) else {
            return None;
        };
        let member = &self.members[&id];
        (member.incarnation > former.incarnation && member.state == MemberState::Normal)
            .then_some(id)
    }

    /// Returns the next step towards a cluster in which no lost member holds data; `None` if there is nothing to do now.
    pub fn remedy(&self, observed: &BTreeMap<NodeId, Observed>) -> Result<Option<Remedy>, Blocked> {
        let healer = Healer {
            topology: self,
            observed,
        };
        let mut blocked = None;
        for node in self.members.keys().copied() {
            match healer.remedy_for(node) {
                Ok(None) => {}
                Ok(remedy) => return Ok(remedy),
                Err(cause) => blocked = blocked.or(Some(Blocked { node, cause })),
            }
        }
        blocked.map_or(Ok(None), Err)
    }
}

struct Healer<'a> {
    topology: &'a Topology,
    observed: &'a BTreeMap<NodeId, Observed>,
}

impl Healer<'_> {
    fn is_up(&self, node: NodeId) -> bool {
        self.observed.get(&node).is_none_or(|it| it.is_up)
    }

    fn room(&self, node: NodeId) -> Option<Room> {
        self.observed.get(&node)?.room
    }

    fn successor(&self, old: NodeId) -> Option<NodeId> {
        let new = self.topology.successor(old, |it| self.is_up(it))?;
        self.observed.get(&new)?.is_successor.then_some(new)
    }

    /// Returns the members that have stayed down, and are yet to be drained.
    fn lost(&self) -> BTreeSet<NodeId> {
        let topology = self.topology;
        let is_lost = |id: &NodeId| {
            self.observed
                .get(id)
                .is_some_and(|it| !it.is_up && it.is_steady)
                && topology.members[id].state == MemberState::Normal
                && topology.holds(*id) > 0
        };
        topology.members.keys().copied().filter(is_lost).collect()
    }

    fn remedy_for(&self, node: NodeId) -> Result<Option<Remedy>, Cause> {
        let topology = self.topology;
        let is_leaving = topology.members[&node].state != MemberState::Normal;
        let is_steady = self.observed.get(&node).is_some_and(|it| it.is_steady);
        let is_recorded = topology.healed_nodes().any(|it| it == node);
        let holds_any = topology.holds(node) > 0;
        if self.is_up(node) {
            // Its old data must be gone before it is given the same partitions again: deletions since would be undone.
            let is_clean = holds_any || self.room(node).is_some_and(|it| !it.has_keys);
            // It is back with its own volume, so the empty node that was to replace it won't return.
            let has_reclaimed = self.observed.get(&node).is_some_and(|it| it.is_successor)
                && matches!(topology.members[&node].state, MemberState::Replaced(by) if !self.is_up(by));
            return Ok(match (is_recorded, is_leaving) {
                (true, false) => Some(Remedy::Record(topology.healed_entries(node, false))),
                (true, true) if (is_steady || has_reclaimed) && is_clean => {
                    Some(Remedy::Propose(Change::Resume { node }))
                }
                _ => None,
            });
        }
        let change = match (self.successor(node), is_leaving) {
            (Some(new), false) => Change::Replace { old: node, new },
            (Some(_), true) if !holds_any => Change::RemoveMember { node },
            (None, false) if is_steady && holds_any => Change::Drain { node },
            _ => return Ok(None),
        };
        let mut affected = vec![node];
        if holds_any {
            self.check(node, &change)?;
            // The planner must pass over the other lost members, as the check has assumed.
            affected.extend(self.lost());
        }
        affected.retain(|id| topology.healed_nodes().all(|it| it != *id));
        Ok(Some(match affected.first() {
            Some(id) => Remedy::Record(topology.healed_entries(*id, true)),
            None => Remedy::Propose(change),
        }))
    }

    /// Checks that a change which takes a node's partitions loses nothing, and leaves the cluster better off.
    fn check(&self, node: NodeId, change: &Change) -> Result<(), Cause> {
        let (topology, is_drain) = (self.topology, matches!(change, Change::Drain { .. }));
        // A migration to this node can't end, so it must not be waited for.
        let is_in_the_way = |(id, other): (&NodeId, &Member)| {
            let mut held = topology
                .placements
                .iter()
                .filter(|it| it.replicas.contains(id));
            let needs_node = |it: &Placement| {
                let change = it.change.as_ref();
                change.is_some_and(|it| it.to.contains(&node)) && !it.replicas.contains(&node)
            };
            // Without a replacement, the two may be different machines that share a name.
            let is_replaced = !is_drain || matches!(other.state, MemberState::Replaced(_));
            let is_same_machine = is_replaced && other.has_name_of(&topology.members[&node]);
            other.state != MemberState::Normal
                && !is_same_machine
                && topology.holds(*id) > 0
                && !held.any(needs_node)
        };
        if topology.members.iter().any(is_in_the_way) {
            return Err(Cause::Busy);
        }
        self.check_survivors(node, is_drain)?;
        let after = topology.apply(change).map_err(|_| Cause::NoNode)?;
        let targets = self.targets(&after, node);
        let zones = |nodes: &[NodeId]| {
            BTreeSet::from_iter(nodes.iter().map(|it| &topology.members[it].zone)).len()
        };
        for (placement, target) in topology.placements.iter().zip(&targets) {
            let (present, wanted) = (&placement.replicas, topology.wanted_replicas());
            let is_usable = |it: &NodeId| *it != node && (self.is_up(*it) || present.contains(it));
            if target.len() < present.len().min(wanted) || !target.iter().all(is_usable) {
                return Err(Cause::NoNode);
            }
            if is_drain && zones(target) < zones(present) {
                return Err(Cause::Zones);
            }
        }
        match is_drain {
            true => self.check_room(&targets),
            false => Ok(()),
        }
    }

    /// Checks that the other replicas have all acknowledged writes. A node that `may_be_running` is only cut off, perhaps.
    fn check_survivors(&self, node: NodeId, may_be_running: bool) -> Result<(), Cause> {
        let topology = self.topology;
        let has_majority =
            |set: &[NodeId]| 2 * set.iter().filter(|it| self.is_up(**it)).count() > set.len();
        let is_weak = |policy: &Policy, replicas: &[NodeId]| {
            let set = &replicas[..replicas.len().min(policy.replicas.into())];
            let writes_alone = policy.sloppy_quorum || policy.write_quorum.of(set.len()) < 2;
            set.contains(&node) && (!has_majority(set) || may_be_running && writes_alone)
        };
        let held = topology.placements.iter().map(|it| it.replicas.as_slice());
        let mut held = held.filter(|replicas| replicas.contains(&node));
        if !held.clone().all(has_majority) {
            return Err(Cause::NoQuorum);
        }
        let policies = || topology.policies.values().chain([&topology.default_policy]);
        match held.any(|replicas| policies().any(|policy| is_weak(policy, replicas))) {
            true => Err(Cause::WeakPolicy),
            false => Ok(()),
        }
    }

    /// Returns the replicas that each partition would have once `node` has left it.
    fn targets(&self, topology: &Topology, node: NodeId) -> Vec<Vec<NodeId>> {
        let down = topology
            .members
            .keys()
            .copied()
            .filter(|it| !self.is_up(*it));
        let meant = topology
            .placements
            .iter()
            .map(|placement| match &placement.change {
                Some(change) => change.to.clone(),
                None => placement.replicas.clone(),
            });
        let mut targets = Vec::from_iter(meant);
        for (partition, target) in topology.plan_avoiding(&down.collect(), self.lost()) {
            targets[partition.index()] = target;
        }
        // A migration that only rebalances waits for a member that is down, without holding up the others.
        for (placement, target) in topology.placements.iter().zip(&mut targets) {
            let present = &placement.replicas;
            let waits = target
                .iter()
                .any(|it| !self.is_up(*it) && !present.contains(it));
            if waits && !present.contains(&node) && !target.contains(&node) {
                target.clone_from(present);
            }
        }
        targets
    }

    /// Checks that no node becomes nearly full, unless the replicas are that full already.
    fn check_room(&self, targets: &[Vec<NodeId>]) -> Result<(), Cause> {
        let (placements, nodes) = (
            &self.topology.placements,
            self.topology.members.keys().copied(),
        );
        let held = |node| {
            placements
                .iter()
                .filter(|it| it.replicas.contains(&node))
                .count() as u64
        };
        let percent = |bytes: u64, room: Room| bytes.saturating_mul(100) / room.limit_bytes.max(1);
        let holders = nodes
            .clone()
            .filter_map(|node| Some((held(node), self.room(node)?)));
        let (mut partitions, mut bytes, mut allowed) = (0, 0u64, FULL_PERCENT);
        for (count, room) in holders.filter(|(count, _)| *count > 0) {
            (partitions, bytes) = (partitions + count, bytes.saturating_add(room.used_bytes));
            allowed = allowed.max((percent(room.used_bytes, room) + SLACK_PERCENT).min(100));
        }
        let bytes_each = bytes.checked_div(partitions).ok_or(Cause::NoRoom)?;
        for node in nodes {
            let count = targets.iter().filter(|it| it.contains(&node)).count() as u64;
            let fits = |room| percent(bytes_each.saturating_mul(count), room) <= allowed;
            if count > held(node) && !self.room(node).is_some_and(fits) {
                return Err(Cause::NoRoom);
            }
        }
        Ok(())
    }
}
