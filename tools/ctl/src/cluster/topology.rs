//! The cluster topology, decoded from the answer to `COTERIE.TOPOLOGY`.

pub use coterie_cluster::doctor::topology::{Member, Move, Topology, field, integer, list, text};

#[cfg(test)]
pub mod tests {
    use super::*;

    /// Three nodes `aa…`, `bb…`, `cc…` and four partitions with two replicas each, of which the last moves from `aa` to
    /// `bb`.
    pub fn topology() -> Topology {
        let mut topology = Topology::default();
        for letter in ["a", "b", "c"] {
            let mut member = Member::default();
            (member.id, member.address) = (letter.repeat(40), "127.0.0.1:7001".into());
            (member.state, member.liveness) = ("normal".into(), "up".into());
            member.weight = 100;
            topology.members.push(member);
        }
        let mut last = Move::default();
        (last.partition, last.to, last.step) = (3, vec![1, 2], "write-both-read-old".into());
        topology.moves.push(last);
        (topology.cluster, topology.epoch, topology.has_quorum) = ("7".into(), 5, true);
        (topology.own, topology.leader) = (Some("a".repeat(40)), Some("b".repeat(40)));
        topology.partitions = vec![vec![0, 1], vec![0, 1], vec![1, 2], vec![0, 2]];
        topology
    }

    #[test]
    fn a_node_holds_what_comes_and_what_goes() {
        let mut topology = topology();
        let held = |topology: &Topology| ["a", "b", "c"].map(|id| topology.held_by(&id.repeat(40)));
        assert_eq!(held(&topology), [3, 4, 2]);
        topology.partitions[0] = vec![-1, 1];
        topology.members.remove(0);
        assert_eq!(
            topology.held_by(&"a".repeat(40)),
            1,
            "left, and still written there"
        );
    }

    #[test]
    fn members_are_found_by_the_beginning_of_their_id() {
        let topology = topology();
        assert_eq!(topology.find("BB"), Some(1));
        assert_eq!(topology.find("d"), None);
        assert_eq!(topology.find(""), None, "it begins all of them");
    }
}
