//! Keeps the [`PriorVotes`] of a group's replica, also across restarts.
//!
//! The payload of a [`PRIOR_VOTES`] record is their term `u64`, and each vote in the form of a replica's state.

use coterie_consensus::group::PriorVotes;
use coterie_consensus::{ReplicaState, Standing, State, Term};
use coterie_protocol::PartitionId;

use crate::Engine;
use crate::records::payloads::{REPLICA_BYTES, decode_replica, encode_replica};
use crate::records::{PRIOR_VOTES, node_header};

impl Engine {
    /// Notes how the partitions stand before the leader of a grouped term changes any, by its start or by a resynchronization.
    /// That needs the votes of all, without which they may go on acknowledging changes of an earlier leader.
    pub(crate) fn note_prior_votes(&self, term: Term) {
        if self
            .store
            .ids()
            .all(|id| self.store.voted_term(id).0 >= term)
        {
            let standings = self.standings();
            let mut prior = self.prior_votes.lock();
            if prior.note(term, &standings) {
                self.log_prior_votes(&prior);
            }
        }
    }

    /// Returns what a partition with this standing reports with a vote.
    pub fn vote_of(&self, partition: PartitionId, standing: Standing) -> Standing {
        if self.prior_votes.lock().is_empty() {
            return standing;
        }
        let standings = self.standings();
        let prior = self.prior_votes.lock().vote(partition.index(), &standings);
        prior.unwrap_or(standing)
    }

    /// Logs them again if they still hold, since a checkpoint is about to replace their record.
    pub(crate) fn renew_prior_votes(&self) {
        let noted = self.prior_votes.lock().clone();
        if noted.is_empty() {
            return;
        }
        let mut valid = noted.clone();
        valid.expire(&self.standings());
        let prior = self.prior_votes.lock();
        // Later ones have a later record. Without room, a restart only makes this replica's vote more cautious.
        if *prior == noted
            && !valid.is_empty()
            && self
                .log
                .room((1 + noted.votes.len()) * REPLICA_BYTES)
                .is_ok()
        {
            self.log_prior_votes(&noted);
        }
    }

    /// Gives them up after a possible log loss: the replica may have been complete since, and counted for commits.
    pub fn forget_prior_votes(&self) {
        let mut prior = self.prior_votes.lock();
        if !std::mem::take(&mut *prior).is_empty() {
            self.log_prior_votes(&prior);
        }
    }

    /// Restores them from their record.
    pub(crate) fn replay_prior_votes(&self, payload: &[u8]) {
        let is_complete =
            |it: &PriorVotes| it.votes.len() == usize::from(self.store.layout().count());
        *self.prior_votes.lock() = decode(payload).filter(is_complete).unwrap_or_default();
    }

    fn log_prior_votes(&self, prior: &PriorVotes) {
        let mut payload = prior.term.to_bits().to_le_bytes().to_vec();
        for vote in &prior.votes {
            let state = vote
                .snapshot_transfer
                .map_or(State::OutOfSync, State::SnapshotTransfer);
            let replica =
                ReplicaState::restored(prior.term, vote.position, state, vote.may_have_lost_log);
            encode_replica(&replica, &mut payload);
        }
        self.log.append(node_header(PRIOR_VOTES), &payload);
    }
}

fn decode(payload: &[u8]) -> Option<PriorVotes> {
    let (term, votes) = payload.split_first_chunk()?;
    let votes = votes
        .chunks(REPLICA_BYTES)
        .map(|it| Some(decode_replica(it)?.standing()));
    Some(PriorVotes {
        term: Term::from_bits(u64::from_le_bytes(*term)),
        votes: votes.collect::<Option<_>>()?,
    })
}
