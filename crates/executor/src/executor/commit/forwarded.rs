//! Collects the replies to forwarded requests, in the order of the requests.

use std::sync::Arc;

use tokio::time::Instant;

use crate::executor::forward::batch_replies::BatchReplies;
use crate::executor::forward::{eventual, linearizable};
use crate::executor::reply::error_line;
use crate::executor::session::Origin;
use crate::executor::statistics::count_forwarded_error;
use crate::executor::statistics::load::{is_large_reply, note_relayed};
use crate::node::Node;
use crate::node::outstanding::Outstanding;
use crate::store::Half;

/// Calls `insert` with each reply that the client wants, and its position in the output.
pub(super) async fn collect(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    deadline: &mut Instant,
    mut insert: impl FnMut(usize, Vec<u8>),
) {
    let (count, config) = (outstanding.forwarded(), node.config.load_full());
    let mut batches = Vec::from_iter(outstanding.batches.drain(..).map(BatchReplies::new));
    let mut singles = std::mem::take(&mut outstanding.forwards).into_iter();
    for sequence in 0..count {
        let batched = batches.iter_mut().find_map(|batch| {
            let request = batch.peek().filter(|it| it.sequence == sequence)?;
            Some((request.at, request.withheld, batch))
        });
        if let Some((at, withheld, batch)) = batched {
            let reply = batch.take(node, origin, deadline).await;
            if is_large_reply(&config, reply.len()) {
                note_relayed(
                    (node, &config),
                    origin,
                    batch.last_request().request(),
                    reply.len(),
                );
            }
            if let Some(line) = error_line(&reply) {
                count_forwarded_error(node, origin, batch.last_request().request(), line);
            }
            if !withheld {
                insert(at, reply);
            }
        } else if let Some(mut forward) = singles.next() {
            let reply = match forward.half {
                Half::Ordered => {
                    Box::pin(linearizable::complete(node, origin, &mut forward, deadline)).await
                }
                Half::Merging => {
                    Box::pin(eventual::complete(node, origin, &mut forward, *deadline)).await
                }
            };
            note_relayed(
                (node, &config),
                origin,
                forward.request.request(),
                reply.len(),
            );
            if let Some(line) = error_line(&reply) {
                count_forwarded_error(node, origin, forward.request.request(), line);
            }
            if !forward.withheld {
                insert(forward.at, reply);
            }
        }
    }
}
