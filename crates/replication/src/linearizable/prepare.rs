//! Does ahead of an election what clients would otherwise wait for: syncing logs, and letting followers catch up.

use std::time::Duration;

use coterie_consensus::NodeSet;
use coterie_protocol::PartitionId;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::wire::leases::Fitness;
use crate::{Peer, Replication};

/// One and a half intervals of lease requests. A false alarm only costs a sync.
const LATE_AFTER: Duration = Duration::from_millis(30);
/// Interval at which a stopping leader checks its followers.
const CHECK_EVERY: Duration = Duration::from_millis(5);
/// A stopping leader does not wait for a follower that is silent, or a sync that lasts, for longer.
const PATIENCE: Duration = Duration::from_millis(500);

impl Replication {
    /// Returns whether a peer leads, and has missed a lease request or heartbeat. That is the first sign of a killed process,
    /// whose connections the kernel closes only after it has freed the memory.
    pub(crate) fn is_late_leader(&self, peer: &Peer) -> bool {
        let led = self.led_by(peer);
        let with_jitter = LATE_AFTER + self.transport.round_trips(1) / 2;
        led.is_some_and(|id| !self.linearizable.leaders.is_claimed_within(id, with_jitter))
    }

    /// Returns a partition that a peer leads, unless it shares none with this node.
    fn led_by(&self, peer: &Peer) -> Option<PartitionId> {
        let is_neighbor = self.routes().neighbors & peer.bit() != 0;
        is_neighbor
            .then(|| self.engine.store().ids())?
            .find(|id| self.is_leader(*id, peer))
    }

    /// Starts a sync if a peer that has fallen silent is a leader. A vote is synced together with all records before it, which
    /// can be written while that leader's lease runs out.
    pub(crate) fn prepare_vote(&self, silent: &Peer) {
        let log = self.engine.log();
        if self.led_by(silent).is_some() && !log.is_appending_large() {
            log.request_sync();
        }
    }

    /// Waits until the followers of this node have caught up, for at most `limit`, and has their logs synced. The next leader
    /// needs them for its majority, and would have to copy all data to one whose resynchronization was interrupted.
    pub async fn prepare_stop(&self, limit: Duration) {
        let (end, peers) = (self.engine.log().appended(), self.peers.all());
        let followers = || {
            let voters = self.voters();
            peers
                .iter()
                .filter(move |peer| peer.bit() & voters != 0 && can_catch_up(peer))
        };
        let caught_up = async {
            while followers().any(|it| !it.lacks.is_empty() || it.linearizable.acknowledged() < end)
            {
                sleep(CHECK_EVERY).await;
            }
        };
        if timeout(limit, caught_up).await.is_err() {
            tracing::warn!("a follower did not catch up within shutdown-timeout");
        }
        let synced = join_all(followers().map(|peer| self.sync_with(peer.bit())));
        let _ = timeout(PATIENCE + self.transport.round_trips(1), synced).await;
    }

    /// Returns the nodes that vote in the partitions which this node leads.
    fn voters(&self) -> NodeSet {
        let (routes, led) = (self.routes(), self.linearizable.leaders.led());
        led.fold(0, |all, id| all | routes.route(id).sets().all())
    }
}

fn can_catch_up(peer: &Peer) -> bool {
    let silent_for = peer.link().and_then(|link| link.silent_for());
    silent_for.is_some_and(|time| time < PATIENCE) && peer.health().fitness != Fitness::Unable
}
