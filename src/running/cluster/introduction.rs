//! Checks the node's own entry in the topology: after a start, when the node may have new addresses, and whenever it
//! may have been removed without being told.

use std::net::Ipv6Addr;
use std::time::Duration;

use coterie_cluster::topology::{
    Change, Member, MemberState, ProposeError, Refusal, TopologyHandle,
};
use coterie_protocol::NodeId;

use super::removal;
use super::upkeep::Upkeep;

/// Pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of refusals, because another member still has one of this node's new addresses in the topology, after which
/// one of the two gives up its old ones.
const PATIENCE: u32 = 3;

/// Interval at which a node asks again while it may have been removed.
const ASK_AGAIN: Duration = Duration::from_secs(5);

/// Introduces the node, and does so again while it is leaving or cut off. The leader stops sending its log to a node
/// that it has removed, which may be before that node has heard of it.
pub(super) async fn keep_introduced(upkeep: Upkeep) {
    introduce(&upkeep).await;
    while !upkeep.cluster.node().is_removed() {
        tokio::time::sleep(ASK_AGAIN).await;
        let current = upkeep.topology.current();
        let own = current.members.get(&upkeep.cluster.own);
        let is_leaving = own.is_some_and(|member| member.state != MemberState::Normal);
        // Another node may have taken this one for dead, and freed its old addresses too late.
        let is_outdated = own.is_some_and(|member| !member.describes(&upkeep.cluster.description));
        if is_leaving || is_outdated || !upkeep.topology.status().has_quorum {
            introduce(&upkeep).await;
        }
    }
}

/// Tries until the cluster has agreed.
async fn introduce(upkeep: &Upkeep) {
    let Upkeep {
        cluster, topology, ..
    } = upkeep;
    let (own, description) = (cluster.own, &cluster.description);
    let mut refused = 0;
    loop {
        let current = topology.current();
        let is_known = (current.members.get(&own)).is_some_and(|it| it.describes(description));
        if is_known && current.members.len() == 1 {
            return;
        }
        // If the topology is up to date, this changes nothing, but it is refused if the node is no longer a member.
        let change = Change::UpdateMember {
            node: own,
            description: description.clone(),
        };
        match topology.propose(change).await {
            Ok(epoch) => {
                if !is_known {
                    tracing::info!(%epoch, "updated this node's details in the topology");
                }
                return;
            }
            Err(ProposeError::Refused(Refusal::UnknownMember(_))) => {
                return removal::note(&cluster.node(), topology).await;
            }
            // This machine was another member before and lost its disk. That member keeps its addresses until it is
            // removed.
            Err(ProposeError::Refused(Refusal::DuplicateAddress { .. })) if is_known => return,
            Err(ProposeError::Refused(refusal @ Refusal::DuplicateAddress { of, .. })) => {
                tracing::warn!(%refusal, "could not update this node's details in the topology yet");
                refused += 1;
                if refused % PATIENCE == 0 {
                    // A running member may be waiting for this node's old addresses, and one that is down can't give up its own.
                    free_addresses(topology, if cluster.is_live(of) { own } else { of }).await;
                    continue;
                }
            }
            Err(error) if is_known => {
                tracing::debug!(%error, "can't find out yet whether this node is still a member");
            }
            Err(error) => {
                tracing::warn!(%error, "could not update this node's details in the topology yet")
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Gives a member addresses that no node uses, until it introduces itself. Its port stays, which is part of its name.
async fn free_addresses(topology: &TopologyHandle, node: NodeId) {
    let Some(mut description) = topology
        .current()
        .members
        .get(&node)
        .map(Member::description)
    else {
        return;
    };
    // Packets to 100::/64 are discarded (RFC 6666).
    let mut bytes = Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0).octets();
    bytes[8..].copy_from_slice(&node.0[..8]);
    description.address.set_ip(bytes.into());
    description.internal.set_ip(bytes.into());
    if let Err(error) = topology
        .propose(Change::UpdateMember { node, description })
        .await
    {
        tracing::debug!(%node, %error, "could not free the old addresses of a member");
    }
}
