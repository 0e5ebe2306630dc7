//! Reports replicas that stay out of sync to their leaders.
//!
//! A leader learns of such a replica when it sends a change. In a partition without writes, a move that began anew or a vote in
//! a term that never began would go unnoticed, and the move would never end.

use std::sync::Arc;
use std::time::Duration;

use coterie_consensus::{State, Term};
use coterie_protocol::PartitionId;
use tokio::time::Instant;

use crate::Replication;
use crate::peers::Peer;
use crate::wire::elections::Ask;
use crate::wire::linearizable::ReplicaStatus;

/// A replica is reported if it is out of sync at two checks in a row, since each one is for a moment in every election.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The replicas that were out of sync at the last check, with the terms that they had voted in.
pub(crate) struct OutOfSync {
    looked_at: Instant,
    replicas: Vec<(PartitionId, Term)>,
}

impl OutOfSync {
    pub fn new() -> Self {
        OutOfSync {
            looked_at: Instant::now(),
            replicas: Vec::new(),
        }
    }

    /// Reports the replicas that are still out of sync to the other nodes, if it is time to.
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
        let out_of_sync = followed.filter_map(|id| {
            let replica = replication.engine.replica_of(id);
            (replica.state() == State::OutOfSync).then(|| (id, replica.voted_term()))
        });
        let mut replicas = std::mem::replace(&mut self.replicas, out_of_sync.collect());
        replicas.retain(|replica| self.replicas.binary_search(replica).is_ok());
        if !replicas.is_empty() {
            replication.broadcast(&Ask::OutOfSync { replicas });
        }
    }
}

impl Replication {
    /// Resynchronizes a peer's replica, or gives the partition up if the peer has voted in a later term.
    pub(crate) fn handle_out_of_sync(&self, peer: &Peer, partition: PartitionId, voted_term: Term) {
        let leaders = &self.linearizable.leaders;
        let is_held = self.routes().route(partition).all_holders() & peer.bit() != 0;
        // Otherwise the start may still bring it in sync.
        let has_start = peer.linearizable.acknowledged() >= leaders.started_at(partition);
        // Reports are not ordered with the log stream, and may predate a resynchronization. One that still holds is repeated.
        let may_be_stale =
            voted_term <= leaders.term(partition) && peer.lacks.was_in_flight_within(LOOK_EVERY);
        if leaders.leads(partition) && is_held && has_start && !may_be_stale {
            let voted_term = voted_term.max(leaders.term(partition));
            self.handle_replica_status(
                peer,
                ReplicaStatus {
                    partition,
                    voted_term,
                    in_sync: false,
                },
            );
            if peer.lacks.has(partition) {
                peer.lacks.resend(partition);
            }
            peer.notify();
        }
    }
}
