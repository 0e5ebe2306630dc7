//! Which replica goes on when a partition has no leader.

use coterie_protocol::Incarnation;

use super::{Position, Standing, Term};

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
/// - one that is short (R11), unless its last leader [vouches](vouch) for it.
///
/// If all have answered and that leaves too few, waiting would bring nothing: the best whole copy goes on, short or not.
pub fn choose(sets: &Sets, promises: &[(NodeSet, Standing)]) -> Choice {
    let short = nodes_of(promises, |standing| standing.may_have_lost_log);
    let choice = choose_among_sound(sets, promises);
    let best = || {
        best_of(promises, |_| true).map_or(Choice::Wait, |(node, best)| {
            Choice::Best(*node, best.position)
        })
    };
    coterie_base::test_hooks::inject_bug!(
        ShortMajorityElects,
        if sets.have_majority(short) {
            return best();
        }
    );
    match choice == Choice::Wait && short != 0 && sets.all() & !nodes_of(promises, |_| true) == 0 {
        true => best(),
        false => choice,
    }
}

/// A replica's answer to a candidate.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Vote {
    pub node: NodeSet,
    pub incarnation: Incarnation,
    /// It has voted in no later term than this, except for the candidate.
    pub voted: Term,
    pub standing: Standing,
}

/// What a replica had voted for before its latest votes, which were all for one candidate. That one knows which of its own terms
/// have begun, so its failed elections need not keep it from [vouching](vouch). This is not stored, and is dropped when
/// the candidate turns out to have lost a vote of its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct RecentVotes {
    before: Term,
    latest: Term,
}

impl RecentVotes {
    /// Returns [`Vote::voted`] of a replica that has promised a term.
    pub fn voted(&self, voted_term: Term, candidate: Incarnation) -> Term {
        match voted_term == self.latest && voted_term.leader() == candidate {
            true => self.before,
            false => voted_term,
        }
    }

    /// Notes a vote in the `next` term, and returns its [`Vote::voted`].
    pub fn note(&mut self, voted_term: Term, next: Term) -> Term {
        (self.before, self.latest) = (self.voted(voted_term, next.leader()), next);
        self.before
    }
}

/// Returns the standings to [`choose`] from, in which the last leader vouches for replicas with possible log loss (R11).
///
/// Votes survive a power loss. If a majority has cast none after some term, no later one has begun, so the leader of that term
/// has every change that the others can have lost. They then vote as during a resynchronization by it: they count, but can't lead.
pub fn vouch(sets: &Sets, votes: &[Vote]) -> Vec<(NodeSet, Standing)> {
    let told = Vec::from_iter(votes.iter().map(|it| (it.node, it.standing)));
    if nodes_of(&told, |it| it.may_have_lost_log) == 0 || choose(sets, &told) != Choice::Wait {
        return told;
    }
    let is_last_leader = |Vote {
                              incarnation,
                              standing,
                              ..
                          }: &&Vote| {
        let term = standing.position.term;
        // A repair may have removed votes.
        let witnesses = votes
            .iter()
            .filter(|it| it.voted <= term && !it.standing.is_damaged());
        term.leader() == *incarnation
            && term > Term::ZERO
            && standing.is_complete()
            && !standing.may_have_lost_log
            && sets.have_majority(witnesses.fold(0, |all, it| all | it.node))
    };
    let Some(leader) = votes.iter().find(is_last_leader) else {
        return told;
    };
    let vouched = |(node, standing): (NodeSet, Standing)| {
        let snapshot_transfer = (node != leader.node).then_some(leader.standing.position.term);
        let may_have_lost_log = standing.is_damaged();
        (
            node,
            Standing {
                snapshot_transfer,
                may_have_lost_log,
                ..standing
            },
        )
    };
    told.into_iter().map(vouched).collect()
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
        .filter(|(_, it)| it.snapshot_transfer.is_none() && counts(it));
    whole.max_by_key(|(node, standing)| (standing.position, std::cmp::Reverse(*node)))
}

fn choose_among_sound(sets: &Sets, promises: &[(NodeSet, Standing)]) -> Choice {
    let counts = |standing: &Standing| !standing.may_have_lost_log;
    let Some((node, Standing { position, .. })) = best_of(promises, counts) else {
        return Choice::Wait;
    };
    let counted = nodes_of(promises, |standing| {
        let has_all = |term| position.term >= term && *position >= standing.position;
        counts(standing) && standing.snapshot_transfer.is_none_or(has_all)
    });
    if sets.have_majority(counted) {
        coterie_base::test_hooks::inject_bug!(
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
    use super::*;

    fn copy(term: Term, snapshot_transfer: Option<Term>, may_have_lost_log: bool) -> Standing {
        Standing {
            position: Position {
                term,
                ..Position::ZERO
            },
            snapshot_transfer,
            may_have_lost_log,
        }
    }

    #[test]
    fn a_leader_that_lost_power_while_it_filled_a_copy_goes_on_when_all_have_answered() {
        let (sets, old) = (Sets::new(0b111, None), Term::ZERO.next(Incarnation(1)));
        let new = old.next(Incarnation(1));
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
        assert_eq!(choose(&sets, &[(1, short), (2, short)]), Choice::Wait);
        assert_ne!(
            choose(&sets, &[(1, short), (2, short), (4, whole)]),
            Choice::Wait
        );
    }

    #[test]
    fn a_failed_election_is_hidden_only_from_its_candidate() {
        let (mut recent, first) = (RecentVotes::default(), Term::ZERO.next(Incarnation(1)));
        let second = first.next(Incarnation(1));
        let third = second.next(Incarnation(1));
        assert_eq!(
            [recent.note(first, second), recent.note(second, third)],
            [first; 2]
        );
        let rival = third.next(Incarnation(2));
        assert_eq!(recent.note(third, rival), third);
        assert_eq!(recent.voted(rival, Incarnation(1)), rival);
    }

    #[test]
    fn only_the_last_leader_vouches_for_a_replica_that_lost_power() {
        let (sets, term) = (Sets::new(0b111, None), Term::ZERO.next(Incarnation(2)));
        let vote = |number: u16, voted, standing| Vote {
            node: 1 << (number - 1),
            incarnation: Incarnation(number),
            voted,
            standing,
        };
        let (short, whole) = (copy(term, None, true), copy(term, None, false));
        let elect = |votes: [Vote; 2]| choose(&sets, &vouch(&sets, &votes));
        let leader = vote(2, term, whole);
        assert_eq!(
            elect([vote(1, term, short), leader]),
            Choice::Best(2, whole.position)
        );
        for votes in [
            [vote(1, term.next(Incarnation(3)), short), leader],
            [vote(1, term, copy(Term::ZERO, None, true)), leader],
            [vote(1, term, short), vote(3, term, whole)],
            [vote(1, term, whole), vote(2, term, short)],
        ] {
            assert_eq!(elect(votes), Choice::Wait, "{votes:?}");
        }
    }
}
