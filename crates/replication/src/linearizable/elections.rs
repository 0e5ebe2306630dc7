//! Finds a leader for partitions without one.
//!
//! The first live replica takes over, for all partitions of a lost node at once. It first asks what the others have and
//! whether they would promise, which changes nothing: so a node that has only lost its own link to a leader disturbs nobody.
//! The replica with the best copy then collects promises, and begins the term.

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
use crate::wire::linearizable::{Answer, Ask, Claim, Vacancy};

/// How often it is looked whether a partition has no leader.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Number of looks without anything to do after which they become rare, until a node is lost or its health changes.
const CALM_AFTER: u32 = 30;
const CALM_LOOK_EVERY: Duration = Duration::from_millis(100);
/// A replica that has what the log had so long ago is not far behind.
const NEAR_BEHIND: Duration = Duration::from_millis(100);
/// How long replicas may take to answer.
const ANSWERED_WITHIN: Duration = Duration::from_millis(500);

/// How long they may take for promises without which no term can begin: all disks may be slow.
const SYNCED_WITHIN: Duration = Duration::from_secs(5);
/// How long other replicas may take to tell what they have, once a majority has.
const STRAGGLERS_WITHIN: Duration = Duration::from_millis(20);

/// Partitions that another node has asked this one to lead.
#[derive(Default)]
pub(crate) struct Elections {
    /// Partitions, and the terms that their leaders have given up.
    advised: Mutex<Vec<(PartitionId, Term)>>,
    wake: Notify,
    /// Where the log was, and where a while before; since when.
    log: Mutex<Option<(Instant, LogOffset, LogOffset)>>,
    /// The last epoch in which others were told what this node leads.
    told: AtomicU64,
    /// Terms that have begun, for the next [`Ask::Leading`].
    pub untold: Mutex<Vec<(PartitionId, u64, u64)>>,
    pub recent_votes: Mutex<HashMap<PartitionId, RecentVotes>>,
    /// The latest term by which a replica has deposed this node. That replica may be too slow to take part in the next election.
    deposed_by: Mutex<HashMap<PartitionId, Term>>,
    pub leaderless: Mutex<Leaderless>,
    unconsulted: Mutex<BTreeSet<NodeId>>,
}

impl Elections {
    /// Has this node try to lead partitions, whose leaders have given up these terms.
    pub(crate) fn advise(&self, partitions: impl Iterator<Item = (PartitionId, Term)>) {
        self.advised.lock().extend(partitions);
        self.wake.notify_one();
    }

    /// Notes that a replica has deposed this node by a later term, which the next campaign must exceed.
    pub fn note_deposed(&self, partition: PartitionId, by: Term) {
        coterie_base::test_hooks::inject_bug!(ForgetsHigherTerm, return);
        self.deposed_by.lock().insert(partition, by);
    }

    /// Returns where the log was a while ago: who has that is not far behind.
    pub(crate) fn log_before(&self, now: LogOffset, in_transit: Duration) -> LogOffset {
        let mut log = self.log.lock();
        let (since, before, last) = log.unwrap_or((Instant::now(), now, now));
        *log = Some(match since.elapsed() > NEAR_BEHIND + in_transit {
            true => (Instant::now(), last, now),
            false => (since, before, last),
        });
        before
    }

    /// Returns whether an epoch is new here.
    pub fn is_new(&self, epoch: Epoch) -> bool {
        self.told.swap(epoch.0, Ordering::AcqRel) != epoch.0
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
    let mut apart = OutOfSync::new();
    let mut given = BTreeMap::new();
    loop {
        tokio::select! {
            biased;
            () = replication.linearizable.elections.wake.notified() => looks_left = CALM_AFTER,
            _ = often.tick(), if looks_left > 0 => looks_left -= 1,
            _ = seldom.tick(), if looks_left == 0 => {}
        }
        apart.look(&replication);
        replication.hand_over().await;
        replication.review_lacking();
        replication.note_leaderless();
        let advised = std::mem::take(&mut *replication.linearizable.elections.advised.lock());
        let (released, others): (Vec<_>, Vec<_>) = advised
            .into_iter()
            .partition(|(_, term)| *term > Term::ZERO);
        // Tried until a later term begins: others refuse this node while it is an epoch behind.
        given.extend(
            released
                .into_iter()
                .map(|(id, term)| (id, (term, Instant::now()))),
        );
        let leaders = &replication.linearizable.leaders;
        given.retain(|id, (term, at)| {
            leaders.term(*id) <= *term && at.elapsed() < replication.taken_within()
        });
        // Nobody has to be waited for where the leader has given up.
        replication
            .campaign(given.iter().map(|(id, (term, _))| (*id, *term)).collect())
            .await;
        let vacant = replication.vacant().into_iter();
        if vacant.len() > 0 {
            looks_left = CALM_AFTER;
        }
        let vacant = vacant.map(|partition| (partition, Term::ZERO));
        replication
            .campaign(others.into_iter().chain(vacant).collect())
            .await;
    }
}

/// Encodes partitions and the terms that their leaders have given up.
pub(crate) fn vacancies(partitions: &[(PartitionId, Term)]) -> Vec<Vacancy> {
    let partitions = partitions.iter();
    partitions
        .map(|(id, released)| (*id, released.to_bits()))
        .collect()
}

/// Answers of replicas, by partition.
pub(crate) type Claims = HashMap<PartitionId, Vec<(NodeSet, Claim)>>;

fn own_position(told: &[(NodeSet, Claim)]) -> Position {
    let own = told.iter().find(|(node, _)| *node == OWN);
    own.map_or(Position::ZERO, |(_, claim)| claim.standing().position)
}

/// Returns where the copies end that lack changes which this node has of the same term, in order.
fn behind(told: &[(NodeSet, Claim)]) -> Vec<LogOffset> {
    let own = own_position(told);
    let others = told.iter().map(|(_, claim)| claim.standing());
    let others = others.filter(|it| it.snapshot_transfer.is_none() && it.position.term == own.term);
    let ends = others.map(|it| it.position.end);
    let mut ends: Vec<LogOffset> = ends.filter(|end| *end < own.end).collect();
    ends.sort_unstable();
    ends
}

impl Peer {
    /// Queues a call about leaders at once, if there is a link. The future returns `None` if the call fails.
    pub(crate) fn ask(&self, ask: &Ask) -> Option<impl Future<Output = Option<Answer>> + use<>> {
        let answer = self.link()?.call(Service::Order, &encode(ask));
        Some(async move { postcard::from_bytes(&answer.await.ok()?).ok() })
    }
}

impl Replication {
    /// Returns the members that may know of records which this node has lost with a return to a snapshot. Until one has been asked,
    /// this node neither votes for it nor asks for its vote (R11).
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
            .take_while(|(id, _)| !is_group || *id == FIRST);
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

    /// Tries to lead partitions, or to have the replica with the best copy do so.
    async fn campaign(self: &Arc<Self>, mut vacant: Vec<(PartitionId, Term)>) {
        vacant.sort_unstable();
        vacant.dedup_by_key(|(partition, _)| *partition);
        let Some(own) = self.incarnation().filter(|_| !vacant.is_empty()) else {
            return;
        };
        let routes = self.routes();
        let epoch = routes.epoch;
        let mut claims = Claims::new();
        let is_for_all = vacant.len() == routes.topology.placements.len();
        vacant.retain(|(partition, released)| {
            let is_member = routes.route(*partition).sets().all() & OWN != 0;
            let claim = self.would_vote(*partition, own, *released);
            let claim = claim.filter(|_| is_member);
            claims.extend(claim.map(|claim| (*partition, vec![(OWN, claim)])));
            claim.is_some()
        });
        let ask = Ask::Standing {
            epoch,
            partitions: vacancies(&vacant),
        };
        let partitions: Vec<PartitionId> = vacant.iter().map(|(partition, _)| *partition).collect();
        self.ask_all(&partitions, &ask, &mut claims).await;
        let group = self.group_choice(&claims);
        if group.is_some() && !is_for_all {
            let all = self.engine.store().ids().map(|id| (id, Term::ZERO));
            // For the next look: waking it would make a busy loop of an election that can't succeed.
            return self.linearizable.elections.advised.lock().extend(all);
        }
        let mut terms = Vec::new();
        let mut better: BTreeMap<NodeSet, Vec<(PartitionId, Term)>> = BTreeMap::new();
        for (partition, released) in vacant {
            match group.unwrap_or_else(|| self.partition_choice(partition, &claims)) {
                Choice::Wait => {}
                Choice::Best(OWN, _) => {
                    terms.push((
                        partition,
                        self.last_vote(partition, &claims).next(own),
                        released,
                    ));
                }
                Choice::Best(node, _) => {
                    better.entry(node).or_default().push((partition, released));
                }
            }
        }
        for (node, partitions) in better {
            let ask = Ask::Lead {
                partitions: vacancies(&partitions),
            };
            self.tell(node, &ask);
        }
        if terms.len() == routes.topology.placements.len()
            && (group.is_some() || routes.wants_group())
        {
            let voted_term = terms.iter().map(|(id, ..)| self.last_vote(*id, &claims));
            let common = voted_term.max().unwrap_or(Term::ZERO).next_grouped(own);
            terms.iter_mut().for_each(|(_, term, _)| *term = common);
        }
        if !terms.is_empty() {
            self.collect_votes(&terms, claims).await;
        }
    }

    /// Returns the latest term that a replica has voted in. The answers may leave out those of this node.
    fn last_vote(&self, partition: PartitionId, claims: &Claims) -> Term {
        let told = claims[&partition]
            .iter()
            .map(|(_, claim)| claim.voted_term());
        let deposed_by = self
            .linearizable
            .elections
            .deposed_by
            .lock()
            .get(&partition)
            .copied();
        (told.chain(deposed_by)).fold(self.engine.store().voted_term(partition).0, Term::max)
    }

    /// Collects promises for terms, and begins those that a majority has promised. `earlier` has what replicas told before.
    async fn collect_votes(
        self: &Arc<Self>,
        terms: &[(PartitionId, Term, Term)],
        mut earlier: Claims,
    ) {
        tracing::debug!(count = terms.len(), "requesting votes for partitions");
        let mut synced = LogOffset::ZERO;
        let mut claims = Claims::new();
        for &(partition, term, released) in terms {
            if let Some((claim, end)) = self.vote_for(partition, term, released) {
                claims.insert(partition, vec![(OWN, claim)]);
                synced = synced.max(end);
            }
        }
        // Others must not promise what this node does not.
        let terms: Vec<_> = (terms.iter().copied())
            .filter(|(partition, ..)| claims.contains_key(partition))
            .collect();
        let partitions: Vec<PartitionId> = terms.iter().map(|(id, ..)| *id).collect();
        let ask = Ask::Vote {
            epoch: self.routes().epoch,
            terms: terms
                .iter()
                .map(|(id, term, released)| ((*id, released.to_bits()), term.to_bits()))
                .collect(),
        };
        let log = self.engine.log().clone();
        tokio::join!(
            self.ask_all(&partitions, &ask, &mut claims),
            log.wait_until_synced(synced)
        );
        let group = self.group_choice(&claims);
        let mut won = Vec::new();
        for (partition, term, released) in terms {
            let choice = group.unwrap_or_else(|| self.partition_choice(partition, &claims));
            let told = claims.entry(partition).or_default();
            // The start also brings what those replicas lack whose promises are still under way.
            told.extend(earlier.remove(&partition).unwrap_or_default());
            if let Choice::Best(OWN, _) = choice {
                let takeover = Takeover {
                    partition,
                    after: own_position(told),
                    behind: behind(told),
                };
                let succession = self.succession(partition, (takeover.after.term, released));
                won.push((term, (takeover, succession)));
            }
        }
        tracing::debug!(count = won.len(), "won the election for partitions");
        match won.first() {
            Some(&(term, _)) if term.is_grouped() => {
                if won.len() == self.routes().topology.placements.len() {
                    self.begin_term(term, won.into_iter().map(|(_, it)| it).collect());
                }
            }
            // The promises have shown a group that the first answers did not.
            _ if group.is_some() => {}
            _ => won
                .into_iter()
                .for_each(|(term, it)| self.begin_term(term, vec![it])),
        }
    }

    pub(crate) fn tell_all(self: &Arc<Self>, ask: &Ask) {
        self.tell(NodeSet::MAX & !OWN, ask);
    }

    /// Sends something to nodes that needs no answer.
    pub(crate) fn tell(self: &Arc<Self>, nodes: NodeSet, ask: &Ask) {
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

    /// Asks the live replicas of some partitions, and adds what they tell. Those that it would not have lead are only asked where
    /// the others are not enough: they take long to answer, and may have changes that nobody else has.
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
        let (fit, others): (Vec<_>, Vec<_>) = asked.partition(|peer| {
            let mut held = partitions.iter().filter(|id| holds(peer, id));
            held.any(|id| self.supports(*id, peer))
        });
        self.ask_these(&fit, partitions, ask, claims).await;
        let open = self.are_open(partitions, claims);
        if !others.is_empty() && open.contains(&true) {
            let mut more = Claims::new();
            self.ask_these(&others, partitions, ask, &mut more).await;
            for (partition, _) in partitions.iter().zip(open).filter(|(_, is_open)| *is_open) {
                let told = more.remove(partition).unwrap_or_default();
                claims.entry(*partition).or_default().extend(told);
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
        let (sets, told) = self.ballot(
            self.routes().route(partition).sets(),
            claims.get(&partition),
        );
        choose(&sets, &told)
    }

    /// Returns what the answers for a partition count as.
    pub(crate) fn ballot(&self, sets: Sets, told: Option<&Vec<(NodeSet, Claim)>>) -> Ballot {
        let peers = self.peers.load();
        let votes = told.into_iter().flatten().map(|&(node, claim)| Vote {
            node,
            incarnation: peers[node.trailing_zeros() as usize].incarnation(),
            voted: claim.voted_term(),
            standing: claim.standing(),
        });
        let told = vouch(&sets, &Vec::from_iter(votes));
        (sets, told)
    }

    /// Asks peers, and adds what they tell. One with a slow disk holds up no term that the others suffice for.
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
        let (began, is_promise) = (Instant::now(), matches!(ask, Ask::Vote { .. }));
        let is_stuck =
            |claims: &Claims| is_promise && !self.are_open(partitions, claims).contains(&false);
        let answered_within = ANSWERED_WITHIN + self.transport.round_trips(2);
        let mut deadline = began
            + if is_stuck(claims) {
                SYNCED_WITHIN
            } else {
                answered_within
            };
        while let Ok(Some(answer)) = tokio::time::timeout_at(deadline, asked.join_next()).await {
            let Ok((bit, Some(Answer::Standings(told)))) = answer else {
                continue;
            };
            for (partition, claim) in partitions.iter().zip(told) {
                let claims = claims.entry(*partition).or_default();
                claims.extend(claim.map(|claim| (bit, claim)));
            }
            if !self.are_open(partitions, claims).contains(&true) {
                if is_promise {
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
