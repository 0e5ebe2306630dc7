//! When a follower may answer a read from its own replica (F1, F2, F4).

use coterie_disk::wal::LogOffset;

use super::{NodeSet, ReplicaState, Sets, Term};

/// Which changes of a term are committed, of those that a follower has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Committed {
    /// All of them, since the follower and its leader are a majority.
    All,
    /// At least those that end here or before.
    UpTo(LogOffset),
}

/// A leader's answer to a request for its read index, for one partition. The follower has applied the leader's log by then, as
/// far as it went when the request arrived.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Permit {
    pub term: Term,
    pub committed: Committed,
}

impl Permit {
    /// Returns the answer of a leader whose start is committed; `None` if another node may lead by now (F1). `pair` is the leader
    /// and the follower, and `leased` returns the commit offset if the leader has a lease.
    ///
    /// A majority of two needs no lease: another leader needs the vote of one of them, and each checks that it has given none.
    pub fn of(
        term: Term,
        (sets, pair): (&Sets, NodeSet),
        leased: impl FnOnce() -> Option<LogOffset>,
    ) -> Option<Permit> {
        let committed = match sets.have_majority(pair) {
            true => Committed::All,
            false => Committed::UpTo(leased()?),
        };
        Some(Permit { term, committed })
    }

    /// Returns whether a replica has all that the leader had (F4).
    #[inline]
    pub fn is_current(&self, replica: &ReplicaState) -> bool {
        replica.is_in_sync() && replica.voted_term() == self.term
    }

    /// Returns whether nothing in a follower's replica can be undone (F2). The replica of a group counts toward a majority only
    /// while it is complete (G4).
    #[inline]
    pub fn is_committed(&self, replica: &ReplicaState, is_group_complete: bool) -> bool {
        coterie_base::test_hooks::inject_bug!(ShowsUncommitted, return true);
        let position = replica.position();
        position.term == self.term
            && match self.committed {
                Committed::All => is_group_complete || !self.term.is_grouped(),
                Committed::UpTo(end) => position.end <= end,
            }
    }
}

/// Returns up to where a majority has a leader's log, given what its followers have acknowledged, the furthest first (R5).
pub fn commit_offset(
    sets: &Sets,
    leader: NodeSet,
    acknowledged: &[(NodeSet, LogOffset)],
) -> LogOffset {
    let mut nodes = leader;
    let mut followers = acknowledged.iter();
    let last = followers.find(|(node, _)| {
        nodes |= node;
        sets.have_majority(nodes)
    });
    last.map_or(LogOffset::ZERO, |(_, offset)| *offset)
}
