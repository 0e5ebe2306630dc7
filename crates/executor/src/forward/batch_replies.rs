//! Takes the replies to a forwarded batch, and retries the requests that have none.
//!
//! The retries keep the batch's order, and each fences the earlier requests that may still arrive at a leader (R16).

use std::sync::Arc;

use bytes::Bytes;
use coterie_protocol::OwnedRequest;
use coterie_protocol::internal::batch::{first_request, read_ends};
use coterie_replication::Operation;
use coterie_replication::peers::lacking::Partitions;
use tokio::time::Instant;

use super::linearizable::{await_answer, renew, retry_unless_final, unanswered};
use super::{batching, scripts};
use crate::clients::forward_batch::{Batched, ForwardBatch};
use crate::error::MOVING;
use crate::node::Node;
use crate::reply::{Reply, Status, error};
use crate::routing::distributed::needs_other_partitions;
use crate::session::Origin;

/// Number of times that the rest of a batch is sent again after a retry. Otherwise, its bytes could be sent for each request.
const RESENDS_MAX: u8 = 4;
const NO_SCRIPT: &[u8] = b"-NOSCRIPT";

/// The replies to a batch that was sent.
pub(crate) struct BatchReplies {
    batch: Box<ForwardBatch>,
    /// Index of the next request.
    next: usize,
    /// The leader's answer, where the next reply begins in it, and where the remaining ones end.
    answer: Bytes,
    start: usize,
    ends: std::vec::IntoIter<usize>,
    /// Whether a leader has not answered, and may have executed the remaining requests.
    is_lost: bool,
    /// Where a request was retried. The leader's replies to later reads are out of date there.
    retried: Partitions,
    /// Whether a write of a sequential batch may still take effect. Later ones can't fence it from their partitions.
    is_in_doubt: bool,
    resends_left: u8,
}

impl BatchReplies {
    pub fn new(batch: Box<ForwardBatch>) -> Self {
        BatchReplies {
            batch,
            next: 0,
            answer: Bytes::new(),
            start: 0,
            ends: Default::default(),
            is_lost: false,
            retried: Partitions::default(),
            is_in_doubt: false,
            resends_left: RESENDS_MAX,
        }
    }

    /// Returns the request whose reply comes next.
    pub fn peek(&self) -> Option<&Batched> {
        self.batch.requests.get(self.next)
    }

    /// Returns the arguments of the request whose reply was taken last.
    pub(crate) fn last_request(&self) -> OwnedRequest {
        let offset = self.batch.requests[self.next - 1].offset;
        first_request(&self.batch.items[offset..]).expect("this node has encoded it")
    }

    /// Returns whether a copy of the next request may have been executed without an answer.
    pub(crate) fn has_lost_copy(&self) -> bool {
        let operation = self.peek().and_then(|it| it.operation.as_deref());
        self.is_lost || operation.is_some_and(Operation::is_given_up)
    }

    /// Passes over the next request if it is certain that no node has executed it. Returns whether it has.
    pub(crate) fn skip_unexecuted(&mut self) -> bool {
        let is_unexecuted = self.batch.call.is_none()
            && !self.has_lost_copy()
            && (self.ends.as_slice().first()).is_none_or(|end| *end == self.start);
        if is_unexecuted {
            self.next += 1;
            self.ends.next();
        }
        is_unexecuted
    }

    /// Prepares for a wait for the client: takes the answer that is under way, and frees the ids unless a retry needs them.
    pub async fn pause(&mut self, node: &Node, deadline: &mut Instant) {
        if self.batch.call.is_some() {
            self.receive(node, deadline).await;
        }
        let mut start = self.start;
        let may_retry = self.ends.as_slice().iter().any(|end| {
            let reply = &self.answer[std::mem::replace(&mut start, *end)..*end];
            Status::of(reply).needs_leader()
                || needs_other_partitions(reply)
                || reply.starts_with(NO_SCRIPT)
        });
        if !self.is_lost && !may_retry {
            self.batch.ids = None;
        }
        if self.ends.as_slice().is_empty() {
            (self.answer, self.start) = (Bytes::new(), 0);
        }
    }

    /// Returns whether the leader has to be sent the rest of the batch for the next reply.
    pub(crate) fn must_ask(&self) -> bool {
        self.next > 0 && self.ends.as_slice().is_empty() && self.retried.is_empty()
    }

    pub fn holds_ids(&self) -> bool {
        self.batch.ids.is_some()
    }

    pub(crate) fn answer_bytes(&self) -> usize {
        self.answer.len()
    }

    /// Returns the next reply, from the leader's answer or else from a retry. Progress renews the `deadline`.
    pub async fn take(
        &mut self,
        node: &Arc<Node>,
        origin: &Origin,
        deadline: &mut Instant,
    ) -> Vec<u8> {
        if self.must_ask() || self.batch.call.is_some() {
            Box::pin(self.receive(node, deadline)).await;
        }
        let request = &self.batch.requests[self.next];
        self.next += 1;
        let end = self.ends.next().unwrap_or(self.start);
        let bytes = &self.answer[std::mem::replace(&mut self.start, end)..end];
        let order = self.batch.head.order_of(request.subject.partition);
        let is_unexecuted = bytes.is_empty() && !self.is_lost;
        let is_usable = !bytes.is_empty()
            // An error may have no record, and the lost copy may succeed.
            && (!self.is_lost || !request.writes || Status::of(bytes) == Status::Applied)
            && (request.writes || !self.retried.may_contain(order))
            && !self.needs_script_text(node, bytes);
        let mut reply = Reply::new(match (is_usable, self.is_lost) {
            (true, _) => bytes.to_vec(),
            (false, true) => unanswered(origin, request.writes),
            (false, false) => error(origin.resp, &MOVING.to_line()),
        });
        if reply.status.needs_leader() {
            // Only this rare case is worth decoding the request.
            reply = Reply::to(self.last_request().request(), reply.bytes);
        }
        if !reply.status.needs_leader() && !needs_other_partitions(&reply.bytes) {
            return reply.bytes;
        }
        self.retried.add(order);
        // The leader may refuse the old id by now. A write without an id gets a new one.
        let operation = (self.last_operation()).filter(|it| !is_unexecuted || it.is_of_client());
        let reply = Box::pin(self.retry(node, origin, (operation, reply), deadline)).await;
        self.resume_batching(node, Status::of(&reply));
        reply
    }

    /// Has the remaining requests sent together again after a retry, if none of them has a reply.
    fn resume_batching(&mut self, node: &Node, retried: Status) {
        if retried != Status::Applied {
            // They may have to fence that request.
            self.resends_left = 0;
        }
        if self.resends_left > 0
            && self
                .ends
                .as_slice()
                .last()
                .is_none_or(|end| *end == self.start)
            && batching::readdress(node, &mut self.batch, self.next).is_some()
        {
            self.resends_left -= 1;
            self.ends = Default::default();
            self.retried = Partitions::default();
        }
    }

    /// Returns whether the leader lacks a script that this node has. A batch carries only digests, and a retry the text.
    fn needs_script_text(&self, node: &Node, reply: &[u8]) -> bool {
        reply.starts_with(NO_SCRIPT)
            && scripts::spelled_out(node, self.last_request().request()).is_some()
    }

    /// Waits for the leader's answer. If the last one covered only part of the batch, sends the rest first.
    async fn receive(&mut self, node: &Node, deadline: &mut Instant) {
        if self.is_lost {
            batching::send_again(node, &mut self.batch, self.next);
        } else if self.next > 0 {
            // After a pause, an outdated term would have the answer of a healthy leader given up.
            batching::readdress(node, &mut self.batch, self.next);
            batching::send_new(node, &mut self.batch, self.next);
        }
        let (answer, sent_at) = self.batch.call.take().expect("the batch was sent");
        let waiting = &self.batch.requests[self.next..];
        let has_new_term = |request: &Batched| {
            let leaders = node.replication().map(|it| &it.linearizable.leaders);
            leaders.is_some_and(|it| it.term(request.subject.partition) != request.term)
        };
        let is_replaced = || waiting.iter().any(has_new_term);
        let answer = await_answer(answer, (&self.batch.peer, sent_at), is_replaced, deadline).await;
        let Some((ends, answer)) = answer.and_then(|it| Some((read_ends(&it)?, it))) else {
            self.is_lost = true;
            return;
        };
        if ends
            .first()
            .is_some_and(|end| Reply::new(&answer[..*end]).is_final())
        {
            renew(node, deadline);
        }
        (self.answer, self.start, self.ends) = (answer, 0, ends.into_iter());
    }

    /// Retries the request whose reply was taken last.
    async fn retry(
        &mut self,
        node: &Arc<Node>,
        origin: &Origin,
        (operation, reply): (Option<Operation>, Reply),
        deadline: &mut Instant,
    ) -> Vec<u8> {
        let writes = self.batch.requests[self.next - 1].writes;
        if reply.status == Status::Unknown {
            operation.iter().for_each(Operation::give_up);
        }
        if writes && self.is_in_doubt {
            return unanswered(origin, writes);
        }
        let request = self.last_request();
        let reply =
            retry_unless_final(node, origin, (&request, operation, writes), reply, deadline).await;
        let is_open = writes && reply.status == Status::Unknown && !reply.is_final();
        self.is_in_doubt |= is_open && self.batch.head.is_sequential;
        reply.bytes
    }

    /// Returns the id with which that request was sent.
    fn last_operation(&mut self) -> Option<Operation> {
        let (batch, index) = (&mut self.batch, self.next - 1);
        let request = &batch.requests[index];
        if request.operation.is_some() || !request.writes {
            return request.operation.as_deref().cloned();
        }
        let number = batch.head.execute.operation.as_ref()?.number + index as u64;
        batch.ids = batch.ids.as_ref()?.later(number, request.subject.partition);
        batch.ids.clone()
    }
}
