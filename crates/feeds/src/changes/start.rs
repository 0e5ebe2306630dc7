//! Finds the exact cursor at which a subscription starts.

use std::collections::BTreeSet;
use std::sync::Arc;

use coterie_executor::node::Node;
use coterie_protocol::PartitionId;
use tokio::time::{Instant, sleep};

use super::client::{CHANGES, ask, hosts, is_worth_retrying};
use super::fetcher::{PATIENCE, RETRY_AFTER};
use super::message::Request;
use super::{ChangesError, Cursor, Token, history_id};

/// The start of a subscription.
pub enum Start {
    /// After all changes that are committed by now.
    Now,
    /// With a reset and a snapshot of each partition.
    Snapshot,
    After(Cursor),
    Token(Token),
}

impl Start {
    pub(super) async fn cursor(
        self,
        node: &Arc<Node>,
        partitions: &[PartitionId],
    ) -> Result<Cursor, ChangesError> {
        let own = empty(node);
        let (cursor, digest) = match self {
            Start::Now => return ends(node, partitions).await,
            Start::Snapshot => return Ok(own),
            Start::After(cursor) => (cursor, None),
            Start::Token(token) => (token.expand(own.partitions())?, token.digest),
        };
        if (cursor.history(), cursor.partitions()) != (own.history(), own.partitions()) {
            return Err(ChangesError::ForeignCursor);
        }
        match digest {
            Some(digest) => locate(node, cursor, digest).await,
            None => Ok(cursor),
        }
    }
}

pub(super) fn empty(node: &Node) -> Cursor {
    Cursor::new(history_id(node), node.engine.store().layout().count())
}

/// Asks the leaders for the committed ends of partitions.
async fn ends(node: &Arc<Node>, partitions: &[PartitionId]) -> Result<Cursor, ChangesError> {
    let (mut cursor, began) = (empty(node), Instant::now());
    let mut left = BTreeSet::from_iter(partitions.iter().copied());
    loop {
        let answers = CHANGES.ask_all(node, |mut led| {
            led.retain(|it| left.contains(it));
            (!led.is_empty()).then_some(Request::Ends(led))
        });
        let deliveries = answers.await.into_iter().flat_map(|it| it.1).flatten();
        for (partition, progress) in deliveries.flat_map(|it| it.found) {
            cursor.set(partition, Some(progress));
        }
        left.retain(|it| cursor.get(*it).is_none());
        if left.is_empty() {
            return Ok(cursor);
        }
        if began.elapsed() > PATIENCE {
            return Err(ChangesError::Unavailable);
        }
        sleep(RETRY_AFTER).await;
    }
}

/// Replaces the common bound of a short token by the positions with its digest. Returns an empty cursor if no node has them.
async fn locate(
    node: &Arc<Node>,
    mut cursor: Cursor,
    digest: [u8; 8],
) -> Result<Cursor, ChangesError> {
    let partitions: Vec<_> = cursor.iter().map(|it| it.0).collect();
    let bound = cursor
        .iter()
        .map(|it| it.1.position)
        .max()
        .unwrap_or_default();
    // On a single server, the end of any record is a position of all partitions.
    cursor.is_cut = true;
    if !bound.term.is_grouped() {
        return Ok(cursor);
    }
    for is_last in [false, true] {
        if is_last {
            // A node that is starting or cut off must not conclude that the history is gone.
            ends(node, &partitions).await?;
        }
        let (mut untried, began) = (hosts(node), Instant::now());
        while let Some(host) = untried.pop() {
            let answer = ask(node, host, Request::Locate(partitions.clone(), bound)).await;
            let is_away = matches!(
                answer,
                Err(ChangesError::Unavailable | ChangesError::Disabled)
            );
            if is_last && is_away && is_worth_retrying(node, host, began) {
                untried.insert(0, host);
                sleep(RETRY_AFTER).await;
            }
            for (partition, found) in answer.into_iter().flat_map(|it| it.found) {
                cursor.change(partition, |it| it.position = found.position);
            }
            if cursor.digest() == digest {
                cursor.is_cut = true;
                return Ok(cursor);
            }
        }
    }
    tracing::debug!(?bound, "no node has the history of a cursor");
    Ok(empty(node))
}
