//! Brings writes to all replicas of a partition: elections, log shipping, resynchronization and repair.
//!
//! It ships effects, and must not know of commands or clients. `crates/replication/README.md` explains the design.
//!
//! | module | its one job |
//! | --- | --- |
//! | `tasks` | lists the long-lived tasks |
//! | `eventual` | eventually consistent databases, whose replicas merge |
//! | `linearizable` | partitions with a leader |
//! | `streams` | the two ends of a log stream |
//! | `commit` | what replies wait for, and how they are woken |
//! | `routes` | where each partition's requests go, and their quorums |
//! | `peers` | other nodes: whether they are heard, and how far each has followed this node's log |
//! | `wire` | bodies of frames |
//! | `offload` | moves long work off the thread of the links |
//!
//! This crate is internal, and may change in any version.

// These comments are read in the source, where private items are at hand.
#![allow(rustdoc::private_intra_doc_links)]

pub mod commit;
mod eventual;
pub mod linearizable;
mod offload;
pub mod peers;
pub mod routes;
mod streams;
mod tasks;
pub mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use coterie_base::lock::{Mutex, place};
use coterie_base::test_hooks::watch;
use coterie_protocol::{DatabaseId, Epoch, Incarnation, NodeId, PartitionId, Version};
use tokio::sync::Notify;

pub use commit::barrier::{Barrier, Condition, Local};
pub use eventual::ReadKey;
pub use linearizable::vouch::Vouched;
pub use routes::epochs::{EpochGuard, Epochs};
pub use routes::quorum::{Quorum, Terms};
// For the fuzz targets.
pub use commit::waiters::{TimedOut, Waiters};
pub use eventual::{SyncAnswer, SyncRequest};
use linearizable::Linearizable;
pub use linearizable::operations::InBatch;
pub use linearizable::operations::{Operation, Operations};
pub use peers::{Peer, Peers};
pub use routes::{Route, Routes};
pub use tasks::Task;

use coterie_base::clock::Clock;
use coterie_base::supervision::supervised;
use coterie_cluster::topology::{Policy, Topology};
use coterie_cluster::transport::{CallId, Inbound, Service, Transport};
use coterie_config::Config;
use coterie_disk::wal::Durability;
use coterie_engine::Engine;
use coterie_store::ConsistencyMode;

use eventual::Eventual;
use streams::intake::Message;

/// What the quorum path of a node consists of.
pub struct Replication {
    /// State and log.
    pub engine: Arc<Engine>,
    /// Other nodes.
    pub peers: Arc<Peers>,
    /// Who waits for replicas.
    pub waiters: Waiters,
    /// Requests under way.
    pub epochs: Arc<Epochs>,
    /// Connections to other nodes.
    pub transport: Arc<Transport>,
    /// Requests that must be executed exactly once.
    pub operations: Operations,
    clock: Clock,
    /// By how much the clocks of nodes may differ, in milliseconds.
    max_drift_ms: AtomicU64,
    in_force: ArcSwap<InForce>,
    epoch: watch::Sender<Epoch>,
    missing: Mutex<Option<peers::staleness::Missing>>,
    /// 0 before the topology gave one out.
    incarnation: AtomicU16,
    clustered: AtomicBool,
    eventual: Eventual,
    window: streams::outflow::Window,
    transfers: linearizable::repair::Transfers,
    /// Lets one repair run at a time, since a peer sends this node one key at a time.
    repair_turn: tokio::sync::Semaphore,
    consumers: linearizable::consumers::Consumers,
    /// Notified when clients have read at this node what it does not lead.
    used_keys: linearizable::used_keys::Pending,
    /// Limit of what a comparison exchanges; 0 for none.
    pub sync_bytes_per_second: AtomicU64,
    /// Pause between rounds of anti-entropy, in milliseconds; 0 for no rounds.
    pub round_interval_ms: AtomicU64,
    /// Keys that anti-entropy found different since the start.
    pub repaired_keys: AtomicU64,
    streams: Mutex<Vec<NodeId>, { place::TURN }>,
    /// Notified when a peer knows more of this node's log than there is: its end was lost, and with it the right to give
    /// out versions under the same incarnation.
    pub log_lost: Notify,
    /// Of databases whose policy says nothing of it; a [`Durability`].
    durability: AtomicU8,
    /// Whether any policy does.
    has_durabilities: AtomicBool,
    /// See [`Replication::watch_all`].
    watches_all: AtomicBool,
    /// Leaders, and how linearizable changes reach replicas.
    pub linearizable: Linearizable,
}

/// Where requests go, and a guard that keeps that epoch from being over as long as new ones may be routed by it.
struct InForce {
    routes: Arc<Routes>,
    guard: Arc<EpochGuard>,
}

impl InForce {
    fn new(routes: Routes, epochs: &Arc<Epochs>) -> Self {
        InForce {
            guard: Arc::new(epochs.enter(routes.epoch)),
            routes: Arc::new(routes),
        }
    }
}

/// Has the partitions that are on their way to this node begin with nothing.
fn join_partitions(engine: &Engine, topology: &Topology, own: NodeId) {
    for (index, placement) in topology.placements.iter().enumerate() {
        if let Some(since) = placement.joins_since(own) {
            engine.join(PartitionId(index as u16), since);
        }
    }
}

impl Replication {
    /// The quorum path of a node, under the topology it knows. `is_back` tells whether it was a member before this start. Blocks
    /// like [`Replication::set_topology`].
    pub fn new(
        own: NodeId,
        engine: Arc<Engine>,
        transport: Arc<Transport>,
        topology: Arc<Topology>,
        clock: Clock,
        is_back: bool,
    ) -> Arc<Replication> {
        let peers = Arc::new(Peers::new(own));
        let epoch = topology.epoch;
        let partitions = topology.placements.len();
        let routes = Routes::new(topology.clone(), &peers, None)
            .unwrap_or_else(|| unreachable!("a topology of fewer nodes than a set has bits"));
        let epochs = Arc::default();
        let linearizable = Linearizable::new(partitions, engine.log().directory());
        let replication = Replication {
            waiters: Waiters::new(
                engine.log().clone(),
                peers.clone(),
                transport.activity().clone(),
            ),
            engine,
            peers,
            in_force: ArcSwap::from_pointee(InForce::new(routes, &epochs)),
            epochs,
            transport,
            operations: Operations::new(clock.now_ms()),
            clock,
            max_drift_ms: AtomicU64::new(0),
            epoch: watch::Sender::new(epoch),
            missing: Mutex::default(),
            incarnation: AtomicU16::new(0),
            clustered: AtomicBool::new(false),
            eventual: Eventual::new(partitions),
            window: streams::outflow::Window::default(),
            transfers: linearizable::repair::Transfers::default(),
            repair_turn: tokio::sync::Semaphore::new(1),
            consumers: linearizable::consumers::Consumers::default(),
            used_keys: linearizable::used_keys::Pending::default(),
            sync_bytes_per_second: AtomicU64::new(0),
            round_interval_ms: AtomicU64::new(10_000),
            repaired_keys: AtomicU64::new(0),
            streams: Mutex::default(),
            log_lost: Notify::new(),
            durability: AtomicU8::new(Durability::default() as u8),
            has_durabilities: AtomicBool::new(false),
            watches_all: AtomicBool::new(false),
            linearizable,
        };
        replication.take_part(&topology, is_back);
        replication.lead(&replication.routes());
        join_partitions(&replication.engine, &topology, own);
        let replication = Arc::new(replication);
        (replication.engine).set_precopier(Arc::downgrade(&replication) as _);
        replication
    }

    /// Has what this node gives out from now on be later than in its lives before: `life_ms` is a time that is later than all
    /// its clock has shown then. Before the first request.
    pub fn begin_life(&self, life_ms: u64) {
        self.operations.begin_life(life_ms);
        // A node without others keeps to its clock: nobody else can have forgotten what was deleted.
        if self.is_clustered() && life_ms > self.clock.now_ms() {
            // Others may have forgotten what was deleted until then (see `eventual/sync/gc_watermark.rs`).
            let store = self.engine.store();
            for partition in store.ids() {
                let mut partition = store.lock(partition);
                // In linearizable databases, the leader decides about time (R14).
                if !partition.eventual_databases().is_empty() {
                    partition.show(ConsistencyMode::Eventual);
                    partition.clock().observe(Version::new(life_ms, 0));
                }
            }
        }
    }

    /// Executes for a cluster of several nodes from now on, if it is one.
    fn take_part(&self, topology: &Topology, is_back: bool) {
        let Some(member) = topology.members.get(&self.peers.own().id) else {
            return;
        };
        let is_renewed = self.is_clustered() && self.incarnation() != Some(member.incarnation);
        if is_renewed {
            // Followers acknowledge the new incarnation's stream without following the terms of the old one (R5). So those end
            // before that stream can open, and the store's incarnation keeps further ones from beginning.
            self.engine.store().set_incarnation(member.incarnation);
            self.give_up_all();
        }
        self.incarnation
            .store(member.incarnation.0, Ordering::Release);
        if is_back && topology.members.len() == 1 {
            self.engine.go_alone();
        }
        if is_renewed || topology.members.len() > 1 && !self.is_clustered() {
            self.engine.store().set_incarnation(member.incarnation);
            self.engine.begin_linearizable(is_back);
            // Without these records, all replicas count as having possible log loss.
            self.engine.log().request_sync();
            self.clustered.store(true, Ordering::Release);
            tracing::info!(actor = %member.incarnation, "this node is now part of a multi-node cluster");
        }
    }

    /// Has the engine know which partitions this node is the first replica of: that one decides in eventually consistent
    /// databases.
    fn lead(&self, routes: &Routes) {
        for (partition, route) in routes.partitions() {
            let leads = route.first().is_none_or(|first| first.index == 0);
            self.engine.set_leading(partition, leads);
        }
    }

    /// Takes over settings that can be changed while it runs.
    pub fn configure(&self, config: &Config) {
        self.sync_bytes_per_second
            .store(config.sync_rate, Ordering::Relaxed);
        (self.max_drift_ms).store(config.max_drift_ms.into(), Ordering::Relaxed);
        let interval_ms = u64::from(config.anti_entropy_interval) * 1000;
        self.round_interval_ms.store(interval_ms, Ordering::Relaxed);
        let durability = coterie_config::log_durability(config.durability);
        self.durability.store(durability as u8, Ordering::Release);
        self.adjust_log();
        let failure_timeout = Duration::from_millis(config.failure_timeout_ms.into());
        let tolerance = failure_timeout.saturating_sub(peers::peer::LOST_AFTER);
        self.transport.set_tolerance(tolerance);
        self.engine.log().set_tolerance(tolerance);
        self.transport
            .set_round_trip_ms(config.cluster_round_trip_ms);
        self.linearizable.configured();
        self.engine.track_written_keys(self.may_commit_late());
    }

    /// Has the log sync as often as all databases together need it.
    fn adjust_log(&self) {
        let routes = self.routes();
        let mut own = routes.durabilities().peekable();
        let has_any = own.peek().is_some();
        self.has_durabilities.store(has_any, Ordering::Release);
        let wanted = Durability::of_all(own.chain([self.durability()]));
        if self.engine.log().durability() != wanted {
            self.engine.log().set_durability(wanted);
        }
    }

    /// The durability of databases whose policy says nothing of it.
    fn durability(&self) -> Durability {
        Durability::from_u8(self.durability.load(Ordering::Acquire))
    }

    /// How safe a write is when it is acknowledged.
    pub fn durability_of(&self, policy: &Policy) -> Durability {
        policy.durability.unwrap_or_else(|| self.durability())
    }

    /// Whether writes of a database are acknowledged only when they are on the disk.
    #[inline]
    pub fn is_synced(&self, database: DatabaseId) -> bool {
        let durability = if self.has_durabilities.load(Ordering::Acquire) {
            self.durability_of(&self.in_force.load().routes.policy(database))
        } else {
            self.durability()
        };
        durability == Durability::Always
    }

    /// Whether those of any database are.
    pub fn has_synced(&self) -> bool {
        let routes = self.routes();
        let mut all = routes.durabilities().chain([self.durability()]);
        all.any(|one| one == Durability::Always)
    }

    /// Where requests go now.
    pub fn routes(&self) -> Arc<Routes> {
        self.in_force.load().routes.clone()
    }

    /// Where requests go now, and a guard that keeps that epoch from being over.
    pub fn enter(&self) -> (Arc<Routes>, Arc<EpochGuard>) {
        let in_force = self.in_force.load();
        (in_force.routes.clone(), in_force.guard.clone())
    }

    /// Whether there is any other node. If not, requests are executed without this module.
    #[inline]
    pub fn is_clustered(&self) -> bool {
        self.clustered.load(Ordering::Acquire)
    }

    /// Waits until there is another node.
    pub async fn joined(&self) {
        let mut changed = self.epoch.subscribe();
        // The sender lives as long as `self`.
        while !self.is_clustered() && changed.changed().await.is_ok() {}
    }

    /// The tie-break of this node's versions, once it has one.
    pub fn incarnation(&self) -> Option<Incarnation> {
        match self.incarnation.load(Ordering::Acquire) {
            0 => None,
            incarnation => Some(Incarnation(incarnation)),
        }
    }

    /// Puts a new topology in force.
    ///
    /// Before the first request is routed to another node, each partition is prepared for that, so it blocks; call it where
    /// that is allowed.
    pub fn set_topology(self: &Arc<Self>, topology: Arc<Topology>) {
        let own = self.peers.own().id;
        self.take_part(&topology, false);
        let before = self.routes();
        if topology.epoch < before.epoch {
            return;
        }
        let Some(routes) = Routes::new(topology.clone(), &self.peers, Some(&before)) else {
            tracing::error!(
                "too many nodes have joined and left since this node started: restart it"
            );
            return;
        };
        if let Some(version) = topology.version() {
            self.transport.set_cluster_version(Some(version));
        }
        let epoch = routes.epoch;
        self.lead(&routes);
        self.give_up_moved(&before, &routes);
        // No record of that epoch is accepted before this.
        join_partitions(&self.engine, &topology, own);
        let in_force = InForce::new(routes, &self.epochs);
        self.in_force.store(Arc::new(in_force));
        self.teach(&before);
        self.adjust_log();
        self.epoch.send_modify(|reached| *reached = epoch);
        self.transport.activity().note_work();
        self.linearizable.look();
        let others = topology
            .members
            .iter()
            .filter(|(id, _)| **id != own)
            .map(|(id, member)| (*id, member.internal));
        self.transport.set_peers(others);
        if topology.members.len() == 1 {
            self.clock.go_alone();
        }
        for id in topology.members.keys().filter(|id| **id != own) {
            self.start_stream(*id);
        }
        self.choose_watched();
    }

    fn start_stream(self: &Arc<Self>, id: NodeId) {
        let mut streams = self.streams.lock();
        if streams.contains(&id) {
            return;
        }
        if let Some(peer) = self.peers.get_or_add(id) {
            streams.push(id);
            peer.set_link(self.transport.link(id));
            let (replication, to) = (self.clone(), peer.clone());
            self.transport.spawn(supervised("log-stream", move || {
                linearizable::send_log(replication.clone(), to.clone())
            }));
            let replication = self.clone();
            self.transport.spawn(supervised("eventual-stream", move || {
                eventual::send_log(replication.clone(), peer.clone())
            }));
        }
    }

    /// Whether requests are routed by a topology of this epoch or a later one.
    #[inline]
    pub fn has_reached(&self, epoch: Epoch) -> bool {
        self.in_force.load().routes.epoch >= epoch
    }

    /// Waits until this node has a topology of this epoch or a later one.
    pub async fn reached(&self, epoch: Epoch) {
        let mut reached = self.epoch.subscribe();
        // The sender lives as long as `self`.
        let _ = reached.wait_for(|reached| *reached >= epoch).await;
    }

    /// A link to a peer came up or broke.
    pub fn link_changed(&self, id: NodeId, up: bool) {
        let Some(peer) = self.peers.find(id) else {
            return;
        };
        peer.set_link(self.transport.link(id));
        if up {
            peer.lease.forget();
            peer.set_back_at(self.engine.log().appended());
        } else {
            self.doubt(&peer);
            self.give_up_read_index(&peer);
        }
        peer.notify();
        // When it is up again, too: what the peer did meanwhile is not here yet.
        tracing::trace!(peer = %id, up, "link changed");
        self.set_behind_with(&peer);
        self.transport.activity().note_work();
        // Who counts as live has changed.
        self.peers.look();
        self.waiters.marks_moved();
        self.linearizable.look();
    }

    /// A frame from a node that connected to this one.
    pub fn received(
        self: &Arc<Self>,
        from: &Arc<Inbound>,
        service: Service,
        call: Option<CallId>,
        body: Bytes,
    ) {
        let message = Message {
            _reserved: self.reserve_received(body.len()),
            from: from.clone(),
            service,
            call,
            body,
        };
        match (service, call) {
            (Service::Consensus, Some(call)) => match &message.body[..] {
                [linearizable::repair::FETCH, body @ ..] => self.answer_fetch(from, call, body),
                [linearizable::hot_keys::HOT_KEYS, body @ ..] => self.take_sample(from, call, body),
                [linearizable::used_keys::USED_KEYS, ..] => {
                    self.take_uses(from, call, message.body.slice(1..))
                }
                [linearizable::precopy::SLICE, ..] => {
                    self.take_slice(from, call, message.body.slice(1..))
                }
                body => self.received_consensus_call(from, call, body),
            },
            (Service::Consensus, None) => {
                self.lease_message(from.node(), Some(from), &message.body)
            }
            (Service::Changes, _) => self
                .linearizable
                .followers
                .pass::<linearizable::Follower>(self, message),
            _ => self.received_for_eventual(message),
        }
    }

    /// A frame from a node this one connected to.
    pub fn pushed(self: &Arc<Self>, from: NodeId, service: Service, body: &[u8]) {
        let Some(peer) = self.peers.find(from) else {
            return;
        };
        match service {
            Service::Changes => self.followed(&peer, body),
            Service::Consensus => match body {
                [linearizable::read_index::REQUEST, rest @ ..] => {
                    self.read_index_requested(&peer, rest)
                }
                [linearizable::early_replies::RECEIPT, rest @ ..] => {
                    peer.linearizable.replies.take_receipt(rest)
                }
                _ => self.lease_message(from, None, body),
            },
            Service::Execute => peer.heard_of_late(),
            _ => self.pushed_for_eventual(&peer, service, body),
        }
    }
}

#[cfg(test)]
coterie_base::unit_tests!();
