//! Plans the recovery of a cluster that has lost a majority for good. No I/O.
//!
//! The survivors become a new cluster, the *successor*. Its id fences the lost members, since nodes of different
//! clusters refuse each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use coterie_consensus::{Choice, NodeSet, Sets, Standing, choose};
use coterie_protocol::{Epoch, NodeId};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::state::{MemberState, Placement, Step, Topology};
use crate::transport::endpoint::encode;

/// Number of epochs that a recovery skips. Clients may know epochs that the survivors never heard of.
const SKIPPED_EPOCHS: u64 = 1_000_000;

/// The state of each survivor's replicas, with an entry for every partition.
pub type Survivors = BTreeMap<NodeId, Vec<Standing>>;

/// What the survivors have of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Remains {
    /// Every write that a majority has acknowledged.
    Intact,
    /// A complete replica, which may lack the latest writes.
    Stale,
    /// Only a replica that was being copied or repaired.
    Incomplete,
    /// No replica.
    Nothing,
}

/// The plan by which the survivors of a cluster continue without its lost members.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RecoveryPlan {
    /// First topology of the successor. Its cluster id is derived from the whole plan, and so identifies the plan.
    pub topology: Topology,
    /// The members that are given up, with their addresses for clients.
    pub lost: Vec<(NodeId, SocketAddr)>,
    /// What is left of each partition.
    pub remains: Vec<Remains>,
}

impl RecoveryPlan {
    /// Plans the recovery. There must be a survivor, and all survivors must be members.
    pub fn new(before: &Topology, survivors: &Survivors) -> RecoveryPlan {
        let mut topology = before.clone();
        topology.epoch = Epoch(before.epoch.0 + SKIPPED_EPOCHS);
        let lost = (topology.members).extract_if(.., |id, _| !survivors.contains_key(id));
        let lost = lost.map(|(id, member)| (id, member.address)).collect();
        for member in topology.members.values_mut() {
            // The nodes that were to take over from a leaving member may be gone.
            member.state = MemberState::Normal;
        }
        let mut remains = Vec::new();
        // Spreading the lost partitions of a group would shard it.
        let spread = if before.wants_group() {
            1
        } else {
            survivors.len()
        };
        let placements = topology.placements.iter_mut().enumerate();
        for ((partition, placement), fallback) in
            placements.zip(survivors.keys().take(spread).cycle())
        {
            let (mut replicas, left) = Replicas::of(placement, partition, survivors).remaining();
            if replicas.is_empty() {
                replicas.push(*fallback);
            }
            *placement = Placement::stable(replicas);
            remains.push(left);
        }
        let mut plan = RecoveryPlan {
            topology,
            lost,
            remains,
        };
        let digest = Sha256::digest(encode(&plan));
        let digest = u64::from_le_bytes(std::array::from_fn(|index| digest[index]));
        plan.topology.cluster = before.cluster.successor(digest);
        plan
    }

    /// Returns whether a node's data of a partition is carried over. Anything else that it has is left from a migration.
    pub fn keeps(&self, node: NodeId, partition: usize) -> bool {
        self.remains[partition] != Remains::Nothing
            && self.topology.placements[partition].involves(node)
    }
}

impl Topology {
    /// Returns whether the survivors can elect a leader for every partition without a recovery.
    pub fn can_elect_all(&self, survivors: &Survivors) -> bool {
        let mut placements = self.placements.iter().enumerate();
        placements.all(|(partition, it)| Replicas::of(it, partition, survivors).can_elect())
    }
}

/// The replicas of one partition after the loss.
struct Replicas {
    /// The sets that vote (R12).
    sets: Sets,
    /// The surviving replicas, each with its bit in the sets. Those to which a migration is still copying data are in no set.
    surviving: Vec<(NodeId, NodeSet, Standing)>,
}

impl Replicas {
    fn of(placement: &Placement, partition: usize, survivors: &Survivors) -> Replicas {
        let (old, new) = placement.write_sets(usize::MAX);
        let mut seen = BTreeSet::new();
        let all = old
            .iter()
            .chain(new.unwrap_or_default())
            .filter(|id| seen.insert(**id));
        let all: Vec<(NodeId, NodeSet)> = all
            .enumerate()
            .map(|(index, id)| (*id, 1 << index))
            .collect();
        let bits = |set: &[NodeId]| {
            let members = all.iter().filter(|(id, _)| set.contains(id));
            members.fold(0, |bits, (_, bit)| bits | bit)
        };
        let joint = placement
            .under_way()
            .filter(|it| it.step == Step::WriteBothReadNew);
        let surviving = all
            .iter()
            .filter_map(|&(id, bit)| Some((id, bit, survivors.get(&id)?[partition])));
        Replicas {
            sets: Sets::new(bits(old), joint.map(|it| bits(&it.to))),
            surviving: surviving.collect(),
        }
    }

    fn voters(&self) -> impl Iterator<Item = &(NodeId, NodeSet, Standing)> {
        self.surviving
            .iter()
            .filter(|(_, bit, _)| self.sets.all() & bit != 0)
    }

    fn can_elect(&self) -> bool {
        let votes: Vec<_> = self.voters().map(|&(_, bit, it)| (bit, it)).collect();
        choose(&self.sets, &votes) != Choice::Wait
    }

    /// Returns the nodes that hold the partition after the recovery. They elect the best replica as usual (R3).
    fn remaining(&self) -> (Vec<NodeId>, Remains) {
        let complete = || self.voters().filter(|(.., it)| it.is_complete());
        if complete().next().is_none() {
            let all: Vec<_> = self.surviving.iter().map(|(id, ..)| *id).collect();
            let remains = if all.is_empty() {
                Remains::Nothing
            } else {
                Remains::Incomplete
            };
            return (all, remains);
        }
        let sound = complete().filter(|(.., it)| !it.may_have_lost_log);
        let sound: NodeSet = sound.fold(0, |bits, (_, bit, _)| bits | bit);
        // A write can be missing only if the other replicas were enough to acknowledge it.
        let mut majorities = self.sets.majorities();
        let remains =
            match majorities.any(|(set, need)| (set & !sound).count_ones() >= u32::from(need)) {
                true => Remains::Stale,
                false => Remains::Intact,
            };
        (self.voters().map(|(id, ..)| *id).collect(), remains)
    }
}
