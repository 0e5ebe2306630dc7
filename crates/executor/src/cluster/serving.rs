//! What clients can do through a node now, partition by partition. It depends on the replicas that answer, the quorums
//! of the policy, and the node's own log.

use coterie_cluster::topology::{MemberState, Placement, Policy};
use coterie_protocol::{DatabaseId, NodeId, PartitionId, Quorum};

use super::{ClusterView, Liveness};

/// Availability of a partition, for databases with the same policy as database 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Serving {
    /// Liveness of the worst replica in a read quorum of the best replicas.
    pub read: Liveness,
    /// Liveness of the worst replica in a write quorum of the best replicas.
    pub write: Liveness,
    /// Whether this node refuses writes: it would coordinate them, but its log accepts none.
    pub is_refused: bool,
}

impl Serving {
    /// Returns whether reads are answered.
    pub fn can_read(&self) -> bool {
        self.read != Liveness::Down
    }

    /// Returns whether writes are accepted.
    pub fn can_write(&self) -> bool {
        self.write != Liveness::Down && !self.is_refused
    }
}

impl ClusterView {
    /// Returns the availability of a partition through this node.
    pub fn serving(&self, partition: PartitionId) -> Serving {
        let Some(placement) = self.topology.placements.get(partition.index()) else {
            return Serving {
                read: Liveness::Down,
                write: Liveness::Down,
                is_refused: false,
            };
        };
        let policy = self.policy(DatabaseId::DEFAULT);
        let replicas = usize::from(policy.replicas).max(1);
        let readers = placement.read_set(replicas);
        let (old, new) = placement.write_sets(replicas);
        let worst = |of, quorum| self.worst(of, quorum, policy.sloppy_quorum);
        let also_new = new.map_or(Liveness::Up, |new| worst(new, policy.write_quorum));
        Serving {
            read: worst(readers, policy.read_quorum),
            write: worst(old, policy.write_quorum).max(also_new),
            is_refused: self.log_failure.is_some() && readers.contains(&self.own),
        }
    }

    /// Returns the liveness of the worst replica in a quorum of the best replicas.
    fn worst(&self, replicas: &[NodeId], quorum: Quorum, is_sloppy: bool) -> Liveness {
        let mut reach: Vec<Liveness> = replicas.iter().map(|id| self.reach(*id)).collect();
        reach.sort_unstable();
        let mut needed = quorum.of(replicas.len());
        if is_sloppy {
            needed = needed.min(self.answering(replicas));
        }
        let last = needed.checked_sub(1).and_then(|last| reach.get(last));
        last.copied().unwrap_or(Liveness::Down)
    }

    /// Returns the liveness of a member for quorums. A silent member is down, whatever other members say.
    fn reach(&self, id: NodeId) -> Liveness {
        let peer = self.peer(id);
        if peer.answers {
            peer.liveness.min(Liveness::Suspect)
        } else {
            Liveness::Down
        }
    }

    fn answering(&self, replicas: &[NodeId]) -> usize {
        let reach = replicas.iter().map(|id| self.reach(*id));
        reach.filter(|reach| *reach != Liveness::Down).count()
    }

    /// Returns whether clients should go to another node: this one can read nothing, or it fails requests while it
    /// reaches only a minority of the members.
    pub fn is_cut_off(&self) -> bool {
        let members = Vec::from_iter(self.topology.members.keys().copied());
        let mut all = self.partitions().iter().map(|it| self.serving(it));
        match 2 * self.answering(&members) < members.len() {
            true => all.any(|it| it.read.max(it.write) == Liveness::Down),
            false => !all.any(|it| it.can_read()),
        }
    }

    /// Returns the number of partitions in which some database has no quorum without this node, even if all others
    /// answer.
    pub fn needing_own(&self) -> usize {
        let topology = &self.topology;
        let needs_own = |placement: &Placement, policy: &Policy| {
            let replicas = placement.read_set(policy.replicas.into());
            let quorums = [policy.read_quorum, policy.write_quorum];
            let takes_all = quorums
                .iter()
                .any(|it| it.of(replicas.len()) >= replicas.len());
            replicas.contains(&self.own)
                && (replicas.len() == 1 || takes_all && !policy.sloppy_quorum)
        };
        let is_needing = |placement: &&Placement| {
            let mut policies = topology.policies.values().chain([&topology.default_policy]);
            policies.any(|policy| needs_own(placement, policy))
        };
        topology.placements.iter().filter(is_needing).count()
    }

    /// Returns the number of replicas of the database with the fewest.
    pub fn fewest_replicas(&self) -> usize {
        let policies = self.topology.policies.values().map(|it| it.replicas);
        policies
            .fold(self.topology.default_policy.replicas, u8::min)
            .into()
    }

    /// Returns whether some database stops without a majority of its replicas. Otherwise, a single one serves them all.
    pub fn needs_majority(&self) -> bool {
        let topology = &self.topology;
        let takes_one = |it: &Policy| {
            let quorums = [it.read_quorum, it.write_quorum];
            it.merges() && (it.sloppy_quorum || quorums == [Quorum::Count(1); 2])
        };
        let mut policies = topology.policies.values().chain([&topology.default_policy]);
        !policies.all(takes_one)
    }

    /// Returns how many more nodes can fail, whichever they are, before a partition has too few replicas in the database with the fewest.
    pub fn tolerated_failures(&self) -> usize {
        let count = self.fewest_replicas();
        let needed = match self.needs_majority() {
            true => Quorum::Majority,
            false => Quorum::Count(1),
        };
        let spare = |placement: &Placement| {
            let replicas = placement.read_set(count);
            self.answering(replicas)
                .saturating_sub(needed.of(replicas.len()))
        };
        self.topology
            .placements
            .iter()
            .map(spare)
            .min()
            .unwrap_or(0)
    }

    /// Returns the number of partitions with fewer answering replicas than the policy asks for, as far as there are
    /// enough members to hold them.
    pub fn under_replicated(&self) -> usize {
        let placements = self.topology.placements.iter();
        placements.filter(|it| self.is_under_replicated(it)).count()
    }

    /// Returns whether a partition is one of these.
    pub fn is_under_replicated(&self, placement: &Placement) -> bool {
        let policy = self.policy(DatabaseId::DEFAULT);
        let members = self.topology.members.values();
        let holders = members.filter(|it| it.state == MemberState::Normal && it.weight > 0);
        let wanted = usize::from(policy.replicas).min(holders.count());
        self.answering(placement.read_set(policy.replicas.into())) < wanted
    }
}

#[cfg(test)]
mod tests {
    use super::super::made_up::{id, topology, view};
    use super::*;

    /// Returns which of four partitions can be read, and which can be written.
    fn served(view: &ClusterView) -> [Vec<bool>; 2] {
        let all: Vec<Serving> = (0..4).map(|it| view.serving(PartitionId(it))).collect();
        let of = |can: fn(&Serving) -> bool| all.iter().map(can).collect();
        [of(Serving::can_read), of(Serving::can_write)]
    }

    fn silence(view: &mut ClusterView, number: usize) {
        view.peers.get_mut(&id(number)).unwrap().answers = false;
    }

    #[test]
    fn a_node_without_its_quorum_serves_nothing_whatever_it_thinks_of_the_others() {
        let mut three = view(3, 4);
        assert_eq!(served(&three), [[true; 4], [true; 4]]);
        assert_eq!(
            (three.under_replicated(), three.tolerated_failures()),
            (0, 1)
        );
        silence(&mut three, 2);
        assert_eq!(served(&three), [[true; 4], [true; 4]]);
        assert_eq!(
            (three.under_replicated(), three.tolerated_failures()),
            (4, 0)
        );
        silence(&mut three, 3);
        assert_eq!(served(&three), [[false; 4], [false; 4]]);
        let policy = &mut topology(&mut three).default_policy;
        policy.read_quorum = Quorum::Count(1);
        assert_eq!(served(&three), [[true; 4], [false; 4]]);
        topology(&mut three).default_policy.sloppy_quorum = true;
        assert_eq!(served(&three), [[true; 4], [true; 4]]);
    }

    #[test]
    fn a_log_without_room_refuses_what_this_node_would_coordinate() {
        let mut five = view(5, 5);
        five.log_failure = Some("No space left on device".into());
        // This node is also a replica of the two preceding nodes' partitions; others coordinate the rest.
        let [reads, writes] = served(&five);
        assert_eq!(reads, [true; 4]);
        assert_eq!(writes, [false, true, true, false]);
    }

    #[test]
    fn only_the_smaller_side_of_a_network_partition_is_cut_off() {
        let mut five = view(5, 8);
        silence(&mut five, 4);
        silence(&mut five, 5);
        assert!(!five.is_cut_off(), "no node serves more");
        silence(&mut five, 3);
        assert!(five.serving(PartitionId(0)).can_write() && five.is_cut_off());

        let mut three = view(3, 4);
        silence(&mut three, 2);
        silence(&mut three, 3);
        topology(&mut three).default_policy.read_quorum = Quorum::Count(1);
        assert!(three.is_cut_off(), "it takes no writes");
        topology(&mut three).default_policy.write_quorum = Quorum::Count(1);
        assert!(!three.is_cut_off());
    }

    #[test]
    fn a_node_is_needed_where_a_quorum_takes_all_replicas() {
        let needing = [1, 2, 3].map(|nodes| view(nodes, 4).needing_own());
        assert_eq!(needing, [4, 4, 0]);
        let mut four = view(4, 4);
        let mut policy = four.topology.default_policy;
        policy.write_quorum = Quorum::All;
        topology(&mut four).policies.insert(DatabaseId(7), policy);
        assert_eq!(four.needing_own(), 3, "it holds three of the partitions");
        policy.sloppy_quorum = true;
        topology(&mut four).policies.insert(DatabaseId(7), policy);
        assert_eq!(four.needing_own(), 0);
    }

    #[test]
    fn a_small_cluster_has_all_the_replicas_it_can_have() {
        assert_eq!(view(1, 4).under_replicated(), 0);
        assert_eq!(view(2, 4).under_replicated(), 0);
        let mut two = view(2, 4);
        topology(&mut two).placements[1].replicas.pop();
        assert_eq!(two.under_replicated(), 1, "a second one is to come");
    }
}
