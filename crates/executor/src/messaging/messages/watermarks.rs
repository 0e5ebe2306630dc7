//! Tells all nodes up to which deadlines `expired` events have arrived, so that they can forget them.

use std::collections::BTreeMap;

use coterie_base::events::EventClasses;
use coterie_protocol::internal::delivery::{DeliveryFrame, Fence, PartitionWatermark};
use coterie_protocol::{DatabaseId, NodeId};
use coterie_replication::Replication;
use coterie_store::ConsistencyMode;
use tokio::task::yield_now;

use super::expiries::{BURST_FACTOR, Events, Source, Watermark, trim};
use super::failover::is_sender;
use crate::node::Node;

impl Node {
    pub(crate) fn source_of(&self, (database, key): (DatabaseId, &[u8])) -> Source {
        let is_eventual = self
            .others()
            .is_some_and(|it| it.routes().policy(database).merges());
        (self.engine.store().partition_of(key), mode(is_eventual))
    }

    /// Notes that a watermark has to follow an event.
    pub(crate) fn note_sent_expiry(&self, key: (DatabaseId, &[u8]), deadline: u64) {
        let source = self.source_of(key);
        let mut sent = self.messages.sent_expiries.lock();
        let latest = sent.entry(source).or_default();
        *latest = deadline.max(*latest);
    }

    /// Waits until the events so far have arrived, and announces that.
    pub(super) async fn send_watermarks(&self, replication: &Replication) {
        let mut due = self.next_watermarks(replication);
        // A long command may have split a partition, whose next deadline is then that of one part.
        if due.is_empty() || self.engine.long_commands().is_any() {
            return;
        }
        self.engine.notify_expired();
        self.messages.flushed().await;
        if !self
            .fence(Fence::Received, self.nodes_wanting_expiries())
            .await
        {
            return;
        }
        // An event whose commit has failed is not sent yet.
        let is_withheld =
            |source: &Source| self.messages.unsent_expiries.lock().contains_key(source);
        due.retain(|source, _| is_sender(replication, *source) && !is_withheld(source));
        let is_open = |source: &Source, latest: &mut u64| {
            due.get(source).is_none_or(|before| *before <= *latest)
        };
        self.messages.sent_expiries.lock().retain(is_open);
        let encode = |((partition, mode), before): (Source, u64)| {
            (partition, mode == ConsistencyMode::Eventual, before)
        };
        let watermarks: Vec<PartitionWatermark> = due.into_iter().map(encode).collect();
        self.hear_watermarks(None, &watermarks);
        self.send_delivery(
            self.connected_nodes(),
            &DeliveryFrame::Watermarks(watermarks),
        );
    }

    /// Returns the deadlines before which all events are queued or sent. They don't pass the latest event, so that no clock
    /// can put them ahead of a successor's time.
    fn next_watermarks(&self, replication: &Replication) -> BTreeMap<Source, u64> {
        let mut sent = self.messages.sent_expiries.lock().clone();
        let is_wanted =
            !sent.is_empty() && self.engine.watch().wanted().wants(EventClasses::EXPIRED);
        sent.retain(|source, _| is_wanted && is_sender(replication, *source));
        for ((partition, _), latest) in &mut sent {
            *latest = self.engine.store().due_at(*partition).min(*latest + 1);
        }
        sent
    }

    /// Applies the watermarks of another node, or of this one.
    pub(crate) fn hear_watermarks(
        &self,
        sender: Option<NodeId>,
        watermarks: &[PartitionWatermark],
    ) {
        let mut all = self.messages.watermarks.lock();
        for &(partition, is_eventual, before) in watermarks {
            let known = all.entry((partition, mode(is_eventual))).or_default();
            if before > known.before {
                *known = Watermark { before, sender };
            }
        }
    }

    /// Forgets the events that no failover needs any more. To be called now and then.
    pub async fn forget_expiries(&self) {
        let messages = &self.messages;
        let is_unused = messages.unsent_expiries.lock().is_empty();
        if is_unused && messages.published_expiries.lock().sources.is_empty() {
            return;
        }
        let factor = if self.others().is_some() {
            BURST_FACTOR
        } else {
            1
        };
        let watermarks = messages.watermarks.lock().clone();
        let step = || {
            let has_more = trim(&mut *messages.unsent_expiries.lock(), &watermarks, factor);
            trim(
                &mut messages.published_expiries.lock().sources,
                &watermarks,
                factor,
            ) || has_more
        };
        while step() {
            yield_now().await;
        }
    }

    /// Returns the memory of the events that this node keeps for a failover.
    pub fn retained_expiry_bytes(&self) -> usize {
        self.messages
            .unsent_expiries
            .lock()
            .values()
            .map(Events::size)
            .sum()
    }
}

fn mode(is_eventual: bool) -> ConsistencyMode {
    if is_eventual {
        ConsistencyMode::Eventual
    } else {
        ConsistencyMode::Linearizable
    }
}
