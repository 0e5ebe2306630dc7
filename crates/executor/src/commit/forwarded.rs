//! Collects the replies to forwarded requests, in the order of the requests.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, Reservation, SMALL_BYTES};
use coterie_protocol::{Request, frame};
use coterie_store::ConsistencyMode;
use tokio::time::Instant;

use crate::call::size::request_bytes;
use crate::clients::outstanding::{Forward, Outstanding};
use crate::clients::reply_memory::TINY_BYTES;
use crate::forward::batch_replies::BatchReplies;
use crate::forward::{eventual, linearizable};
use crate::node::Node;
use crate::reply::limit::{self, Budget};
use crate::reply::{Edit, error, error_line};
use crate::session::Origin;
use crate::session::multi::is_transaction_request;
use crate::statistics::count_forwarded_errors;
use crate::statistics::load::{is_large_reply, note_relayed};
use crate::working_memory;

/// Size of the replies from which a connection sends them before it collects more. It is the smallest `max-reply-size`, so
/// the replies of a part never use that up.
pub(crate) const PART_BYTES: usize = limit::LIMIT_MIN as usize;

/// Returns whether a reply may be an array with errors in it.
fn may_have_errors(reply: &[u8]) -> bool {
    reply.starts_with(b"*") && memchr::memmem::find(reply, b"\n-").is_some()
}

/// Counts the errors in a reply. One within a transaction may say that the client has passed its output limit.
fn note_errors(node: &Node, origin: &Origin, request: Request<'_>, reply: &[u8]) {
    count_forwarded_errors(node, origin, request, reply);
    if !origin.internal
        && is_transaction_request(request)
        && frame::elements(reply).is_some_and(|all| all.contains(&limit::TOO_LARGE))
    {
        limit::enforce(node, &origin.client);
    }
}

/// How a caller takes its replies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delivery {
    AtOnce,
    InParts,
    /// In parts, but there is no room for another, so no more requests may be executed.
    Stalled,
}

/// The kind of a request, which decides whether its reply may be dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Read,
    /// A write that would have been held back or refused if earlier replies had left no room.
    Write,
    /// A write that was sent regardless of them: by itself, or to a leader whose answer is lost.
    UnthrottledWrite,
}

impl Kind {
    fn of(writes: bool, is_throttled: bool) -> Kind {
        match (writes, is_throttled) {
            (false, _) => Kind::Read,
            (true, true) => Kind::Write,
            (true, false) => Kind::UnthrottledWrite,
        }
    }
}

/// The limits and the working memory of collected replies that the caller gets together.
pub(crate) struct Collected {
    delivery: Delivery,
    /// Size of the replies that the caller has already.
    written_bytes: usize,
    bytes: usize,
    pub memory: Option<Reservation>,
    pub budget: Budget,
}

impl Collected {
    pub fn new(node: &Node, origin: &Origin, written_bytes: usize, delivery: Delivery) -> Self {
        let config = node.config.load();
        Collected {
            delivery,
            written_bytes,
            bytes: 0,
            memory: None,
            budget: Budget::new(match origin.proxied {
                // The caller gets all replies at once.
                true => limit::of_server(&config).saturating_sub(written_bytes),
                false => limit::of_clients(&config),
            }),
        }
    }

    fn held_bytes(&self) -> usize {
        self.written_bytes + self.bytes
    }

    /// Returns whether requests that no node has executed yet are refused.
    fn is_full(&self, node: &Node, origin: &Origin) -> bool {
        self.delivery == Delivery::Stalled
            || self.bytes >= PART_BYTES
                && self.held_bytes() > node.engine.working_memory().limit()
                && !(origin.internal || origin.is_link)
    }

    /// Counts a reply. Waiting would not free it, so it overdraws the pool. That of a read is dropped once replies
    /// exceed the pool, and that of an unthrottled write only if its pipeline would exhaust the node's memory.
    fn admit(&mut self, node: &Node, origin: &Origin, mut reply: Vec<u8>, kind: Kind) -> Vec<u8> {
        match kind {
            Kind::Read => self.budget.charge(&mut reply, 0),
            Kind::Write | Kind::UnthrottledWrite => self.budget.count(&reply),
        }
        let (pool, bytes) = (node.engine.working_memory(), self.bytes + reply.len());
        if bytes > SMALL_BYTES {
            if pool.used_by(Consumer::Reply) > pool.limit() {
                node.clients.overdrawn.notify_one();
            }
            let memory = self
                .memory
                .get_or_insert_with(|| pool.reservation(Consumer::Reply));
            if kind == Kind::Write || origin.internal || reply.len() <= TINY_BYTES {
                memory.resize(bytes);
            } else if kind == Kind::UnthrottledWrite {
                // A dropped reply may hold a popped element. So the first one always fits, and later ones may also take
                // the room that data has left.
                let excess = self.bytes.saturating_sub(pool.limit());
                if node
                    .room_for_replies(&node.config.load())
                    .is_some_and(|room| excess > room)
                {
                    return limit::DROPPED.to_vec();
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

/// The forwarded requests of a pipeline whose replies have yet to be collected.
pub(crate) struct Collector {
    batches: Vec<BatchReplies>,
    singles: std::vec::IntoIter<Forward>,
    /// Number of requests whose replies were collected.
    pub answered: usize,
    pub request_bytes: usize,
    /// The requests are kept for another attempt.
    _memory: Option<Reservation>,
}

impl Collector {
    /// Takes the requests, which must have been sent.
    pub fn new(node: &Node, outstanding: &mut Outstanding) -> Self {
        let singles = (outstanding.forwards.iter()).map(|it| request_bytes(it.request.request()));
        let batched = outstanding.batches.iter().map(|it| it.items.len());
        let request_bytes = singles.chain(batched).sum();
        Collector {
            batches: Vec::from_iter(outstanding.batches.drain(..).map(BatchReplies::new)),
            singles: std::mem::take(&mut outstanding.forwards).into_iter(),
            answered: 0,
            request_bytes,
            _memory: working_memory::charge(node, Consumer::Command, request_bytes),
        }
    }

    /// Adds an insertion for each reply that the client wants. If it pauses after a part, it returns the position of the
    /// next reply in the output.
    pub async fn collect(
        &mut self,
        (node, origin): (&Arc<Node>, &Origin),
        deadline: &mut Instant,
        collected: &mut Collected,
        edits: &mut Vec<Edit>,
    ) -> Option<usize> {
        let config = node.config.load_full();
        loop {
            let batched = self.batches.iter_mut().find_map(|batch| {
                let request = batch.peek().filter(|it| it.sequence == self.answered)?;
                Some((request.at, request.withheld, request.writes, batch))
            });
            let (at, withheld, kind, reply) = if let Some((at, withheld, writes, batch)) = batched {
                // A further answer may be large, and needs a reservation.
                let part_bytes = if batch.must_ask() {
                    SMALL_BYTES
                } else {
                    PART_BYTES
                };
                // The replies to single requests would arrive during a pause, and nothing would count them.
                if collected.bytes >= part_bytes
                    && collected.delivery != Delivery::AtOnce
                    && self.singles.as_slice().is_empty()
                {
                    Box::pin(self.pause(node, deadline)).await;
                    return Some(at);
                }
                let kind = Kind::of(writes, !batch.has_lost_copy());
                let reply = if collected.is_full(node, origin) && batch.skip_unexecuted() {
                    let refusal = node
                        .engine
                        .working_memory()
                        .refuse_bytes(collected.held_bytes());
                    error(origin.resp, refusal.to_string().as_bytes())
                } else {
                    batch.take(node, origin, deadline).await
                };
                if is_large_reply(&config, reply.len()) {
                    let request = batch.last_request();
                    note_relayed((node, &config), origin, request.request(), reply.len());
                }
                if error_line(&reply).is_some() || writes && may_have_errors(&reply) {
                    note_errors(node, origin, batch.last_request().request(), &reply);
                }
                (at, withheld, kind, reply)
            } else {
                let mut single = self.singles.next()?;
                let reply = Box::pin(complete_single(node, origin, &mut single, deadline)).await;
                let kind = Kind::of(single.writes, false);
                (single.at, single.withheld, kind, reply)
            };
            self.answered += 1;
            if !withheld {
                edits.push((at..at, collected.admit(node, origin, reply, kind)));
            }
        }
    }

    async fn pause(&mut self, node: &Node, deadline: &mut Instant) {
        self.batches.retain(|it| it.peek().is_some());
        for batch in &mut self.batches {
            batch.pause(node, deadline).await;
        }
    }

    pub fn holds_ids(&self) -> bool {
        self.batches.iter().any(BatchReplies::holds_ids)
    }

    /// Returns the size of the leaders' answers that still have replies in them.
    pub(crate) fn answer_bytes(&self) -> usize {
        self.batches.iter().map(BatchReplies::answer_bytes).sum()
    }
}

/// Returns the reply to a request that was sent by itself.
async fn complete_single(
    node: &Arc<Node>,
    origin: &Origin,
    forward: &mut Forward,
    deadline: &mut Instant,
) -> Vec<u8> {
    let reply = match forward.mode {
        ConsistencyMode::Linearizable => {
            linearizable::complete(node, origin, forward, deadline).await
        }
        ConsistencyMode::Eventual => eventual::complete(node, origin, forward, *deadline).await,
    };
    let request = forward.request.request();
    note_relayed((node, &node.config.load()), origin, request, reply.len());
    if error_line(&reply).is_some() || may_have_errors(&reply) {
        note_errors(node, origin, request, &reply);
    }
    reply
}
