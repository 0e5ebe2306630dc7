//! Notes the partitions that have been without a leader for longer than an election takes.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_protocol::PartitionId;
use tokio::time::Instant;

use crate::Replication;
use crate::peers::OWN;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Time after which an election counts as stalled, besides the tolerance for pauses.
const STALLED_AFTER: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Leaderless {
    looked: Option<Instant>,
    since: BTreeMap<PartitionId, Instant>,
}

impl Replication {
    /// Looks which of this node's partitions have no leader, unless that was done a moment ago.
    pub(crate) fn note_leaderless(&self) {
        let (now, known) = (Instant::now(), &self.linearizable.elections.leaderless);
        if known.lock().looked.is_some_and(|at| now - at < LOOK_EVERY) {
            return;
        }
        let routes = self.routes();
        let own = routes
            .partitions()
            .filter(|(_, route)| route.sets().all() & OWN != 0);
        let vacant = Vec::from_iter(own.map(|(id, _)| id).filter(|id| !self.is_led(*id)));
        let mut known = known.lock();
        let since = vacant
            .into_iter()
            .map(|id| (id, *known.since.get(&id).unwrap_or(&now)))
            .collect();
        *known = Leaderless {
            looked: Some(now),
            since,
        };
    }

    /// Returns whether this node leads a partition, or hears its leader.
    pub(crate) fn is_led(&self, partition: PartitionId) -> bool {
        let grace = || self.peers.own().grace() + self.transport.round_trips(2);
        self.engine.store().voted_term(partition).1
            || self.linearizable.leaders.is_claimed(partition, grace())
    }

    /// Internal: returns whether this node has a replica of a partition whose election has stalled.
    pub fn is_stalled(&self, partition: PartitionId) -> bool {
        let limit = STALLED_AFTER + self.transport.tolerance();
        let known = self.linearizable.elections.leaderless.lock();
        let times = known.since.get(&partition).zip(known.looked);
        times.is_some_and(|(since, looked)| looked - *since >= limit)
    }
}
