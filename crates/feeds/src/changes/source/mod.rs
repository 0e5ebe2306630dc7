//! Answers the requests of subscriptions, on this node or others. A *source* reads some partitions for one of them.

mod leadership;
mod reader;
mod snapshot;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;

use coterie_base::clock::now_ns;
use coterie_base::lock::Mutex;
use coterie_base::offload::offload;
use coterie_cluster::transport::endpoint::Endpoints;
use coterie_consensus::{Position, Term};
use coterie_engine::Engine;
use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use tokio::sync::{mpsc, oneshot};

use super::ChangesError::{self, Malformed, Unavailable};
use super::client::CHANGES;
use super::message::{Answer, Delivery, ENDPOINT, Plan, Request};
use super::{Feed, Progress, runtime_of};
use leadership::Leadership;

/// The sources of a node. One ends when it is removed.
#[derive(Default)]
pub(super) struct Sources(Mutex<BTreeMap<u64, mpsc::Sender<task::Asker>>>);

impl Sources {
    pub fn close(&self, id: u64) {
        let closed = self.0.lock().remove(&id);
        drop(closed);
    }
}

/// Serves the subscriptions of other nodes.
pub fn register(endpoints: &Endpoints, node: &Arc<Node>) {
    endpoints.serve(&ENDPOINT, node, |node, _, request| async move {
        Some(answer(&node, request).await)
    });
}

pub(super) async fn answer(node: &Arc<Node>, request: Request) -> Answer {
    let sources = &Feed::of(node).sources;
    let id = match request {
        Request::Open(id, plan) => open(node, id, *plan).map(|()| id)?,
        Request::Next(id) => id,
        Request::Close(id) => {
            sources.close(id);
            return Ok(Delivery::default());
        }
        Request::Ends(partitions) => {
            let found = runtime_of(node).spawn(ends(node.clone(), partitions));
            return found.await.map_err(|_| Unavailable)?;
        }
        Request::Relay(to, request) => {
            let peer = node.replication().and_then(|it| it.peers.find(to));
            return CHANGES.send(&*peer.ok_or(Unavailable)?, &request).await?;
        }
        Request::Locate(partitions, bound) => return locate(node, partitions, bound).await,
    };
    let (asker, answer) = oneshot::channel();
    let source = sources.0.lock().get(&id).cloned();
    source
        .ok_or(Unavailable)?
        .try_send(asker)
        .map_err(|_| Unavailable)?;
    answer.await.map_err(|_| Unavailable)?
}

fn check(node: &Node, partitions: &[PartitionId]) -> Result<(), ChangesError> {
    let count = node.engine.store().layout().count();
    if !partitions.is_sorted_by(|a, b| a < b) || partitions.last().is_none_or(|it| it.0 >= count) {
        return Err(Malformed);
    }
    node.engine
        .keeps_changes()
        .then_some(())
        .ok_or(ChangesError::Disabled)
}

fn open(node: &Arc<Node>, id: u64, plan: Plan) -> Result<(), ChangesError> {
    check(node, &plan.partitions)?;
    if plan.cursor.partitions() != node.engine.store().layout().count() {
        return Err(Malformed);
    }
    let leadership = plan
        .until
        .is_none()
        .then(|| Leadership::of(node, &plan.partitions))
        .transpose()?;
    // The asker has yet to learn that this node leads the other partitions too.
    if !plan.is_whole
        && leadership
            .as_ref()
            .is_some_and(|it| it.grouped_term().is_some())
    {
        return Err(Unavailable);
    }
    let (sender, askers) = mpsc::channel(1);
    // If it panics, its consumer opens another.
    runtime_of(node).spawn(task::run(node.clone(), plan, leadership, askers));
    let mut sources = Feed::of(node).sources.0.lock();
    sources.retain(|_, it| !it.is_closed());
    sources.insert(id, sender);
    Ok(())
}

async fn ends(node: Arc<Node>, partitions: Vec<PartitionId>) -> Answer {
    check(&node, &partitions)?;
    let (leadership, began_ns) = (Leadership::of(&node, &partitions)?, now_ns());
    let engine = node.engine.clone();
    let group = leadership.grouped_term();
    let found = offload(move || present_ends(&engine, partitions, group)).await;
    let mut positions = vec![Position::ZERO; node.engine.store().layout().count().into()];
    for (partition, progress) in &found {
        positions[partition.index()] = progress.position;
    }
    coterie_base::test_hooks::select! {
        committed = leadership.commit(&positions, node.engine.log().appended()) => committed?,
        () = leadership.ended() => return Err(Unavailable),
    }
    leadership.renew_leases(began_ns).await?;
    Ok(Delivery {
        found,
        ..Delivery::default()
    })
}

/// Returns the ends of partitions. They are locked in turn, so those with a common order go back to one point of it, which
/// splits no transaction. Blocks.
fn present_ends(
    engine: &Engine,
    partitions: Vec<PartitionId>,
    group: Option<Term>,
) -> Vec<(PartitionId, Progress)> {
    let began = engine.log().appended();
    let end_of = |id| {
        let mut guard = engine.store().lock(id);
        let mut progress = reader::present(engine, &mut guard);
        if guard.replica().is_none() {
            progress.position = engine.standalone_position(began);
        }
        (id, progress)
    };
    let mut found: Vec<_> = partitions.into_iter().map(end_of).collect();
    if let Some(bound) = group.map(|term| Position::new(term, began)) {
        let later = Vec::from_iter(found.iter_mut().filter(|it| it.1.position > bound));
        let ids = Vec::from_iter(later.iter().map(|it| it.0));
        for ((_, progress), earlier) in later.into_iter().zip(engine.positions_before(&ids, bound))
        {
            progress.position = earlier.unwrap_or(progress.position);
        }
    }
    found
}

async fn locate(node: &Node, partitions: Vec<PartitionId>, bound: Position) -> Answer {
    check(node, &partitions)?;
    let engine = node.engine.clone();
    let found = offload(move || {
        let positions = engine.positions_before(&partitions, bound);
        let found = partitions.into_iter().zip(positions);
        found
            .filter_map(|(id, position)| {
                Some((
                    id,
                    Progress {
                        position: position?,
                        ..Progress::default()
                    },
                ))
            })
            .collect()
    });
    Ok(Delivery {
        found: found.await,
        ..Delivery::default()
    })
}
