//! Detects that this node's topology is stale: peers have had a later epoch for a while (R13).
//!
//! Such a node can apply nothing that they send, whether its disk is full or it is cut off from the leader of the
//! consensus. Only progress depends on this judgement.

use std::time::Duration;

use coterie_protocol::Epoch;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use crate::Replication;

/// How long a node may take to reach an epoch that a peer has, besides the tolerance. Less than `write-timeout-ms` by
/// default, since forwarded requests wait meanwhile.
const STALE_AFTER: Duration = Duration::from_millis(250);
/// How long forwarded requests wait for an epoch at most, whatever the tolerance.
const AWAITED_FOR: Duration = Duration::from_millis(500);

/// A node's report on its topology. It follows each request for a lease, where earlier versions ignore it.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopologyReport {
    pub epoch: Epoch,
    pub is_stale: bool,
}

/// The epoch that this node has been missing for the longest time.
#[derive(Clone, Copy)]
pub(crate) struct Missing {
    epoch: Epoch,
    since: Instant,
}

impl Replication {
    /// Returns the latest epoch that a connected node has reported.
    pub fn latest_epoch(&self) -> Epoch {
        let peers = self.peers.load();
        let connected = peers.iter().filter(|peer| peer.is_connected());
        connected.map(|peer| peer.epoch()).max().unwrap_or_default()
    }

    fn still_missing(&self) -> Option<Missing> {
        let missing = *self.missing.lock();
        missing.filter(|it| !self.has_reached(it.epoch))
    }

    /// Judges whether this node's topology is stale. A node that trails a long series of changes closely is not.
    pub(crate) fn examine_topology(&self) -> TopologyReport {
        let (latest, epoch) = (self.latest_epoch(), self.routes().epoch);
        let missing = (latest > epoch).then(|| {
            self.still_missing().unwrap_or(Missing {
                epoch: latest,
                since: Instant::now(),
            })
        });
        *self.missing.lock() = missing;
        let limit = STALE_AFTER + self.transport.tolerance() + self.transport.round_trips(2);
        let is_stale = missing.is_some_and(|it| it.since.elapsed() >= limit);
        let report = TopologyReport { epoch, is_stale };
        if self.peers.own().set_topology_report(report) {
            if is_stale {
                tracing::warn!(%epoch, %latest, "this node's topology is stale: other nodes lead its partitions until it has caught up");
            } else {
                tracing::info!(%epoch, "this node's topology is no longer stale");
            }
        }
        report
    }

    /// Waits for the epoch by which a request was forwarded. The time counts from when this node fell behind, so the
    /// waits of queued requests don't add up.
    pub async fn await_epoch(&self, epoch: Epoch) {
        let since = self
            .still_missing()
            .map_or_else(Instant::now, |it| it.since);
        let deadline = since
            + AWAITED_FOR.min(STALE_AFTER + self.transport.tolerance())
            + self.transport.round_trips(2);
        if Instant::now() < deadline {
            let _late = timeout_at(deadline, self.reached(epoch)).await;
        }
    }
}
