//! Answers the calls of candidates and leaders: the voter's side of an election. `elections.rs` lists its steps.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use coterie_base::clock::now_ns;
use coterie_base::databases::Databases;
use coterie_cluster::transport::endpoint::encode;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_consensus::Term;
use coterie_disk::wal::LogOffset;
use coterie_protocol::{Epoch, Incarnation, PartitionId};

use crate::Replication;
use crate::wire::elections::{
    Answer, Ask, Candidacy, Claim, Closing, Leadership, Vacancy, VoteReply,
};

impl Replication {
    fn exists(&self, partition: PartitionId) -> bool {
        partition.0 < self.engine.store().layout().count()
    }

    fn is_up_to_date(&self, partition: PartitionId, epoch: Epoch) -> bool {
        self.exists(partition)
            && self.routes().route(partition).changed <= epoch
            && self.holds(partition)
    }

    /// Returns whether another node leads a partition, as far as this one hears.
    pub(crate) fn is_led_by(&self, partition: PartitionId, leader: Incarnation) -> bool {
        self.peer_of(leader).is_some_and(|peer| {
            // Only a pause is tolerated. A node that goes on asking for leases without this partition has given it up.
            let pause = peer.unreported_for().min(self.transport.tolerance());
            let grace = self.peers.own().grace() + pause + self.transport.round_trips(2);
            self.linearizable.leaders.is_claimed(partition, grace)
                && peer.index != 0
                && self.supports(partition, &peer)
        })
    }

    /// Returns whether this node would accept a candidate as a partition's leader. While it hears the current leader, it
    /// refuses other candidates, unless that leader has released its term.
    fn may_lead(&self, partition: PartitionId, to: Incarnation, released: Term) -> bool {
        let term = self.linearizable.leaders.term(partition);
        let is_led = || {
            released == Term::ZERO
                && term.leader() != to
                && term == self.engine.store().voted_term(partition).0
                && self.is_led_by(partition, term.leader())
        };
        // A vote would block this thread at the partition's lock. The candidate asks again.
        let is_held = match self.engine.store().voted_term(partition).0.is_grouped() {
            true => {
                self.engine.has_any_backlog() || Arc::strong_count(&self.linearizable.replays) > 1
            }
            false => self.engine.has_backlog(partition),
        };
        let peer = self.peer_of(to);
        let peer = peer.filter(|peer| !self.unconsulted().contains(&peer.id));
        !is_held && peer.is_some_and(|peer| self.supports(partition, &peer)) && !is_led()
    }

    /// Answers a pre-vote, and changes nothing. Returns the claim that this node would vote with; `None` if it would refuse.
    pub(crate) fn would_vote(&self, vacancy: Vacancy, to: Incarnation) -> VoteReply {
        let (partition, released) = (vacancy.partition, vacancy.released);
        let own = self
            .incarnation()
            .filter(|_| self.may_lead(partition, to, released))?;
        let replica = self.engine.replica_of(partition);
        let recent = self
            .linearizable
            .elections
            .recent_votes
            .lock()
            .get(&partition)
            .copied();
        let lender = self.linearizable.leases.lender.lock();
        lender
            .may_vote((partition, &replica), (own, to), released, now_ns())
            .then(|| {
                Claim::new(
                    recent.unwrap_or_default().voted(replica.voted_term(), to),
                    self.engine.vote_of(partition, replica.standing()),
                )
            })
    }

    /// Votes in a term, after which the replica accepts no changes of earlier ones. Returns its claim, and the WAL offset that
    /// must be synced before that is sent (R2).
    pub(crate) fn vote_for(&self, candidacy: Candidacy) -> Option<(Claim, LogOffset)> {
        let Candidacy { vacancy, term } = candidacy;
        let (partition, released) = (vacancy.partition, vacancy.released);
        let to = term.leader();
        let own = self
            .incarnation()
            .filter(|_| self.may_lead(partition, to, released))?;
        let lender = self.linearizable.leases.lender.lock();
        let replica = self.engine.replica_of(partition);
        // A node that has granted a lease votes for no other candidate until that has expired or is released (R9).
        if !lender.may_vote((partition, &replica), (own, to), released, now_ns()) {
            return None;
        }
        self.linearizable.leaders.claim(partition);
        let recent = &self.linearizable.elections.recent_votes;
        let Ok((standing, vote_end)) = self.engine.vote_for(partition, term) else {
            coterie_base::test_hooks::inject_bug!(HidesLostVote, return None);
            // A candidate syncs its own vote while it asks for others, so a power loss can make it go back to earlier terms.
            // The next answer must name this node's vote for it: counting up never reaches a cluster's first grouped term.
            if replica.voted_term().leader() == to {
                recent.lock().remove(&partition);
            }
            return None;
        };
        let voted = recent
            .lock()
            .entry(partition)
            .or_default()
            .note(replica.voted_term(), term);
        Some((
            Claim::new(voted, self.engine.vote_of(partition, standing)),
            vote_end,
        ))
    }

    /// Answers a call. Its effects take place at once, so that calls of one node keep their order.
    pub(crate) fn answer_consensus_call(
        self: &Arc<Self>,
        from: &Arc<Inbound>,
        call: CallId,
        ask: Ask,
    ) {
        let asker = self
            .routes()
            .topology
            .members
            .get(&from.node())
            .map(|member| member.incarnation);
        let (replication, from) = (self.clone(), from.clone());
        let reply = move |answer: Answer| from.reply(call, &encode(&answer));
        let Some(asker) = asker else {
            return reply(Answer::Standings(Vec::new()));
        };
        match ask {
            Ask::Standing { epoch, partitions } => {
                let claims = partitions.into_iter().map(|vacancy| {
                    let is_known = self.is_up_to_date(vacancy.partition, epoch);
                    is_known.then(|| self.would_vote(vacancy, asker))?
                });
                reply(Answer::Standings(claims.collect()));
            }
            Ask::Vote { epoch, candidacies } => {
                let (claims, votes_end) = self.vote_for_all(asker, epoch, candidacies);
                tokio::spawn(async move {
                    // A vote is synced before it is sent, whatever the durability (R2).
                    replication.engine.log().wait_until_synced(votes_end).await;
                    reply(Answer::Standings(claims));
                });
            }
            Ask::Lead { mut partitions } => {
                let symptoms = &self.linearizable.symptoms;
                if !symptoms.is_stopping.load(Ordering::Acquire) {
                    partitions.retain(|it| self.exists(it.partition));
                    self.linearizable.elections.advise(partitions);
                }
                reply(Answer::Done);
            }
            Ask::Leading { leaderships } => {
                for leadership in leaderships {
                    self.hear_of_leader(asker, leadership);
                }
                reply(Answer::Done);
            }
            Ask::OutOfSync { replicas } => {
                if let Some(peer) = self.peer_of(asker) {
                    for (partition, voted_term) in replicas
                        .into_iter()
                        .filter(|(partition, _)| self.exists(*partition))
                    {
                        self.handle_out_of_sync(&peer, partition, voted_term);
                    }
                }
                reply(Answer::Done);
            }
            Ask::Close { epoch, closings } => match self.to_close(epoch, closings) {
                Some(all) => {
                    tokio::spawn(async move {
                        reply(Answer::Closed(replication.close_here(all).await))
                    });
                }
                None => reply(Answer::Closed(false)),
            },
        }
    }

    /// Votes in terms. Returns a claim or refusal for each, and the WAL offset that must be synced before they are sent.
    fn vote_for_all(
        &self,
        to: Incarnation,
        epoch: Epoch,
        candidacies: Vec<Candidacy>,
    ) -> (Vec<VoteReply>, LogOffset) {
        let mut synced = if candidacies.is_empty() {
            self.engine.log().appended()
        } else {
            LogOffset::ZERO
        };
        let claims = candidacies.into_iter().map(|it| {
            let is_fair = it.term.leader() == to && self.is_up_to_date(it.vacancy.partition, epoch);
            let (claim, vote_end) = is_fair.then(|| self.vote_for(it))??;
            synced = synced.max(vote_end);
            Some(claim)
        });
        (claims.collect(), synced)
    }

    /// Handles a leader's announcement that its term has begun.
    fn hear_of_leader(&self, leader: Incarnation, leadership: Leadership) {
        let (partition, term) = (leadership.partition, leadership.term);
        // The leader may have a later incarnation than this node knows of yet, and announces its term only once.
        if !self.exists(partition) || term.leader() < leader {
            return;
        }
        // A leader steps down when it learns of a higher term (R6). That can't wait for the term's start record, which may
        // never come: a replica that leads does not vote.
        self.give_way_to(partition, term);
        self.linearizable.leaders.heard(partition, term);
        self.linearizable
            .leaders
            .agreed(partition, leadership.agreed);
    }

    /// Reads which databases to close; `None` if the asker goes by other replicas than this node.
    fn to_close(
        &self,
        epoch: Epoch,
        all: Vec<Closing>,
    ) -> Option<Vec<(PartitionId, Term, Databases)>> {
        let all = all.into_iter().map(|it| {
            let (databases, _) = Databases::decode(&it.databases)?;
            let is_known = epoch == self.routes().epoch && self.is_up_to_date(it.partition, epoch);
            is_known.then_some((it.partition, it.term, databases))
        });
        all.collect()
    }
}
