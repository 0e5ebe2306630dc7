//! The leader's side: in which partitions a follower may answer reads.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use coterie_base::clock::now_ns;
use coterie_consensus::{Committed, NodeSet, Permit, Term, commit_offset};
use coterie_disk::wal::LogOffset;
use coterie_protocol::PartitionId;

use super::ReadIndex;
use crate::peers::{OWN, Peer};
use crate::wire::Reader;
use crate::{Replication, Route};

impl Replication {
    /// Passes a request to the stream that answers it. `body` follows the first byte.
    pub(crate) fn read_index_requested(&self, follower: &Peer, body: &[u8]) {
        if let Ok(number) = Reader::new(body).u64() {
            (follower.linearizable.read_request).fetch_max(number, Ordering::AcqRel);
            follower.linearizable.notify();
        }
    }

    /// Appends the answer for a follower that was sent the log up to `sent`. It permits no reads of `locked` partitions (F6).
    pub(crate) fn put_read_index(
        &self,
        (follower, number): (&Peer, u64),
        sent: LogOffset,
        locked: &[PartitionId],
        out: &mut Vec<u8>,
    ) {
        // Before the terms are checked: a replica that follows another leader acknowledges too, but ends the term first.
        let acknowledged = self.acknowledged_in_sync();
        let (routes, now_ns) = (self.routes(), now_ns());
        let mut runs: Vec<(PartitionId, Option<Permit>)> = Vec::new();
        for (partition, route) in routes.partitions() {
            let permit = self.permit((partition, route), (follower, sent), &acknowledged, now_ns);
            let permit = permit.filter(|_| locked.binary_search(&partition).is_err());
            runs.pop_if(|(_, last)| *last == permit);
            runs.push((partition, permit));
        }
        let time_ms = self.engine.held(self.clock.now_ms());
        let index = ReadIndex {
            number,
            time_ms,
            expired_until_ms: time_ms.max(self.engine.latest_time()),
            runs,
        };
        index.encode(out);
    }

    /// Returns whether this node still leads in a term, whose changes are committed once a follower has them.
    pub(crate) fn is_majority_with(
        &self,
        follower: (&Peer, LogOffset),
        (partition, term): (PartitionId, Term),
    ) -> bool {
        let (routes, committed) = (&self.in_force.load().routes, Committed::All);
        // Acknowledgements and the time matter only for other permits.
        let permit = self.permit((partition, routes.route(partition)), follower, &[], 0);
        permit == Some(Permit { term, committed })
    }

    #[inline]
    fn permit(
        &self,
        (partition, route): (PartitionId, &Route),
        (follower, sent): (&Peer, LogOffset),
        acknowledged: &[(NodeSet, LogOffset)],
        now_ns: u64,
    ) -> Option<Permit> {
        let leaders = &self.linearizable.leaders;
        let term = leaders.term(partition);
        let is_led = leaders.is_ready(partition)
            && self.engine.store().voted_term(partition) == (term, true)
            && leaders.started_at(partition) <= sent;
        let is_followed = || {
            route.all_holders() & follower.bit() != 0
                && (follower.lacks.is_empty() || !follower.lacks.has(partition))
        };
        if !is_led || !is_followed() {
            return None;
        }
        let sets = route.sets();
        Permit::of(term, (&sets, OWN | follower.bit()), || {
            // Keeps the leases renewed.
            self.transport.activity().note_work();
            (leaders.has_lease(partition, term, now_ns))
                .then(|| commit_offset(&sets, OWN, acknowledged))
        })
    }

    /// Returns how far the peers that lack nothing have acknowledged this node's log, the furthest first.
    pub(crate) fn acknowledged_in_sync(&self) -> Vec<(NodeSet, LogOffset)> {
        let peers = self.peers.load();
        // In this order: what it lacks is told before it is acknowledged.
        let marks = peers
            .iter()
            .skip(1)
            .map(|it| (it, it.linearizable.acknowledged()));
        let in_sync = marks.filter(|(peer, _)| peer.lacks.is_empty());
        let mut all = Vec::from_iter(in_sync.map(|(peer, offset)| (peer.bit(), offset)));
        all.sort_unstable_by_key(|(_, offset)| Reverse(*offset));
        all
    }
}
