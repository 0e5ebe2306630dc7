//! Holds published messages, keyspace events and invalidations back until their changes are committed.
//!
//! Transactions report them while their partitions are locked, so the queue has the order of the changes, and whoever
//! has seen a change finds its messages queued or sent.

mod expiries;
mod failover;
mod gate;
mod pipelines;
mod watermarks;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use coterie_base::lock::{Mutex, place};
use coterie_engine::{Notice, Report};
use coterie_protocol::internal::delivery::Fence;
use coterie_replication::Barrier;
use coterie_replication::peers::NodeSet;
use tokio::sync::Notify;

use crate::clients::outstanding::Led;
use crate::node::Node;
pub use failover::follow_up_expiries;
use gate::Gate;
pub(crate) use pipelines::PendingMessages;

/// Size of the queue, in bytes, above which clients and active expiry wait for it.
const BACKLOG_BYTES: usize = 8 << 20;
/// Longest time that they do so at once. An operator must be able to reach a node whose disk hangs.
const BACKLOG_WAIT: Duration = Duration::from_secs(1);
/// Size of the queue, in bytes, above which further messages are dropped.
const QUEUED_BYTES_MAX: usize = 256 << 20;
/// Bytes that are delivered before other tasks get their turn.
const TURN_BYTES: usize = 64 << 10;
/// Size of the parts in which the messages of one transaction are delivered. All at once, they could overflow a link.
const PART_BYTES: usize = 1 << 20;

/// Messages that wait for commits, and what is needed to make up for those that a failed node did not send.
#[derive(Default)]
pub struct Messages {
    queue: Mutex<VecDeque<Entry>>,
    /// Memory of the entries, including the one that is being delivered.
    bytes: AtomicUsize,
    /// Numbers of entries so far.
    queued: AtomicU64,
    delivered: AtomicU64,
    has_overflowed: AtomicBool,
    filled: Notify,
    advanced: Notify,
    pub(crate) forwards: Arc<pipelines::Forwards>,
    pub(crate) published_expiries: Mutex<expiries::Published>,
    unsent_expiries: Mutex<expiries::Unsent, { place::TABLE }>,
    /// The latest deadlines of the events that this node has sent, until a watermark has followed.
    sent_expiries: Mutex<BTreeMap<expiries::Source, u64>>,
    watermarks: Mutex<expiries::Watermarks>,
    leaders: Mutex<failover::KnownLeaders, { place::TABLE }>,
    /// The other nodes that were connected at the last look.
    connected: Mutex<NodeSet>,
}

struct Entry {
    report: Report,
    gate: Gate,
    bytes: usize,
}

/// Counts an entry of this many bytes as delivered when it is dropped, even by a panic.
struct Delivering<'m>(&'m Messages, usize);

impl Drop for Delivering<'_> {
    fn drop(&mut self) {
        self.0.bytes.fetch_sub(self.1, SeqCst);
        self.0.delivered.fetch_add(1, SeqCst);
        self.0.advanced.notify_waiters();
    }
}

impl Messages {
    /// Returns whether every message so far is delivered.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes.load(SeqCst) == 0
    }

    /// Returns whether those who may add messages should wait for [`Messages::room`].
    #[inline]
    pub fn is_backlogged(&self) -> bool {
        self.bytes.load(SeqCst) > BACKLOG_BYTES
    }

    /// Lets the queue catch up.
    pub async fn room(&self) {
        let _ = tokio::time::timeout(BACKLOG_WAIT, self.flushed()).await;
    }

    /// Waits until the messages so far are in the outboxes of clients and the buffers of links.
    pub async fn flushed(&self) {
        let queued = self.queued.load(SeqCst);
        until(&self.advanced, || self.delivered.load(SeqCst) >= queued).await;
    }

    fn push(&self, report: Report, gate: Gate) {
        let bytes = size_of::<Entry>() + report.memory();
        let mut queue = self.queue.lock();
        if !queue.is_empty() && self.bytes.load(SeqCst) > QUEUED_BYTES_MAX {
            return self.has_overflowed.store(true, SeqCst);
        }
        self.bytes.fetch_add(bytes, SeqCst);
        self.queued.fetch_add(1, SeqCst);
        queue.push_back(Entry {
            report,
            gate,
            bytes,
        });
        drop(queue);
        self.filled.notify_one();
    }

    async fn pop(&self) -> Entry {
        loop {
            {
                let mut queue = self.queue.lock();
                match queue.pop_front() {
                    Some(entry) => return entry,
                    None => queue.shrink_to(256),
                }
            }
            self.filled.notified().await;
        }
    }
}

/// Waits for a condition whose changes notify all waiters.
pub(crate) async fn until(changed: &Notify, is_met: impl Fn() -> bool) {
    loop {
        let changed = changed.notified();
        if is_met() {
            return;
        }
        changed.await;
    }
}

/// Delivers queued messages in order. One task of a node does so.
pub async fn deliver(node: Arc<Node>) {
    let (messages, mut in_turn) = (&node.messages, 0);
    loop {
        let Entry {
            mut report,
            gate,
            bytes,
        } = messages.pop().await;
        let _delivering = Delivering(messages, bytes);
        if in_turn > TURN_BYTES {
            in_turn = 0;
            node.room_in_links().await;
        }
        in_turn += bytes;
        if !gate.wait(&node).await {
            // The change may or may not survive. Only an invalidation is right in both cases.
            (report.notices).retain(|it| {
                !matches!(
                    it,
                    Notice::Event { .. } | Notice::Fields(_) | Notice::Published { .. }
                )
            });
            node.withhold_expiries(&mut report);
        }
        if messages.has_overflowed.swap(false, SeqCst) {
            tracing::warn!(
                "dropped pub/sub messages because too many were waiting for their writes to commit"
            );
            node.deliver(&Report::new(0, vec![Notice::Cleared]));
        }
        match bytes > PART_BYTES {
            true => Box::pin(deliver_in_parts(&node, report)).await,
            false => node.deliver(&report),
        }
    }
}

/// Delivers a large report, and lets the links send between its parts.
async fn deliver_in_parts(node: &Node, mut report: Report) {
    let mut expiries = std::mem::take(&mut report.expiries).into_iter();
    let mut bytes = 0;
    for notice in std::mem::take(&mut report.notices) {
        match &notice {
            Notice::Expired { .. } => report.expiries.extend(expiries.next()),
            Notice::Published {
                channel, message, ..
            } => bytes += size_of::<Notice>() + channel.len() + message.len(),
            _ => {}
        }
        report.notices.push(notice);
        if bytes > PART_BYTES {
            node.deliver(&report);
            report.notices.clear();
            report.expiries.clear();
            bytes = 0;
            node.room_in_links().await;
        }
    }
    node.deliver(&report);
}

impl Node {
    /// Takes a report from the engine.
    pub(crate) fn report(&self, mut report: Report) {
        self.assign_expiries(&mut report);
        if report.is_replayed() {
            return self.deliver_replayed(&report);
        }
        report.notices.retain(|notice| match notice {
            Notice::Published { shard, channel, .. } => self.may_be_heard(*shard, channel),
            _ => true,
        });
        if !report.notices.is_empty() {
            let gate = Gate::of(self, &report);
            self.submit(report, gate);
        }
    }

    /// Returns whether a message about writes on this node needs to be sent. A later subscriber sees them when it reads.
    fn may_be_heard(&self, shard: bool, channel: &[u8]) -> bool {
        self.has_receivers(shard, channel) || self.has_unknown_subscribers()
    }

    /// Waits until the messages so far have arrived at the nodes of their subscribers.
    pub async fn messages_received(&self) {
        self.messages.flushed().await;
        Box::pin(self.fence(Fence::Received, self.nodes_with_subscribers())).await;
    }

    fn submit(&self, report: Report, gate: Gate) {
        let fits_links = || self.others().is_none() || report.memory() <= PART_BYTES;
        match self.messages.is_empty() && gate.is_open(self) && fits_links() {
            true => self.deliver(&report),
            false => self.messages.push(report, gate),
        }
    }

    /// Sends a message to all subscribers of a channel, on every node. Returns the number of deliveries on this node.
    pub fn publish(&self, shard: bool, channel: &[u8], message: &[u8]) -> usize {
        self.publish_after((&Barrier::default(), None), shard, channel, message)
    }

    /// The same once the publisher's earlier writes on this node are committed. It is dropped if the last of them may be lost.
    fn publish_after(
        &self,
        (writes, last): (&Barrier, Option<Led>),
        shard: bool,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        if self.messages.is_empty()
            && gate::is_reached(self, writes)
            && gate::is_settled(self, last)
        {
            return self.publish_now(shard, channel, message);
        }
        if !self.may_be_heard(shard, channel) {
            return 0;
        }
        let notice = Notice::Published {
            shard,
            channel: channel.into(),
            message: message.into(),
        };
        let gate = Gate::new(writes.clone()).behind(last);
        self.messages.push(Report::new(0, vec![notice]), gate);
        self.pubsub.receivers(shard, channel)
    }
}
