//! A group: all partitions under one leader, in one grouped term. A replica votes in all of them or in none.
//!
//! One record may change several partitions of a group, so no partition may get a leader of its own: that one might lack
//! a record that the leader of another keeps.

use super::{Choice, NodeSet, Position, ReplicaState, Sets, Standing, State, Term};

/// Returns whether a partition follows the leader of a grouped term, so that a vote in any partition has to stop it (G2).
pub fn follows(replica: &ReplicaState, term: Term) -> bool {
    term.is_grouped() && replica.is_in_sync() && replica.voted_term() == term && !replica.leads()
}

/// Returns whether a partition has voted for a term, and may yet get in sync by its start.
pub fn awaits_start(replica: &ReplicaState, term: Term) -> bool {
    replica.voted_term() == term && replica.position().term < term
}

/// Returns whether a partition fell out of sync within a grouped term, which its position does not tell (G3).
pub fn is_behind(replica: &ReplicaState, term: Term) -> bool {
    term.is_grouped() && replica.state() == State::OutOfSync && replica.position().term == term
}

/// Returns the standing of a replica of the group, given those of its partitions (G3).
///
/// A replica of which only some partitions follow the leader may have half of a transaction. It votes like a partition in a
/// full resynchronization: it can't lead, and has acknowledged nothing since its last complete position.
pub fn standing(partitions: &[Standing]) -> Standing {
    let positions = || partitions.iter().map(|it| it.position);
    let latest = positions().max().unwrap_or_default();
    let is_mixed = latest.term.is_grouped() && positions().any(|it| it.term != latest.term);
    let snapshot_transfer = partitions
        .iter()
        .filter_map(|it| it.snapshot_transfer)
        .max();
    let complete = Standing {
        position: latest,
        snapshot_transfer: None,
        may_have_lost_log: partitions.iter().any(|it| it.may_have_lost_log),
    };
    coterie_base::test_hooks::inject_bug!(PartialReplicaLeads, return complete);
    if snapshot_transfer.is_none() && !is_mixed {
        return complete;
    }
    // A position in an earlier term needs no defence: the next leader must have the start of this one.
    let behind = partitions
        .iter()
        .filter(|it| it.snapshot_transfer.is_some());
    Standing {
        position: behind.map(|it| it.position).max().unwrap_or_default(),
        snapshot_transfer: snapshot_transfer.max(Some(latest.term)),
        ..complete
    }
}

/// How a replica voted before the start of a grouped term.
///
/// If it has been partial ever since, it has counted for nothing (G4), so a candidate needs no more than it had then. Without
/// this knowledge, which only a possible log loss takes away, the candidate needs that start.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PriorVotes {
    pub term: Term,
    /// By partition.
    pub votes: Vec<Standing>,
}

impl PriorVotes {
    /// Notes the standings of all partitions, which have voted for a term and are about to accept its start record, or to be
    /// resynchronized without it. Returns whether the noted votes have changed.
    pub fn note(&mut self, term: Term, partitions: &[Standing]) -> bool {
        let is_new = self.term < term && partitions.iter().all(|it| it.position.term < term);
        if is_new {
            let vote = |id| self.vote(id, partitions).unwrap_or(partitions[id]);
            let votes = (0..partitions.len()).map(vote).collect();
            *self = PriorVotes { term, votes };
        }
        is_new
    }

    /// Returns whether the partitions simply vote with their standings.
    pub fn is_empty(&self) -> bool {
        self.votes.is_empty()
    }

    /// Forgets the votes if the replica may have counted for a commit since.
    pub fn expire(&mut self, partitions: &[Standing]) {
        let terms = || partitions.iter().map(|it| it.position.term);
        // A partition without a term may have been emptied after it was in sync.
        let lacks_start = terms().any(|it| Term::ZERO < it && it < self.term);
        if !lacks_start || terms().any(|it| it > self.term) {
            *self = PriorVotes::default();
        }
    }

    /// Returns the vote of a partition, if that is not its standing.
    pub fn vote(&mut self, partition: usize, partitions: &[Standing]) -> Option<Standing> {
        if !self.is_empty() {
            self.expire(partitions);
        }
        let prior = *self.votes.get(partition)?;
        let is_partial = standing(partitions)
            .snapshot_transfer
            .is_some_and(Term::is_grouped);
        is_partial.then_some(Standing {
            snapshot_transfer: prior.snapshot_transfer.or(Some(prior.position.term)),
            ..prior
        })
    }
}

/// The replicas of a partition, and the standings that some of them have reported.
pub type Ballot = (Sets, Vec<(NodeSet, Standing)>);

/// Chooses the leader of the group from the ballots of all partitions (G2); `None` if each may have its own.
pub fn choice(
    mut ballots: Vec<Ballot>,
    is_dissolved: impl FnOnce(Term) -> bool,
    choose: impl Fn(&Sets, &[(NodeSet, Standing)]) -> Choice,
) -> Option<Choice> {
    let latest = latest_term(&ballots);
    if !latest.is_grouped() || is_dissolved(latest) {
        return None;
    }
    let votes = votes(&ballots);
    ballots.dedup_by(|one, next| one.0 == next.0);
    let choices = ballots.iter().map(|(sets, _)| choose(sets, &votes));
    match choices.reduce(|one, next| if one == next { one } else { Choice::Wait })? {
        // No majority had the group's start, so its leader has executed nothing.
        Choice::Best(_, position) if !position.term.is_grouped() => None,
        choice => Some(choice),
    }
}

/// Returns whether a term that has begun in some partition proves a group dissolved: it could not have begun otherwise (G5).
pub fn proves_dissolved(begun: Term, group: Term) -> bool {
    begun > group && !begun.is_grouped()
}

/// Returns the latest term of which any voter has a change.
fn latest_term(ballots: &[Ballot]) -> Term {
    let standings = ballots.iter().flat_map(|(_, standings)| standings);
    standings
        .map(|(_, it)| it.position.term)
        .max()
        .unwrap_or_default()
}

/// Returns the votes for the group, given the ballots of all partitions. A node votes only if it does in all that it holds.
fn votes(ballots: &[Ballot]) -> Vec<(NodeSet, Standing)> {
    let replicas = ballots.iter().fold(0, |all, (sets, _)| all | sets.all());
    let nodes = (0..NodeSet::BITS).map(|bit| 1 << bit);
    let vote = |node: NodeSet| {
        let held = ballots.iter().filter(|(sets, _)| sets.all() & node != 0);
        let standings =
            held.map(|(_, standings)| Some(standings.iter().find(|it| it.0 == node)?.1));
        let standings: Vec<Standing> = standings.collect::<Option<_>>()?;
        let mut vote = standing(&standings);
        if standings.len() < ballots.len() {
            // Some partitions are moving to it. It can't lead, and a majority of the old replicas has all that is committed.
            (vote.position, vote.snapshot_transfer) = (Position::ZERO, None);
        }
        Some((node, vote))
    };
    nodes
        .filter(|node| replicas & node != 0)
        .filter_map(vote)
        .collect()
}

#[cfg(test)]
mod tests {
    use coterie_disk::wal::LogOffset;
    use coterie_protocol::Incarnation;

    use super::*;
    use crate::choose;

    const FIRST: Term = Term::ZERO.next_grouped(Incarnation(1));
    const SECOND: Term = FIRST.next_grouped(Incarnation(2));

    fn at(term: Term, end: u64) -> Standing {
        Standing {
            position: Position::new(term, LogOffset::from_u64(end)),
            snapshot_transfer: None,
            may_have_lost_log: false,
        }
    }

    /// Elects among nodes 1 and 2 of three, which have two partitions.
    fn elect(one: [Standing; 2], two: [Standing; 2]) -> Option<NodeSet> {
        let sets = Sets::new(0b111, None);
        let ballots = [0, 1].map(|id| (sets.clone(), vec![(1, one[id]), (2, two[id])]));
        match choose(&sets, &votes(&ballots)) {
            Choice::Best(node, _) => Some(node),
            Choice::Wait => None,
        }
    }

    #[test]
    fn the_replica_with_the_latest_change_of_any_partition_leads() {
        assert_eq!(
            elect([at(FIRST, 8); 2], [at(FIRST, 8), at(FIRST, 16)]),
            Some(2)
        );
    }

    #[test]
    fn a_replica_that_follows_in_some_partitions_votes_only_for_one_with_the_start() {
        let partial = [at(SECOND, 80), at(FIRST, 8)];
        assert_eq!(elect(partial, [at(SECOND, 16); 2]), Some(2));
        assert_eq!(elect(partial, [at(FIRST, 16); 2]), None);
    }

    #[test]
    fn a_replica_in_a_resync_defends_what_it_acknowledged_before() {
        let behind = Standing {
            snapshot_transfer: Some(FIRST),
            ..at(FIRST, 24)
        };
        assert_eq!(elect([at(FIRST, 80), behind], [at(FIRST, 24); 2]), Some(2));
        assert_eq!(elect([at(FIRST, 80), behind], [at(FIRST, 16); 2]), None);
    }

    #[test]
    fn a_vote_in_some_partitions_is_none() {
        let (sets, it) = (Sets::new(0b111, None), at(FIRST, 8));
        let ballots = [
            (sets.clone(), vec![(1, it), (2, it)]),
            (sets, vec![(1, it)]),
        ];
        assert_eq!(votes(&ballots), [(1, it)]);
    }
}
