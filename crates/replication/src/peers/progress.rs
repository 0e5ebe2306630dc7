//! Tracks how far one peer has followed this node's linearizable changes.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use coterie_disk::wal::LogOffset;
use tokio::sync::Notify;

use crate::linearizable::early_replies::ReplyQueue;
use crate::linearizable::precopy::Sent;

/// How far a peer has followed linearizable changes, in this node's log.
#[derive(Default)]
pub struct Progress {
    end: AtomicU64,
    /// The end of the last batch whose acknowledgement it may delay.
    delayed_end: AtomicU64,
    is_complete: AtomicBool,
    /// How far `WAIT` wants its mark, even if the log has nothing for it.
    wanted: AtomicU64,
    /// Number of batches that it has acknowledged.
    answers: AtomicU64,
    /// Bytes that it was sent and has not acknowledged.
    under_way: AtomicUsize,
    /// The number of its latest request for the read index. Numbers begin with 1.
    pub(crate) read_request: AtomicU64,
    pub(crate) precopies: Sent,
    pub(crate) replies: ReplyQueue,
    changed: Notify,
}

impl Progress {
    /// Resolves when anything about the peer changes after this call. For one task at a time.
    pub fn changed(&self) -> impl Future<Output = ()> + '_ {
        self.changed.notified()
    }

    /// It has everything up to here.
    pub fn acknowledged(&self) -> LogOffset {
        LogOffset::from_u64(self.end.load(Ordering::Acquire))
    }

    /// Records that it has everything up to here. Returns whether that is further than before.
    pub fn acknowledge(&self, offset: LogOffset) -> bool {
        let offset = offset.to_u64();
        self.end.fetch_max(offset, Ordering::AcqRel) < offset
    }

    /// Returns whether it needs nothing beyond what it has acknowledged, because it follows this node in no partition.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete.load(Ordering::Relaxed)
    }

    /// Has its stream get to an offset before it lies dormant.
    pub(crate) fn want(&self, offset: LogOffset) {
        self.wanted.fetch_max(offset.to_u64(), Ordering::AcqRel);
        self.notify();
    }

    pub(crate) fn wanted(&self) -> LogOffset {
        LogOffset::from_u64(self.wanted.load(Ordering::Acquire))
    }

    pub(crate) fn set_complete(&self, is_complete: bool) {
        self.is_complete.store(is_complete, Ordering::Relaxed);
    }

    /// Returns how far it probably has the log, although it may not have said so yet.
    pub(crate) fn delayed_end(&self) -> LogOffset {
        LogOffset::from_u64(self.delayed_end.load(Ordering::Relaxed))
    }

    pub(crate) fn set_delayed_end(&self, end: LogOffset) {
        self.delayed_end.store(end.to_u64(), Ordering::Relaxed);
    }

    /// Returns the number of batches that it has acknowledged.
    pub fn answers(&self) -> u64 {
        self.answers.load(Ordering::Acquire)
    }

    /// Wakes the task that sends to it.
    pub fn notify(&self) {
        self.changed.notify_one();
    }

    /// It has acknowledged a batch.
    pub fn answered(&self) {
        self.answers.fetch_add(1, Ordering::AcqRel);
    }

    /// Returns how many bytes it was sent and has not acknowledged.
    pub fn under_way(&self) -> usize {
        self.under_way.load(Ordering::Relaxed)
    }

    /// Sets how many bytes it was sent and has not acknowledged.
    pub(crate) fn set_under_way(&self, bytes: usize) {
        self.under_way.store(bytes, Ordering::Relaxed);
    }
}
