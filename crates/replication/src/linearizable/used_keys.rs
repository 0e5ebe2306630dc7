//! Tells leaders which keys were read at this follower, so that eviction, spilling and `OBJECT` count those uses (F5).
//!
//! A message is [`USED_KEYS`], then keys as in `hot_keys`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use coterie_base::offload::offload;
use coterie_cluster::transport::{CallId, Inbound, Service};
use coterie_protocol::PartitionId;
use futures_util::future::join_all;
use tokio::sync::Notify;

use crate::Replication;
use crate::linearizable::hot_keys::keys_of;

/// First byte of a message. No other call of `Service::Consensus` has it.
pub(crate) const USED_KEYS: u8 = 0x67;
/// How long uses are collected.
const REPORT_AFTER: Duration = Duration::from_millis(50);
/// Longest wait for a leader, which may have been replaced.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);
/// Size up to which a message is handled at once, and so before the requests that follow it.
const INLINE_BYTES: usize = 4096;

/// Whether a partition may have uses to report.
#[derive(Default)]
pub(crate) struct Pending {
    is_any: AtomicBool,
    changed: Notify,
}

/// Reports for as long as the process lives.
pub async fn run(replication: Arc<Replication>) {
    loop {
        replication.used_keys.changed.notified().await;
        tokio::time::sleep(REPORT_AFTER).await;
        replication.used_keys.is_any.store(false, Relaxed);
        let answered = replication.report_uses(replication.engine.store().ids());
        // While a leader can't keep up, the notes fill up, and reads are forwarded.
        let _late = tokio::time::timeout(ANSWERED_WITHIN, answered).await;
    }
}

impl Replication {
    /// Has the uses of keys reported soon.
    #[inline]
    pub fn note_follower_read(&self) {
        let Pending { is_any, changed } = &self.used_keys;
        if !is_any.load(Relaxed) && !is_any.swap(true, Relaxed) {
            changed.notify_one();
        }
    }

    /// Sends the uses in some partitions to their leaders. Returns the wait for the answers.
    pub fn report_uses<P: Iterator<Item = PartitionId>>(
        &self,
        partitions: P,
    ) -> impl Future<Output = ()> + Send + use<P> {
        let mut messages = BTreeMap::new();
        for partition in partitions {
            let Some(mut guard) = self.engine.store().try_lock(partition) else {
                self.note_follower_read();
                continue;
            };
            let uses = guard.take_uses();
            drop(guard);
            if !uses.is_empty() {
                let leader = self.linearizable.leaders.term(partition).leader();
                let message = messages.entry(leader).or_insert_with(|| vec![USED_KEYS]);
                message.extend_from_slice(&uses);
            }
        }
        let answers = messages.into_iter().filter_map(|(leader, message)| {
            let link = self.peer_of(leader)?.link()?;
            link.is_up()
                .then(|| link.call_in_background(Service::Consensus, &message))
        });
        let answers = Vec::from_iter(answers);
        async move { drop(join_all(answers).await) }
    }

    /// Counts the uses of a message, given without its first byte.
    pub(crate) fn take_uses(&self, from: &Arc<Inbound>, call: CallId, body: Bytes) {
        let (engine, now_ms, from) = (self.engine.clone(), self.clock.now_ms(), from.clone());
        let is_short = body.len() <= INLINE_BYTES && !engine.tiering().is_on();
        let take = move || {
            engine.note_uses(&Vec::from_iter(keys_of(&body)), now_ms);
            from.reply(call, &[]);
        };
        match is_short {
            true => take(),
            false => drop(tokio::spawn(offload(take))),
        }
    }
}
