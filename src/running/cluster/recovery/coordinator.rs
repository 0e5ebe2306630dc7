//! The node that is asked for a recovery: it finds the survivors, makes the plan, and has all of them commit it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use coterie_cluster::topology::{RecoveryPlan, Survivors, Topology};
use coterie_cluster::transport::endpoint::EndpointError;
use coterie_cluster::transport::{CallError, Reason};
use coterie_protocol::{ClusterId, NodeId};
use futures_util::future::join_all;

use super::survivor::{Report, Request, Response, STEP};
use crate::running::cluster::ClusterNode;

/// Time limit for a member's response. It includes a sync.
const RESPOND_WITHIN: Duration = Duration::from_secs(10);

/// Why a recovery is refused. Nodes are named by their addresses for clients.
#[derive(Debug, thiserror::Error)]
pub(in crate::running::cluster) enum RecoveryError {
    #[error(
        "A quorum is reachable, so the cluster needs no recovery. To remove a lost node, use coterie-ctl node remove"
    )]
    HasQuorum,
    #[error("The node at {0} can't take part in a recovery: {1}")]
    Unable(SocketAddr, String),
    #[error(
        "The node at {0} does not respond, but a survivor is still connected to it. Stop it, or repair the network"
    )]
    StillHeard(SocketAddr),
    #[error("The node at {0} has a newer topology than this one. Run the recovery at that address")]
    Behind(SocketAddr),
    #[error("The cluster has changed since this recovery was planned. Run the recovery again")]
    Changed,
}

impl ClusterNode {
    /// Plans a recovery, and carries it out if that plan is `confirmed`.
    pub(in crate::running::cluster) async fn recover(
        &self,
        confirmed: Option<ClusterId>,
    ) -> Result<RecoveryPlan, RecoveryError> {
        let before = self.topology.current();
        let mut survivors = survivors(&before, &self.ask_all(&before, &Request::Report).await?)?;
        if survivors.len() == before.members.len()
            || self.has_voters(&survivors) && before.can_elect_all(&survivors)
        {
            return Err(RecoveryError::HasQuorum);
        }
        self.go_back(&before, &mut survivors).await;
        let plan = RecoveryPlan::new(&before, &survivors);
        let Some(successor) = confirmed else {
            return Ok(plan);
        };
        if successor != plan.topology.cluster {
            return Err(RecoveryError::Changed);
        }
        let prepare = Request::Prepare(Box::new(plan.clone()));
        let prepared = self.ask_all(&plan.topology, &prepare).await?;
        if self::survivors(&before, &prepared)?.len() < survivors.len() {
            return Err(RecoveryError::Changed);
        }
        let commit = Request::Commit(successor);
        self.ask_own(&commit).await?;
        tracing::warn!(%successor, "cluster recovery is committed: the surviving nodes will restart");
        if let Err(error) = self.ask_others(&plan.topology, &commit).await {
            tracing::warn!(%error, "a survivor has yet to commit the recovery");
        }
        self.node().restart();
        Ok(plan)
    }

    /// Returns whether the survivors can agree on changes of the topology.
    fn has_voters(&self, survivors: &Survivors) -> bool {
        let status = self.topology.status();
        let left = status.voters.iter().filter(|id| survivors.contains_key(id));
        // While the voters change, a majority of all of them may not be one of both sets.
        2 * left.count() > status.voters.len() && (!status.changing || status.has_quorum)
    }

    /// Returns the reports of the members that respond. This node comes first, so of two coordinators with different
    /// plans at most one still has its own when it commits.
    async fn ask_all(
        &self,
        topology: &Topology,
        request: &Request,
    ) -> Result<Vec<Report>, RecoveryError> {
        let mut reports = vec![self.ask_own(request).await?];
        reports.extend(self.ask_others(topology, request).await?);
        Ok(reports)
    }

    async fn ask_own(&self, request: &Request) -> Result<Report, RecoveryError> {
        let response = self.take_step(request.clone()).await;
        response.map_err(|why| RecoveryError::Unable(self.description.address, why))
    }

    async fn ask_others(
        &self,
        topology: &Topology,
        request: &Request,
    ) -> Result<Vec<Report>, RecoveryError> {
        let mut calls = Vec::new();
        for (id, member) in topology.members.iter().filter(|(id, _)| **id != self.own) {
            let internal = self.internal_address(topology, *id);
            calls.push(async move {
                let response = self.ask(internal, request).await?;
                Some(response.map_err(|why| RecoveryError::Unable(member.address, why)))
            });
        }
        join_all(calls).await.into_iter().flatten().collect()
    }

    pub(super) fn internal_address(&self, topology: &Topology, member: NodeId) -> SocketAddr {
        let link = self.transport.link(member);
        link.map_or(topology.members[&member].internal, |link| link.address())
    }

    /// Returns `None` if no member is at the address. Dials anew, since a link may be down merely between two attempts.
    async fn ask(&self, address: SocketAddr, request: &Request) -> Option<Response> {
        let unfit = |_| Err("it is still starting, or has to be upgraded first".to_owned());
        let response = STEP.dial(&self.transport, address, request, RESPOND_WITHIN);
        match response.await {
            // A member with a wrong clock or secret is not lost. Another cluster, or this node, may have a lost one's address.
            Err(EndpointError::Call(CallError::Refused(refusal)))
                if !matches!(refusal.reason, Reason::Cluster | Reason::Duplicate) =>
            {
                Some(Err(refusal.to_string()))
            }
            Err(EndpointError::Call(_)) => None,
            response => Some(response.unwrap_or_else(unfit)),
        }
    }
}

/// Returns the members that have reported, unless one knows more than the coordinator.
fn survivors(topology: &Topology, reports: &[Report]) -> Result<Survivors, RecoveryError> {
    let reports: BTreeMap<NodeId, &Report> = reports.iter().map(|it| (it.node, it)).collect();
    let mut survivors = Survivors::new();
    for (id, member) in &topology.members {
        match reports.get(id) {
            Some(report) if report.epoch > topology.epoch => {
                return Err(RecoveryError::Behind(member.address));
            }
            Some(report) if report.replicas.len() != topology.placements.len() => {
                return Err(RecoveryError::Unable(
                    member.address,
                    "its report is malformed".to_owned(),
                ));
            }
            Some(report) => {
                survivors.insert(
                    *id,
                    report.replicas.iter().map(|it| it.standing()).collect(),
                );
            }
            None if reports.values().any(|it| it.hears.contains(id)) => {
                return Err(RecoveryError::StillHeard(member.address));
            }
            None => {}
        }
    }
    Ok(survivors)
}
