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
        // The last replicas of which the two nodes were a majority. Most partitions have the same.
        let mut majority_of = None;
        for (partition, route) in routes.partitions() {
            let term = self.followed_term((partition, route), (follower, sent));
            let permit = match term.filter(|_| locked.binary_search(&partition).is_err()) {
                None => None,
                Some(term) if majority_of == Some(route.sets()) => Some(Permit {
                    term,
                    committed: Committed::All,
                }),
                Some(term) => Permit::of(term, (&route.sets(), OWN | follower.bit()), || {
                    // Keeps the leases renewed.
                    self.transport.activity().note_work();
                    (self.linearizable.leaders.has_lease(partition, term, now_ns))
                        .then(|| commit_offset(&route.sets(), OWN, &acknowledged))
                })
                .inspect(|it| majority_of = (it.committed == Committed::All).then(|| route.sets())),
            };
            match runs.last_mut() {
                Some((last, same)) if *same == permit => *last = partition,
                _ => runs.push((partition, permit)),
            }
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
        let routes = &self.in_force.load().routes;
        let route = routes.route(partition);
        self.followed_term((partition, route), follower) == Some(term)
            && route.sets().have_majority(OWN | follower.0.bit())
    }

    /// Returns the term in which this node leads a partition, if the follower is in sync and was sent its start.
    #[inline(always)]
    fn followed_term(
        &self,
        (partition, route): (PartitionId, &Route),
        (follower, sent): (&Peer, LogOffset),
    ) -> Option<Term> {
        let leaders = &self.linearizable.leaders;
        let term = leaders.term(partition);
        let is_led = leaders.is_ready(partition)
            && self.engine.store().voted_term(partition) == (term, true)
            && leaders.started_at(partition) <= sent;
        let is_followed = || {
            route.all_holders() & follower.bit() != 0
                && (follower.lacks.is_empty() || !follower.lacks.has(partition))
        };
        (is_led && is_followed()).then_some(term)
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
