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

    /// Returns whether both have a set in common, as they do from one step of a move to the next.
    pub fn adjoins(&self, other: &Sets) -> bool {
        self.0.iter().any(|set| other.0.contains(set))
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
///
/// If all have answered and that leaves too few, waiting would bring nothing: the best whole copy goes on, short or not.
pub fn choose(sets: &Sets, promises: &[(NodeSet, Standing)]) -> Choice {
    let short = nodes_of(promises, |standing| standing.is_short);
    let choice = choose_among(sets, promises, !sets.have_majority(sets.all() & !short));
    if choice != Choice::Wait || short == 0 || sets.all() & !nodes_of(promises, |_| true) != 0 {
        return choice;
    }
    best_of(promises, |_| true).map_or(Choice::Wait, |(node, best)| {
        Choice::Best(*node, best.position)
    })
}

/// Returns whether a choice would rest on short copies, although a replica that has not answered may have more.
pub fn is_hasty(sets: &Sets, promises: &[(NodeSet, Standing)]) -> bool {
    !sets.have_majority(sets.all() & !nodes_of(promises, |standing| standing.is_short))
        && sets.all() & !nodes_of(promises, |_| true) != 0
}

fn nodes_of(promises: &[(NodeSet, Standing)], is_it: impl Fn(&Standing) -> bool) -> NodeSet {
    let those = promises.iter().filter(|(_, standing)| is_it(standing));
    those.fold(0, |nodes, (node, _)| nodes | node)
}

fn best_of(
    promises: &[(NodeSet, Standing)],
    counts: impl Fn(&Standing) -> bool,
) -> Option<&(NodeSet, Standing)> {
    let whole = promises
        .iter()
        .filter(|(_, it)| it.filling.is_none() && counts(it));
    whole.max_by_key(|(node, standing)| (standing.position, std::cmp::Reverse(*node)))
}

fn choose_among(sets: &Sets, promises: &[(NodeSet, Standing)], takes_short: bool) -> Choice {
    let counts = |standing: &Standing| takes_short || !standing.is_short;
    let Some((node, Standing { position, .. })) = best_of(promises, counts) else {
        return Choice::Wait;
    };
    let counted = nodes_of(promises, |standing| {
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

#[cfg(test)]
mod tests {
    use coterie_protocol::Actor;

    use super::*;
    use crate::order::Term;

    fn copy(term: Term, filling: Option<Term>, is_short: bool) -> Standing {
        Standing {
            position: Position {
                term,
                ..Position::ZERO
            },
            filling,
            is_short,
        }
    }

    #[test]
    fn a_leader_that_lost_power_while_it_filled_a_copy_goes_on_when_all_have_answered() {
        let (sets, old) = (Sets::new(0b111, None), Term::ZERO.next(Actor(1)));
        let new = old.next(Actor(1));
        let all = [
            (1, copy(new, None, true)),
            (2, copy(old, Some(new), false)),
            (4, copy(old, None, false)),
        ];
        assert_eq!(choose(&sets, &all[..2]), Choice::Wait);
        assert_eq!(choose(&sets, &all[1..]), Choice::Wait);
        assert_eq!(choose(&sets, &all), Choice::Best(1, all[0].1.position));
    }

    #[test]
    fn only_the_joint_step_connects_the_sets_of_a_move() {
        let (old, joint, new) = (
            Sets::new(0b0111, None),
            Sets::new(0b1110, Some(0b0111)),
            Sets::new(0b1110, None),
        );
        assert!(old.adjoins(&joint) && joint.adjoins(&new) && !old.adjoins(&new));
    }

    #[test]
    fn two_short_copies_should_wait_for_the_third() {
        let (sets, short, whole) = (
            Sets::new(0b111, None),
            copy(Term::ZERO, None, true),
            copy(Term::ZERO, None, false),
        );
        assert!(is_hasty(&sets, &[(1, short), (2, short)]));
        assert!(!is_hasty(&sets, &[(1, short), (2, short), (4, whole)]));
        assert!(!is_hasty(&sets, &[(1, whole), (2, whole)]));
    }
}
