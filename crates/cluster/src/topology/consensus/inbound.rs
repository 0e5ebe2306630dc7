//! Answers the requests of other nodes.

use std::time::Duration;

use coterie_protocol::{Epoch, NodeId};
use openraft::async_runtime::WatchReceiver;

use super::proposals::{Core, ProposeError};
use super::types::{Report, TopologyAnswer, TopologyRequest};
use crate::topology::join::{JoinError, JoinRequest, Joined, encode_answer};
use crate::topology::{Change, Refusal, Topology};
use crate::transport::endpoint::encode;

/// Time limit for the leader to have another node's proposal agreed. Shorter than that node waits.
const WITHIN: Duration = Duration::from_millis(2500);

pub(super) async fn answer(core: &Core, from: NodeId, request: &[u8]) -> Vec<u8> {
    let answer = match postcard::from_bytes(request) {
        Ok(TopologyRequest::Propose(change)) => core.propose_here(&change, WITHIN).await,
        Ok(TopologyRequest::Report(report)) => match core.take_report(from, report) {
            Some(epoch) => TopologyAnswer::Reported(epoch),
            None => TopologyAnswer::NotLeader(core.leader()),
        },
        Ok(TopologyRequest::Synchronize(fetches)) => match core.orders.try_send(fetches) {
            Ok(()) => TopologyAnswer::Accepted,
            Err(error) => TopologyAnswer::Unavailable(error.to_string()),
        },
        Ok(TopologyRequest::Confirm) => core.confirm_here().await,
        Err(error) => TopologyAnswer::Unavailable(error.to_string()),
    };
    encode(&answer)
}

impl Core {
    /// Records a report if this node leads. Returns the current epoch, or `None` if it does not
    /// lead.
    pub(super) fn take_report(&self, from: NodeId, report: Report) -> Option<Epoch> {
        if !self.is_leader() {
            return None;
        }
        if self.mover.lock().report(from, report) {
            self.wake.notify_one();
        }
        Some(self.published.current().epoch)
    }
}

pub(super) async fn join(core: &Core, request: &[u8]) -> Vec<u8> {
    let answer = match JoinRequest::decode(request) {
        Ok(request) => admit(core, request).await,
        Err(error) => Err(error),
    };
    if let Err(error) = &answer {
        tracing::warn!(%error, "refused a node that asked to join");
    }
    encode_answer(&answer)
}

/// Whether a request to join passes the checks that come before its proposal.
pub(super) fn would_admit(core: &Core, request: &[u8]) -> bool {
    let topology = core.published.current();
    JoinRequest::decode(request).is_ok_and(|request| admission(core, &topology, &request).is_ok())
}

async fn admit(core: &Core, request: JoinRequest) -> Result<Joined, JoinError> {
    let before = core.published.current();
    let change = admission(core, &before, &request)?;
    propose(core, change).await?;
    let (node, address) = (request.node, request.description.address);
    tracing::info!(%node, %address, "admitted a node to the cluster");
    if let Some(member) = before.members.get(&node) {
        // It is not known which versions the node assigned in its previous run. With a new incarnation,
        // none of them can be assigned again.
        let from = member.incarnation;
        propose(core, Change::RenewIncarnation { node, from }).await?;
    }
    let topology = core.published.current();
    match topology.members.get(&request.node) {
        Some(member) => Ok(Joined {
            incarnation: member.incarnation,
            topology: Topology::clone(&topology),
        }),
        None => Err(JoinError::Unavailable(
            "this node does not know of the change yet".to_owned(),
        )),
    }
}

async fn propose(core: &Core, change: Change) -> Result<(), JoinError> {
    match core.propose(change).await {
        Ok(_) => Ok(()),
        Err(ProposeError::Refused(refusal)) => Err(JoinError::Refused(refusal.to_string())),
        Err(ProposeError::Unavailable(reason)) => Err(JoinError::Unavailable(reason)),
    }
}

/// Returns the change that admits a node.
fn admission(core: &Core, topology: &Topology, request: &JoinRequest) -> Result<Change, JoinError> {
    let ours = topology.placements.len() as u16;
    if request.partitions != ours {
        return Err(JoinError::Partitions {
            ours,
            theirs: request.partitions,
        });
    }
    let node = request.node;
    let description = request.description.clone();
    let Some(member) = topology.members.get(&node) else {
        topology.check_vacancy()?;
        // A node that has lost its data comes back under a new id, at its old address.
        let taken = topology.check_addresses(node, &description);
        if let Err(refusal @ Refusal::DuplicateAddress { of, .. }) = taken
            && (core.live)(of)
        {
            // The member may have died a moment ago. The new node asks again.
            return Err(JoinError::Unavailable(refusal.to_string()));
        }
        return Ok(Change::AddMember { node, description });
    };
    if member.internal != description.internal && (core.live)(node) {
        return Err(JoinError::Duplicate {
            node,
            address: member.address,
        });
    }
    let group = core
        .raft
        .server_metrics()
        .borrow_watched()
        .membership_config
        .clone();
    let voted = group.voter_ids().any(|voter| voter == node);
    let held = topology.placements.iter().any(|placement| {
        placement.replicas.contains(&node)
            || (placement.under_way()).is_some_and(|change| change.to.contains(&node))
    });
    if voted || held {
        // The node could vote twice in an election, and others rely on the data that it had.
        return Err(JoinError::Refused(format!(
            "node {node} is a member and has lost its data; let it join under a new id, and replace it"
        )));
    }
    Ok(Change::UpdateMember { node, description })
}
