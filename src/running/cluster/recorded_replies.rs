//! Frees the last recorded replies of each origin, of whose arrival no later request tells, and spills the others.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock;
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::node::Node;
use coterie_protocol::Incarnation;
use coterie_replication::Replication;

/// Asks a node for the number below which it has the replies to an incarnation's requests.
const SETTLED: Endpoint<Incarnation, u64> = Endpoint {
    is_periodic: true,
    ..Endpoint::new("settled requests")
};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&SETTLED, node, |node, _, origin| async move {
        settled_here(node.replication()?, origin)
    });
}

pub(super) async fn release(replication: Arc<Replication>) {
    let replies = replication.engine.store().large_replies();
    loop {
        clock::next_tick(INTERVAL).await;
        for origin in replies.origins() {
            replies.release(origin, settled(&replication, origin).await);
        }
    }
}

pub(super) async fn spill(replication: Arc<Replication>) {
    let mut due = replication.engine.store().large_replies().spill_due();
    let mut has_failed = false;
    while due.changed().await.is_ok() {
        let engine = replication.engine.clone();
        let spilled = offload(move || engine.spill_replies(usize::MAX)).await;
        if let Err(error) = &spilled {
            if !has_failed {
                tracing::warn!(%error, "can't move the replies for retried writes to disk; the oldest are dropped if they fill max-working-memory");
            }
            clock::next_tick(INTERVAL).await;
        }
        has_failed = spilled.is_err();
    }
}

fn settled_here(replication: &Replication, origin: Incarnation) -> Option<u64> {
    (replication.incarnation() == Some(origin)).then(|| replication.operations.settled())
}

/// Returns `None` for native clients, and for nodes that are down.
async fn settled(replication: &Replication, origin: Incarnation) -> Option<u64> {
    if let Some(settled) = settled_here(replication, origin) {
        return Some(settled);
    }
    let id = replication
        .peers
        .all()
        .iter()
        .find(|it| it.incarnation() == origin)?
        .id;
    SETTLED
        .ask(&replication.transport, id, &origin, INTERVAL)
        .await
        .ok()
}
