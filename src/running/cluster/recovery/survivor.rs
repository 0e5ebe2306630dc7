//! Each member's part in a recovery: it reports what it has, stores the plan, and installs it when it starts again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use coterie_base::offload::{offload, try_offload};
use coterie_cluster::topology::{self, RecoveryPlan};
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_executor::cluster::{log_failure, own_id};
use coterie_executor::node::Node;
use coterie_protocol::{ClusterId, Epoch, NodeId};
use coterie_replication::wire::elections::Claim;
use serde::{Deserialize, Serialize};

use super::lost_writes::Baseline;
use super::{inquiry, old_copies};
use crate::running::cluster::{ClusterNode, removal};

pub(super) const STEP: Endpoint<Request, Response> = Endpoint::at(released::RECOVERY);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Request {
    Report,
    Prepare(Box<RecoveryPlan>),
    Commit(ClusterId),
}

/// The state of the node after the request, or why it can't take part.
pub(super) type Response = Result<Report, String>;

#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) node: NodeId,
    pub(super) epoch: Epoch,
    /// The members that it hears.
    pub(super) hears: Vec<NodeId>,
    /// Its replica of each partition.
    pub(super) replicas: Vec<Claim>,
}

pub(in crate::running::cluster) fn register(endpoints: &Endpoints, cluster: &Arc<ClusterNode>) {
    old_copies::register(endpoints, cluster);
    endpoints.serve(&inquiry::INQUIRY, cluster, |cluster, _, ()| {
        offload(move || Some(cluster.answer_inquiry()))
    });
    endpoints.serve(&STEP, cluster, |cluster, _, request| async move {
        let is_commit = matches!(request, Request::Commit(_));
        let response = cluster.take_step(request).await;
        if is_commit && response.is_ok() {
            cluster.node().restart();
        }
        Some(response)
    });
}

impl ClusterNode {
    /// Carries out a request, on a thread that may block.
    pub(super) async fn take_step(&self, request: Request) -> Response {
        let cluster = self.clone();
        let done = try_offload(move || {
            match request {
                Request::Report => cluster.check_restart()?,
                Request::Prepare(plan) => {
                    check_plan(&plan, &cluster.node())?;
                    plan.prepare(&cluster.directory())?;
                }
                Request::Commit(successor) => {
                    if !RecoveryPlan::commit(&cluster.directory(), successor)? {
                        return Err(io::Error::other("another recovery has replaced the plan"));
                    }
                }
            }
            Ok(cluster.report())
        });
        let done = done.await.unwrap_or_else(|error| Err(error.into()));
        done.map_err(|error| error.to_string())
    }

    /// Reacts to a node that has proven in a handshake to belong to a successor of this cluster.
    pub(in crate::running::cluster) async fn follow_successor(
        &self,
        peer: NodeId,
        successor: ClusterId,
    ) {
        // A node that this cluster has given up itself has no say, however often it was recovered on its own.
        if self.node().is_removed() || !self.topology.current().members.contains_key(&peer) {
            return;
        }
        let directory = self.directory();
        let committed = try_offload(move || RecoveryPlan::commit(&directory, successor)).await;
        // If the commit or the restart is not possible now, the next handshake leads here again.
        match committed.unwrap_or_else(|error| Err(error.into())) {
            Ok(true) => _ = self.node().restart(),
            // Another handshake has been faster.
            Ok(false) if self.node().is_removed() => {}
            Ok(false) => {
                tracing::error!(%peer, %successor, "the cluster was recovered without this node, which may have acknowledged \
                    writes that the others lack: keep its data directory until it has saved them");
                removal::note(&self.node(), &self.topology).await;
                self.save_lost_writes(successor).await;
            }
            Err(error) => {
                tracing::error!(%error, "can't commit the plan of the cluster's recovery")
            }
        }
    }

    fn directory(&self) -> PathBuf {
        topology::directory(&self.node().config.load().dir)
    }

    fn check_restart(&self) -> io::Result<()> {
        let engine = &self.replication.engine;
        // Going back to the old copies frees the log of the new ones.
        let gets_room = engine.lacks_room_beside_old_copies() && engine.holds_checkpoints();
        let obstacle = if self.node().is_removed() {
            "it was removed from the cluster".to_owned()
        } else if let Some(failure) = log_failure(engine.log()).filter(|_| !gets_room) {
            format!("its write-ahead log is not writable ({failure})")
        } else if let Some(obstacle) = self.node().restart_obstacle() {
            format!("it would not start again ({obstacle})")
        } else {
            return Ok(());
        };
        Err(io::Error::other(obstacle))
    }

    pub(super) fn report(&self) -> Report {
        let (engine, links) = (&self.replication.engine, self.transport.links());
        let states = engine.store().ids().map(|id| engine.replica_of(id));
        let partial = engine.is_partial().then(|| engine.group_standing());
        Report {
            node: self.own,
            epoch: self.topology.current().epoch,
            hears: links
                .iter()
                .filter(|it| it.is_live())
                .map(|it| it.peer())
                .collect(),
            replicas: states
                .map(|it| Claim::new(it.voted_term(), partial.unwrap_or(it.standing())))
                .collect(),
        }
    }
}

fn check_plan(plan: &RecoveryPlan, node: &Node) -> io::Result<()> {
    let partitions = usize::from(node.engine.store().layout().count());
    let fits = plan
        .topology
        .members
        .contains_key(&own_id(node.engine.log().id()))
        && [plan.remains.len(), plan.topology.placements.len()] == [partitions; 2];
    fits.then_some(())
        .ok_or_else(|| io::Error::other("the recovery plan is not meant for this node"))
}

/// Makes a starting node a member of the successor. Blocks for its I/O.
pub(in crate::running::cluster) async fn install(
    plan: &RecoveryPlan,
    node: &Node,
    directory: &Path,
) -> io::Result<()> {
    check_plan(plan, node)?;
    let (engine, log) = (&node.engine, node.engine.log());
    let own = own_id(log.id());
    let incarnation = plan.topology.members[&own].incarnation;
    Baseline::store(plan, engine)?;
    engine.abandon_partial(incarnation);
    for partition in engine.store().ids() {
        match plan.keeps(own, partition.index()) {
            true => engine.abandon_snapshot_transfer(partition, incarnation),
            false => engine.reset_replica(partition),
        }
    }
    log.wait_until_synced(log.appended()).await;
    plan.install(directory, own)?;
    tracing::warn!(cluster = %plan.topology.cluster, lost = plan.lost.len(), "the cluster is recovered without its lost members");
    Ok(())
}
