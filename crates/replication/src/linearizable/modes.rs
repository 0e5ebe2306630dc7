//! Switches databases between linearizable and eventually consistent, when their policy asks for it.
//!
//! To make a database linearizable, the leader first has every replica close it, and merges what all of them have.
//! Until each of them is there, the database goes on as before. A database that becomes eventually consistent takes writes
//! again when a majority has the change: any other leader knows of it then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coterie_base::databases::Databases;
use coterie_base::offload::offload;
use coterie_cluster::transport::Service;
use coterie_cluster::transport::endpoint::encode;
use coterie_consensus::{NodeSet, Term};
use coterie_protocol::{DatabaseId, Epoch, PartitionId};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use crate::commit::barrier::Barrier;
use crate::peers::{OWN, Peer};
use crate::wire::elections::{Answer, Ask, Closing};
use crate::{Quorum, Replication};

/// How often it is looked whether a database has to change over.
const LOOK_EVERY: Duration = Duration::from_millis(40);
/// Number of these intervals after which replicas are told again which databases take writes.
const TELL_TICKS: u64 = 20;
/// How long replicas may take to close databases, and to be compared then: their clients wait.
const CLOSED_WITHIN: Duration = Duration::from_millis(800);
/// Round trips that this takes: the peers are compared one after the other, each in several steps.
const CLOSING_ROUND_TRIPS: u32 = 16;
/// Pause after replicas could not be brought to the same state.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Pause after databases were not allowed to become eventually consistent.
const POSTPONED_FOR: Duration = Duration::from_secs(5);

/// A partition that this node leads in a term, and the databases that are to be eventually consistent there.
#[derive(Clone)]
struct Due {
    partition: PartitionId,
    term: Term,
    eventual_databases: Databases,
}

/// Has databases change over as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    replication.joined().await;
    let mut timer = replication.transport.activity().ticks(LOOK_EVERY);
    let mut postponed_until = Instant::now();
    for tick in 0..u64::MAX {
        timer
            .tick_fast_if(replication.engine.store().has_eventual_databases())
            .await;
        let all = replication.due();
        let mut may_begin = Instant::now() >= postponed_until;
        if may_begin && !replication.may_become_eventual(&all).await {
            (may_begin, postponed_until) = (false, Instant::now() + POSTPONED_FOR);
        }
        // Each direction has its own record, so that neither is refused for what the other lacks.
        let eventual = replication.steps_to_eventual(&all, may_begin);
        if !eventual.is_empty() {
            replication.change_over(eventual).await;
        }
        let mut is_done = true;
        for (holders, due) in replication.steps_to_linearizable(&all) {
            is_done &= replication.make_linearizable(holders, due).await;
        }
        if !is_done {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        if tick.is_multiple_of(TELL_TICKS) && replication.engine.store().has_eventual_databases() {
            replication.resend_closed().await;
        }
    }
}

impl Replication {
    fn closed_within(&self) -> Duration {
        CLOSED_WITHIN + self.transport.round_trips(CLOSING_ROUND_TRIPS)
    }

    /// Returns how a database is kept in a partition: as this node has it, or as its policy says if it has no replica.
    pub fn mode_of(&self, partition: PartitionId, database: DatabaseId) -> ConsistencyMode {
        if self.holds(partition) {
            let (mode, is_closed) = self.engine.mode_of(partition, database);
            // The leader knows first when it has become linearizable.
            return if is_closed {
                ConsistencyMode::Linearizable
            } else {
                mode
            };
        }
        let merges = self.routes().policy(database).merges();
        match merges || self.linearizable.leaders.term(partition) == Term::ZERO {
            true => ConsistencyMode::Eventual,
            false => ConsistencyMode::Linearizable,
        }
    }

    /// The consistency mode of a database has changed here.
    pub(crate) fn modes_changed(&self) {
        for peer in self.peers.all().iter() {
            peer.notify();
        }
        self.waiters.marks_moved();
    }

    /// Returns where databases have to change over that this node leads.
    fn due(&self) -> Vec<Due> {
        let routes = self.routes();
        let all = Databases::first(self.engine.store().databases());
        let eventual_databases: Databases = all
            .iter()
            .filter(|id| routes.policy(*id).merges())
            .collect();
        if eventual_databases.is_empty() && !self.engine.store().has_eventual_databases() {
            return Vec::new();
        }
        let leaders = &self.linearizable.leaders;
        let led = routes.partitions().filter(|(id, _)| leaders.is_ready(*id));
        let due = led.map(|(partition, _)| Due {
            partition,
            term: leaders.term(partition),
            eventual_databases: eventual_databases.clone(),
        });
        due.filter(|due| !self.has_changed_over(due)).collect()
    }

    /// Returns whether the right databases are eventually consistent, and all take writes.
    fn has_changed_over(&self, due: &Due) -> bool {
        let (now, closed) = self.engine.modes_in(due.partition);
        now == due.eventual_databases && closed.is_empty()
    }

    /// Returns the changes that open closed databases or, in partitions that have none, make more databases eventually
    /// consistent.
    fn steps_to_eventual(&self, all: &[Due], may_begin: bool) -> Vec<Due> {
        let step = |due: &Due| {
            let (now, closed) = self.engine.modes_in(due.partition);
            let beginning = due.eventual_databases.without(&now);
            let eventual_databases = if !closed.is_empty() {
                now
            } else if may_begin && !beginning.is_empty() {
                now.iter().chain(beginning.iter()).collect()
            } else {
                return None;
            };
            Some(Due {
                eventual_databases,
                ..*due
            })
        };
        all.iter().filter_map(step).collect()
    }

    /// Returns the changes that make databases linearizable, by the replicas that have to close them first.
    fn steps_to_linearizable(&self, all: &[Due]) -> BTreeMap<NodeSet, Vec<Due>> {
        let (routes, mut steps) = (self.routes(), BTreeMap::<_, Vec<_>>::new());
        for due in all {
            let (now, closed) = self.engine.modes_in(due.partition);
            let ending = now.without(&due.eventual_databases);
            // Closing others would open a database that has become eventually consistent, before a majority knows of that.
            if closed.is_empty() && !ending.is_empty() {
                let holders = routes.route(due.partition).all_holders();
                let eventual_databases = now.without(&ending);
                steps.entry(holders).or_default().push(Due {
                    eventual_databases,
                    ..*due
                });
            }
        }
        steps
    }

    /// Returns whether databases may become eventually consistent now, and logs the reason if not.
    async fn may_become_eventual(&self, all: &[Due]) -> bool {
        let begins = |due: &&Due| {
            let (now, _) = self.engine.modes_in(due.partition);
            !due.eventual_databases.without(&now).is_empty()
        };
        let Some(due) = all.iter().find(begins) else {
            return true;
        };
        if self.engine.lacks_room_to_merge() {
            tracing::warn!("databases remain linearizable until the write-ahead log has room");
            return false;
        }
        self.fits_memory(&due.eventual_databases).await
    }

    /// Returns whether the collections of databases that are to become eventually consistent can be brought into memory, where
    /// they have to stay.
    async fn fits_memory(&self, eventual_databases: &Databases) -> bool {
        if self.engine.store().may_have_unmergeable() {
            let (engine, eventual_databases) = (self.engine.clone(), eventual_databases.clone());
            if let Some(key) = offload(move || engine.unmergeable_key(&eventual_databases)).await {
                let key = key[..key.len().min(128)].escape_ascii();
                tracing::warn!(%key, "databases remain linearizable: a value is too large to be merged");
                return false;
            }
        }
        if !self.engine.store().may_have_stubs() {
            return true;
        }
        let (engine, eventual_databases) = (self.engine.clone(), eventual_databases.clone());
        let (bytes, is_damaged) = offload(move || {
            let all = engine
                .store()
                .ids()
                .map(|id| engine.cold_collections(id, &eventual_databases));
            all.fold((0, false), |(bytes, is_damaged), it| {
                (bytes + it.bytes, is_damaged || it.is_damaged)
            })
        })
        .await;
        // They grow by the stamps of their elements.
        let limit = self.engine.tiering().settings().memory_bytes / 4;
        let fits = !is_damaged && (limit == 0 || bytes <= limit);
        if !fits {
            tracing::warn!(
                bytes,
                is_damaged,
                "databases remain linearizable: their collections on disk are damaged or exceed a quarter of maxmemory"
            );
        }
        fits
    }

    /// Has databases change over in partitions that this node leads. One that becomes eventually consistent takes writes once
    /// that is committed.
    async fn change_over(self: &Arc<Self>, all: Vec<Due>) {
        let replication = self.clone();
        // It walks over all their keys.
        let changed = offload(move || {
            let engine = &replication.engine;
            let change = |due: Due| {
                if engine.modes_in(due.partition).0 == due.eventual_databases {
                    // It waits for a majority.
                    return Some((due, engine.log().appended()));
                }
                let eventual_databases = due.eventual_databases.clone();
                let end = engine.change_over(due.partition, due.term, eventual_databases)?;
                tracing::debug!(partition = %due.partition, eventual_databases = ?due.eventual_databases, "switching the consistency mode of databases");
                Some((due, end))
            };
            all.into_iter().filter_map(change).collect::<Vec<_>>()
        });
        let changed = changed.await;
        self.modes_changed();
        let deadline = Instant::now() + self.closed_within();
        let (mut opened, mut partitions) = (BTreeSet::new(), 0);
        for (due, end) in changed {
            let (_, closed) = self.engine.modes_in(due.partition);
            if closed.is_empty() {
                continue;
            }
            let barrier = self.commit_of(due.partition, end);
            // If it is not committed yet, this is tried again.
            if self.waiters.wait(&barrier, deadline).await.is_ok()
                && (self
                    .engine
                    .change_over(due.partition, due.term, due.eventual_databases))
                .is_some()
            {
                opened.extend(closed.iter().map(|database| database.0));
                partitions += 1;
            }
        }
        self.modes_changed();
        if !opened.is_empty() {
            tracing::info!(partitions, databases = ?opened, "databases are now eventually consistent");
        }
    }

    /// Makes eventually consistent databases linearizable, in partitions with these replicas. Returns whether that has succeeded.
    async fn make_linearizable(self: &Arc<Self>, holders: NodeSet, all: Vec<Due>) -> bool {
        let partitions: Vec<PartitionId> = all.iter().map(|due| due.partition).collect();
        let peers = self.peers.all();
        let others = peers.iter().filter(|peer| peer.bit() & holders & !OWN != 0);
        let peers: Vec<Arc<Peer>> = others.cloned().collect();
        // Most differences are found before anybody has to wait.
        let mut is_ready = peers.iter().all(|peer| peer.is_live())
            && self.are_equal(&peers, &partitions).await
            && self.have_followed(holders, &partitions).await;
        if is_ready {
            let closing = all.iter().map(|due| {
                let (now, _) = self.engine.modes_in(due.partition);
                (due, now.without(&due.eventual_databases))
            });
            let closing: Vec<_> = closing.collect();
            let closed = async {
                self.close(&peers, &closing).await
                    // Once to have what each of them has, and once to give it to all.
                    && self.are_equal(&peers, &partitions).await
                    && self.are_equal(&peers, &partitions).await
            };
            let closed = tokio::time::timeout(2 * self.closed_within(), closed).await;
            is_ready = closed.unwrap_or(false);
        }
        if is_ready {
            self.change_over(all.clone()).await;
        }
        // Where the switch has not happened, the databases take writes again until the next attempt.
        let is_left = |due: &&Due| self.engine.modes_in(due.partition).0 != due.eventual_databases;
        let left = all.iter().filter(is_left);
        let open: Vec<_> = left.map(|due| (due, Databases::default())).collect();
        if open.is_empty() {
            tracing::info!(partitions = all.len(), "databases are now linearizable");
        } else {
            self.close(&peers, &open).await;
        }
        open.is_empty()
    }

    /// Returns whether all replicas have applied this leader's records so far. An earlier switch that one of them applied
    /// after it has closed a database would open that again.
    async fn have_followed(&self, holders: NodeSet, partitions: &[PartitionId]) -> bool {
        let (all, mut barrier) = (holders | OWN, Barrier::default());
        for &partition in partitions {
            let end = self.engine.replica_of(partition).position().end;
            barrier.add_linearizable(Quorum::strict(all, all.count_ones() as u8), end, partition);
        }
        let deadline = Instant::now() + self.closed_within();
        self.waiters.wait(&barrier, deadline).await.is_ok()
    }

    /// Tells replicas again which databases take writes: they may have missed that some were opened.
    async fn resend_closed(self: &Arc<Self>) {
        let routes = self.routes();
        let mut by_holders = BTreeMap::<NodeSet, Vec<Due>>::new();
        for (partition, route) in routes.partitions() {
            if self.linearizable.leaders.is_ready(partition)
                && self.engine.modes_in(partition).1.is_empty()
            {
                let due = Due {
                    partition,
                    term: self.linearizable.leaders.term(partition),
                    eventual_databases: Databases::default(),
                };
                by_holders.entry(route.all_holders()).or_default().push(due);
            }
        }
        for (holders, all) in by_holders {
            let open = all.iter().map(|due| (due, Databases::default()));
            let open: Vec<_> = open.collect();
            for peer in self.peers.all().iter().skip(1) {
                if peer.bit() & holders != 0
                    && peer.is_live()
                    && let Some(link) = peer.link()
                {
                    let body = encode(&closing(routes.epoch, &open));
                    drop(link.call_in_background(Service::Consensus, &body));
                }
            }
        }
    }

    /// Brings partitions to the same state on this node and others. Returns whether all could be compared.
    async fn are_equal(self: &Arc<Self>, peers: &[Arc<Peer>], partitions: &[PartitionId]) -> bool {
        for peer in peers {
            if let Err(error) = self.compare_with(peer, partitions).await {
                tracing::debug!(peer = %peer.id, %error, "databases remain eventually consistent: their replicas could not be compared");
                return false;
            }
        }
        true
    }

    /// Has replicas take no more writes of databases. Returns whether they do, and have told each other all that they wrote.
    async fn close(self: &Arc<Self>, peers: &[Arc<Peer>], databases: &[(&Due, Databases)]) -> bool {
        let ask = closing(self.routes().epoch, databases);
        let answers = peers.iter().map(|peer| {
            let answer = peer.ask(&ask);
            tokio::time::timeout(2 * self.closed_within(), async move { answer?.await })
        });
        let answers: Vec<_> = answers.collect();
        let own = databases
            .iter()
            .map(|(due, databases)| (due.partition, due.term, databases.clone()));
        let mut all_closed = self.close_here(own.collect()).await;
        for answer in answers {
            all_closed &= matches!(answer.await, Ok(Some(Answer::Closed(true))));
        }
        all_closed
    }

    /// Takes no more writes of databases. Returns whether others have all that were written here.
    pub(crate) async fn close_here(&self, databases: Vec<(PartitionId, Term, Databases)>) -> bool {
        let (mut holders, mut closes, mut is_led) = (0, false, true);
        for (partition, term, databases) in databases {
            closes |= !databases.is_empty();
            is_led &= self.engine.close_databases(partition, term, databases);
            holders |= self.routes().route(partition).all_holders();
        }
        let end = self.engine.log().appended();
        if !closes || !is_led {
            return is_led;
        }
        self.engine.log().wait_until_synced(end).await;
        let mut barrier = Barrier::default();
        let all = holders | OWN;
        barrier.add(Quorum::strict(all, all.count_ones() as u8), end);
        let deadline = Instant::now() + self.closed_within();
        self.waiters.wait(&barrier, deadline).await.is_ok()
    }
}

/// Returns the request to take no writes of databases.
fn closing(epoch: Epoch, databases: &[(&Due, Databases)]) -> Ask {
    let closings = databases.iter().map(|(due, databases)| {
        let mut bytes = Vec::new();
        databases.encode(&mut bytes);
        Closing {
            partition: due.partition,
            term: due.term,
            databases: bytes,
        }
    });
    Ask::Close {
        epoch,
        closings: closings.collect(),
    }
}
