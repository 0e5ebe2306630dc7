//! Gives a node that has just started the graphs and events of a member that has run longer.

use std::sync::Arc;
use std::time::Duration;

use coterie_cluster::transport::endpoint::{Endpoint, Endpoints};
use coterie_executor::cluster::{ClusterView, Liveness};
use coterie_executor::node::Node;
use coterie_protocol::NodeId;
use futures_util::future::join_all;

use super::events::{self, Event};
use super::graphs::Export;
use super::history::{EVENTS_MAX, History};
use super::survey::{ask, large_json_reply};

/// The first round precedes the next step of a rolling restart, and the last follows the others' notice of this restart.
const ROUNDS: usize = 5;
/// It doubles before each round.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// The time since which a member's history is complete.
const SINCE: Endpoint<(), u64> = Endpoint::new("console since");
const EVENTS: Endpoint<(), Vec<Event>> = large_json_reply("console events");
/// Those of a member, or of the cluster.
const GRAPHS: Endpoint<Option<NodeId>, Export> = large_json_reply("console graphs");

pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&SINCE, node, |node, _, ()| async move {
        History::of(&node).lock().since_ms
    });
    endpoints.serve(&EVENTS, node, |node, _, ()| async move {
        let view = ClusterView::of(&node);
        let address = view.topology.members.get(&view.own)?.address.to_string();
        let history = History::of(&node).lock();
        let events = history.events.iter();
        Some(events.map(|it| it.for_others(&address)).collect())
    });
    endpoints.serve(&GRAPHS, node, |node, _, member| async move {
        let history = History::of(&node).lock();
        Some(match member {
            Some(id) => history.node_graphs.get(&id)?.export(),
            None => history.cluster_graphs.export(),
        })
    });
}

/// Waits until other members are up, and ends a few seconds later.
pub async fn backfill(node: &Node) {
    let (started_ms, mut pause, mut rounds) = (node.now_ms(), FIRST_PAUSE, 0);
    while rounds < ROUNDS {
        tokio::time::sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
        let view = ClusterView::of(node);
        let is_up = |id: &NodeId| *id != view.own && view.peer(*id).liveness == Liveness::Up;
        let others = Vec::from_iter(view.topology.members.keys().copied().filter(is_up));
        rounds += usize::from(!others.is_empty());
        let oldest = oldest(node, &view, &others).await;
        if let Some((since_ms, source)) = oldest.filter(|it| it.0 < started_ms) {
            copy(node, &view, (source, since_ms), started_ms).await;
        }
    }
}

/// Returns the longest history. Members without an HTTP port decline.
async fn oldest(node: &Node, view: &ClusterView, others: &[NodeId]) -> Option<(u64, NodeId)> {
    let ages = others.iter().map(|id| async move {
        let since_ms = ask(node, view, *id, &SINCE, &(), async { None }).await;
        Some((since_ms?.ok()?, *id))
    });
    join_all(ages).await.into_iter().flatten().min()
}

/// Stops at the first call that fails. A repetition adds nothing twice.
async fn copy(
    node: &Node,
    view: &ClusterView,
    (source, since_ms): (NodeId, u64),
    started_ms: u64,
) -> Option<()> {
    let history = History::of(node);
    let earlier = ask(node, view, source, &EVENTS, &(), async { None }).await;
    let earlier = earlier?.ok()?;
    events::merge(&mut history.lock().events, earlier, started_ms, EVENTS_MAX);
    if history.lock().since_ms.is_some_and(|it| it <= since_ms) {
        return Some(());
    }
    let members = view.topology.members.keys().copied().map(Some);
    for member in std::iter::once(None).chain(members) {
        let earlier = ask(node, view, source, &GRAPHS, &member, async { None }).await;
        let (earlier, mut history) = (earlier?.ok()?, history.lock());
        match member {
            Some(id) => history.node_graphs.entry(id).or_default().prepend(&earlier),
            None => history.cluster_graphs.prepend(&earlier),
        }
    }
    history.lock().since_ms = Some(since_ms);
    Some(())
}
