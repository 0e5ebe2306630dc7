//! Decides an election: whether the votes so far suffice, and which voter leads.

use coterie_protocol::Incarnation;

use super::{Position, Standing, Term};

/// A set of nodes, of which each is a bit.
pub type NodeSet = u128;

/// The *replica sets* of a partition: the nodes that hold it and, while it moves, those that will. An election or a commit needs
/// a majority of each set (R12).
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
        let has_majority = |set: NodeSet| 2 * (nodes & set).count_ones() > set.count_ones();
        let [first, second] = self.0;
        has_majority(first) && (first == second || has_majority(second))
    }
}

/// The outcome of an election, given the votes so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Choice {
    /// More votes are needed.
    Wait,
    /// This node is the most up-to-date voter, at this position, and is to lead. It need not be the candidate.
    Best(NodeSet, Position),
}

/// Chooses the leader of a term, given each voter's bit and standing (R3). The *most up-to-date* voter wins: the one with the
/// highest position, or among equals the lowest bit.
///
/// A committed change was on a majority of in-sync replicas, so any majority includes one that had it. Two kinds of voters may
/// have lost it since, and count toward the majority only where that makes no difference:
///
/// - One that is receiving a snapshot from the leader of some term counts if the winner has that term's start record, and is at
///   least at the voter's position. The winner then has all that the transfer has overwritten, and later commits did not rely
///   on that voter.
/// - One with possible log loss (R11) counts if its last leader [vouches](vouch) for it.
///
/// If possible log loss leaves too few although all replicas have voted, waiting can't help. The most up-to-date one that is not
/// receiving a snapshot then wins, even with possible log loss.
pub fn choose(sets: &Sets, standings: &[(NodeSet, Standing)]) -> Choice {
    let with_log_loss = nodes_of(standings, |standing| standing.may_have_lost_log);
    let choice = choose_without_log_loss(sets, standings);
    let best = || {
        best_of(standings, |_| true).map_or(Choice::Wait, |(node, best)| {
            Choice::Best(*node, best.position)
        })
    };
    coterie_base::test_hooks::inject_bug!(
        ShortMajorityElects,
        if sets.have_majority(with_log_loss) {
            return best();
        }
    );
    match choice == Choice::Wait
        && with_log_loss != 0
        && sets.all() & !nodes_of(standings, |_| true) == 0
    {
        true => best(),
        false => choice,
    }
}

/// A replica's answer to a *candidate*, which is the replica that asks for votes in a new term.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Vote {
    /// The voter's bit.
    pub node: NodeSet,
    /// The voter's incarnation, which identifies the terms that it has led.
    pub incarnation: Incarnation,
    /// The voter's previous vote: it has voted in no later term than this, except for the candidate.
    pub voted: Term,
    /// How up to date the voter is.
    pub standing: Standing,
}

/// The vote of a replica before its latest votes, which were all for one candidate. That one knows which of its own terms
/// have begun, so its failed elections need not keep it from [vouching](vouch). This is not stored, and is dropped when
/// the candidate turns out to have lost a vote of its own.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct RecentVotes {
    before: Term,
    latest: Term,
}

impl RecentVotes {
    /// Returns [`Vote::voted`] of a replica whose latest vote was in `voted_term`.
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

/// Returns the standings to [`choose`] from, in which the last leader *vouches* for replicas with possible log loss (R11): their
/// votes count after all, because it has lost nothing itself.
///
/// Votes survive a power loss. If a majority has cast none after some term, no later one has begun, so the leader of that term
/// has every change that the others can have lost. They then vote as if it were sending them a snapshot: they count, but can't lead.
pub fn vouch(sets: &Sets, votes: &[Vote]) -> Vec<(NodeSet, Standing)> {
    let standings = Vec::from_iter(votes.iter().map(|it| (it.node, it.standing)));
    if nodes_of(&standings, |it| it.may_have_lost_log) == 0
        || choose(sets, &standings) != Choice::Wait
    {
        return standings;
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
        return standings;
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
    standings.into_iter().map(vouched).collect()
}

/// Returns the voters whose standings meet a condition.
fn nodes_of(standings: &[(NodeSet, Standing)], is_it: impl Fn(&Standing) -> bool) -> NodeSet {
    let those = standings.iter().filter(|(_, standing)| is_it(standing));
    those.fold(0, |nodes, (node, _)| nodes | node)
}

/// Returns the most up-to-date voter that counts and is not receiving a snapshot.
fn best_of(
    standings: &[(NodeSet, Standing)],
    counts: impl Fn(&Standing) -> bool,
) -> Option<&(NodeSet, Standing)> {
    let eligible = standings
        .iter()
        .filter(|(_, it)| it.snapshot_transfer.is_none() && counts(it));
    eligible.max_by_key(|(node, standing)| (standing.position, std::cmp::Reverse(*node)))
}

/// As [`choose`], but ignores all voters with possible log loss.
fn choose_without_log_loss(sets: &Sets, standings: &[(NodeSet, Standing)]) -> Choice {
    let counts = |standing: &Standing| !standing.may_have_lost_log;
    let Some((node, Standing { position, .. })) = best_of(standings, counts) else {
        return Choice::Wait;
    };
    let counted = nodes_of(standings, |standing| {
        let has_all = |term| position.term >= term && *position >= standing.position;
        counts(standing) && standing.snapshot_transfer.is_none_or(has_all)
    });
    if sets.have_majority(counted) {
        coterie_base::test_hooks::inject_bug!(
            WorseCopyLeads,
            return Choice::Best(standings[0].0, standings[0].1.position)
        );
        Choice::Best(*node, *position)
    } else {
        Choice::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(term: Term, snapshot_transfer: Option<Term>, may_have_lost_log: bool) -> Standing {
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
    fn a_leader_that_lost_power_while_it_sent_a_snapshot_wins_when_all_have_voted() {
        let (sets, old) = (Sets::new(0b111, None), Term::ZERO.next(Incarnation(1)));
        let new = old.next(Incarnation(1));
        let all = [
            (1, replica(new, None, true)),
            (2, replica(old, Some(new), false)),
            (4, replica(old, None, false)),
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
    fn two_replicas_with_possible_log_loss_wait_for_the_third() {
        let (sets, lossy, complete) = (
            Sets::new(0b111, None),
            replica(Term::ZERO, None, true),
            replica(Term::ZERO, None, false),
        );
        assert_eq!(choose(&sets, &[(1, lossy), (2, lossy)]), Choice::Wait);
        assert_ne!(
            choose(&sets, &[(1, lossy), (2, lossy), (4, complete)]),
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
        let (lossy, complete) = (replica(term, None, true), replica(term, None, false));
        let elect = |votes: [Vote; 2]| choose(&sets, &vouch(&sets, &votes));
        let leader = vote(2, term, complete);
        assert_eq!(
            elect([vote(1, term, lossy), leader]),
            Choice::Best(2, complete.position)
        );
        for votes in [
            [vote(1, term.next(Incarnation(3)), lossy), leader],
            [vote(1, term, replica(Term::ZERO, None, true)), leader],
            [vote(1, term, lossy), vote(3, term, complete)],
            [vote(1, term, complete), vote(2, term, lossy)],
        ] {
            assert_eq!(elect(votes), Choice::Wait, "{votes:?}");
        }
    }
}
