//! Linearizable partitions on several nodes: who leads, how changes reach the other replicas, and when they are committed.
//!
//! `coterie-consensus` has the rules. Here they meet logs, links and clocks:
//!
//! | module | its one job |
//! | --- | --- |
//! | `leaders` | who leads each partition, as far as this node knows |
//! | `votes` | answers candidates and leaders, and votes |
//! | `leases` | asks for leases, gives them, and counts them |
//! | `lease_limit` | stores how long the leases are that this node gives |
//! | `health` | which nodes are fit to lead |
//! | `elections` | finds a leader for partitions without one |
//! | `prepare` | syncs logs and lets followers catch up ahead of an election |
//! | `starts` | begins the terms that this node has won |
//! | `term_ends` | which changes of a former leader the later terms have kept |
//! | `leaderless` | notes elections that have stalled |
//! | `changes` | tells the audit log of changes of leader |
//! | `group` | one leader for all partitions |
//! | `layout` | how far a change of the layout has come |
//! | `out_of_sync` | reports replicas that stay out of sync to their leaders |
//! | `memory` | shares eviction among the leaders |
//! | `modes` | switches databases between linearizable and eventually consistent |
//! | `moves` | partitions that get other replicas, and other leaders |
//! | `batches` | reads what concerns a peer from the own log |
//! | `parts` | cuts large batches, and joins them |
//! | `precopy` | copies a large change to followers before it is logged |
//! | `send` | sends the own log to a peer, and snapshots to its replicas that need one |
//! | `resync` | brings replicas that differ in sync from the log |
//! | `flow_control` | bounds the lag of the slower follower |
//! | `follow` | applies the log streams of leaders |
//! | `read_index` | lets followers answer linearizable reads |
//! | `early_replies` | answers forwarded writes in the log stream |
//! | `committed` | whether a replica has only committed changes |
//! | `catching_up` | whether a replica has caught up, for readiness |
//! | `operations` | identities of requests that are executed exactly once |
//! | `repair` | replaces damaged values with those of other replicas |
//! | `consumers` | delays the end of a drain for consumers of the change feed |
//! | `hot_keys` | keeps the leader's hot values in memory on its followers |
//! | `used_keys` | tells leaders which keys were read at this follower |
//! | `vouch` | finds an offset at which a backup can end |
//!
//! To follow a failover, begin with `elections`. To follow a write, begin with `send`.

mod batches;
pub mod catching_up;
mod changes;
mod committed;
pub mod consumers;
pub mod early_replies;
mod elections;
mod flow_control;
mod follow;
mod group;
mod health;
pub(crate) mod hot_keys;
pub(crate) mod layout;
mod leaderless;
mod leaders;
mod lease_limit;
mod leases;
mod memory;
mod modes;
mod moves;
pub(crate) mod operations;
mod out_of_sync;
mod parts;
pub(crate) mod precopy;
mod prepare;
pub(crate) mod read_index;
pub(crate) mod repair;
mod resync;
mod send;
mod starts;
pub mod term_ends;
pub(crate) mod used_keys;
mod votes;
pub(crate) mod vouch;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use coterie_protocol::{DatabaseId, Incarnation, PartitionId};
use tokio::time::Instant;

use crate::peers::lacking::Partitions;
use elections::Elections;
pub(crate) use elections::run as run_elections;
pub use health::ROOM_BYTES;
pub use leaders::{Leader, Leaders};
pub(crate) use lease_limit::run as store_lease_limit;
pub use leases::Lease;
pub(crate) use leases::renew as renew_leases;
pub(crate) use modes::run as run_modes;
pub use read_index::{Asked, ReadIndex, ReadRequests};
pub(crate) use resync::index_log;
pub use send::run as send_log;

use crate::Replication;
use crate::commit::barrier::{Barrier, Condition};
use crate::peers::{OWN, Peer};
use crate::routes::quorum::Quorum;
use crate::streams::intake::Intakes;
pub use coterie_base::clock::now_ns;
use coterie_cluster::topology::Topology;
use coterie_cluster::transport::{CallId, Inbound};
use coterie_consensus::{Term, commit_offset};
use coterie_disk::wal::LogOffset;
pub(crate) use follow::Follower;
use health::Symptoms;
use leases::Leases;

/// State of a node's linearizable partitions, besides that of the replicas themselves.
pub struct Linearizable {
    /// The leader of each partition.
    pub leaders: Leaders,
    elections: Elections,
    term_ends: term_ends::TermEnds,
    changes: changes::LeaderChanges,
    /// The last grouped term that this node has dissolved.
    dissolved: AtomicU64,
    leases: Leases,
    symptoms: Symptoms,
    pub(crate) followers: Intakes,
    caught_up_streams: catching_up::CaughtUpStreams,
    pub resyncs: resync::Counters,
    /// Shared by each stream while it applies the first batch of a replay, which may be all of it. A vote for the group would
    /// stop that halfway (G6).
    replays: Arc<()>,
    /// Number of requests for a read index, to all leaders.
    read_requests: AtomicU64,
    completeness: committed::Completeness,
    pub precopies: precopy::Precopies,
    /// Number of changes that leaders have sent to this node.
    pub followed_changes: AtomicU64,
}

impl Linearizable {
    pub(crate) fn new(partitions: usize, directory: &Path) -> Self {
        Linearizable {
            leaders: Leaders::new(partitions),
            elections: Elections::default(),
            term_ends: Default::default(),
            changes: Default::default(),
            dissolved: AtomicU64::new(0),
            leases: Leases::new(lease_limit::recover(directory)),
            symptoms: Symptoms::default(),
            followers: Intakes::default(),
            caught_up_streams: Default::default(),
            resyncs: resync::Counters::default(),
            replays: Arc::default(),
            read_requests: AtomicU64::new(0),
            completeness: committed::Completeness::default(),
            precopies: precopy::Precopies::default(),
            followed_changes: AtomicU64::new(0),
        }
    }
}

impl Linearizable {
    /// Notes that `cluster-round-trip-ms` may have changed.
    pub(crate) fn configured(&self) {
        self.leases.configured.notify_one();
    }

    /// Has it looked at once whether a partition has no leader.
    pub(crate) fn look(&self) {
        self.elections.look();
    }
}

impl Replication {
    /// Returns the peer with an incarnation, which may be this node.
    pub fn peer_of(&self, incarnation: Incarnation) -> Option<Arc<Peer>> {
        let peers = self.peers.load();
        peers
            .iter()
            .find(|peer| peer.incarnation() == incarnation)
            .cloned()
    }

    /// Returns who leads a partition.
    #[inline]
    pub fn leader(&self, partition: PartitionId) -> Leader {
        let term = self.linearizable.leaders.term(partition);
        if term == Term::ZERO {
            return Leader::Nobody;
        }
        if Some(term.leader()) == self.incarnation() {
            return match self.linearizable.leaders.is_ready(partition) {
                true => Leader::Own(term),
                false => Leader::Nobody,
            };
        }
        coterie_base::test_hooks::inject_bug!(FollowerWrites, return Leader::Own(term));
        match self.peer_of(term.leader()) {
            Some(peer) if self.peers.were_live(peer.bit()) => Leader::Peer(peer),
            Some(peer) if peer.is_out_of_reach() => self
                .relay(partition, &peer)
                .map_or(Leader::Nobody, Leader::Peer),
            Some(peer) if peer.is_connected() => Leader::Peer(peer),
            _ => Leader::Nobody,
        }
    }

    /// Returns a node that may reach the leader of a partition, which this one can't: first another replica (R15). `None` if
    /// so few replicas can be reached that there may be no leader.
    fn relay(&self, partition: PartitionId, leader: &Peer) -> Option<Arc<Peer>> {
        coterie_base::test_hooks::inject_bug!(NoRelay, return None);
        let routes = self.routes();
        let (sets, replicas) = (
            routes.route(partition).sets(),
            routes.route(partition).all_holders(),
        );
        let peers = self.peers.all();
        let live = peers.iter().filter(|peer| peer.is_live());
        if !sets.have_majority(live.fold(0, |live, peer| live | peer.bit())) {
            return None;
        }
        let others = peers
            .iter()
            .skip(1)
            .filter(|peer| peer.index != leader.index && peer.is_live());
        others
            .min_by_key(|peer| peer.bit() & replicas == 0)
            .cloned()
    }

    /// Returns the node that leads all data, if there is one and it is connected.
    pub fn sole_leader(&self) -> Option<Arc<Peer>> {
        self.connected_leader(PartitionId(0))
            .filter(|_| self.routes().has_one_leader())
    }

    /// Returns the leader of a partition, if there is one and it is connected.
    pub fn connected_leader(&self, partition: PartitionId) -> Option<Arc<Peer>> {
        let term = self.linearizable.leaders.term(partition);
        self.peer_of(term.leader())
            .filter(|peer| term != Term::ZERO && peer.is_connected())
    }

    /// Returns the node that cluster clients know as the master of a partition. It forwards what another node leads.
    pub fn master(&self, partition: PartitionId, database: DatabaseId) -> Option<Arc<Peer>> {
        self.sole_leader().or_else(|| {
            let routes = self.routes();
            routes
                .route(partition)
                .first_live(&routes.policy(database))
                .cloned()
        })
    }

    /// Returns the topology for clients, which take the first replica of a partition for its leader.
    pub fn topology_for_clients(&self) -> Arc<Topology> {
        let routes = self.routes();
        match self.sole_leader() {
            Some(leader) => routes.topology_led_by(leader.id).clone(),
            None => routes.topology.clone(),
        }
    }

    /// Returns whether a node leads a partition, as far as this one knows.
    pub fn is_leader(&self, partition: PartitionId, peer: &Peer) -> bool {
        self.linearizable.leaders.term(partition).leader() == peer.incarnation()
    }

    /// Returns the condition under which a change of this node is committed.
    fn commit_of(&self, partition: PartitionId, end: LogOffset) -> Barrier {
        let mut barrier = Barrier::default();
        for quorum in self.routes().route(partition).majorities() {
            barrier.add_linearizable(*quorum, end, partition);
        }
        barrier
    }

    /// Returns whether a change of this node is committed.
    #[inline]
    pub fn is_committed(&self, quorum: Quorum, offset: LogOffset, partition: PartitionId) -> bool {
        let mut partitions = Partitions::default();
        partitions.add(partition);
        self.waiters.is_met(&Condition {
            quorum,
            offset,
            partitions,
        })
    }

    /// Returns whether acknowledgements of a change count that this node made as the leader of a term: that term is not over,
    /// or the change was committed before its end. While the partition is handed over, that is not known yet.
    pub async fn is_settled(&self, led: (PartitionId, Term, LogOffset), deadline: Instant) -> bool {
        let (partition, term, end) = led;
        let leaders = &self.linearizable.leaders;
        loop {
            let mut changed = leaders.watch();
            // This node may lead on in a later term: its start also commits what came before.
            let latest = leaders.term(partition);
            let is_open =
                Some(latest.leader()) == self.incarnation() && !leaders.is_ready(partition);
            if leaders.is_settled(partition, term, end) {
                return true;
            }
            let is_over = latest > term && !is_open;
            if is_over
                || tokio::time::timeout_at(deadline, changed.changed())
                    .await
                    .is_err()
            {
                return false;
            }
        }
    }

    /// Handles a frame about linearizable partitions from a node that connected to this one.
    pub(crate) fn received_consensus_call(
        self: &Arc<Self>,
        from: &Arc<Inbound>,
        call: CallId,
        body: &[u8],
    ) {
        if let [resync::wire::QUESTION, question @ ..] = body {
            return resync::answer(self.engine.clone(), from.clone(), call, question);
        }
        match postcard::from_bytes(body) {
            Ok(ask) => self.answer_consensus_call(from, call, ask),
            Err(error) => {
                tracing::warn!(peer = %from.node(), %error, "malformed leadership request");
                from.close();
            }
        }
    }

    /// Stops waiting for a peer whose connection has ended to lead anything.
    pub(crate) fn doubt(&self, peer: &Peer) {
        self.prepare_vote(peer);
        for partition in self.engine.store().ids() {
            let is_leader =
                self.engine.store().voted_term(partition).0.leader() == peer.incarnation();
            self.linearizable
                .leaders
                .doubt(partition, peer.bit(), is_leader);
        }
    }

    /// Has this node lead no partition any more.
    pub(crate) fn give_up_all(&self) {
        for partition in self.engine.store().ids() {
            self.give_up(partition, Term::ZERO);
        }
    }

    /// Gives a partition up if this node leads it in an earlier term (R6). Must come before its replica follows the later one:
    /// from then on, the statuses that other replicas report are ignored, and their acknowledgements prove nothing.
    fn give_way_to(&self, partition: PartitionId, term: Term) {
        if matches!(self.engine.store().voted_term(partition), (own, true) if own < term) {
            self.give_up(partition, term);
        }
    }

    /// Has this node lead no partition any more whose leader another node is, or that it can't lead.
    pub(crate) fn give_up(&self, partition: PartitionId, voted_term: Term) {
        let (group, leaders) = (self.group_of(partition), &self.linearizable.leaders);
        let (routes, acknowledged) = (self.routes(), self.acknowledged_in_sync());
        // Replies on other threads must not take the term for current once the replica has stepped down.
        for &partition in group.iter().filter(|id| leaders.is_ready(**id)) {
            // Clients that accept stale reads are still shown that much (F2).
            let sets = routes.route(partition).sets();
            leaders.committed(partition, commit_offset(&sets, OWN, &acknowledged));
            leaders.lost(partition);
        }
        for partition in group {
            if let Some(term) = self.engine.step_down(partition) {
                tracing::debug!(%partition, %term, %voted_term, "stepped down as leader");
                leaders.lost(partition);
                self.waiters.marks_moved();
            }
        }
    }
}
