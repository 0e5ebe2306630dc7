//! Begins the terms that this node has won, and tells the other nodes of them.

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
use crate::wire::linearizable::Ask;

/// Interval at which a start that is not committed yet is checked against the topology.
const CHECK_EVERY: Duration = Duration::from_millis(100);

impl Replication {
    /// Begins to lead one partition, or all of them in a grouped term.
    pub(crate) fn begin_term(
        self: &Arc<Self>,
        term: Term,
        won: Vec<(Takeover, Option<Succession>)>,
    ) {
        let (won, successions): (Vec<_>, Vec<_>) = won.into_iter().unzip();
        let (leaders, peers) = (&self.linearizable.leaders, self.peers.all());
        let partitions = || won.iter().map(|it| it.partition);
        // A later term may have begun while the promises came in. Its leader tells of it only once.
        if partitions().any(|id| leaders.term(id) > term) {
            return;
        }
        let (before, routes) = (self.engine.log().appended(), self.routes());
        // Known before any other node can have the start.
        partitions().for_each(|id| leaders.begin(id, term, routes.route(id).sets(), before));
        self.waiters.set_grouped(term.is_grouped());
        for peer in peers.iter() {
            partitions().for_each(|id| peer.lacks.remove(id));
        }
        let end = match &won[..] {
            [only] => self
                .engine
                .lead(only.partition, term, only.after, &only.behind),
            all => self.engine.lead_group(term, all),
        };
        let Some(end) = end else {
            return partitions().for_each(|id| leaders.lost(id));
        };
        partitions().for_each(|id| leaders.begun(id, end));
        peers.iter().skip(1).for_each(|peer| peer.notify());
        tokio::spawn(
            self.clone()
                .answer_when_started(term, (won, successions), end),
        );
    }

    /// Begins to answer for partitions as soon as a majority has the start of their term (R4).
    async fn answer_when_started(
        self: Arc<Self>,
        term: Term,
        (won, successions): (Vec<Takeover>, Vec<Option<Succession>>),
        end: LogOffset,
    ) {
        let mut barrier = Barrier::default();
        for it in &won {
            barrier.add_all(self.commit_of(it.partition, end).conditions());
        }
        let leaders = &self.linearizable.leaders;
        let is_led = || {
            won.iter()
                .all(|it| self.engine.store().voted_term(it.partition) == (term, true))
        };
        while is_led() {
            let deadline = Instant::now() + CHECK_EVERY;
            // Replicas that follow another leader by now have not taken in what they acknowledge.
            if self.waiters.wait(&barrier, deadline).await.is_ok() && is_led() {
                let latest = won.iter().map(|it| it.after).max().unwrap_or_default();
                for &Takeover {
                    partition, after, ..
                } in &won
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
                    self.linearizable.elections.untold.lock().push(leading);
                }
                // A new topology makes another thread give partitions up, and it may have done so just now.
                if !is_led() {
                    won.iter().for_each(|it| leaders.lost(it.partition));
                }
                successions
                    .into_iter()
                    .flatten()
                    .for_each(|it| self.note_succession(it));
                return self.tell_of_starts().await;
            }
            // Replicas that a move has left behind never acknowledge the start.
            let has_moved = |it: &Takeover| {
                !leaders.began_with(it.partition, &self.routes().route(it.partition).sets())
            };
            if is_led() && won.iter().any(has_moved) {
                self.give_up(won[0].partition, term);
                self.linearizable.look();
            }
        }
    }

    /// Tells all others of the terms that have begun. One acknowledgement usually commits many starts: they share the
    /// message, and the request for a lease.
    async fn tell_of_starts(self: &Arc<Self>) {
        let untold = &self.linearizable.elections.untold;
        tokio::task::yield_now().await;
        let terms = std::mem::take(&mut *untold.lock());
        if !terms.is_empty() {
            self.linearizable.leases.wanted.notify_one();
            self.tell_all(&Ask::Leading { terms });
        }
        self.report_successions();
    }

    /// Returns what to tell of a partition that this node leads.
    fn leading(&self, partition: PartitionId) -> (PartitionId, u64, u64) {
        let (routes, leaders) = (self.routes(), &self.linearizable.leaders);
        let is_agreed = self.suits_topology(partition);
        let epoch = if is_agreed { routes.epoch } else { Epoch(0) };
        leaders.agreed(partition, epoch);
        (partition, leaders.term(partition).to_bits(), epoch.0)
    }

    fn all_leading(&self) -> Ask {
        let routes = self.routes();
        let led = routes.partitions().map(|(partition, _)| partition);
        let led = led.filter(|partition| self.linearizable.leaders.is_ready(*partition));
        Ask::Leading {
            terms: led.map(|partition| self.leading(partition)).collect(),
        }
    }

    /// Tells a peer that has connected what this node leads.
    pub(crate) fn tell_leading(self: &Arc<Self>, peer: &Peer) {
        self.tell(peer.bit(), &self.all_leading());
    }

    /// Tells all others what this node leads, if the replica sets have changed.
    pub(crate) fn tell_of_epoch(self: &Arc<Self>) {
        if self.linearizable.elections.is_new(self.routes().epoch) {
            self.tell_all(&self.all_leading());
        }
    }
}
