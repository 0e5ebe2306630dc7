//! Tasks that run as long as a node is part of a cluster.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_base::supervision::supervised;
use coterie_cluster::membership::Membership;
use coterie_cluster::topology::{Change, LIFE_NOTED_EVERY, Life, Topology, TopologyHandle};
use coterie_executor::distributed;
use coterie_executor::messaging::messages;
use coterie_replication::{Replication, Task};

use super::{
    ClusterNode, agreement, awaited_data, file_reports, healing, introduction, layout, log_ends,
    metadata_lease, namesakes, ports, recorded_replies, removal, search, secrets, stretch,
};
use crate::running::background;

/// Interval between checks of the routes of published messages.
const STEERED_EVERY: Duration = Duration::from_millis(20);

/// State that the tasks share.
#[derive(Clone)]
pub(super) struct Upkeep {
    pub(super) cluster: Arc<ClusterNode>,
    pub(super) topology: TopologyHandle,
    pub(super) replication: Arc<Replication>,
    pub(super) membership: Arc<Membership>,
    /// This run of the node, as it began.
    pub(super) life: Life,
    /// The topology that it knew then.
    pub(super) first_topology: Arc<Topology>,
}

impl Upkeep {
    /// Starts the tasks on the current runtime, with which they end.
    pub(super) fn start(&self) {
        self.keep("topology", follow);
        self.keep("topology-consensus", watch_consensus);
        self.keep("agreement", agreement::follow);
        self.keep("metadata-lease", metadata_lease::renew);
        self.keep("first-agreement", agreement::begin);
        if coterie_base::test_hooks::has_threads() {
            self.keep("file-reports", file_reports::keep_reported);
        }
        self.keep("first-layout", layout::store_after_upgrade);
        self.keep("slots", layout::remember_slots);
        self.keep("healing", healing::heal);
        self.keep("evicted-coldness", |it| {
            super::eviction::share_coldness(it.cluster.node(), it.replication)
        });
        self.keep("overfull-replica", |it| {
            super::overfull::report(it.cluster.node(), it.replication)
        });
        self.keep("replica-sync", awaited_data::watch_replicas);
        self.keep("layout-log", layout::log_changes);
        self.keep("first-leader-zone", stretch::store_leader_zone);
        self.keep("log-progress", follow_log);
        self.keep("log-consult", log_ends::consult);
        self.keep("log-report", log_ends::report);
        self.keep("log-ends", log_ends::store);
        for (task, name) in Task::ALL {
            let replication = self.replication.clone();
            tokio::spawn(supervised(name, move || task.run(replication.clone())));
        }
        self.keep("log-retention", |it| {
            background::retain_log(it.cluster.node(), it.replication)
        });
        self.keep("transactions", |it| {
            distributed::resolve_abandoned(it.cluster.node(), it.replication)
        });
        self.keep("recorded-replies", |it| {
            recorded_replies::release(it.replication)
        });
        self.keep("spilled-replies", |it| {
            recorded_replies::spill(it.replication)
        });
        self.keep("actor", renew_incarnation);
        self.keep("introduction", introduction::keep_introduced);
        self.keep("namesakes", namesakes::reclaim_name);
        self.keep("client-ports", ports::announce);
        self.keep("search", search::search);
        self.keep("secrets", secrets::renew);
        self.keep("life", keep_life);
        let cluster = self.cluster.clone();
        let delivery = supervised("messages", move || messages::deliver(cluster.node()));
        self.replication.transport.spawn(delivery);
        self.keep("detours", steer_messages);
    }

    fn keep<F>(&self, name: &'static str, work: fn(Upkeep) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let upkeep = self.clone();
        tokio::spawn(supervised(name, move || work(upkeep.clone())));
    }
}

/// Applies a topology. On the first of several nodes, this walks over all data once, so it must not run on the links'
/// thread.
pub(super) async fn set_topology(replication: &Arc<Replication>, topology: Arc<Topology>) {
    let replication = replication.clone();
    let runtime = tokio::runtime::Handle::current();
    offload(move || {
        let _context = runtime.enter();
        replication.set_topology(topology);
    })
    .await;
}

/// Applies each new topology.
async fn follow(upkeep: Upkeep) {
    let Upkeep {
        cluster,
        topology,
        replication,
        membership,
        ..
    } = upkeep;
    let mut watch = topology.watch();
    loop {
        let current = watch.borrow_and_update().clone();
        if current.is_founded() && !current.members.contains_key(&cluster.own) {
            removal::note(&cluster.node(), &topology).await;
        }
        membership.set_members(current.members.keys().copied());
        set_topology(&replication, current).await;
        if watch.changed().await.is_err() {
            return;
        }
    }
}

/// Stops the node when its consensus task has ended. It would miss further changes of the topology, while other nodes
/// wait for it to apply them.
async fn watch_consensus(upkeep: Upkeep) {
    let reason = upkeep.topology.failure().await;
    let reason = format!("the topology's Raft instance has stopped on this node: {reason}");
    upkeep.cluster.node().fail(reason);
}

/// Wakes waiting replies when this node's log has advanced.
async fn follow_log(upkeep: Upkeep) {
    let replication = upkeep.replication;
    // A single node's replies wait for the log itself, and each sync would wake this thread in vain.
    replication.joined().await;
    let mut progress = replication.engine.log().progress_watch();
    replication.waiters.marks_moved();
    while progress.changed().await.is_ok() {
        replication.waiters.marks_moved();
    }
}

/// Routes published messages around cut links.
async fn steer_messages(upkeep: Upkeep) {
    let (node, replication) = (&upkeep.cluster.node(), &upkeep.replication);
    replication.joined().await;
    let mut ticks = replication.transport.activity().ticks(STEERED_EVERY);
    loop {
        node.remote.steer(replication);
        ticks.tick().await;
    }
}

/// Saves the time and incarnation regularly, so that the next run of this node continues with higher numbers, whatever
/// the clock says then.
async fn keep_life(upkeep: Upkeep) {
    let mut time_ms = upkeep.life.time_ms;
    loop {
        tokio::time::sleep(LIFE_NOTED_EVERY).await;
        if upkeep.topology.current().members.len() == 1 {
            continue;
        }
        time_ms = time_ms.max(upkeep.cluster.node().now_ms());
        let life = Life {
            time_ms,
            // Higher than at the start if other nodes have considered this node dead.
            incarnation: upkeep.membership.incarnation(),
        };
        if let Err(error) = upkeep.topology.keep_life(life).await {
            tracing::debug!(%error, "can't save this node's time and incarnation");
        }
    }
}

/// Gives the node a new incarnation if it lost the end of its log in a power loss. Other nodes know the lost records by
/// offsets that would otherwise be used twice.
async fn renew_incarnation(upkeep: Upkeep) {
    let replication = upkeep.replication;
    loop {
        replication.log_lost.notified().await;
        let Some(from) = replication.incarnation() else {
            continue;
        };
        let node = upkeep.cluster.own;
        let change = Change::RenewIncarnation { node, from };
        match upkeep.topology.propose(change).await {
            Ok(epoch) => {
                tracing::warn!(%epoch, "the end of the write-ahead log was lost: this node continues with a new actor id")
            }
            Err(error) => {
                tracing::warn!(%error, "the end of the write-ahead log was lost, and this node could not get a new actor id yet")
            }
        }
    }
}
