//! Tells other nodes the ports at which this one serves clients, and records theirs.

use std::collections::BTreeMap;
use std::time::Duration;

use coterie_cluster::transport::Service;
use coterie_executor::node::Node;
use coterie_executor::node::ports::{ClientPorts, PeerPorts};
use coterie_protocol::NodeId;
use tokio::time::timeout;

use super::upkeep::Upkeep;

/// Beginning of the call. Earlier versions answer it as a search for members, which does no harm.
pub(super) const PREFIX: &[u8] = b"client ports 1";
const INTERVAL: Duration = Duration::from_millis(100);
/// Time after which a silent node no longer holds up the calls to others.
const ANSWER: Duration = Duration::from_secs(1);

/// Announces the ports when they change, and on each new connection, since the peer may have restarted.
pub(super) async fn announce(upkeep: Upkeep) {
    upkeep.replication.joined().await;
    let mut confirmed = BTreeMap::new();
    let mut timer = upkeep.cluster.transport.activity().ticks(INTERVAL);
    loop {
        let ports = ClientPorts::of(&upkeep.cluster.node().config.load());
        for link in upkeep.cluster.transport.links() {
            if let Some(since) = link.status().connected_since
                && confirmed.get(&link.peer()) != Some(&(since, ports))
                && let Ok(body) = postcard::to_extend(&ports, PREFIX.to_vec())
                && let Ok(Ok(_)) = timeout(ANSWER, link.call(Service::Membership, &body)).await
            {
                confirmed.insert(link.peer(), (since, ports));
            }
        }
        timer.tick().await;
    }
}

/// Records the announcement of a peer.
pub(super) fn record(node: &Node, peer: NodeId, body: &[u8]) {
    if let Some(Ok(ports)) = body
        .strip_prefix(PREFIX)
        .map(postcard::from_bytes::<ClientPorts>)
    {
        node.peer_ports.rcu(|known| {
            let mut known = PeerPorts::clone(known);
            known.insert(peer, ports);
            known
        });
    }
}
