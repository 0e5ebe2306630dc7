//! Anti-entropy in the background: rounds with every peer, more often while this node may be behind.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coterie_protocol::PartitionId;
use tokio::time::Instant;

use super::message::{Answer, Request};
use super::{Replication, SyncError};
use crate::peers::{NodeSet, OWN, Peer};

/// A node that may be behind tries this often to find out.
const BEHIND_INTERVAL: Duration = Duration::from_millis(100);

/// Compares with other nodes for as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    // The interval is added at each look, so a new setting applies at once.
    let mut last_round: Option<Instant> = None;
    let mut jitter = 0.0;
    let mut timer = replication.transport.activity().ticks(BEHIND_INTERVAL);
    loop {
        timer
            .tick_fast_if(replication.engine.store().has_eventual_databases())
            .await;
        if !replication.is_clustered() || !replication.engine.store().has_eventual_databases() {
            continue;
        }
        let behind = replication.partitions_behind();
        if !behind.is_empty() && replication.has_been_in_touch() {
            replication.catch_up(behind).await;
        }
        let interval = replication.round_interval_ms.load(Ordering::Relaxed);
        let pause = Duration::from_millis(interval).mul_f64(1.0 + jitter);
        if interval > 0 && last_round.is_none_or(|last| last.elapsed() >= pause) {
            replication.round().await;
            // A little jitter keeps nodes that started together apart.
            jitter = coterie_base::test_hooks::random_range(0.0..0.125);
            last_round = Some(Instant::now());
        }
    }
}

impl Replication {
    /// Partitions this node replicates and may have missed writes of, with the mark that says so.
    fn partitions_behind(&self) -> BTreeMap<PartitionId, u64> {
        self.routes()
            .partitions()
            .filter(|(_, route)| route.all_holders() & OWN != 0)
            .filter(|(partition, _)| self.engine.has_eventual_databases(*partition))
            .filter_map(|(partition, _)| Some((partition, self.behind_since(partition)?)))
            .collect()
    }

    /// Compares partitions with live replicas. One that agrees with a majority is behind no more.
    async fn catch_up(self: &Arc<Self>, behind: BTreeMap<PartitionId, u64>) {
        let mut agreed: BTreeMap<PartitionId, NodeSet> =
            behind.keys().map(|partition| (*partition, OWN)).collect();
        for peer in self.live_peers() {
            let shared = self.shared_with(&peer, behind.keys().copied());
            match self.compare_all(&peer, &shared).await {
                Ok(done) => {
                    for partition in done {
                        if let Some(set) = agreed.get_mut(&partition) {
                            *set |= peer.bit();
                        }
                    }
                }
                Err(error) => {
                    tracing::debug!(peer = %peer.id, %error, "could not catch up with a peer")
                }
            }
        }
        let routes = self.routes();
        for (partition, set) in agreed {
            let members = routes.route(partition).all_holders() | OWN;
            if set.count_ones() > members.count_ones() / 2 {
                self.caught_up(partition, behind[&partition]);
            }
        }
    }

    fn live_peers(&self) -> Vec<Arc<Peer>> {
        let peers = self.peers.all();
        peers
            .iter()
            .skip(1)
            .filter(|peer| peer.is_live())
            .cloned()
            .collect()
    }

    fn shared_with(
        &self,
        peer: &Peer,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Vec<PartitionId> {
        let routes = self.routes();
        let both = OWN | peer.bit();
        partitions
            .filter(|partition| routes.route(*partition).all_holders() & both == both)
            .filter(|partition| self.engine.has_eventual_databases(*partition))
            .collect()
    }

    /// Compares those of some partitions with a peer that it shares, and makes them equal.
    ///
    /// # Errors
    /// The peer does not answer, or a value that differs is unreadable.
    pub(crate) async fn compare_with(
        &self,
        peer: &Peer,
        partitions: &[PartitionId],
    ) -> Result<(), SyncError> {
        let shared = self.shared_with(peer, partitions.iter().copied());
        match self.compare_all(peer, &shared).await? == shared {
            true => Ok(()),
            false => Err(SyncError::Unreadable),
        }
    }

    /// Compares partitions with a peer. Returns those that are equal now, or have been made so.
    async fn compare_all(
        &self,
        peer: &Peer,
        partitions: &[PartitionId],
    ) -> Result<Vec<PartitionId>, SyncError> {
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let roots = partitions
            .iter()
            .map(|partition| (*partition, self.root(*partition)))
            .collect();
        let Answer::Roots(differing) = self.ask_sync(peer, &Request::Roots { roots }).await? else {
            return Err(SyncError::Malformed);
        };
        let mut equal = partitions.to_vec();
        for partition in &differing {
            // It may have moved meanwhile.
            let both = OWN | peer.bit();
            let is_shared = self.routes().route(*partition).all_holders() & both == both;
            if is_shared && partitions.contains(partition) {
                let version = self.engine.store().lock_eventual(*partition).version();
                let summary = match self.compare(peer, *partition, version).await {
                    // One lost value must not keep the other partitions out of sync.
                    Err(SyncError::Unreadable) => {
                        equal.retain(|it| it != partition);
                        continue;
                    }
                    compared => compared?,
                };
                if summary.keys > 0 {
                    tracing::debug!(peer = %peer.id, %partition, keys = summary.keys, bytes = summary.bytes, "replicas differed");
                }
                self.repaired_keys
                    .fetch_add(summary.settled, Ordering::Relaxed);
            }
        }
        Ok(equal)
    }

    /// One round: every shared partition with every live peer, then the GC watermarks of partitions this node is the
    /// first replica of.
    async fn round(self: &Arc<Self>) {
        let count = self.engine.store().layout().count();
        for peer in self.live_peers() {
            let shared = self.shared_with(&peer, (0..count).map(PartitionId));
            let gaps = peer.gaps();
            match self.compare_all(&peer, &shared).await {
                Ok(equal) if equal == shared => peer.close_gaps(gaps),
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(peer = %peer.id, %error, "anti-entropy repair did not finish")
                }
            }
        }
        for partition in self.due_for_watermark() {
            if let Err(error) = self.advance_watermark(partition).await {
                tracing::debug!(%partition, %error, "could not advance the garbage-collection watermark");
                if !matches!(error, SyncError::NotReady(_) | SyncError::Unreadable) {
                    return;
                }
            }
        }
    }

    /// Partitions with tombstones whose first replica this node is, all replicas of which are live.
    fn due_for_watermark(&self) -> Vec<PartitionId> {
        let routes = self.routes();
        routes
            .partitions()
            .filter(|(partition, _)| self.engine.has_eventual_databases(*partition))
            .filter(|(_, route)| route.is_settled() && route.first().is_some_and(|p| p.index == 0))
            .filter(|(_, route)| self.peers.connected(route.all_holders()) == route.all_holders())
            .map(|(partition, _)| partition)
            .filter(|partition| {
                let guard = self.engine.store().lock_eventual(*partition);
                // The change feed resumes from the watermark at another replica.
                guard.tombstones() > 0
                    || self.engine.keeps_changes() && guard.version() > guard.gc_watermark()
            })
            .collect()
    }
}
