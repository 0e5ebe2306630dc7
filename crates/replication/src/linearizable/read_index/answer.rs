//! The leader's side: in which partitions a follower may answer reads.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use coterie_base::clock::now_ns;
use coterie_consensus::{Committed, NodeSet, Permit, Term, commit_offset};
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, PartitionId};

use super::{ReadIndex, Runs};
use crate::peers::{OWN, Peer};
use crate::wire::Reader;
use crate::{Replication, Route};

/// The permits for one follower. Where the two nodes are a majority, they hardly ever change, and most answers reuse them.
#[derive(Default)]
pub(crate) struct Permits {
    runs: Runs,
    /// They hold as long as this stays the same; `None` if they are only for one answer.
    basis: Option<Basis>,
}

/// The counts of the changes that can give or take a lasting permit. Each grows before its change is told to another node.
#[derive(PartialEq)]
struct Basis {
    epoch: Epoch,
    leaderships: u64,
    terms_begun: u64,
    transitions: u64,
}

impl Replication {
    /// Passes a request to the stream that answers it. `body` follows the first byte.
    pub(crate) fn read_index_requested(&self, follower: &Peer, body: &[u8]) {
        if let Ok(number) = Reader::new(body).u64() {
            (follower.linearizable.read_request).fetch_max(number, Ordering::AcqRel);
            follower.linearizable.notify();
        }
    }

    /// Brings the permits for a follower up to date, which was sent the log up to `sent`. It permits no reads of `locked`
    /// partitions (F6).
    pub(crate) fn update_permits(
        &self,
        permits: &mut Permits,
        (follower, sent): (&Peer, LogOffset),
        locked: &[PartitionId],
    ) {
        let (routes, leaders) = (self.routes(), &self.linearizable.leaders);
        // Read first, so that a change during the visit has the next request visit the partitions again.
        let mut basis = Some(Basis {
            epoch: routes.epoch,
            leaderships: leaders.changes(),
            terms_begun: leaders.terms_begun(),
            transitions: self.engine.store().transitions(),
        });
        if permits.basis == basis && locked.is_empty() && follower.lacks.is_empty() {
            return;
        }
        // Before the terms are checked: a replica that follows another leader acknowledges too, but ends the term first.
        let (acknowledged, now_ns) = (self.acknowledged_in_sync(), now_ns());
        permits.runs.clear();
        for (partition, route) in routes.partitions() {
            let term = self.followed_term((partition, route), (follower, sent));
            let term = term.filter(|_| locked.binary_search(&partition).is_err());
            let permit = term.and_then(|term| {
                Permit::of(term, (&route.sets(), OWN | follower.bit()), || {
                    // Keeps the leases renewed.
                    self.transport.activity().note_work();
                    (leaders.has_lease(partition, term, now_ns))
                        .then(|| commit_offset(&route.sets(), OWN, &acknowledged))
                })
            });
            // Leases, offsets and the reasons for a refusal change without a count.
            let lasts = match permit {
                Some(permit) => permit.committed == Committed::All,
                None => !leaders.is_ready(partition) || route.all_holders() & follower.bit() == 0,
            };
            basis.take_if(|_| !lasts);
            match permits.runs.last_mut() {
                Some((last, same)) if *same == permit => *last = partition,
                _ => permits.runs.push((partition, permit)),
            }
        }
        permits.basis = basis;
    }

    /// Returns the answer to a request, given permits from after its arrival.
    pub(crate) fn answer(&self, number: u64, permits: &Permits) -> ReadIndex {
        let time_ms = self.engine.held(self.clock.now_ms());
        ReadIndex {
            number,
            time_ms,
            expired_until_ms: time_ms.max(self.engine.latest_time()),
            runs: permits.runs.clone(),
        }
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
