//! Checks the node's own entry in the topology: after a start, when the node may have new addresses, and whenever it
//! may have been removed without being told.

use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;

use coterie_cluster::topology::{Change, Description, MemberState, ProposeError, Refusal};
use coterie_protocol::NodeId;

use super::removal;
use super::upkeep::Upkeep;

/// Pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// Number of refusals, because a live member still has one of this node's new addresses in the topology, after which
/// this node gives up its old ones.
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
        if is_leaving || !upkeep.topology.status().has_quorum {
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
        let described = match refused {
            PATIENCE => elsewhere(own, description),
            _ => description.clone(),
        };
        // If the topology is up to date, this changes nothing, but it is refused if the node is no longer a member.
        let change = Change::UpdateMember {
            node: own,
            description: described,
        };
        match topology.propose(change).await {
            Ok(_) if refused == PATIENCE => {
                refused = 0;
                continue;
            }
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
                // A dead member keeps its address until it is removed.
                refused = if cluster.is_live(of) { refused + 1 } else { 0 };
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

/// Returns the description with addresses that no node uses. Members that have swapped addresses would otherwise wait
/// for each other forever; this frees the old addresses for a moment.
fn elsewhere(node: NodeId, description: &Description) -> Description {
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&node.0[..16]);
    // Range for private use (fd00::/8).
    bytes[0] = 0xfd;
    let ip = Ipv6Addr::from(bytes).into();
    Description {
        address: SocketAddr::new(ip, 1),
        internal: SocketAddr::new(ip, 2),
        ..description.clone()
    }
}
