//! Tells whether a replica that this node does not lead has only committed changes (F2).

use std::sync::atomic::{AtomicU64, Ordering};

use coterie_consensus::{Committed, Permit, ReplicaState, Term};
use coterie_protocol::PartitionId;

use crate::Replication;
use crate::peers::OWN;

/// The store's [transitions](coterie_store::Store::transitions) when the replica of the group was last found complete, and
/// partial. Finding that out locks every partition.
pub(crate) struct Completeness {
    complete_at: AtomicU64,
    partial_at: AtomicU64,
}

impl Default for Completeness {
    fn default() -> Self {
        Completeness {
            complete_at: u64::MAX.into(),
            partial_at: u64::MAX.into(),
        }
    }
}

impl Replication {
    /// Brings [`Replication::is_group_complete`] up to date. No partition may be locked.
    #[inline]
    pub fn review_group(&self) {
        let (known, now) = (
            &self.linearizable.completeness,
            self.engine.store().transitions(),
        );
        if !self.is_group_complete() && known.partial_at.load(Ordering::Acquire) != now {
            match self.engine.is_partial() {
                true => known.partial_at.store(now, Ordering::Release),
                false => known.complete_at.store(now, Ordering::Release),
            }
        }
    }

    /// Returns `true` only if no partition of a group is behind the others.
    #[inline]
    pub fn is_group_complete(&self) -> bool {
        let complete_at = &self.linearizable.completeness.complete_at;
        complete_at.load(Ordering::Acquire) == self.engine.store().transitions()
    }

    /// Returns `true` only if a replica is in a state that its partition had, and no failover can undo it. Asks no other node.
    pub fn is_known_committed(&self, partition: PartitionId, replica: &ReplicaState) -> bool {
        coterie_base::test_hooks::inject_bug!(ShowsUncommitted, return true);
        let (leaders, term, end) = (
            &self.linearizable.leaders,
            replica.position().term,
            replica.position().end,
        );
        if !replica.standing().is_complete() {
            return false;
        } else if term == Term::ZERO {
            return true;
        } else if Some(term.leader()) == self.incarnation() {
            return leaders.was_committed(partition, end)
                || !replica.leads() && leaders.was_settled(partition, term, end);
        }
        let Some(leader) = self.peer_of(term.leader()) else {
            return false;
        };
        let routes = &self.in_force.load().routes;
        let permit = match (routes.route(partition).sets()).have_majority(OWN | leader.bit()) {
            true => Some(Permit {
                term,
                committed: Committed::All,
            }),
            false => (leader.read_index.latest()).and_then(|it| it.permit(partition)),
        };
        permit.is_some_and(|it| it.is_committed(replica, self.is_group_complete()))
    }
}
