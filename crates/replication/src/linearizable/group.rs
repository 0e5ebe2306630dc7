//! Elects one leader for all partitions while they are a group, and decides when a group forms or dissolves.
//!
//! The topology only says which layout is wanted. The replicas' own positions say whether they are a group, so no election
//! depends on a node having heard of a change.

use std::sync::atomic::Ordering;

use coterie_consensus::group::{self, Ballot};
use coterie_consensus::{Choice, Term, choose};
use coterie_protocol::PartitionId;

use super::elections::Claims;
use crate::Replication;
use crate::peers::Peer;

/// The partition that stands for its group wherever one decision is needed for all.
pub(crate) const FIRST: PartitionId = PartitionId(0);

impl Replication {
    /// Returns whether the latest terms that this node knows of are grouped.
    pub(crate) fn knows_group(&self) -> bool {
        let (store, leaders) = (self.engine.store(), &self.linearizable.leaders);
        store
            .ids()
            .all(|id| store.voted_term(id).0.max(leaders.term(id)).is_grouped())
    }

    /// Returns a partition and those that share its term here.
    pub(crate) fn group_of(&self, partition: PartitionId) -> Vec<PartitionId> {
        let store = self.engine.store();
        match store.voted_term(partition) {
            led @ (term, true) if term.is_grouped() => store
                .ids()
                .filter(|id| store.voted_term(*id) == led)
                .collect(),
            _ => vec![partition],
        }
    }

    /// Returns whether a peer is out of sync in a partition that this node leads, or in any other of its group.
    pub(crate) fn is_out_of_sync(&self, peer: &Peer, partition: PartitionId) -> bool {
        match self.linearizable.leaders.term(partition).is_grouped() {
            true => !peer.lacks.is_empty(),
            false => peer.lacks.has(partition),
        }
    }

    /// Chooses the leader of the group (G2); `None` if each partition may have its own.
    pub(crate) fn group_choice(&self, claims: &Claims) -> Option<Choice> {
        coterie_base::test_hooks::inject_bug!(ElectsPartitionsApart, return None);
        let routes = self.routes();
        let ballots: Vec<Ballot> = routes
            .partitions()
            .map(|(id, route)| self.ballot(route.sets(), claims.get(&id)))
            .collect();
        group::choice(ballots, |term| self.is_dissolved(term), choose)
    }

    /// Notes that this node has stepped down from a grouped term, and that all of it is committed. Every later leader of a
    /// partition has its sections then (G5).
    pub(crate) fn dissolve(&self, term: Term) {
        self.linearizable
            .dissolved
            .store(term.to_bits(), Ordering::Release);
    }

    fn is_dissolved(&self, term: Term) -> bool {
        coterie_base::test_hooks::inject_bug!(
            DissolvesByTopology,
            return !self.routes().wants_group()
        );
        let mut begun = self
            .engine
            .store()
            .ids()
            .map(|id| self.linearizable.leaders.term(id));
        self.linearizable.dissolved.load(Ordering::Acquire) == term.to_bits()
            || begun.any(|it| group::proves_dissolved(it, term))
    }

    /// Returns whether this node's term of a partition suits the topology: it began with today's replicas, and is grouped only
    /// if that is wanted. A move waits for such a term (R12).
    pub(crate) fn suits_topology(&self, partition: PartitionId) -> bool {
        let (routes, leaders) = (self.routes(), &self.linearizable.leaders);
        leaders.began_with(partition, &routes.route(partition).sets())
            && (routes.wants_group() || !leaders.term(partition).is_grouped())
    }

    /// Returns whether the leaders of all partitions have gathered on this node, and should begin a grouped term.
    pub(crate) fn can_form_group(&self) -> bool {
        let leaders = &self.linearizable.leaders;
        self.routes().wants_group()
            && !leaders.term(FIRST).is_grouped()
            && self.engine.store().ids().all(|id| leaders.is_ready(id))
            && !self.engine.long_commands().is_any()
            // A replica that lacks one partition would stop counting for all.
            && (self.peers.all().iter()).all(|peer| !peer.is_live() || peer.lacks.is_empty())
    }
}
