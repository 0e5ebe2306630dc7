//! Makes the other nodes refuse writes while this one has no room for them, and commits can't do without it.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::node::Node;
use coterie_replication::Replication;
use futures_util::future::join_all;

const OVERFULL: Endpoint<(), ()> = Endpoint::new("overfull replica");
/// Time for which one call makes a node refuse.
const REFUSED_FOR: Duration = Duration::from_secs(1);
/// Intervals of the checks while the disk is full, and while it has room.
const INTERVAL_IF_FULL: Duration = Duration::from_millis(100);
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&OVERFULL, node, |node, peer, ()| async move {
        if !node.note_overfull_peer(REFUSED_FOR) {
            tracing::warn!(peer = %peer.node(), "writes that add data are refused, because the disk and the memory of a needed replica are full");
        }
        Some(())
    });
}

pub(super) async fn report(node: Arc<Node>, replication: Arc<Replication>) {
    loop {
        clock::next_tick(match node.engine.tiering().is_full() {
            true => INTERVAL_IF_FULL,
            false => INTERVAL,
        })
        .await;
        if replication.is_overfull_and_needed() {
            let peers = Vec::from_iter(replication.peers.all().iter().skip(1).map(|it| it.id));
            // A node that is silent must not delay the next call to the others.
            let tell = |id| OVERFULL.ask(&replication.transport, id, &(), INTERVAL_IF_FULL);
            join_all(peers.into_iter().map(tell)).await;
        }
    }
}
