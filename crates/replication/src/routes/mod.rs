//! Where each partition's requests go under one epoch of the topology.

pub(crate) mod epochs;
pub(crate) mod quorum;

use std::sync::{Arc, OnceLock};

use coterie_base::databases::Databases;
use coterie_cluster::topology::{self, Policy, Step, Topology};
use coterie_consensus::Sets;
use coterie_disk::wal::Durability;
use coterie_protocol::{DatabaseId, Epoch, NodeId, PartitionId};
use coterie_store::effect::Effects;
use coterie_store::linearizable::intents::Intent;
use smallvec::SmallVec;

use crate::peers::{NodeSet, OWN, Peer, Peers};
use quorum::{Quorum, Terms};

/// By so much slower than others a node may be and lead, in microseconds.
const SLOW_MICROS: u32 = 10_000;

/// Replicas in their order: the preferred coordinator first.
pub type Replicas = SmallVec<Arc<Peer>, 3>;

/// The quorums of a write: one, and while a partition moves a second one.
pub type WriteQuorums = SmallVec<Quorum, 2>;

/// See the module.
pub struct Routes {
    /// The epoch.
    pub epoch: Epoch,
    /// The topology it was made from.
    pub topology: Arc<Topology>,
    partitions: Box<[Route]>,
    /// From how many replicas of each key on this node has every key.
    all_here_from: Option<u8>,
    /// Whether there are [`Routes::durabilities`].
    has_durabilities: bool,
    wants_group: bool,
    /// The nodes that share a partition with this one, which is among them if it has any.
    pub(crate) neighbors: NodeSet,
    /// The result of [`Routes::topology_led_by`] for each member.
    led_by: Box<[(NodeId, OnceLock<Arc<Topology>>)]>,
}

/// Where one partition's requests go.
pub struct Route {
    /// Those who have all of it: reads and read-modify-writes go to them.
    full: Replicas,
    /// While it moves: the other set that every write must reach too.
    other: Option<Replicas>,
    sets: Sets,
    /// A majority of each of these sets.
    majorities: WriteQuorums,
    holders: NodeSet,
    /// The members in `leader-zone`.
    leader_zone: NodeSet,
    /// The members in this node's zone.
    own_zone: NodeSet,
    /// The epoch in which this changed last, as far as this node has seen.
    pub changed: Epoch,
}

impl Routes {
    /// The routes of a topology. `None` if there have been more nodes than this process can tell apart.
    pub fn new(topology: Arc<Topology>, peers: &Peers, before: Option<&Routes>) -> Option<Routes> {
        let epoch = topology.epoch;
        let find = |ids: &[NodeId]| -> Option<Replicas> {
            ids.iter().map(|id| peers.get_or_add(*id)).collect()
        };
        let (mut leader_zone, mut own_zone) = (0, 0);
        let own = topology.members.get(&peers.own().id);
        for (id, member) in &topology.members {
            let peer = peers.get_or_add(*id)?;
            peer.set_incarnation(member.incarnation);
            if topology.leader_zone() == Some(member.zone.as_str()) {
                leader_zone |= peer.bit();
            }
            if own.is_some_and(|it| it.zone == member.zone) {
                own_zone |= peer.bit();
            }
        }
        let mut partitions = Vec::with_capacity(topology.placements.len());
        for (index, placement) in topology.placements.iter().enumerate() {
            let same = before.filter(|before| before.topology.placements[index] == *placement);
            let old = find(&placement.replicas)?;
            let (full, other) = match &placement.change {
                Some(change) if change.step == Step::WriteBothReadOld => {
                    (old, Some(find(&change.to)?))
                }
                Some(change) if change.step == Step::WriteBothReadNew => {
                    (find(&change.to)?, Some(old))
                }
                _ => (old, None),
            };
            let is_joint = is_joint(placement);
            let others = other.as_deref().map(bits);
            let sets = Sets::new(bits(&full), others.filter(|_| is_joint));
            let majorities = sets
                .majorities()
                .map(|(set, need)| Quorum::strict(set, need))
                .collect();
            partitions.push(Route {
                holders: bits(&full) | others.unwrap_or(0),
                full,
                other,
                sets,
                majorities,
                leader_zone,
                own_zone,
                changed: same.map_or(epoch, |before| before.partitions[index].changed),
            });
        }
        // The place of this node among the replicas of each partition; the last of these places decides.
        let place = |route: &Route| route.full.iter().position(|peer| peer.index == 0);
        let places: Option<Vec<usize>> = partitions.iter().map(place).collect();
        let last = places.and_then(|places| places.into_iter().max());
        let shared = partitions
            .iter()
            .map(|it| it.holders)
            .filter(|it| it & OWN != 0);
        let mut routes = Routes {
            neighbors: shared.fold(0, |all, it| all | it),
            led_by: topology
                .members
                .keys()
                .map(|id| (*id, OnceLock::new()))
                .collect(),
            all_here_from: last.and_then(|last| u8::try_from(last + 1).ok()),
            epoch,
            wants_group: topology.wants_group(),
            topology,
            partitions: partitions.into(),
            has_durabilities: false,
        };
        let has_durabilities = routes.durabilities().next().is_some();
        routes.has_durabilities = has_durabilities;
        Some(routes)
    }

    /// Where a partition's requests go.
    pub fn route(&self, partition: PartitionId) -> &Route {
        &self.partitions[partition.index()]
    }

    /// Returns whether one node leads all data, so that clients are best sent there.
    pub fn has_one_leader(&self) -> bool {
        self.partitions.len() == 1 || self.wants_group()
    }

    /// Returns whether the layout is single and all partitions have the same placement, so that they should form a group.
    pub fn wants_group(&self) -> bool {
        self.wants_group
    }

    /// Returns whether one request may use any keys of a database, since one node executes all.
    pub fn is_one_keyspace(&self, database: DatabaseId) -> bool {
        self.wants_group && !self.policy(database).merges()
    }

    /// All partitions.
    pub fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Route)> {
        self.partitions
            .iter()
            .enumerate()
            .map(|(index, route)| (PartitionId(index as u16), route))
    }

    /// Whether this node alone answers every read of an eventually consistent database, at this level or at the database's own.
    pub fn answers_all_reads(&self, database: DatabaseId, level: Option<topology::Quorum>) -> bool {
        let policy = self.policy(database);
        let level = level.unwrap_or(policy.read_quorum);
        self.all_here_from
            .is_some_and(|from| policy.replicas >= from)
            && policy.merges()
            && level.of(usize::from(policy.replicas)) <= 1
    }

    /// Whether there may be a database for which nothing is kept for replicas that are away.
    pub(crate) fn has_unhinted(&self) -> bool {
        let mut policies = self.topology.policies.values();
        !self.topology.default_policy.hinted_handoff
            || policies.any(|policy| !policy.hinted_handoff)
    }

    /// Whether the log is kept for replicas that are away, given the databases in use.
    pub fn keeps_hints(&self, used: &Databases) -> bool {
        used.is_empty()
            || used
                .iter()
                .any(|database| self.policy(database).hinted_handoff)
    }

    /// The durabilities that databases have of their own.
    pub fn durabilities(&self) -> impl Iterator<Item = Durability> {
        let policies = self.topology.policies.values();
        let all = policies.chain([&self.topology.default_policy]);
        all.filter_map(|policy| policy.durability)
    }

    /// Whether any of these effects is of a database that is only acknowledged when it is on the disk, or a phase of a
    /// distributed transaction (X10). `otherwise` is the durability of databases that have none of their own.
    pub fn wants_sync(&self, otherwise: Durability, database: DatabaseId, effects: &[u8]) -> bool {
        if !self.wants_group && Intent::is_among(effects) {
            return true;
        }
        if !self.has_durabilities {
            return otherwise == Durability::Always;
        }
        let mut databases = Effects::new(database, effects).flatten();
        databases.any(|(database, _)| {
            let own = self.policy(database).durability;
            own.unwrap_or(otherwise) == Durability::Always
        })
    }

    /// Whether changes that a replica has missed may include any for which [`Routes::wants_sync`] holds.
    pub(crate) fn may_want_sync(&self) -> bool {
        self.has_durabilities || !self.wants_group
    }

    /// Whether any database has a durability of its own.
    pub(crate) fn has_durabilities(&self) -> bool {
        self.has_durabilities
    }

    /// Whether nothing of these effects is kept for replicas that are away.
    pub(crate) fn is_without_hints(&self, database: DatabaseId, effects: &[u8]) -> bool {
        let mut databases = Effects::new(database, effects).flatten();
        databases.all(|(database, _)| !self.policy(database).hinted_handoff)
    }

    /// How a database is replicated.
    pub fn policy(&self, database: DatabaseId) -> Policy {
        self.topology.policy(database)
    }

    /// Returns the topology with a member as the first replica of all its partitions.
    pub(crate) fn topology_led_by(&self, leader: NodeId) -> &Arc<Topology> {
        let Some((_, sorted)) = self.led_by.iter().find(|it| it.0 == leader) else {
            return &self.topology;
        };
        sorted.get_or_init(|| {
            let mut topology = Topology::clone(&self.topology);
            for placement in &mut topology.placements {
                placement.replicas.sort_by_key(|id| *id != leader);
                if let Some(change) = &mut placement.change {
                    change.to.sort_by_key(|id| *id != leader);
                }
            }
            Arc::new(topology)
        })
    }
}

/// Returns whether the old and the new replicas of a partition decide together (R12).
fn is_joint(placement: &topology::Placement) -> bool {
    coterie_base::test_hooks::inject_bug!(NewSetDecidesAlone, return false);
    placement
        .change
        .as_ref()
        .is_some_and(|change| change.step == Step::WriteBothReadNew)
}

fn bits(replicas: &[Arc<Peer>]) -> NodeSet {
    replicas.iter().fold(0, |set, peer| set | peer.bit())
}

fn quorum(replicas: &[Arc<Peer>], level: topology::Quorum, terms: Terms) -> Quorum {
    Quorum {
        members: bits(replicas),
        need: level.of(replicas.len()) as u8,
        terms,
    }
}

/// Who counts of a database's replicas. A level that a connection has chosen is what it says, also of a database with
/// sloppy quorums.
pub(crate) fn terms(policy: &Policy, chosen: Option<topology::Quorum>) -> Terms {
    Terms {
        sloppy: policy.sloppy_quorum && chosen.is_none(),
        unhinted: !policy.hinted_handoff,
        synced: policy.durability == Some(Durability::Always),
        any_kind: false,
    }
}

impl Route {
    /// Those who have everything of a database with this policy, in order.
    pub fn readers(&self, policy: &Policy) -> &[Arc<Peer>] {
        &self.full[..self.full.len().min(usize::from(policy.replicas).max(1))]
    }

    /// All who have, or will have, the partition for some database.
    pub fn all_holders(&self) -> NodeSet {
        self.holders
    }

    /// Returns the holders that have all of the partition: while it moves, those that reads go to.
    pub(crate) fn full_holders(&self) -> NodeSet {
        bits(&self.full)
    }

    /// Whether this node is one of those who have everything.
    pub fn is_local(&self, policy: &Policy) -> bool {
        bits(self.readers(policy)) & OWN != 0
    }

    /// Returns the replicas that decide about a linearizable partition. New ones learn first, and have a say when they are
    /// complete (R12).
    pub fn sets(&self) -> Sets {
        self.sets.clone()
    }

    /// Returns the quorums that commit a change of a linearizable partition (R5).
    pub fn majorities(&self) -> &[Quorum] {
        &self.majorities
    }

    /// Returns the first replica that is fit to lead: live, and not much slower than others.
    pub(crate) fn first_fit(&self, is_fit: impl Fn(&Peer) -> bool) -> Option<&Arc<Peer>> {
        self.all_fit(is_fit).next()
    }

    /// Returns all such replicas in their order, but those of the leader zone first.
    pub(crate) fn all_fit(
        &self,
        is_fit: impl Fn(&Peer) -> bool,
    ) -> impl Iterator<Item = &Arc<Peer>> {
        let is_live = move |peer: &&Arc<Peer>| peer.is_live() && is_fit(peer);
        let live = self.full.iter().filter(&is_live);
        let fastest = live.map(|peer| peer.slowness()).min().unwrap_or(0);
        // The pauses that `failure-timeout-ms` tolerates also lengthen the mean round trip. Distance is not slowness.
        let link = self.full.iter().find_map(|peer| peer.link());
        let tolerated = link.map_or(0, |link| {
            (link.tolerance() / 10 + link.round_trips(1)).as_micros() as u32
        });
        let limit = fastest
            .saturating_mul(4)
            .saturating_add(SLOW_MICROS + tolerated);
        let placed = move |is_inside: bool| {
            self.full
                .iter()
                .filter(move |peer| self.is_in_leader_zone(peer.bit()) == is_inside)
        };
        placed(true)
            .chain(placed(false))
            .filter(move |peer| is_live(peer) && peer.slowness() <= limit)
    }

    pub(crate) fn is_in_leader_zone(&self, node: NodeSet) -> bool {
        self.leader_zone & node != 0
    }

    /// The preferred coordinator.
    pub fn first(&self) -> Option<&Arc<Peer>> {
        self.full.first()
    }

    /// Whether the partition stays where it is.
    pub fn is_settled(&self) -> bool {
        self.other.is_none()
    }

    /// Who must hold a write: at the level that a connection has chosen, or the database's own.
    pub fn write_quorums(&self, policy: &Policy, chosen: Option<topology::Quorum>) -> WriteQuorums {
        let level = chosen.unwrap_or(policy.write_quorum);
        let terms = terms(policy, chosen);
        let count = usize::from(policy.replicas).max(1);
        let mut quorums = WriteQuorums::new();
        quorums.push(quorum(self.readers(policy), level, terms));
        if let Some(other) = &self.other {
            let second = quorum(&other[..other.len().min(count)], level, terms);
            if second != quorums[0] {
                quorums.push(second);
            }
        }
        quorums
    }

    /// Who must agree on a read: at the level that a connection has chosen, or the database's own.
    pub fn read_quorum(&self, policy: &Policy, chosen: Option<topology::Quorum>) -> Quorum {
        let level = chosen.unwrap_or(policy.read_quorum);
        quorum(self.readers(policy), level, terms(policy, chosen))
    }

    /// The replica that coordinates read-modify-writes in an eventually consistent database: the first live one, unless its
    /// topology is stale. Such a replica lacks the writes of the others.
    pub fn coordinator(&self, policy: &Policy) -> Option<&Arc<Peer>> {
        let mut readers = self.readers(policy).iter();
        let current = readers.find(|peer| peer.is_live() && !peer.is_stale());
        current.or_else(|| self.first_live(policy))
    }

    /// Returns the replicas in this node's zone that could be the [`coordinator`](Self::coordinator), in their order.
    pub fn in_own_zone(&self, policy: &Policy) -> impl Iterator<Item = &Arc<Peer>> {
        let readers = self.readers(policy).iter();
        readers.filter(|peer| self.own_zone & peer.bit() != 0 && peer.is_live() && !peer.is_stale())
    }

    /// The first replica that is live. If none was heard from for a moment, one that is connected at least.
    pub fn first_live(&self, policy: &Policy) -> Option<&Arc<Peer>> {
        let readers = self.readers(policy);
        let live = readers.iter().find(|peer| peer.is_live());
        live.or_else(|| readers.iter().find(|peer| peer.is_connected()))
    }
}

/// Whether enough of a quorum's nodes are connected. One that is only slow makes nobody fail.
pub fn is_available(quorum: &Quorum, peers: &Peers) -> bool {
    peers.were_live(quorum.members) && quorum.members.count_ones() >= quorum.need.into()
        || peers.connected(quorum.members).count_ones() >= u32::from(quorum.needed(peers))
}
