//! Makes up for the `expired` events and invalidations that a failed node did not send.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::events::EventClasses;
use coterie_consensus::Term;
use coterie_engine::{Notice, Report, Role};
use coterie_protocol::PartitionId;
use coterie_replication::peers::NodeSet;
use coterie_replication::{Barrier, Replication};
use coterie_store::{ConsistencyMode, Departure, Discards, ExpiryDetail};

use super::TURN_BYTES;
use super::expiries::{Events, Recent, Source};
use super::gate::Gate;
use crate::node::Node;

/// The leaders of all partitions at the last look.
#[derive(Default)]
pub(super) struct KnownLeaders {
    /// Number of changes of leaders until then.
    changes: u64,
    terms: Vec<Term>,
    nodes: NodeSet,
}

/// Repeats the `expired` events of partitions that this node has taken over, and sends watermarks. One task does both, so
/// that no watermark overtakes a repetition.
pub async fn follow_up_expiries(node: Arc<Node>) {
    loop {
        let hz = node.config.load().hz.max(1);
        coterie_base::clock::next_tick(Duration::from_secs(1) / hz).await;
        if let Some(replication) = node.others() {
            for recent in node.inherit_expiries(replication) {
                node.repeat_expiries(recent).await;
            }
            node.send_watermarks(replication).await;
        }
    }
}

impl Node {
    /// Decides whether this node sends the events of a report's expiries.
    pub(super) fn assign_expiries(&self, report: &mut Report) {
        let is_open = !report.expiries.is_empty();
        let (Some(basis), Some(replication), true) = (report.basis, self.others(), is_open) else {
            return;
        };
        let sends = match basis.role {
            Role::Alone | Role::Leader(..) => true,
            Role::Follower => false,
            Role::Eventual => is_first_live(replication, basis.partition),
        };
        match sends {
            true => report.set_told_here(true),
            false => self.withhold_expiries(report),
        }
    }

    /// Keeps the events of a report's expiries for the case that this node takes their partition over.
    pub(super) fn withhold_expiries(&self, report: &mut Report) {
        report.set_told_here(false);
        let is_wanted = self.engine.watch().wanted().wants(EventClasses::EXPIRED);
        let (Some(basis), Some(replication), true) = (report.basis, self.others(), is_wanted)
        else {
            return;
        };
        let mode = if basis.role == Role::Eventual {
            ConsistencyMode::Eventual
        } else {
            ConsistencyMode::Linearizable
        };
        let since = basis.discards;
        let mut unsent = self.messages.unsent_expiries.lock();
        for (notice, deadline, _) in report.with_details() {
            if let Notice::Expired {
                database,
                key,
                what: Departure::Key,
                ..
            } = notice
            {
                let source = (self.engine.store().partition_of(key), mode);
                if is_superseded(replication, source, since) {
                    continue;
                }
                let recent = unsent.entry(source).or_insert_with(|| Recent::new(since));
                if is_superseded(replication, source, recent.since) {
                    *recent = Recent::new(since);
                }
                recent.push((*database, key), deadline);
            }
        }
    }

    /// Makes up for the invalidations that failovers since the last call may have lost. To be called now and then.
    pub fn recover_messages(&self) {
        if let Some(replication) = self.others() {
            // Any leader may have invalidations for them, and `check_leaders` has to know whether it has paused.
            replication.watch_all(self.tracking.clients() > 0);
            self.check_leaders();
            if self.tracking.clients() > 0 {
                self.check_connections();
            }
        }
    }

    /// Tells clients to flush their caches if a node was lost since the last call. A node that is cut off learns of no
    /// failover, and a former leader may still have had invalidations to send.
    pub(crate) fn check_connections(&self) {
        let connected = self.connected_nodes();
        let before = std::mem::replace(&mut *self.messages.connected.lock(), connected);
        if before & !connected != 0 {
            self.tracking.note_emptied();
        }
    }

    /// Takes the unsent expiries that this node now has to send, and drops those that it never will.
    fn inherit_expiries(&self, replication: &Replication) -> Vec<Recent> {
        let is_wanted = self.engine.watch().wanted().wants(EventClasses::EXPIRED);
        let mut unsent = self.messages.unsent_expiries.lock();
        unsent.retain(|source, recent| {
            is_wanted && !is_superseded(replication, *source, recent.since)
        });
        let inherited = unsent.extract_if(.., |source, _| is_sender(replication, *source));
        inherited.map(|(_, recent)| recent).collect()
    }

    /// Queues events in small reports, between which the queue waits for room in the links.
    async fn repeat_expiries(&self, mut recent: Recent) {
        while recent.size() > 0 {
            let mut report = Report {
                is_repeated: true,
                ..Report::new(0, Vec::new())
            };
            let rest = recent.size().saturating_sub(TURN_BYTES);
            while recent.size() > rest
                && let Some((database, key, deadline)) = recent.pop()
            {
                report.notices.push(Notice::Expired {
                    database,
                    key,
                    what: Departure::Key,
                    told_here: true,
                });
                report.expiries.push(ExpiryDetail::of_key(deadline));
            }
            self.messages.push(report, Gate::new(Barrier::default()));
            if self.messages.is_backlogged() {
                self.messages.flushed().await;
            }
        }
    }

    /// Returns the nodes that lead partitions. If one has failed since the last call, clients are told to flush their
    /// caches: it may have committed changes whose invalidations it did not send.
    pub fn check_leaders(&self) -> NodeSet {
        let Some(replication) = self.others() else {
            return 0;
        };
        let (leaders, mut known) = (
            &replication.linearizable.leaders,
            self.messages.leaders.lock(),
        );
        let changes = leaders.changes();
        if changes != known.changes {
            let terms: Vec<Term> = self
                .engine
                .store()
                .ids()
                .map(|id| leaders.term(id))
                .collect();
            let leader = |term: &Term| replication.peer_of(term.leader());
            let ended = known
                .terms
                .iter()
                .zip(&terms)
                .filter(|(old, new)| old != new && **old != Term::ZERO);
            let mut former = ended.map(|(old, _)| leader(old));
            if self.tracking.clients() > 0
                && former.any(|peer| !peer.is_some_and(|it| it.is_live() && it.is_steady()))
            {
                self.tracking.note_emptied();
            }
            let nodes = terms
                .iter()
                .filter_map(leader)
                .fold(0, |all, peer| all | peer.bit());
            *known = KnownLeaders {
                changes,
                terms,
                nodes,
            };
        }
        known.nodes
    }
}

/// Returns whether this node sends the events of a source.
pub(super) fn is_sender(replication: &Replication, (partition, mode): Source) -> bool {
    match mode {
        ConsistencyMode::Eventual => is_first_live(replication, partition),
        ConsistencyMode::Linearizable => replication.linearizable.leaders.is_ready(partition),
    }
}

/// Returns whether this replica has discarded changes since some expiries. The leader's history may lack them, and
/// prolong their keys. An election alone is no reason: its winner may hand the partition on before it has sent them.
fn is_superseded(replication: &Replication, (partition, mode): Source, since: Discards) -> bool {
    coterie_base::test_hooks::inject_bug!(KeepsDivergedExpiries, return false);
    let departed = replication.engine.store().departed();
    mode == ConsistencyMode::Linearizable && departed.has_discarded_since(partition, since)
}

/// Returns whether this node is the first replica of a partition that has not failed.
fn is_first_live(replication: &Replication, partition: PartitionId) -> bool {
    let routes = replication.routes();
    let replicas = routes
        .route(partition)
        .readers(&routes.topology.default_policy);
    replicas
        .iter()
        .find(|peer| peer.may_lead())
        .is_some_and(|peer| peer.index == 0)
}
