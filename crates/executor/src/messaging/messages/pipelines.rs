//! Keeps the messages of one connection in order with its writes, although different nodes may execute and send them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use coterie_base::lock::Mutex;
use coterie_engine::{Notice, Transaction};
use tokio::sync::Notify;

use super::until;
use crate::clients::origin::Origin;
use crate::clients::outstanding::Outstanding;
use crate::node::Node;

/// What the unsent replies of a connection have to do with messages.
#[derive(Default)]
pub(crate) struct PendingMessages {
    /// Whether the replies wait until other nodes have received this node's messages. The client's next message may come
    /// from another node, and must not overtake them.
    pub are_awaited: bool,
    /// Messages that are published once the forwarded writes before them are answered, each with the number of
    /// forwarded requests before it.
    held: Vec<(usize, Notice)>,
    ticket: Option<Ticket>,
}

impl PendingMessages {
    /// Notes a transaction that is about to commit in a cluster.
    #[inline]
    pub fn note(&mut self, node: &Node, origin: &Origin, transaction: &Transaction<'_>) {
        if !transaction.notices().is_empty() && !self.are_awaited {
            self.are_awaited = node.may_be_overtaken(origin, transaction.notices());
        }
    }

    /// Has `Fence::Forwarded` wait for the writes that the connection forwards, until they are complete.
    pub(crate) fn note_forward(&mut self, node: &Node) {
        self.ticket
            .get_or_insert_with(|| node.messages.forwards.begin());
    }

    /// Notes that no forwarded write is pending.
    #[inline]
    pub fn release(&mut self) {
        self.ticket = None;
    }

    /// Completes the replies up to that of this many forwarded requests. Their writes are committed or have failed.
    pub async fn complete(&mut self, node: &Node, answered: usize) {
        self.release();
        for (_, notice) in self
            .held
            .extract_if(.., |(earlier, _)| *earlier <= answered)
        {
            if let Notice::Published {
                shard,
                channel,
                message,
            } = notice
            {
                node.publish(shard, &channel, &message);
            }
        }
        if std::mem::take(&mut self.are_awaited) {
            Box::pin(node.messages_received()).await;
        }
    }
}

/// The pipelines whose forwarded writes are not answered yet.
#[derive(Default)]
pub(crate) struct Forwards {
    /// The last number, and those that are in use.
    numbers: Mutex<(u64, BTreeSet<u64>)>,
    ended: Notify,
}

struct Ticket(Arc<Forwards>, u64);

impl Drop for Ticket {
    fn drop(&mut self) {
        self.0.numbers.lock().1.remove(&self.1);
        self.0.ended.notify_waiters();
    }
}

impl Forwards {
    fn begin(self: &Arc<Self>) -> Ticket {
        let (last, open) = &mut *self.numbers.lock();
        *last += 1;
        open.insert(*last);
        Ticket(self.clone(), *last)
    }

    /// Waits for the pipelines so far.
    pub async fn answered(&self) {
        let last = self.numbers.lock().0;
        until(&self.ended, || {
            self.numbers
                .lock()
                .1
                .first()
                .is_none_or(|first| *first > last)
        })
        .await;
    }
}

impl Node {
    /// Publishes a client's message after its earlier writes. Returns the number of receivers that the client is told.
    pub fn publish_for(
        &self,
        (origin, outstanding): (&Origin, &mut Outstanding),
        shard: bool,
        channel: &[u8],
        message: &[u8],
    ) -> usize {
        let here = if outstanding.has_forwarded_writes() {
            let notice = Notice::Published {
                shard,
                channel: channel.into(),
                message: message.into(),
            };
            let earlier = outstanding.forwarded();
            outstanding.messages.held.push((earlier, notice));
            self.pubsub.receivers(shard, channel)
        } else {
            let writes = (&outstanding.barrier, outstanding.led.last().copied());
            self.publish_after(writes, shard, channel, message)
        };
        let elsewhere = self.remote_receivers(shard, channel);
        if here + elsewhere > 0 {
            origin.client.has_published.store(true, Relaxed);
        }
        here + if self.counts_all_subscribers() {
            elsewhere
        } else {
            0
        }
    }

    /// Returns whether a subscriber could get a client's next message from another node before these.
    #[inline(never)]
    fn may_be_overtaken(&self, origin: &Origin, notices: &[Notice]) -> bool {
        let is_heard = |notice: &Notice| match notice {
            Notice::Published { shard, channel, .. } => self.has_receivers(*shard, channel),
            Notice::Event { .. } | Notice::Fields(_) => true,
            Notice::Changed { .. }
            | Notice::Read { .. }
            | Notice::Expired { .. }
            | Notice::Cleared => false,
        };
        let has_other_senders = self
            .others()
            .is_some_and(|it| origin.forwarded || !it.routes().has_one_leader());
        has_other_senders && notices.iter().any(is_heard)
    }
}
