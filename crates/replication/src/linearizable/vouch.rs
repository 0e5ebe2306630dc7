//! Finds an offset of the own log that a backup can end at: all acknowledged writes are before it, and only chosen ones.

use std::time::Duration;

use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;
use tokio::time::Instant;

use crate::Replication;
use crate::linearizable::Leader;

/// Time that the other replicas have to confirm all partitions.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(5);
/// Interval at which it is looked whether a change is committed.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// Partitions for which a node's log can be relied on.
#[derive(Default)]
pub struct Vouched {
    /// The end of that part of the log.
    pub end: LogOffset,
    /// Partitions whose state at `end` is committed, and has every write that was acknowledged before the question.
    pub sure: Vec<PartitionId>,
    /// Partitions with eventually consistent databases of which a replica is away. It may be the only one with a write.
    pub unheard: Vec<PartitionId>,
}

impl Replication {
    /// Vouches for those of some partitions, given in ascending order, that this node leads throughout.
    pub async fn vouch(&self, partitions: &[PartitionId]) -> Vouched {
        let term_of = |id: &PartitionId| match self.leader(*id) {
            Leader::Own(term) => Some((*id, term)),
            Leader::Peer(_) | Leader::Nobody => None,
        };
        let mut led: Vec<_> = partitions.iter().filter_map(term_of).collect();
        let unheard = self.gather(&mut led).await;
        let end = self.engine.log().appended();
        let mut positions = Vec::new();
        for &(id, _) in &led {
            // With the whole lock, since a long command may have logged its change before `end`.
            let replica =
                self.with_lock_of(id, move |engine| engine.store().lock(id).replica().cloned());
            positions.push(replica.await.unwrap_or_default().position());
        }
        let deadline = Instant::now() + CONFIRMED_WITHIN;
        let mut sure = Vec::new();
        for ((id, term), position) in led.into_iter().zip(positions) {
            if self.confirm_led((id, term), position, deadline).await {
                sure.push(id);
            }
        }
        Vouched { end, sure, unheard }
    }

    /// Merges what the other replicas have into the own log, and drops the partitions for which that fails. Returns those with
    /// a replica that is away.
    async fn gather(&self, led: &mut Vec<(PartitionId, Term)>) -> Vec<PartitionId> {
        let (routes, peers) = (self.routes(), self.peers.all().to_vec());
        let mut unheard = Vec::new();
        for peer in peers.iter().skip(1) {
            let is_shared = |id: &PartitionId| {
                routes.route(*id).all_holders() & peer.bit() != 0
                    && self.engine.has_eventual_databases(*id)
            };
            let shared: Vec<_> = led.iter().map(|it| it.0).filter(is_shared).collect();
            if !peer.is_connected() {
                unheard.extend(shared);
            } else if let Err(error) = self.compare_with(peer, &shared).await {
                tracing::debug!(peer = %peer.id, %error, "replicas were not compared for a backup");
                led.retain(|(id, _)| shared.binary_search(id).is_err());
            }
        }
        unheard
    }

    /// Waits until the changes up to a position are committed. Returns whether they are, and this node still leads in this term.
    pub async fn confirm_led(
        &self,
        (id, term): (PartitionId, Term),
        position: Position,
        deadline: Instant,
    ) -> bool {
        let leaders = &self.linearizable.leaders;
        while position.term == term && leaders.term(id) == term {
            let is_met = |quorum: &_| self.is_committed(*quorum, position.end, id);
            if self.routes().route(id).majorities().iter().all(is_met) {
                return self.is_settled((id, term, position.end), deadline).await
                    && self.confirm_lease(id, term, deadline).await;
            }
            if Instant::now() >= deadline {
                break;
            }
            self.waiters.batching_delay.require(&self.peers, &[]);
            tokio::time::sleep(LOOK_EVERY).await;
        }
        false
    }
}
