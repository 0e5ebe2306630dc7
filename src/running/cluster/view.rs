//! The cluster as this node's commands see it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::membership;
use coterie_cluster::topology::{Amendment, Change, ProposeError, RecoveryPlan, Topology};
use coterie_disk::wal::{Durability, LogOffset};
use coterie_executor::cluster::{
    self, Answer, ClusterView, Liveness, Proposal, ProposalError, Safety,
};
use coterie_protocol::{ClusterId, NodeId, PartitionId};
use tokio::time::{Instant, timeout};

use super::ClusterNode;

/// Duration of a wait without a timeout: a century.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);
/// Longest time that the reply to a change of the topology waits until this node has applied it.
const IN_FORCE_WITHIN: Duration = Duration::from_secs(5);

impl cluster::Cluster for ClusterNode {
    fn topology(&self) -> Arc<Topology> {
        self.replication.routes().topology.clone()
    }

    fn agreed_topology(&self) -> Arc<Topology> {
        self.topology.current()
    }

    fn view(&self) -> ClusterView {
        let (status, counters) = (self.topology.status(), self.transport.counters());
        let mut topology = self.replication.topology_for_clients();
        self.correct_own(&mut topology);
        let peers = topology
            .members
            .keys()
            .filter(|id| **id != self.own)
            .map(|id| (*id, self.peer(*id)))
            .collect::<BTreeMap<_, _>>();
        ClusterView {
            own: self.own,
            peers,
            leader: status.leader,
            has_quorum: status.has_quorum && !self.node().has_stale_topology(),
            log_failure: cluster::log_failure(self.node().engine.log()),
            messages_sent: counters.datagrams_sent,
            messages_received: counters.datagrams_received,
            topology,
        }
    }

    fn needs_copies(&self, member: NodeId) -> bool {
        self.replication.peers.find(member).is_some_and(|peer| {
            let mut led = self.replication.linearizable.leaders.led();
            !peer.lacks.is_empty() && led.any(|partition| peer.lacks.has(partition))
        })
    }

    fn awaited_data(&self, view: &ClusterView) -> Option<String> {
        self.lacking(view)
    }

    fn has_unreachable_replica(&self, partition: PartitionId) -> bool {
        let is_unreachable = |id: &NodeId| {
            let peer = self.replication.peers.find(*id).filter(|_| *id != self.own);
            self.membership.state(*id) == membership::Liveness::Up
                && peer.is_some_and(|it| !it.is_connected())
        };
        self.topology()
            .placement(partition)
            .replicas
            .iter()
            .any(is_unreachable)
    }

    fn healing_blocked(&self) -> Option<coterie_cluster::topology::healing::Blocked> {
        *self.healing_blocked.lock()
    }

    fn topology_failure(&self) -> Option<String> {
        let lag = || {
            let (own, latest) = (
                self.replication.routes().epoch,
                self.replication.latest_epoch(),
            );
            format!("it is at epoch {own}, and other nodes are at {latest}")
        };
        let failure = self.topology.write_failure();
        failure.or_else(|| self.node().has_stale_topology().then(lag))
    }

    fn propose(
        &self,
        proposal: Proposal,
    ) -> Answer<Result<coterie_protocol::Epoch, ProposalError>> {
        let (topology, replication) = (self.topology.clone(), self.replication.clone());
        let (runtime, cluster) = (self.transport.runtime(), self.clone());
        Box::pin(async move {
            if let Proposal::Drain(node) | Proposal::Replace { old: node, .. } = proposal {
                let operator = cluster.clone();
                cluster
                    .on_own_thread(async move { operator.take_from_healing(node).await })
                    .await?;
            }
            let change = match proposal {
                Proposal::SetPolicy(database, policy) => Change::SetPolicy { database, policy },
                Proposal::SetDefaultPolicy(policy) => Change::SetDefaultPolicy { policy },
                Proposal::Drain(node) => Change::Drain { node },
                Proposal::Resume(node) => {
                    let allowed = topology.current().check_resume(node);
                    allowed.map_err(|refusal| ProposalError::Refused(refusal.to_string()))?;
                    Change::Resume { node }
                }
                Proposal::Remove(node) => Change::RemoveMember { node },
                Proposal::Replace { old, new } => Change::Replace { old, new },
            };
            let proposed = runtime.spawn(async move { topology.propose(change).await });
            match proposed.await {
                Ok(Ok(epoch)) => {
                    // Later requests then see the change. It takes effect even if this times out.
                    let _late = timeout(IN_FORCE_WITHIN, replication.reached(epoch)).await;
                    Ok(epoch)
                }
                Ok(Err(ProposeError::Refused(refusal))) => {
                    Err(ProposalError::Refused(refusal.to_string()))
                }
                Ok(Err(ProposeError::Unavailable(reason))) => Err(ProposalError::Unknown(format!(
                    "{reason}. The change may still take effect."
                ))),
                Err(_) => Err(ProposalError::Unavailable(
                    "the node is shutting down".into(),
                )),
            }
        })
    }

    fn catch_up(&self) -> Answer<Result<(), ProposalError>> {
        let cluster = self.clone();
        self.on_own_thread(async move { ClusterNode::catch_up(&cluster).await })
    }

    fn amend(&self, amendment: Amendment) -> Answer<Result<bool, ProposalError>> {
        let cluster = self.clone();
        self.on_own_thread(async move { ClusterNode::amend(&cluster, amendment).await })
    }

    fn recover(&self, confirmed: Option<ClusterId>) -> Answer<Result<RecoveryPlan, ProposalError>> {
        let cluster = self.clone();
        self.on_own_thread(async move {
            let planned = ClusterNode::recover(&cluster, confirmed).await;
            planned.map_err(|error| ProposalError::Refused(error.to_string()))
        })
    }

    fn wait(
        &self,
        offset: LogOffset,
        replicas: usize,
        safety: Safety,
        deadline: Option<Instant>,
    ) -> Answer<usize> {
        let replication = self.replication.clone();
        // Replicas acknowledge writes as durable as this node's own settings ask for. Only with `always` is it known
        // that these are on disk.
        let knows =
            safety == Safety::Stored || self.node().engine.log().durability() == Durability::Always;
        Box::pin(async move {
            let deadline = deadline.unwrap_or_else(|| Instant::now() + FOREVER);
            if !knows {
                if replicas > 0 {
                    tokio::time::sleep_until(deadline).await;
                }
                return 0;
            }
            replication
                .wait_for_copies(offset, replicas, deadline)
                .await
        })
    }
}

impl ClusterNode {
    /// Runs work on the cluster's thread, where it goes on even if the client that asked for it leaves.
    fn on_own_thread<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ProposalError>> + Send + 'static,
    ) -> Answer<Result<T, ProposalError>> {
        let done = self.transport.runtime().spawn(work);
        let stopped = || {
            ProposalError::Unknown(
                "the node is shutting down. The change may still take effect.".into(),
            )
        };
        Box::pin(async move { done.await.unwrap_or_else(|_| Err(stopped())) })
    }

    /// Corrects this node's own entry where the topology is outdated: the node may have new addresses, or was removed.
    fn correct_own(&self, topology: &mut Arc<Topology>) {
        let Some(known) = topology.members.get(&self.own) else {
            return;
        };
        let description = &self.description;
        if self.node().is_removed() {
            Arc::make_mut(topology).members.remove(&self.own);
        } else if !known.describes(description) {
            let mut own = known.clone();
            own.describe(description);
            Arc::make_mut(topology).members.insert(self.own, own);
        }
    }

    fn peer(&self, id: NodeId) -> cluster::PeerView {
        let Some(link) = self.transport.link(id) else {
            // A new member gets its link in a moment.
            let is_down = self.membership.state(id) == membership::Liveness::Down;
            return cluster::PeerView {
                liveness: if is_down {
                    Liveness::Down
                } else {
                    Liveness::Suspect
                },
                ..Default::default()
            };
        };
        let status = link.status();
        let now_ms = self.node().now_ms();
        let ago = |since: std::time::Duration| now_ms.saturating_sub(since.as_millis() as u64);
        let connected = link.is_up();
        let peer = self.replication.peers.find(id);
        let is_heard = peer.as_ref().is_none_or(|peer| peer.is_connected());
        let is_stale = peer.as_ref().is_some_and(|peer| peer.is_stale());
        let followed = peer.map(|peer| peer.followed_of(self.node().engine.log().appended()));
        let followed = followed.filter(|offset| *offset != LogOffset::ZERO);
        cluster::PeerView {
            liveness: match self.membership.state(id) {
                // Alive, but nothing arrives over the link that carries writes.
                membership::Liveness::Up if !is_heard => Liveness::Suspect,
                membership::Liveness::Up => Liveness::Up,
                membership::Liveness::Down => Liveness::Down,
                membership::Liveness::Suspect => Liveness::Suspect,
                _ if connected => Liveness::Up,
                _ => Liveness::Suspect,
            },
            connected,
            answers: is_heard && !is_stale,
            behind_bytes: followed.map(|offset| self.node().engine.log_bytes_since(offset)),
            connected_ms: status
                .connected_since
                .map_or(0, |since| ago(since.elapsed())),
            ping_sent_ms: 0,
            pong_received_ms: status.silent_for.map_or(0, ago),
            unsent_bytes: status.bytes_waiting,
            buffer_bytes: 16 << 20,
            suspicions: usize::from(!link.is_live()),
        }
    }
}
