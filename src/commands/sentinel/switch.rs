//! `+switch-master`: tells the subscribers at this node when another member becomes the master. Some clients of
//! Sentinel never ask again, and learn of it in no other way.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::roles::Roles;
use crate::commands::cluster::Endpoints;
use crate::node::Node;
use crate::node::cluster_view::ClusterView;

const CHANNEL: &[u8] = b"+switch-master";
/// Time from one look at the members to the next; short beside the time that it takes to find one dead.
const INTERVAL: Duration = Duration::from_millis(250);

/// Announces every change of the master, for as long as the node runs.
pub async fn announce_masters(node: Arc<Node>) {
    let mut known = master_address(&node);
    loop {
        tokio::time::sleep(INTERVAL).await;
        if node.others().is_some()
            && let Some(new) = master_address(&node)
            && let Some(old) = known.replace(new)
            && old != new
        {
            announce(&node, old, new);
        }
    }
}

/// Returns the address of the master; `None` if this node is cut off.
fn master_address(node: &Node) -> Option<SocketAddr> {
    // Only a node that is alone may not know its address.
    let local = Ipv4Addr::LOCALHOST.into();
    Roles::of(&ClusterView::of(node), Endpoints { local })?.master_address()
}

/// Publishes at this node only: every node tells its own subscribers, as every sentinel does.
fn announce(node: &Node, old: SocketAddr, new: SocketAddr) {
    let config = node.config.load();
    let limit = &config.client_output_buffer_limit.pubsub;
    let [old, new] = [old, new].map(|it| format!("{} {}", it.ip(), it.port()));
    for name in &config.sentinel_master_name {
        let message = format!("{name} {old} {new}");
        node.pubsub.publish(CHANNEL, message.as_bytes(), limit);
    }
}
