//! Tells the other leaders how cold the keys are that this one evicts, so that their colder ones go instead (R14).
//!
//! Otherwise the leader of a busy hash tag would evict its own keys for ever, while unused ones fill the other partitions.

use std::sync::Arc;
use std::time::Duration;

use coterie_base::clock;
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::node::Node;
use coterie_replication::Replication;
use futures_util::future::join_all;

const EVICT_COLDER: Endpoint<u64, ()> = Endpoint::new("evict colder");
const INTERVAL: Duration = Duration::from_secs(1);
/// Waiting for the answers keeps calls from piling up at a busy node.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);

pub(super) fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&EVICT_COLDER, node, |node, _, coldness| async move {
        offload(move || node.evict_colder_than(coldness)).await;
        Some(())
    });
}

pub(super) async fn share_coldness(node: Arc<Node>, replication: Arc<Replication>) {
    let store = node.engine.store();
    loop {
        clock::next_tick(INTERVAL).await;
        let leads_all = || store.ids().all(|id| store.voted_term(id).1);
        if let Some(coldness) = node.engine.take_evicted_coldness()
            && (store.has_eventual_databases() || !leads_all())
        {
            let peers = Vec::from_iter(replication.peers.all().iter().skip(1).map(|it| it.id));
            let ask = |id| EVICT_COLDER.ask(&replication.transport, id, &coldness, ANSWER_WITHIN);
            // The limit holds without them, so failures don't matter.
            join_all(peers.into_iter().map(ask)).await;
        }
    }
}
