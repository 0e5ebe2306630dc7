//! The rest of a forwarded pipeline, which waits until the client has taken the replies so far.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, Reservation};
use tokio::time::{Instant, timeout};

use super::forwarded::{Collected, Collector, Delivery, PART_BYTES};
use crate::clients::Charge;
use crate::cluster::time_limit::time_limit;
use crate::messaging::messages::PendingMessages;
use crate::node::Node;
use crate::reply::{Edit, apply};
use crate::session::Origin;
use crate::working_memory::WAIT_MAX;

/// Requests and replies from a position of the output on. Positions are those of the output before it was split.
///
/// It holds no epoch and awaits no answer, since a client may take any time to read.
pub struct Remainder {
    collector: Collector,
    messages: PendingMessages,
    /// The position of the next forwarded reply.
    at: usize,
    /// The replies of this node from `local_start` on, and the corrections of those from `at` on.
    local: Vec<u8>,
    local_start: usize,
    edits: Vec<Edit>,
    memory: Charge,
}

impl Remainder {
    pub(crate) fn new(collector: Collector, messages: PendingMessages, at: usize) -> Box<Self> {
        Box::new(Remainder {
            collector,
            messages,
            at,
            local: Vec::new(),
            local_start: at,
            edits: Vec::new(),
            memory: Charge::default(),
        })
    }

    /// Takes its replies from the output, and their corrections from the `edits`.
    pub(crate) fn split_off(&mut self, origin: &Origin, out: &mut Vec<u8>, edits: &mut Vec<Edit>) {
        self.local = out.split_off(self.at);
        self.edits = Vec::from_iter(edits.extract_if(.., |(range, _)| range.end > self.at));
        self.charge(origin);
    }

    fn charge(&mut self, origin: &Origin) {
        let corrected: usize = self.edits.iter().map(|(_, bytes)| bytes.len()).sum();
        let bytes = self.local.len() + corrected + self.collector.answer_bytes();
        self.memory.set(0);
        self.memory = Charge::new(&origin.client, bytes);
    }

    /// Returns whether it keeps request ids for a retry. Replicas can't forget any later id of this node meanwhile, so it
    /// must not wait for long.
    pub fn holds_ids(&self) -> bool {
        self.collector.holds_ids()
    }

    /// Returns whether requests are executed behind these replies, or refused. Their buffer may have to double.
    pub fn has_room(node: &Node, out: &[u8]) -> bool {
        out.len() <= node.engine.working_memory().limit() / 2
    }

    /// Waits for the working memory of the next part; `None` if other clients keep it. With ids or answers, which
    /// others may be waiting for, it overdraws the pool instead.
    pub async fn reserve_part(&mut self, node: &Node, origin: &Origin) -> Option<Reservation> {
        // A client that waits for memory or for the leader must not look like one that does not read.
        let held_bytes = std::mem::take(&mut self.memory).bytes();
        self.memory = Charge::for_state(&origin.client, held_bytes);
        let pool = node.engine.working_memory();
        if self.holds_ids() || self.collector.answer_bytes() > 0 {
            return Some(pool.reservation(Consumer::Reply));
        }
        // The last reply of a part goes beyond its size.
        let room = pool.reserve(Consumer::Reply, (2 * PART_BYTES).min(pool.limit() / 4));
        timeout(WAIT_MAX, room).await.ok()?.ok()
    }

    /// Appends the next part of the replies, or refusals if there is no `room`. Returns what remains after that.
    pub async fn resume(
        mut self: Box<Self>,
        node: &Arc<Node>,
        origin: &Origin,
        out: &mut Vec<u8>,
        room: Option<Reservation>,
    ) -> Option<Box<Self>> {
        let delivery = match room.is_some() && Self::has_room(node, out) {
            true => Delivery::InParts,
            false => Delivery::Stalled,
        };
        let mut collected = Collected::new(node, origin, out.len(), delivery);
        collected.memory = room;
        let mut deadline = Instant::now() + time_limit(node, self.collector.request_bytes);
        let next = (self.collector)
            .collect(
                (node, origin),
                &mut deadline,
                &mut collected,
                &mut self.edits,
            )
            .await;
        self.messages.complete(node, self.collector.answered).await;
        collected.budget.enforce(node, &origin.client);
        self.append_until(next.unwrap_or(self.local_start + self.local.len()), out);
        self.charge(origin);
        next.map(|_| self)
    }

    /// Appends the corrected replies up to a position.
    fn append_until(&mut self, end: usize, out: &mut Vec<u8>) {
        let (start, new_start) = (std::mem::replace(&mut self.at, end), out.len());
        out.extend_from_slice(&self.local[start - self.local_start..end - self.local_start]);
        let moved = |position: usize| position - start + new_start;
        let edits = self.edits.extract_if(.., |(range, _)| range.end <= end);
        let edits = edits.map(|(range, bytes)| (moved(range.start)..moved(range.end), bytes));
        apply(edits.collect(), out);
    }
}
