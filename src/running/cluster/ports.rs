//! Tells other nodes the ports at which this one serves clients, and records theirs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::{Endpoint, Endpoints, released};
use coterie_executor::cluster::ports::{ClientPorts, PeerPorts};
use coterie_executor::node::Node;
use tokio::time::timeout;

use super::upkeep::Upkeep;

/// Earlier versions answer it as a search for members, which does no harm.
const PORTS: Endpoint<ClientPorts, ()> = Endpoint::at(released::PORTS);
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
                && let Ok(Ok(())) = timeout(ANSWER, PORTS.call(&link, &ports)).await
            {
                confirmed.insert(link.peer(), (since, ports));
            }
        }
        timer.tick().await;
    }
}

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&PORTS, node, |node, from, ports| async move {
        node.peer_ports.rcu(|known| {
            let mut known = PeerPorts::clone(known);
            known.insert(from.node(), ports);
            known
        });
        Some(())
    });
}
