//! Begins the terms that this node has won, and announces them to the other nodes.

use std::sync::Arc;
use std::time::Duration;

use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_engine::Takeover;
use coterie_protocol::{Epoch, PartitionId};
use tokio::time::Instant;

use super::changes::Succession;
use crate::Replication;
use crate::commit::barrier::Barrier;
use crate::peers::Peer;
use crate::wire::elections::{Ask, Leadership};

/// Interval at which a start that is not committed yet is checked against the topology.
const CHECK_EVERY: Duration = Duration::from_millis(100);

impl Replication {
    /// Begins to lead one partition, or all of them in a grouped term. Logs the start record, with which each term begins (R4),
    /// and wakes the streams that send it.
    pub(crate) fn begin_term(
        self: &Arc<Self>,
        term: Term,
        won: Vec<(Takeover, Option<Succession>)>,
    ) {
        let (takeovers, successions): (Vec<_>, Vec<_>) = won.into_iter().unzip();
        let (leaders, peers) = (&self.linearizable.leaders, self.peers.all());
        let partitions = || takeovers.iter().map(|takeover| takeover.partition);
        // A later term may have begun while the votes came in. Its leader announces it only once.
        if partitions().any(|id| leaders.term(id) > term) {
            return;
        }
        let (before_start, routes) = (self.engine.log().appended(), self.routes());
        // Known before any other node can have the start.
        partitions().for_each(|id| leaders.begin(id, term, routes.route(id).sets(), before_start));
        self.waiters.set_grouped(term.is_grouped());
        for peer in peers.iter() {
            partitions().for_each(|id| peer.lacks.remove(id));
        }
        let start_end = match &takeovers[..] {
            [only] => self
                .engine
                .lead(only.partition, term, only.after, &only.behind),
            all => self.engine.lead_group(term, all),
        };
        let Some(start_end) = start_end else {
            return partitions().for_each(|id| leaders.lost(id));
        };
        partitions().for_each(|id| leaders.begun(id, start_end));
        peers.iter().skip(1).for_each(|peer| peer.notify());
        tokio::spawn(
            self.clone()
                .answer_when_started(term, (takeovers, successions), start_end),
        );
    }

    /// Begins to serve partitions. Clients are answered only once a majority has the term's start record (R4).
    async fn answer_when_started(
        self: Arc<Self>,
        term: Term,
        (takeovers, successions): (Vec<Takeover>, Vec<Option<Succession>>),
        start_end: LogOffset,
    ) {
        let mut barrier = Barrier::default();
        for takeover in &takeovers {
            barrier.add_all(self.commit_of(takeover.partition, start_end).conditions());
        }
        let leaders = &self.linearizable.leaders;
        let is_led = || {
            takeovers
                .iter()
                .all(|it| self.engine.store().voted_term(it.partition) == (term, true))
        };
        while is_led() {
            let deadline = Instant::now() + CHECK_EVERY;
            // Replicas that follow another leader by now have not applied what they acknowledge.
            if self.waiters.wait(&barrier, deadline).await.is_ok() && is_led() {
                let latest = takeovers
                    .iter()
                    .map(|it| it.after)
                    .max()
                    .unwrap_or_default();
                for &Takeover {
                    partition, after, ..
                } in &takeovers
                {
                    // In a group, a reply may wait for a change of another partition than its own.
                    let settled = if latest.term.is_grouped() {
                        latest
                    } else {
                        after
                    };
                    leaders.settle(partition, settled.term, settled.end);
                    leaders.set_ready(partition);
                    let leading = self.leading(partition);
                    self.linearizable.elections.unannounced.lock().push(leading);
                }
                // A new topology makes another thread give partitions up, and it may have done so just now.
                if !is_led() {
                    takeovers.iter().for_each(|it| leaders.lost(it.partition));
                }
                successions
                    .into_iter()
                    .flatten()
                    .for_each(|it| self.note_succession(it));
                return self.announce_starts().await;
            }
            // Replicas that a move has left behind never acknowledge the start.
            let has_moved = |it: &Takeover| {
                !leaders.began_with(it.partition, &self.routes().route(it.partition).sets())
            };
            if is_led() && takeovers.iter().any(has_moved) {
                self.give_up(takeovers[0].partition, term);
                self.linearizable.look();
            }
        }
    }

    /// Announces the terms that have begun to all other nodes. One acknowledgement usually commits many starts: they share the
    /// message, and the request for a lease.
    async fn announce_starts(self: &Arc<Self>) {
        let unannounced = &self.linearizable.elections.unannounced;
        tokio::task::yield_now().await;
        let leaderships = std::mem::take(&mut *unannounced.lock());
        if !leaderships.is_empty() {
            self.linearizable.leases.wanted.notify_one();
            self.broadcast(&Ask::Leading { leaderships });
        }
        self.report_successions();
    }

    /// Returns the entry of [`Ask::Leading`] for a partition that this node leads.
    fn leading(&self, partition: PartitionId) -> Leadership {
        let (routes, leaders) = (self.routes(), &self.linearizable.leaders);
        let is_agreed = self.suits_topology(partition);
        let epoch = if is_agreed { routes.epoch } else { Epoch(0) };
        leaders.agreed(partition, epoch);
        Leadership {
            partition,
            term: leaders.term(partition),
            agreed: epoch,
        }
    }

    fn all_leading(&self) -> Ask {
        let routes = self.routes();
        let led = routes.partitions().map(|(partition, _)| partition);
        let led = led.filter(|partition| self.linearizable.leaders.is_ready(*partition));
        Ask::Leading {
            leaderships: led.map(|partition| self.leading(partition)).collect(),
        }
    }

    /// Tells a peer that has connected what this node leads.
    pub(crate) fn announce_leadership_to(self: &Arc<Self>, peer: &Peer) {
        self.send_to(peer.bit(), &self.all_leading());
    }

    /// Tells all others what this node leads, if the replica sets have changed.
    pub(crate) fn announce_leadership_in_new_epoch(self: &Arc<Self>) {
        if self.linearizable.elections.is_new(self.routes().epoch) {
            self.broadcast(&self.all_leading());
        }
    }
}
