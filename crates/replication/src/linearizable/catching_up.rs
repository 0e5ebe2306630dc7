//! Tells whether this node's replicas have caught up with their leaders, for its readiness.

use std::collections::BTreeSet;

use coterie_base::lock::Mutex;
use coterie_protocol::{NodeId, PartitionId};

use crate::Replication;

/// The nodes whose current stream has brought all that was in their log when it began.
pub(crate) type CaughtUpStreams = Mutex<BTreeSet<NodeId>>;

/// How a replica stands with its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lag {
    CaughtUp,
    /// Only its eventually consistent databases may lack writes, as after every change of a link.
    Unreconciled,
    Behind,
    /// The partition is locked, or in an election.
    Unknown,
    /// The election has stalled, so there is no leader to catch up with.
    Leaderless,
}

impl Replication {
    /// Internal: returns how this node's replica of a partition stands. Never blocks.
    pub fn lag(&self, partition: PartitionId) -> Lag {
        if !self.is_led(partition) {
            return if self.is_stalled(partition) {
                Lag::Leaderless
            } else {
                Lag::Unknown
            };
        }
        let Some(guard) = self.engine.store().try_lock(partition) else {
            return Lag::Unknown;
        };
        let (replica, has_eventual) = (
            guard.replica().cloned().unwrap_or_default(),
            !guard.eventual_databases().is_empty(),
        );
        drop(guard);
        // After a restart, a replica is in sync with the term that it knew, however much has happened since.
        let term = self.linearizable.leaders.term(partition);
        let has_stream = |it: NodeId| self.linearizable.caught_up_streams.lock().contains(&it);
        let follows = replica.is_in_sync()
            && !replica.may_have_lost_log()
            && replica.voted_term() == term
            && self
                .peer_of(term.leader())
                .is_some_and(|it| has_stream(it.id) && self.linearizable.followers.hears(it.id));
        match replica.leads() || follows {
            true if has_eventual && self.is_behind(partition) => Lag::Unreconciled,
            true => Lag::CaughtUp,
            false => Lag::Behind,
        }
    }
}
