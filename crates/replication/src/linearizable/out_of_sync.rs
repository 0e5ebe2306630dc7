//! Tells leaders of copies that stay apart.
//!
//! A leader learns of such a copy when it sends a change. In a partition without writes, a move that began anew or a promise
//! for a term that never began would go unnoticed, and the move would never end.

use std::sync::Arc;
use std::time::Duration;

use coterie_consensus::{State, Term};
use coterie_protocol::PartitionId;
use tokio::time::Instant;

use crate::Replication;
use crate::peers::Peer;
use crate::wire::linearizable::{Ask, ReplicaStatus};

/// A copy is told of if it is apart at two looks in a row: it is for a moment in every election.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The copies that were apart at the last look, with the terms that they had promised.
pub(crate) struct OutOfSync {
    looked_at: Instant,
    copies: Vec<(PartitionId, u64)>,
}

impl OutOfSync {
    pub fn new() -> Self {
        OutOfSync {
            looked_at: Instant::now(),
            copies: Vec::new(),
        }
    }

    /// Tells the other nodes of copies that are still apart, if it is time to.
    pub fn look(&mut self, replication: &Arc<Replication>) {
        if self.looked_at.elapsed() < LOOK_EVERY + replication.transport.round_trips(4) {
            return;
        }
        self.looked_at = Instant::now();
        let store = replication.engine.store();
        // Not those that this node leads: a script may hold their locks for long.
        let followed = store
            .ids()
            .filter(|id| replication.holds(*id) && !store.voted_term(*id).1);
        let apart = followed.filter_map(|id| {
            let copy = replication.engine.replica_of(id);
            (copy.state() == State::OutOfSync).then(|| (id, copy.voted_term().to_bits()))
        });
        let mut copies = std::mem::replace(&mut self.copies, apart.collect());
        copies.retain(|copy| self.copies.binary_search(copy).is_ok());
        if !copies.is_empty() {
            replication.tell_all(&Ask::OutOfSync { copies });
        }
    }
}

impl Replication {
    /// Fills a peer's copy, or gives the partition up if the peer has promised a later term.
    pub(crate) fn hear_of_apart(&self, peer: &Peer, partition: PartitionId, voted_term: Term) {
        let leaders = &self.linearizable.leaders;
        let is_held = self.routes().route(partition).all_holders() & peer.bit() != 0;
        // Otherwise the start may still bring it in step.
        let has_start = peer.linearizable.acknowledged() >= leaders.started_at(partition);
        // Reports are not ordered with the log stream, and may predate a resynchronization. One that still holds is repeated.
        let may_be_stale =
            voted_term <= leaders.term(partition) && peer.lacks.was_in_flight_within(LOOK_EVERY);
        if leaders.leads(partition) && is_held && has_start && !may_be_stale {
            let voted_term = voted_term.max(leaders.term(partition));
            self.hear_of_copy(
                peer,
                ReplicaStatus {
                    partition,
                    voted_term,
                    in_sync: false,
                },
            );
            if peer.lacks.has(partition) {
                peer.lacks.refill(partition);
            }
            peer.notify();
        }
    }
}
