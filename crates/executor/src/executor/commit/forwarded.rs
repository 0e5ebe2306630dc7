//! Collects the replies to forwarded requests, in the order of the requests.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, Reservation, SMALL_BYTES};
use coterie_protocol::{Request, frame};
use tokio::time::Instant;

use crate::executor::forward::batch_replies::BatchReplies;
use crate::executor::forward::{eventual, linearizable};
use crate::executor::reply::{error, error_line};
use crate::executor::reply_limit;
use crate::executor::session::Origin;
use crate::executor::session::multi::is_unit_request;
use crate::executor::statistics::count_forwarded_errors;
use crate::executor::statistics::load::{is_large_reply, note_relayed};
use crate::node::Node;
use crate::node::outstanding::Outstanding;
use crate::node::reply_memory::TINY_BYTES;
use crate::store::Half;

/// Returns whether a reply may be an array with errors in it.
fn may_have_errors(reply: &[u8]) -> bool {
    reply.starts_with(b"*") && memchr::memmem::find(reply, b"\n-").is_some()
}

/// Counts the errors in a reply. One within a transaction may say that the client has passed its output limit.
fn note_errors(node: &Node, origin: &Origin, request: Request<'_>, reply: &[u8]) {
    count_forwarded_errors(node, origin, request, reply);
    if !origin.internal
        && is_unit_request(request)
        && frame::elements(reply).is_some_and(|all| all.contains(&reply_limit::TOO_LARGE))
    {
        reply_limit::enforce(node, &origin.client);
    }
}

/// The working memory of replies that other nodes have sent.
#[derive(Default)]
pub(super) struct Collected {
    bytes: usize,
    memory: Option<Reservation>,
}

impl Collected {
    /// Counts a reply. Waiting would not free it, so it overdraws the pool. That of a read is dropped once replies
    /// exceed the pool, and that of a write only if its pipeline would exhaust the node's memory.
    pub fn admit(&mut self, node: &Node, origin: &Origin, reply: Vec<u8>, writes: bool) -> Vec<u8> {
        let (pool, bytes) = (node.engine.working_memory(), self.bytes + reply.len());
        if bytes > SMALL_BYTES {
            let memory = self
                .memory
                .get_or_insert_with(|| pool.reservation(Consumer::Reply));
            if origin.internal || reply.len() <= TINY_BYTES {
                memory.resize(bytes);
            } else if writes {
                // A dropped reply may hold a popped element. So the first one always fits, and later ones may also take
                // the room that data has left.
                let excess = self.bytes.saturating_sub(pool.limit());
                if node
                    .room_for_replies(&node.config.load())
                    .is_some_and(|room| excess > room)
                {
                    return reply_limit::TOO_LARGE.to_vec();
                }
                memory.resize(bytes);
            } else {
                let is_crowded = self.bytes.min(reply.len()) > SMALL_BYTES
                    && pool.used_by(Consumer::Reply) > pool.limit();
                let reserved = match is_crowded {
                    true => memory.try_resize(bytes),
                    false => memory.try_overdraw(bytes),
                };
                if let Err(refusal) = reserved {
                    return error(origin.resp, refusal.to_string().as_bytes());
                }
            }
        }
        self.bytes = bytes;
        reply
    }
}

/// Calls `insert` with each reply that the client wants, its position in the output, and whether its request may write.
pub(super) async fn collect(
    outstanding: &mut Outstanding,
    node: &Arc<Node>,
    origin: &Origin,
    deadline: &mut Instant,
    mut insert: impl FnMut(usize, Vec<u8>, bool),
) {
    let (count, config) = (outstanding.forwarded(), node.config.load_full());
    let mut batches = Vec::from_iter(outstanding.batches.drain(..).map(BatchReplies::new));
    let mut singles = std::mem::take(&mut outstanding.forwards).into_iter();
    for sequence in 0..count {
        let batched = batches.iter_mut().find_map(|batch| {
            let request = batch.peek().filter(|it| it.sequence == sequence)?;
            Some((request.at, request.withheld, request.writes, batch))
        });
        if let Some((at, withheld, writes, batch)) = batched {
            let reply = batch.take(node, origin, deadline).await;
            if is_large_reply(&config, reply.len()) {
                note_relayed(
                    (node, &config),
                    origin,
                    batch.last_request().request(),
                    reply.len(),
                );
            }
            if error_line(&reply).is_some() || writes && may_have_errors(&reply) {
                note_errors(node, origin, batch.last_request().request(), &reply);
            }
            if !withheld {
                insert(at, reply, writes);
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
            if error_line(&reply).is_some() || may_have_errors(&reply) {
                note_errors(node, origin, forward.request.request(), &reply);
            }
            if !forward.withheld {
                insert(forward.at, reply, forward.writes);
            }
        }
    }
}
