//! Brings a former primary back as the standby of the cluster that replaced it (S5 to S8).
//!
//! It first saves its [`unsent`] writes to a [`file`](mod@file). Each side then adds the keys that it has changed to the
//! [`differences`], and the link begins with a snapshot of only those.

mod differences;
mod file;
mod unsent;

use std::sync::Arc;
use std::time::Duration;

use coterie_base::offload::offload;
use coterie_executor::node::Node;

use crate::changes::{ChangesError, Copied, Cursor, Scope, Start, Subscription};
use differences::Differences;
pub(crate) use unsent::{SaveError, save};

/// Only a heartbeat tells that a history is read to its end.
const HEARTBEAT: Duration = Duration::from_millis(50);

/// Returns the request for the keys that a standby at a cursor has changed; `None` if it has no partition to rewind.
pub(crate) async fn request(
    node: &Arc<Node>,
    cursor: &Cursor,
) -> Result<Option<Vec<u8>>, ChangesError> {
    let region = node.region.state().unwrap_or_default();
    let unfinished = cursor
        .iter()
        .filter(|(_, it)| it.snapshot == Some(Copied::NAMED));
    let none = Differences::new(unfinished.map(|(partition, _)| partition));
    let Some(rewind) = region.rewind.as_ref().filter(|_| !none.is_empty()) else {
        return Ok(None);
    };
    let origin = decode(&rewind.fork.origin)?;
    // The history includes all that an interrupted rewind has written.
    let (own, _) = add_history(node, none, &decode(&rewind.fork.applied)?).await?;
    Ok(Some(offload(move || own.encode(&origin)).await))
}

/// Answers a [`request`] at the new primary: makes a subscription begin with the keys that either side has changed.
pub(crate) async fn answer(
    node: &Arc<Node>,
    request: Vec<u8>,
    scope: &mut Scope,
    cursor: &mut Cursor,
) -> Result<(), ChangesError> {
    let layout = node.engine.store().layout();
    let (theirs, origin) = offload(move || Differences::decode(&request, layout)).await?;
    let (both, end) = add_history(node, theirs, &origin).await?;
    // The subscription resets the unfinished partitions that are not named.
    scope.named = offload(move || both.into_names()).await;
    for &partition in scope.named.keys() {
        cursor.set(partition, end.get(partition));
    }
    Ok(())
}

/// Adds the keys that this side has changed since a cursor. Returns the cursor up to which they are complete.
async fn add_history(
    node: &Arc<Node>,
    mut differences: Differences,
    since: &Cursor,
) -> Result<(Differences, Cursor), ChangesError> {
    let now = subscribe(node, Start::Now).await?.cursor().clone();
    let mut feed = subscribe(node, Start::After(differences.select(since, &now))).await?;
    let mut is_read = false;
    while !is_read && !differences.is_empty() {
        let (batch, before) = (feed.next().await?, differences.len());
        is_read = batch.heartbeat_ms.is_some();
        differences = offload(move || differences.add_batch(&batch).map(|()| differences)).await?;
        // A partition without history has begun a snapshot, which is of no use here.
        if differences.len() < before && feed.cursor().is_copying() {
            let rest = differences.select(feed.cursor(), &now);
            feed = subscribe(node, Start::After(rest)).await?;
        }
    }
    for sentence in differences.explanations() {
        tracing::warn!("failback: {sentence}");
    }
    Ok((differences, feed.cursor().clone()))
}

async fn subscribe(node: &Arc<Node>, start: Start) -> Result<Subscription, ChangesError> {
    let scope = Scope {
        is_replica: true,
        // No replica can repair such a value, and no client can delete it at a standby.
        skips_damaged: node.others().is_none(),
        ..Scope::default()
    };
    Subscription::open(node, scope, start, HEARTBEAT).await
}

fn decode(cursor: &[u8]) -> Result<Cursor, ChangesError> {
    postcard::from_bytes(cursor).map_err(|_| ChangesError::DamagedCursor)
}

fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
