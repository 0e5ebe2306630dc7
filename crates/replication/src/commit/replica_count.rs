//! Counts the other nodes that have this node's writes, for `WAIT` and `WAITAOF`.
//!
//! A peer also acknowledges the part of the log that it is not sent, so its mark tells only of partitions that it
//! replicates. The partitions that a connection has written are not known, so the one with the fewest replicas decides.

use std::collections::BTreeSet;
use std::time::Duration;

use coterie_disk::wal::LogOffset;
use tokio::time::Instant;

use crate::peers::{NodeSet, OWN};
use crate::{Barrier, Quorum, Replication};

/// Interval at which a wait looks up the replicas again, since partitions may move meanwhile.
const ROUTES_CHECK: Duration = Duration::from_millis(500);

impl Replication {
    /// Waits until `wanted` other replicas of each partition have the log up to an offset, or until the deadline. Returns
    /// the least number that have it then.
    pub async fn wait_for_copies(
        &self,
        offset: LogOffset,
        wanted: usize,
        deadline: Instant,
    ) -> usize {
        let need = u8::try_from(wanted).unwrap_or(u8::MAX);
        loop {
            let sets = self.other_replicas();
            let mut barrier = Barrier::default();
            for set in &sets {
                let mut quorum = Quorum::strict(*set, need);
                quorum.terms.any_kind = true;
                barrier.add(quorum, offset);
            }
            (self.peers.load().iter()).for_each(|peer| peer.linearizable.want(offset));
            let until = deadline.min(Instant::now() + ROUTES_CHECK);
            let is_met = self.waiters.wait(&barrier, until).await.is_ok();
            // A peer from which a partition has moved away meanwhile may never have had the write.
            let (asked, sets) = (sets, self.other_replicas());
            if is_met && sets == asked || !is_met && until == deadline {
                let peers = self.peers.all();
                let having = peers.iter().filter(|peer| peer.has_in_any_case(offset));
                let having: NodeSet = having.fold(0, |set, peer| set | peer.bit());
                let counts = sets.iter().map(|set| (set & having).count_ones());
                return counts.min().unwrap_or(0) as usize;
            }
        }
    }

    /// Returns the distinct sets of replicas of all partitions, each without this node. There is at least one.
    fn other_replicas(&self) -> BTreeSet<NodeSet> {
        let mut sets = BTreeSet::new();
        for (_, route) in self.routes().partitions() {
            // A replica that is still receiving its snapshot may have passed the write before it was sent the partition.
            sets.insert(route.full_holders() & !OWN);
        }
        if sets.is_empty() {
            // A node without a topology has no replicas, and its clients wait all the same.
            sets.insert(0);
        }
        sets
    }
}
