//! Drops each `TEMPORARY` index, with its documents, once no node has used or changed it for its time.
//!
//! One node polls the counters of all, so no clocks are compared. A restart, a failover or a node that falls silent starts
//! the time over.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coterie_executor::admission::region::check_primary;
use coterie_executor::forward::on_other_nodes;
use coterie_executor::node::Node;
use coterie_executor::reply::decode;
use coterie_executor::session::{Origin, Session};
use coterie_executor::{CommandError, CommandResult, Control};
use coterie_protocol::{OwnedRequest, PartitionId};
use tokio::time::Instant;

use crate::live::LiveIndex;
use crate::{Search, manage};

/// The internal command that returns a node's [`counters`].
pub const ACTIVITY: &str = "coterie.search.activity";
const POLL_EVERY: Duration = Duration::from_secs(1);

/// Returns the id of each temporary index, and a number that grows with its use on this node.
fn counters(node: &Node) -> Vec<(u64, u64)> {
    let indexes = Search::of(node).indexes.load();
    let temporary = indexes
        .iter()
        .filter(|it| it.definition.max_idle().is_some());
    temporary
        .map(|it| (it.id, it.usage.lookups() + it.subscription.issued()))
        .collect()
}

/// Executes [`ACTIVITY`].
pub fn report(call: &mut Control<'_, '_>) -> CommandResult {
    let encoded = postcard::to_vec(&counters(call.node)).map_err(CommandError::err)?;
    call.reply.bulk(&encoded);
    Ok(())
}

/// Returns the counters of each index from all nodes that answer.
async fn poll(node: &Arc<Node>, origin: &Origin) -> BTreeMap<u64, Vec<u64>> {
    let asked = on_other_nodes(
        node,
        &Session::of(origin.clone()),
        &OwnedRequest::new(&[ACTIVITY]),
    );
    let replies = asked.await;
    let others = replies.iter().filter_map(|it| decode::<Vec<_>>(it));
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, counter) in others.flatten().chain(counters(node)) {
        all.entry(id).or_default().push(counter);
    }
    all
}

/// Returns whether this node decides. A standby and a replica of Redis leave that to their source.
fn decides(node: &Node) -> bool {
    check_primary(node).is_ok()
        && !node.inbound.is_on()
        && (node.others()).is_none_or(|it| it.linearizable.leaders.is_ready(PartitionId(0)))
}

pub async fn drop_idle(node: Arc<Node>) {
    // Each index has its counters here, and the time at which they were first seen.
    let mut seen: BTreeMap<u64, (Vec<u64>, Instant)> = BTreeMap::new();
    loop {
        coterie_base::clock::next_tick(POLL_EVERY).await;
        let mut before = std::mem::take(&mut seen);
        if counters(&node).is_empty() || !decides(&node) {
            continue;
        }
        let (origin, began) = (
            Origin::of_caller(&node, "expiry").internal(),
            Instant::now(),
        );
        let mut idle = Vec::new();
        for (id, counters) in poll(&node, &origin).await {
            let unchanged = before.remove(&id).filter(|it| it.0 == counters);
            let since = unchanged.map_or_else(Instant::now, |it| it.1);
            seen.insert(id, (counters, since));
            let index = Search::of(&node).by_id(id);
            idle.extend(index.filter(|it| {
                it.definition
                    .max_idle()
                    .is_some_and(|time| time <= began - since)
            }));
        }
        for index in idle {
            let counters = &seen[&index.id].0;
            if let Err(error) = expire(&node, origin.clone(), index, counters).await {
                tracing::warn!(%error, "could not drop a temporary index");
            }
        }
    }
}

async fn expire(
    node: &Arc<Node>,
    mut origin: Origin,
    index: Arc<LiveIndex>,
    counters: &Vec<u64>,
) -> CommandResult {
    if index.definition.skips_initial_scan {
        tracing::warn!(
            index = %index.definition.name().escape_ascii(),
            "a temporary index leaves its documents behind, since they include keys that SKIPINITIALSCAN was to leave out"
        );
        return manage::drop_by_id(node, &index).await;
    }
    origin.database = index.database;
    let listed = manage::list_documents(node, &origin, index.clone()).await?;
    // The list can take long, and have documents that were written meanwhile.
    if poll(node, &origin).await.get(&index.id) != Some(counters) {
        return Ok(());
    }
    manage::delete_all(node, origin, &index, &listed.names).await?;
    manage::drop_by_id(node, &index).await
}
