//! Elects a leader for partitions without one: the candidate's side of a failover.
//!
//! One campaign covers all partitions of a lost node, and takes these steps:
//!
//! 1. `vacant` finds the partitions whose leader is no longer heard. The first live replica of each becomes its candidate.
//! 2. `campaign` holds a pre-vote ([`Ask::Standing`]): it asks the replicas for their positions, and whether they would vote.
//!    That changes nothing, so a node that has only lost its own link to a leader disturbs nobody. If another replica is more
//!    up to date, it is asked to campaign instead ([`Ask::Lead`]).
//! 3. `collect_votes` asks for votes in a new term ([`Ask::Vote`]). `votes.rs` has the voter's side.
//! 4. With a majority, `starts.rs` logs the term's start record, and serves clients once a majority has that.
//! 5. The log stream (`send/`, `follow/`) brings the followers into the term, and resynchronizes those that differ.
//!
//! In a handover (`moves.rs`), the leader steps down and sends [`Ask::Lead`] itself. The term that it has given up is called
//! `released`, and voters need not wait for its lease to expire. In a failover, `released` is zero.

use crate::routes::Routes;
use coterie_protocol::Incarnation;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_base::clock;
use coterie_base::lock::{Mutex, MutexGuard};
use coterie_cluster::transport::Service;
use coterie_cluster::transport::endpoint::encode;
use coterie_consensus::group::Ballot;
use coterie_consensus::{Choice, NodeSet, Position, RecentVotes, Sets, Term, Vote, choose, vouch};
use coterie_disk::wal::LogOffset;
use coterie_engine::Takeover;
use coterie_protocol::{Epoch, NodeId, PartitionId};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::group::FIRST;
use super::leaderless::Leaderless;
use super::out_of_sync::OutOfSync;
use crate::Replication;
use crate::peers::{OWN, Peer};
use crate::wire::elections::{Answer, Ask, Candidacy, Claim, Leadership, Vacancy};

/// How often it is looked whether a partition has no leader.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Number of looks without anything to do after which they become rare, until a node is lost or its health changes.
const CALM_AFTER: u32 = 30;
const CALM_LOOK_EVERY: Duration = Duration::from_millis(100);
/// A replica that has what the log had so long ago is not far behind.
const NEAR_BEHIND: Duration = Duration::from_millis(100);
/// How long replicas may take to answer.
const ANSWERED_WITHIN: Duration = Duration::from_millis(500);

/// How long they may take for votes without which no term can begin: all disks may be slow.
const SYNCED_WITHIN: Duration = Duration::from_secs(5);
/// How long other replicas may take to report their positions, once a majority has.
const STRAGGLERS_WITHIN: Duration = Duration::from_millis(20);

/// This node's state as a candidate and as a voter.
#[derive(Default)]
pub(crate) struct Elections {
    /// Partitions that this node was asked to lead.
    advised: Mutex<Vec<Vacancy>>,
    wake: Notify,
    /// Where the log was, and where a while before; since when.
    log: Mutex<Option<(Instant, LogOffset, LogOffset)>>,
    /// The last epoch in which this node announced what it leads.
    announced_epoch: AtomicU64,
    /// Terms that have begun, as the entries of the next [`Ask::Leading`].
    pub unannounced: Mutex<Vec<Leadership>>,
    pub recent_votes: Mutex<HashMap<PartitionId, RecentVotes>>,
    /// The latest term by which a replica has deposed this node. That replica may be too slow to take part in the next election.
    deposed_by: Mutex<HashMap<PartitionId, Term>>,
    pub leaderless: Mutex<Leaderless>,
    unconsulted: Mutex<BTreeSet<NodeId>>,
}

impl Elections {
    /// Has this node try to lead partitions.
    pub(crate) fn advise(&self, partitions: impl IntoIterator<Item = Vacancy>) {
        self.advised.lock().extend(partitions);
        self.wake.notify_one();
    }

    /// Notes that a replica has deposed this node by a later term. The next campaign must be for a still later one (R6).
    pub fn note_deposed(&self, partition: PartitionId, by: Term) {
        coterie_base::test_hooks::inject_bug!(ForgetsHigherTerm, return);
        self.deposed_by.lock().insert(partition, by);
    }

    /// Returns where the log was a while ago: who has that is not far behind.
    pub(crate) fn log_before(&self, now: LogOffset, in_transit: Duration) -> LogOffset {
        let mut log = self.log.lock();
        let (since, earlier_end, recent_end) = log.unwrap_or((Instant::now(), now, now));
        *log = Some(match since.elapsed() > NEAR_BEHIND + in_transit {
            true => (Instant::now(), recent_end, now),
            false => (since, earlier_end, recent_end),
        });
        earlier_end
    }

    /// Returns whether an epoch is new here.
    pub fn is_new(&self, epoch: Epoch) -> bool {
        self.announced_epoch.swap(epoch.0, Ordering::AcqRel) != epoch.0
    }

    /// Has it looked at once whether a partition has no leader.
    pub fn look(&self) {
        self.wake.notify_one();
    }
}

/// Looks for partitions without a leader as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    replication.joined().await;
    let mut often = clock::ticks(LOOK_EVERY);
    let mut seldom = replication.transport.activity().ticks(CALM_LOOK_EVERY);
    let mut looks_left = CALM_AFTER;
    let mut out_of_sync = OutOfSync::new();
    let mut handed_over = BTreeMap::new();
    loop {
        tokio::select! {
            biased;
            () = replication.linearizable.elections.wake.notified() => looks_left = CALM_AFTER,
            _ = often.tick(), if looks_left > 0 => looks_left -= 1,
            _ = seldom.tick(), if looks_left == 0 => {}
        }
        out_of_sync.look(&replication);
        replication.hand_over().await;
        replication.review_lacking();
        replication.note_leaderless();
        let advised = std::mem::take(&mut *replication.linearizable.elections.advised.lock());
        let (handovers, failovers): (Vec<_>, Vec<_>) =
            advised.into_iter().partition(|it| it.released > Term::ZERO);
        // Tried until a later term begins: others refuse this node while it is an epoch behind.
        handed_over.extend(
            handovers
                .into_iter()
                .map(|it| (it.partition, (it, Instant::now()))),
        );
        let leaders = &replication.linearizable.leaders;
        handed_over.retain(|partition, (vacancy, asked_at)| {
            leaders.term(*partition) <= vacancy.released
                && asked_at.elapsed() < replication.taken_within()
        });
        // Nobody has to be waited for where the leader has given up.
        let released = handed_over.values().map(|(vacancy, _)| *vacancy);
        replication.campaign(released.collect()).await;
        let vacant = replication.vacant().into_iter();
        if vacant.len() > 0 {
            looks_left = CALM_AFTER;
        }
        let vacant = vacant.map(Vacancy::after_failure);
        replication
            .campaign(failovers.into_iter().chain(vacant).collect())
            .await;
    }
}

/// The answers to a pre-vote or vote, by partition: each voter's bit, and its claim.
pub(crate) type Claims = HashMap<PartitionId, Vec<(NodeSet, Claim)>>;

fn own_position(answers: &[(NodeSet, Claim)]) -> Position {
    let own = answers.iter().find(|(node, _)| *node == OWN);
    own.map_or(Position::ZERO, |(_, claim)| claim.standing().position)
}

/// Returns the log ends of the voters that are behind this node within the same term, in ascending order. The start record
/// carries the recent changes that they lack (R4).
fn behind(answers: &[(NodeSet, Claim)]) -> Vec<LogOffset> {
    let own = own_position(answers);
    let others = answers.iter().map(|(_, claim)| claim.standing());
    let others = others.filter(|it| it.snapshot_transfer.is_none() && it.position.term == own.term);
    let ends = others.map(|it| it.position.end);
    let mut ends: Vec<LogOffset> = ends.filter(|end| *end < own.end).collect();
    ends.sort_unstable();
    ends
}

impl Peer {
    /// Queues a call about leaders at once, if there is a link. The future returns `None` if the call fails.
    pub(crate) fn ask(&self, ask: &Ask) -> Option<impl Future<Output = Option<Answer>> + use<>> {
        let answer = self.link()?.call(Service::Consensus, &encode(ask));
        Some(async move { postcard::from_bytes(&answer.await.ok()?).ok() })
    }
}

impl Replication {
    /// Returns the members that may know of records which this node has lost with a return to a snapshot. Until one has been asked,
    /// this node neither votes for it nor asks for its vote: a replica with possible log loss must not count as intact (R11).
    pub fn unconsulted(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.linearizable.elections.unconsulted.lock()
    }

    /// Returns the partitions that have no leader, as far as this node knows, and that it is the first to take over.
    fn vacant(&self) -> Vec<PartitionId> {
        let (routes, own) = (self.routes(), self.incarnation());
        let mut vacant = Vec::new();
        let is_group = self.knows_group();
        let deciding = routes
            .partitions()
            .take_while(|(partition, _)| !is_group || *partition == FIRST);
        for (partition, route) in deciding {
            if route.sets().all() & OWN == 0 {
                continue;
            }
            let (voted_term, leads) = self.engine.store().voted_term(partition);
            let leaders = &self.linearizable.leaders;
            if leads
                || leaders.is_given(partition, self.taken_within())
                || leaders.is_releasing(partition)
            {
                continue;
            }
            let leader = voted_term
                .max(self.linearizable.leaders.term(partition))
                .leader();
            let is_mine = Some(leader) == own;
            let is_led = || self.is_led_by(partition, leader);
            let is_first = || {
                route
                    .first_fit(|peer| self.supports(partition, peer))
                    .is_some_and(|first| first.index == 0)
            };
            // After a restart it is the first to know that its own partitions are not led.
            if is_mine || !is_led() && is_first() {
                vacant.push(partition);
            }
        }
        if is_group {
            let is_vacant = vacant.contains(&FIRST);
            return self.engine.store().ids().filter(|_| is_vacant).collect();
        }
        vacant
    }

    /// Holds a pre-vote. Then it asks for votes where this node is the most up to date of a majority, and elsewhere asks the
    /// more up-to-date replica to lead (R3).
    async fn campaign(self: &Arc<Self>, mut vacant: Vec<Vacancy>) {
        vacant.sort_unstable();
        vacant.dedup_by_key(|it| it.partition);
        let Some(own) = self.incarnation().filter(|_| !vacant.is_empty()) else {
            return;
        };
        let routes = self.routes();
        let is_for_all = vacant.len() == routes.topology.placements.len();
        let claims = self.hold_pre_vote(&routes, own, &mut vacant).await;
        let group = self.group_choice(&claims);
        if group.is_some() && !is_for_all {
            // A group is elected for all partitions or none (G2).
            let all = self.engine.store().ids().map(Vacancy::after_failure);
            // For the next look: waking it would make a busy loop of an election that can't succeed.
            return self.linearizable.elections.advised.lock().extend(all);
        }
        let mut by_best: BTreeMap<NodeSet, Vec<Vacancy>> = BTreeMap::new();
        for vacancy in vacant {
            let choice = group.unwrap_or_else(|| self.partition_choice(vacancy.partition, &claims));
            if let Choice::Best(node, _) = choice {
                by_best.entry(node).or_default().push(vacancy);
            }
        }
        let wanted = by_best.remove(&OWN).unwrap_or_default();
        for (node, partitions) in by_best {
            self.send_to(node, &Ask::Lead { partitions });
        }
        if !wanted.is_empty() {
            let is_group = wanted.len() == routes.topology.placements.len()
                && (group.is_some() || routes.wants_group());
            let candidacies = self.choose_terms(own, &wanted, &claims, is_group);
            self.collect_votes(candidacies, claims).await;
        }
    }

    /// Returns the replicas' claims. Drops the partitions for which this node would not even vote for itself.
    async fn hold_pre_vote(
        &self,
        routes: &Routes,
        own: Incarnation,
        vacant: &mut Vec<Vacancy>,
    ) -> Claims {
        let mut claims = Claims::new();
        vacant.retain(|it| {
            let is_member = routes.route(it.partition).sets().all() & OWN != 0;
            let claim = self.would_vote(*it, own).filter(|_| is_member);
            claims.extend(claim.map(|claim| (it.partition, vec![(OWN, claim)])));
            claim.is_some()
        });
        let ask = Ask::Standing {
            epoch: routes.epoch,
            partitions: vacant.clone(),
        };
        let partitions = Vec::from_iter(vacant.iter().map(|it| it.partition));
        self.ask_all(&partitions, &ask, &mut claims).await;
        claims
    }

    /// Chooses terms after all that the replicas have voted in. The partitions of a group share one.
    fn choose_terms(
        &self,
        own: Incarnation,
        vacant: &[Vacancy],
        claims: &Claims,
        is_group: bool,
    ) -> Vec<Candidacy> {
        let last_vote = |it: &Vacancy| self.last_vote(it.partition, claims);
        let common = is_group.then(|| {
            let latest = vacant.iter().map(last_vote).fold(Term::ZERO, Term::max);
            latest.next_grouped(own)
        });
        let candidacy = |vacancy: &Vacancy| Candidacy {
            vacancy: *vacancy,
            term: common.unwrap_or_else(|| last_vote(vacancy).next(own)),
        };
        vacant.iter().map(candidacy).collect()
    }

    /// Returns the latest term that a replica has voted in. The answers may leave out those of this node.
    fn last_vote(&self, partition: PartitionId, claims: &Claims) -> Term {
        let voted_terms = claims[&partition]
            .iter()
            .map(|(_, claim)| claim.voted_term());
        let deposed_by = self
            .linearizable
            .elections
            .deposed_by
            .lock()
            .get(&partition)
            .copied();
        let (own_vote, _leads) = self.engine.store().voted_term(partition);
        (voted_terms.chain(deposed_by)).fold(own_vote, Term::max)
    }

    /// Collects votes, and begins the terms in which this node has a majority and is the most up to date of it (R3).
    async fn collect_votes(
        self: &Arc<Self>,
        mut candidacies: Vec<Candidacy>,
        mut pre_votes: Claims,
    ) {
        tracing::debug!(count = candidacies.len(), "requesting votes for partitions");
        let mut synced = LogOffset::ZERO;
        let mut claims = Claims::new();
        // Others are asked only for the terms in which this node has voted for itself.
        candidacies.retain(|it| {
            let Some((claim, vote_end)) = self.vote_for(*it) else {
                return false;
            };
            claims.insert(it.vacancy.partition, vec![(OWN, claim)]);
            synced = synced.max(vote_end);
            true
        });
        let partitions = Vec::from_iter(candidacies.iter().map(|it| it.vacancy.partition));
        let ask = Ask::Vote {
            epoch: self.routes().epoch,
            candidacies: candidacies.clone(),
        };
        let log = self.engine.log().clone();
        // A vote counts only once it is durable (R2). This node syncs its own while it waits for the others.
        tokio::join!(
            self.ask_all(&partitions, &ask, &mut claims),
            log.wait_until_synced(synced)
        );
        let group = self.group_choice(&claims);
        let mut won = Vec::new();
        for Candidacy { vacancy, term } in candidacies {
            let partition = vacancy.partition;
            let choice = group.unwrap_or_else(|| self.partition_choice(partition, &claims));
            let answers = claims.entry(partition).or_default();
            // The start record also carries what the replicas lack whose votes are still in flight.
            answers.extend(pre_votes.remove(&partition).unwrap_or_default());
            if let Choice::Best(OWN, _) = choice {
                let takeover = Takeover {
                    partition,
                    after: own_position(answers),
                    behind: behind(answers),
                };
                let succession =
                    self.succession(partition, (takeover.after.term, vacancy.released));
                won.push((term, (takeover, succession)));
            }
        }
        tracing::debug!(count = won.len(), "won the election for partitions");
        match won.first() {
            Some(&(term, _)) if term.is_grouped() => {
                if won.len() == self.routes().topology.placements.len() {
                    self.begin_term(
                        term,
                        won.into_iter().map(|(_, takeover)| takeover).collect(),
                    );
                }
            }
            // The votes have shown a group that the pre-vote did not.
            _ if group.is_some() => {}
            _ => won
                .into_iter()
                .for_each(|(term, takeover)| self.begin_term(term, vec![takeover])),
        }
    }

    pub(crate) fn broadcast(self: &Arc<Self>, ask: &Ask) {
        self.send_to(NodeSet::MAX & !OWN, ask);
    }

    /// Sends something to nodes that needs no answer.
    pub(crate) fn send_to(self: &Arc<Self>, nodes: NodeSet, ask: &Ask) {
        for peer in self.peers.all().iter() {
            if peer.bit() & nodes != 0
                && let Some(answer) = peer.ask(ask)
            {
                self.transport.runtime().spawn(async move {
                    // A node that is not reached is told when it is connected again.
                    let _ = tokio::time::timeout(ANSWERED_WITHIN, answer).await;
                });
            }
        }
    }

    /// Asks the live replicas of some partitions, and adds their answers. Those that this node would not support as leader are
    /// only asked where the others are not enough: they take long to answer, and may have changes that nobody else has.
    async fn ask_all(&self, partitions: &[PartitionId], ask: &Ask, claims: &mut Claims) {
        let routes = self.routes();
        let replicas = |id: &PartitionId| routes.route(*id).sets().all();
        let holds = |peer: &Peer, id: &PartitionId| replicas(id) & peer.bit() != 0;
        let peers = self.peers.all();
        let asked = peers
            .iter()
            .skip(1)
            .filter(|peer| !self.unconsulted().contains(&peer.id))
            .filter(|peer| peer.is_live() && partitions.iter().any(|id| holds(peer, id)));
        let (supported, unsupported): (Vec<_>, Vec<_>) = asked.partition(|peer| {
            let mut held = partitions.iter().filter(|id| holds(peer, id));
            held.any(|id| self.supports(*id, peer))
        });
        self.ask_these(&supported, partitions, ask, claims).await;
        let open = self.are_open(partitions, claims);
        if !unsupported.is_empty() && open.contains(&true) {
            let mut more = Claims::new();
            self.ask_these(&unsupported, partitions, ask, &mut more)
                .await;
            for (partition, _) in partitions.iter().zip(open).filter(|(_, is_open)| *is_open) {
                let answers = more.remove(partition).unwrap_or_default();
                claims.entry(*partition).or_default().extend(answers);
            }
        }
    }

    /// Returns for each partition whether more replicas have to answer.
    fn are_open(&self, partitions: &[PartitionId], claims: &Claims) -> Vec<bool> {
        let group = self.group_choice(claims);
        let choice = |id| group.unwrap_or_else(|| self.partition_choice(id, claims));
        partitions
            .iter()
            .map(|id| choice(*id) == Choice::Wait)
            .collect()
    }

    fn partition_choice(&self, partition: PartitionId, claims: &Claims) -> Choice {
        let (sets, standings) = self.ballot(
            self.routes().route(partition).sets(),
            claims.get(&partition),
        );
        choose(&sets, &standings)
    }

    /// Returns a partition's replica sets, and the standing with which each voter counts. One with possible log loss counts
    /// only if the last leader vouches for it, or all replicas have answered (R11).
    pub(crate) fn ballot(&self, sets: Sets, answers: Option<&Vec<(NodeSet, Claim)>>) -> Ballot {
        let peers = self.peers.load();
        let votes = answers.into_iter().flatten().map(|&(node, claim)| Vote {
            node,
            incarnation: peers[node.trailing_zeros() as usize].incarnation(),
            voted: claim.voted_term(),
            standing: claim.standing(),
        });
        let standings = vouch(&sets, &Vec::from_iter(votes));
        (sets, standings)
    }

    /// Asks peers, and adds their answers. One with a slow disk holds up no term that the others suffice for.
    async fn ask_these(
        &self,
        peers: &[&Arc<Peer>],
        partitions: &[PartitionId],
        ask: &Ask,
        claims: &mut Claims,
    ) {
        let mut asked = JoinSet::new();
        for peer in peers {
            if let Some(answer) = peer.ask(ask) {
                let peer = Arc::clone(peer);
                asked.spawn(async move { (peer.bit(), peer.unless_lost(answer).await.flatten()) });
            }
        }
        let (began, is_vote) = (Instant::now(), matches!(ask, Ask::Vote { .. }));
        let is_stuck =
            |claims: &Claims| is_vote && !self.are_open(partitions, claims).contains(&false);
        let answered_within = ANSWERED_WITHIN + self.transport.round_trips(2);
        let mut deadline = began
            + if is_stuck(claims) {
                SYNCED_WITHIN
            } else {
                answered_within
            };
        while let Ok(Some(answer)) = tokio::time::timeout_at(deadline, asked.join_next()).await {
            let Ok((voter, Some(Answer::Standings(answers)))) = answer else {
                continue;
            };
            for (partition, claim) in partitions.iter().zip(answers) {
                let claims = claims.entry(*partition).or_default();
                claims.extend(claim.map(|claim| (voter, claim)));
            }
            if !self.are_open(partitions, claims).contains(&true) {
                if is_vote {
                    return;
                }
                deadline = deadline
                    .min(Instant::now() + STRAGGLERS_WITHIN + self.transport.round_trips(1));
            } else if !is_stuck(claims) {
                deadline = began + answered_within;
            }
        }
    }
}
