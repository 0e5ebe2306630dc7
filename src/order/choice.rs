//! Which replica goes on when a partition has no leader.

use super::{Position, Standing};

/// A set of nodes, of which each is a bit.
pub type NodeSet = u128;

/// The replicas of a partition: one set, or two while it moves, of which each needs a majority (R12).
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Sets([NodeSet; 2]);

impl Sets {
    /// Returns the sets of a partition with these replicas, which moves to others if there is a second set.
    pub fn new(replicas: NodeSet, others: Option<NodeSet>) -> Sets {
        Sets([replicas, others.unwrap_or(replicas)])
    }

    /// Returns all replicas.
    pub fn all(&self) -> NodeSet {
        self.0[0] | self.0[1]
    }

    /// Returns each set, and how many of it are a majority.
    pub fn majorities(&self) -> impl Iterator<Item = (NodeSet, u8)> {
        let sets = self.0[..1 + usize::from(self.0[0] != self.0[1])].iter();
        sets.map(|set| (*set, (set.count_ones() / 2 + 1) as u8))
    }

    /// Returns whether nodes have a majority of each set.
    pub fn have_majority(&self, nodes: NodeSet) -> bool {
        self.0
            .iter()
            .all(|set| 2 * (nodes & set).count_ones() > set.count_ones())
    }
}

/// Result of the promises so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    /// More promises are needed.
    Wait,
    /// This node has the best copy, at this position. It leads.
    Best(NodeSet, Position),
}

/// Chooses the replica that goes on, given the promises for one term: the bit of each node, and the standing of its copy (R3).
///
/// A committed change is on a majority of copies that were in step, so one of any majority has it. Two kinds of copies may
/// have lost it since, and count only where that makes no difference:
///
/// - one that is being filled by the leader of some term, unless a copy here has the start of that term, and all that the other
///   had. Then it has all that the other has lost, and what was committed later was committed without that one;
/// - one that is short (R11), unless so many are that the others can't have a majority: then all machines went down
///   together, and go on from the best copy.
pub fn choose(sets: &Sets, promises: &[(NodeSet, Standing)]) -> Choice {
    let of = |is_it: &dyn Fn(&Standing) -> bool| {
        let those = promises.iter().filter(|(_, standing)| is_it(standing));
        those.fold(0, |nodes, (node, _)| nodes | node)
    };
    let short = of(&|standing| standing.is_short);
    let takes_short = !sets.have_majority(sets.all() & !short);
    let counts = |standing: &Standing| takes_short || !standing.is_short;
    let whole = promises
        .iter()
        .filter(|(_, standing)| standing.filling.is_none() && counts(standing));
    let best = whole.max_by_key(|(node, standing)| (standing.position, std::cmp::Reverse(*node)));
    let Some((node, Standing { position, .. })) = best else {
        return Choice::Wait;
    };
    let counted = of(&|standing| {
        let has_all = |term| position.term >= term && *position >= standing.position;
        counts(standing) && standing.filling.is_none_or(has_all)
    });
    if sets.have_majority(counted) {
        crate::seams::plant!(
            WorseCopyLeads,
            return Choice::Best(promises[0].0, promises[0].1.position)
        );
        Choice::Best(*node, *position)
    } else {
        Choice::Wait
    }
}
