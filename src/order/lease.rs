//! Leases, with which a leader answers reads alone (R8, R9).
//!
//! As long as a node has heard a leader lately, it promises no partition of that leader to another. The leader counts the
//! time from when it asked, which is earlier, and for less long. Nothing else depends on how two durations compare. Times
//! are nanoseconds of each node's own clock, which must go on while its machine sleeps.

use std::collections::BTreeMap;

use coterie_protocol::{Actor, PartitionId};
use serde::{Deserialize, Serialize};

use super::{NodeSet, PartitionCopy, Sets, Term};

/// How long a leader counts on a lease, from when it asked for it.
pub const LEASE_NS: u64 = 40_000_000;
/// How long a node keeps to a lease, from when it was asked.
const LENT_NS: u64 = 50_000_000;

/// A set of partitions.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Bitmap(Vec<u8>);

impl Bitmap {
    /// Returns whether a partition is in the set.
    pub fn contains(&self, partition: PartitionId) -> bool {
        let byte = self.0.get(partition.index() / 8);
        byte.is_some_and(|byte| byte & 1 << (partition.index() % 8) != 0)
    }
}

impl FromIterator<PartitionId> for Bitmap {
    fn from_iter<I: IntoIterator<Item = PartitionId>>(partitions: I) -> Self {
        let mut bytes = Vec::new();
        for index in partitions.into_iter().map(PartitionId::index) {
            bytes.resize(bytes.len().max(index / 8 + 1), 0);
            bytes[index / 8] |= 1 << (index % 8);
        }
        Bitmap(bytes)
    }
}

/// A lease, as a leader asks for it or is given it.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Grant {
    /// When the leader asked, by its clock.
    pub asked: u64,
    /// Partitions that it led then; in an answer, those of them in which it is followed.
    pub partitions: Bitmap,
}

/// The leases that a node has given.
pub struct Lender {
    /// For each leader, when its latest request came.
    lent: BTreeMap<Actor, (u64, Grant)>,
    /// When the process began: it may have given leases before.
    began: u64,
}

impl Lender {
    /// Returns the state of a node that starts now.
    pub fn new(now: u64) -> Self {
        Lender {
            lent: BTreeMap::new(),
            began: now,
        }
    }

    /// Gives a lease in the place of the one before. Returns whether it does: not if a later request has overtaken this one,
    /// and its lease still lasts.
    pub fn lend(&mut self, to: Actor, wanted: &Grant, now: u64) -> bool {
        let is_later =
            |(at, other): &(u64, Grant)| other.asked > wanted.asked && now <= at + LENT_NS;
        let is_latest = !self.lent.get(&to).is_some_and(is_later);
        if is_latest {
            self.lent.insert(to, (now, wanted.clone()));
        }
        is_latest
    }

    /// Returns whether no lease stands against a promise of this node, `own`, to a candidate (R9). `released` is the term
    /// that its leader has given up, or zero.
    pub fn may_promise(
        &self,
        (partition, copy): (PartitionId, &PartitionCopy),
        (own, candidate): (Actor, Actor),
        released: Term,
        now: u64,
    ) -> bool {
        let leader = copy.promised().leader();
        if leader == own || leader == candidate || released >= copy.promised() {
            return !copy.leads();
        }
        crate::seams::plant!(PromisesDuringLease, return true);
        let has_run_out = |since| now > since + LENT_NS;
        let is_over =
            |(at, grant): &(u64, Grant)| !grant.partitions.contains(partition) || has_run_out(*at);
        has_run_out(self.began) && self.lent.get(&leader).is_none_or(is_over)
    }
}

/// Returns until when a leader may answer reads of a partition alone (R8); 0 if it has too few leases. `grants` are those
/// of other nodes, the latest first. They count if they were asked for since the term `began`.
pub fn leased_until<'g>(
    (partition, sets): (PartitionId, &Sets),
    (leader, began): (NodeSet, u64),
    grants: impl IntoIterator<Item = &'g (NodeSet, Grant)>,
) -> u64 {
    let mut grants = grants
        .into_iter()
        .filter(|(_, it)| it.asked >= began && it.partitions.contains(partition));
    let (mut nodes, mut until) = (leader, u64::MAX);
    while !sets.have_majority(nodes) {
        let Some((node, grant)) = grants.next() else {
            return 0;
        };
        nodes |= node;
        until = until.min(grant.asked.saturating_add(LEASE_NS));
    }
    until
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionId = PartitionId(9);
    const LEADER: Actor = Actor(1);
    const SECOND: u64 = 1_000_000_000;

    fn grant(asked: u64, partitions: &[PartitionId]) -> Grant {
        Grant {
            asked,
            partitions: partitions.iter().copied().collect(),
        }
    }

    fn promises(lender: &Lender, released: Term, now: u64) -> bool {
        let mut copy = PartitionCopy::default();
        copy.promise(Term::ZERO.next(LEADER)).unwrap();
        lender.may_promise((PARTITION, &copy), (Actor(2), Actor(3)), released, now)
    }

    #[test]
    fn a_lease_binds_its_lender_for_longer_than_the_leader_counts_on_it() {
        let (mut lender, lease) = (Lender::new(0), grant(SECOND, &[PARTITION]));
        assert!(lender.lend(LEADER, &lease, SECOND));
        let until = leased_until((PARTITION, &Sets::new(0b111, None)), (1, 0), &[(2, lease)]);
        assert!(until > SECOND && !promises(&lender, Term::ZERO, until));
        assert!(promises(&lender, Term::ZERO, 2 * SECOND));
        assert!(
            promises(&lender, Term::ZERO.next(LEADER), SECOND),
            "the leader has given up"
        );
        assert!(
            !promises(&Lender::new(SECOND), Term::ZERO, until),
            "the lender has restarted"
        );
    }

    #[test]
    fn only_a_later_request_ends_a_lease() {
        let mut lender = Lender::new(0);
        assert!(lender.lend(LEADER, &grant(2, &[PARTITION]), SECOND));
        assert!(!lender.lend(LEADER, &grant(1, &[]), SECOND));
        assert!(!promises(&lender, Term::ZERO, SECOND));
        assert!(lender.lend(LEADER, &grant(3, &[]), SECOND));
        assert!(promises(&lender, Term::ZERO, SECOND));
    }

    #[test]
    fn a_lease_ends_with_the_oldest_grant_that_its_majority_needs() {
        let grants = [
            (2, grant(30, &[PARTITION])),
            (4, grant(20, &[])),
            (8, grant(10, &[PARTITION])),
        ];
        let until =
            |nodes, began| leased_until((PARTITION, &Sets::new(nodes, None)), (1, began), &grants);
        assert_eq!(until(0b1, 0), u64::MAX);
        assert_eq!(until(0b111, 0), 30 + LEASE_NS);
        assert_eq!(until(0b11111, 0), 10 + LEASE_NS);
        assert_eq!(until(0b11111, 11), 0, "asked for before the term");
    }
}
