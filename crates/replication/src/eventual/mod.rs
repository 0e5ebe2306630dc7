//! Eventually consistent databases, whose replicas merge, so that both sides of a network cut go on. No other database needs
//! anything in here.
//!
//! | module | its one job |
//! | --- | --- |
//! | `send`, `receive` | the records of a coordinator, sent and applied |
//! | `hints` | records that a replica is not sent after it was away |
//! | `read` | digest reads |
//! | `sync` | anti-entropy, moves, the garbage-collection (GC) watermark |

mod hints;
mod read;
mod receive;
mod send;
mod sync;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use coterie_base::lock::Mutex;
use coterie_cluster::transport::Service;
use coterie_protocol::{Epoch, PartitionId};
use tokio::time::Instant;

use crate::streams::intake::{Intakes, Message};
use crate::{Peer, Replication, wire};
pub use read::ReadKey;
pub use send::run as send_log;
pub use sync::{Answer as SyncAnswer, Request as SyncRequest, run as sync_rounds};

/// How long other nodes may take to see that this one is there.
const NOTICED_AFTER: Duration = Duration::from_millis(300);

pub(crate) struct Eventual {
    pub receivers: Intakes,
    /// By partition: since when this node may have missed writes of it, in calls of `set_behind`; 0 if it is in sync.
    behind: Box<[AtomicU64]>,
    behind_marks: AtomicU64,
    set_behind_at: Mutex<Instant>,
}

impl Eventual {
    pub fn new(partitions: usize) -> Self {
        Eventual {
            receivers: Intakes::default(),
            behind: (0..partitions).map(|_| AtomicU64::new(1)).collect(),
            behind_marks: AtomicU64::new(1),
            set_behind_at: Mutex::new(Instant::now()),
        }
    }
}

impl Replication {
    /// Whether this node may have missed writes of a partition it replicates.
    pub fn is_behind(&self, partition: PartitionId) -> bool {
        self.behind_since(partition).is_some()
    }

    fn behind_since(&self, partition: PartitionId) -> Option<u64> {
        let mark = self.eventual.behind[partition.index()].load(Ordering::Acquire);
        (mark > 0).then_some(mark)
    }

    /// This node may miss writes from now on.
    fn set_behind(&self, partition: PartitionId) {
        let mark = self.eventual.behind_marks.fetch_add(1, Ordering::Relaxed) + 1;
        self.eventual.behind[partition.index()].store(mark, Ordering::Release);
    }

    /// This node may have missed anything.
    pub(crate) fn set_all_behind(&self) {
        *self.eventual.set_behind_at.lock() = Instant::now();
        for (partition, _) in self.routes().partitions() {
            self.set_behind(partition);
        }
    }

    /// Whether nothing could be missed for so long that all others have noticed this node: who stood in for it as the
    /// first replica does not any more, and has its last writes acknowledged.
    fn has_been_in_touch(&self) -> bool {
        self.eventual.set_behind_at.lock().elapsed() > NOTICED_AFTER + self.transport.round_trips(4)
    }

    /// This node may miss what a peer writes.
    pub(crate) fn set_behind_with(&self, peer: &Peer) {
        *self.eventual.set_behind_at.lock() = Instant::now();
        for (partition, route) in self.routes().partitions() {
            if route.all_holders() & peer.bit() != 0 {
                self.set_behind(partition);
            }
        }
    }

    /// It agrees with a quorum, and was not set behind again since the mark.
    fn caught_up(&self, partition: PartitionId, mark: u64) {
        let _ = self.eventual.behind[partition.index()].compare_exchange(
            mark,
            0,
            Ordering::AcqRel,
            Ordering::Relaxed,
        );
    }

    pub(crate) fn received_for_eventual(self: &Arc<Self>, message: Message) {
        if let (Service::Records, _) | (Service::DurableRecords, None) =
            (message.service, message.call)
        {
            return self
                .eventual
                .receivers
                .pass::<receive::Receiver>(self, message);
        }
        let Message {
            from,
            service,
            call,
            body,
            ..
        } = message;
        match (service, call) {
            (Service::Digests, Some(call)) => self.reply_to_digests(from, call, body),
            (Service::Sync, Some(call)) => {
                let (replication, from) = (self.clone(), from.clone());
                tokio::spawn(async move {
                    match replication.answer_sync(&from, &body).await {
                        Ok(answer) => {
                            from.reply(call, &answer);
                        }
                        Err(error) => {
                            tracing::warn!(peer = %from.node(), %error, "bad synchronisation request");
                        }
                    }
                });
            }
            _ => tracing::debug!(peer = %from.node(), ?service, "unexpected frame"),
        }
    }

    pub(crate) fn pushed_for_eventual(&self, peer: &Peer, service: Service, body: &[u8]) {
        let from = peer.id;
        match service {
            Service::Acknowledge => match wire::read_acknowledgement(body) {
                Ok(offset) => {
                    if peer.acknowledge(offset) {
                        self.waiters.marks_moved();
                    }
                    peer.notify();
                }
                Err(error) => tracing::warn!(peer = %from, %error, "bad acknowledgement"),
            },
            Service::Records => {
                if let Ok(epoch) = wire::Reader::new(body).u64() {
                    tracing::debug!(peer = %from, epoch, "log stream fenced");
                    // Epoch 0 would be none.
                    peer.set_fence(Epoch(epoch.max(1)));
                }
            }
            _ => tracing::debug!(peer = %from, ?service, "unexpected push"),
        }
    }
}
