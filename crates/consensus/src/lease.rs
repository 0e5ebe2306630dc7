//! Leases, with which a leader answers reads alone (R8, R9).
//!
//! A node that grants a leader a *lease* votes for no other candidate in that leader's partitions until it ends. The leader
//! counts the time from when it asked, which is earlier, and for less long. Nothing else depends on how two durations compare.
//! Times are nanoseconds of each node's own clock, which must go on while its machine sleeps.
//!
//! Between distant nodes, a lease has an *extension*. The leader asks for one and counts only that in the answer, so nodes
//! need not agree on it.

use std::collections::BTreeMap;

use coterie_protocol::{Incarnation, PartitionId};
use serde::{Deserialize, Serialize};

use super::{NodeSet, ReplicaState, Sets, Term};

/// How long a leader counts on a lease, from when it asked for it.
pub const LEASE_NS: u64 = 40_000_000;
/// The longest extension of a lease.
pub const EXTENSION_MAX_NS: u64 = 1_000_000_000;

/// Returns how long a node keeps to a lease, from when it was asked.
fn lent_ns(extension: u64) -> u64 {
    coterie_base::test_hooks::inject_bug!(IgnoresLeaseExtension, return LEASE_NS / 4 * 5);
    (LEASE_NS + extension) / 4 * 5
}

/// A set of partitions.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Bitmap(Vec<u8>);

impl Bitmap {
    /// Returns whether a partition is in the set.
    #[inline]
    pub fn contains(&self, partition: PartitionId) -> bool {
        let byte = self.0.get(partition.index() / 8);
        byte.is_some_and(|byte| byte & 1 << (partition.index() % 8) != 0)
    }

    /// Internal: returns the number of partitions in the set.
    pub fn count(&self) -> usize {
        self.0.iter().map(|byte| byte.count_ones() as usize).sum()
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
    /// Its duration beyond [`LEASE_NS`]. That travels at the end of the message, where earlier versions ignore it.
    #[serde(skip)]
    pub extension: u64,
}

impl Grant {
    /// Returns until when the leader counts on it.
    pub fn end(&self) -> u64 {
        self.asked
            .saturating_add(LEASE_NS + self.extension.min(EXTENSION_MAX_NS))
    }
}

/// The leases that a node has given.
pub struct Lender {
    /// For each leader, until when this node is bound, and the latest request.
    lent: BTreeMap<Incarnation, (u64, Grant)>,
    /// Until when the leases of an earlier process may last.
    inherited_until: u64,
    /// The longest extension that it gives. The next process must know of one at least as long.
    pub extension_max: u64,
}

impl Lender {
    /// Returns the state of a node that starts now, given the longest extension that it may have given before.
    pub fn new(now: u64, earlier_extension: u64) -> Self {
        Lender {
            lent: BTreeMap::new(),
            inherited_until: now + lent_ns(earlier_extension),
            extension_max: 0,
        }
    }

    /// Gives a lease in the place of the one before, and returns its extension. `None` if a later request has overtaken this
    /// one, and its lease still lasts.
    pub fn lend(&mut self, to: Incarnation, wanted: &Grant, now: u64) -> Option<u64> {
        let (until, latest) = self.lent.entry(to).or_default();
        if latest.asked > wanted.asked && now <= *until {
            return None;
        }
        let extension = wanted.extension.min(self.extension_max);
        // If this answer is lost, the leader still counts on the one before, which may last longer.
        *until = (*until).max(now + lent_ns(extension));
        latest.clone_from(wanted);
        Some(extension)
    }

    /// Returns when all leases so far are over.
    pub fn bound_until(&self) -> u64 {
        let ends = self.lent.values().map(|(until, _)| *until);
        ends.fold(self.inherited_until, u64::max)
    }

    /// Returns whether no lease keeps this node, `own`, from voting for a candidate (R9). `released` is the term
    /// that its leader has given up, or zero.
    pub fn may_vote(
        &self,
        (partition, replica): (PartitionId, &ReplicaState),
        (own, candidate): (Incarnation, Incarnation),
        released: Term,
        now: u64,
    ) -> bool {
        let leader = replica.voted_term().leader();
        if leader == own || leader == candidate || released >= replica.voted_term() {
            return !replica.leads();
        }
        coterie_base::test_hooks::inject_bug!(VotesDuringLease, return true);
        let is_over =
            |(until, grant): &(u64, Grant)| !grant.partitions.contains(partition) || now > *until;
        now > self.inherited_until && self.lent.get(&leader).is_none_or(is_over)
    }
}

/// Returns until when a leader may answer reads of a partition alone (R8); 0 if it has too few leases. `grants` are those
/// of other nodes, the last to end first. They count if they were asked for since the term `began`.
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
        until = until.min(grant.end());
    }
    until
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionId = PartitionId(9);
    const LEADER: Incarnation = Incarnation(1);
    const SECOND: u64 = 1_000_000_000;

    fn grant(asked: u64, partitions: &[PartitionId]) -> Grant {
        Grant {
            asked,
            partitions: partitions.iter().copied().collect(),
            extension: 0,
        }
    }

    fn may_vote(lender: &Lender, released: Term, now: u64) -> bool {
        let mut replica = ReplicaState::default();
        replica.vote_for(Term::ZERO.next(LEADER)).unwrap();
        lender.may_vote(
            (PARTITION, &replica),
            (Incarnation(2), Incarnation(3)),
            released,
            now,
        )
    }

    #[test]
    fn a_lease_binds_its_lender_for_longer_than_the_leader_counts_on_it() {
        let (mut lender, lease) = (Lender::new(0, 0), grant(SECOND, &[PARTITION]));
        assert_eq!(lender.lend(LEADER, &lease, SECOND), Some(0));
        let until = leased_until((PARTITION, &Sets::new(0b111, None)), (1, 0), &[(2, lease)]);
        assert!(until > SECOND && !may_vote(&lender, Term::ZERO, until));
        assert!(may_vote(&lender, Term::ZERO, 2 * SECOND));
        assert!(
            may_vote(&lender, Term::ZERO.next(LEADER), SECOND),
            "the leader has given up"
        );
        assert!(
            !may_vote(&Lender::new(SECOND, 0), Term::ZERO, until),
            "the lender has restarted"
        );
    }

    #[test]
    fn an_extension_binds_whatever_either_side_is_set_to_later() {
        let all = [0, SECOND / 10, EXTENSION_MAX_NS];
        for (asked, limit) in all.into_iter().flat_map(|one| all.map(|it| (one, it))) {
            let (mut lender, mut lease) = (Lender::new(0, 0), grant(SECOND, &[PARTITION]));
            (lease.extension, lender.extension_max) = (asked, limit);
            lease.extension = lender.lend(LEADER, &lease, SECOND).unwrap();
            assert_eq!(lease.end(), SECOND + LEASE_NS + asked.min(limit));
            let shorter = grant(SECOND + 1, &[PARTITION]);
            assert_eq!(lender.lend(LEADER, &shorter, SECOND + 1), Some(0));
            for lender in [lender, Lender::new(SECOND, limit)] {
                assert!(!may_vote(&lender, Term::ZERO, lease.end()));
                assert!(may_vote(&lender, Term::ZERO, lender.bound_until() + 1));
            }
        }
    }

    #[test]
    fn only_a_later_request_ends_a_lease() {
        let mut lender = Lender::new(0, 0);
        assert_eq!(
            lender.lend(LEADER, &grant(2, &[PARTITION]), SECOND),
            Some(0)
        );
        assert_eq!(lender.lend(LEADER, &grant(1, &[]), SECOND), None);
        assert!(!may_vote(&lender, Term::ZERO, SECOND));
        assert_eq!(lender.lend(LEADER, &grant(3, &[]), SECOND), Some(0));
        assert!(may_vote(&lender, Term::ZERO, SECOND));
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
