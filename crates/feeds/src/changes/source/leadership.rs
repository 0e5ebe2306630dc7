//! Confirms that the changes that a leader has read are committed, and that no other node has later ones.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::test_hooks::inject_bug;
use coterie_consensus::{Position, Term};
use coterie_disk::wal::LogOffset;
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use coterie_replication::Barrier;
use coterie_replication::linearizable::Leader;
use tokio::time::Instant;

use crate::changes::ChangesError::{self, Unavailable};

const CONFIRMED_WITHIN: Duration = Duration::from_secs(10);

/// This node's terms as the leader of some partitions.
pub(super) struct Leadership {
    node: Arc<Node>,
    /// Empty on a single server.
    terms: Vec<(PartitionId, Term)>,
}

impl Leadership {
    pub fn of(node: &Arc<Node>, partitions: &[PartitionId]) -> Result<Leadership, ChangesError> {
        let mut terms = Vec::new();
        if let Some(replication) = node.others() {
            for &partition in partitions {
                match replication.leader(partition) {
                    Leader::Own(term) => terms.push((partition, term)),
                    Leader::Peer(_) | Leader::Nobody => return Err(Unavailable),
                }
            }
        } else if node.is_removed() || node.is_detached.load(std::sync::atomic::Ordering::Relaxed) {
            return Err(Unavailable);
        }
        Ok(Leadership {
            node: node.clone(),
            terms,
        })
    }

    /// Returns the term of the group, if the partitions are one.
    pub(crate) fn grouped_term(&self) -> Option<Term> {
        self.terms
            .first()
            .map(|it| it.1)
            .filter(|it| it.is_grouped())
    }

    pub fn is_alone(&self) -> bool {
        self.terms.is_empty()
    }

    fn lasts(&self) -> bool {
        self.node.others().is_none_or(|replication| {
            let (leaders, store) = (&replication.linearizable.leaders, self.node.engine.store());
            let leads = |&(id, term): &(PartitionId, Term)| {
                leaders.is_ready(id) && store.voted_term(id) == (term, true)
            };
            !self.is_alone() && self.terms.iter().all(leads)
        })
    }

    /// Waits until one of the terms is over.
    pub async fn ended(&self) {
        let Some(replication) = self.node.replication() else {
            return std::future::pending().await;
        };
        let mut changed = replication.linearizable.leaders.watch();
        while self.lasts() && changed.changed().await.is_ok() {}
    }

    /// Waits for the commit of the partitions' positions, given by number, which were read from the log before an offset.
    /// The start of a term has committed those of earlier terms.
    pub async fn commit(
        &self,
        positions: &[Position],
        offset: LogOffset,
    ) -> Result<(), ChangesError> {
        inject_bug!(DeliversUncommitted, return Ok(()));
        self.node.engine.log().wait_until_acknowledged(offset).await;
        if let Some(replication) = self.node.others() {
            let (routes, mut barrier) = (replication.routes(), Barrier::default());
            for &(id, term) in &self.terms {
                let position = positions[id.index()];
                for quorum in routes
                    .route(id)
                    .majorities()
                    .iter()
                    .filter(|_| position.term == term)
                {
                    barrier.add_linearizable(*quorum, position.end, id);
                }
            }
            let committed = replication
                .waiters
                .wait(&barrier, Instant::now() + CONFIRMED_WITHIN);
            committed.await.map_err(|_| Unavailable)?;
        }
        self.lasts().then_some(()).ok_or(Unavailable)
    }

    /// Returns whether the leases show that no other node had been elected by a time.
    pub(crate) fn has_leases(&self, time_ns: u64) -> bool {
        self.node.others().is_none_or(|replication| {
            let leaders = &replication.linearizable.leaders;
            self.terms
                .iter()
                .all(|&(id, term)| leaders.has_lease(id, term, time_ns))
        })
    }

    /// Renews the leases until they show that.
    pub async fn renew_leases(&self, time_ns: u64) -> Result<(), ChangesError> {
        let deadline = Instant::now() + CONFIRMED_WITHIN;
        for &(id, term) in &self.terms {
            if let Some(replication) = self.node.others()
                && !replication
                    .linearizable
                    .leaders
                    .has_lease(id, term, time_ns)
                && !replication.confirm_lease(id, term, deadline).await
            {
                return Err(Unavailable);
            }
        }
        Ok(())
    }
}
