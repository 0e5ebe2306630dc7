//! The sending end of log streams: their limits, how far the log may be sent, and why a stream ends.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coterie_cluster::transport::{CallError, Link, SendError, Service, Transport};
use coterie_disk::wal::{Durability, Log, LogOffset, TailError};

use crate::wire;

/// A batch is sent when it has grown to this.
pub(crate) const BATCH_BYTES: usize = 128 * 1024;
/// Bounds of a [`Window`] within one data centre.
const WINDOW_BYTES_MIN: usize = 512 * 1024;
const WINDOW_BYTES_MAX: usize = 8 * 1024 * 1024;
/// A stream that ended is begun again after this; a broken link has its own back-off.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(10);

/// The limit of the bytes that a peer was sent and has not acknowledged. A peer that catches up holds that much of each
/// sender in its memory, and in a cache all leaders evict keys to make up for it.
pub(crate) struct Window(AtomicUsize);

impl Default for Window {
    fn default() -> Self {
        Window(AtomicUsize::new(usize::MAX))
    }
}

impl Window {
    pub fn bytes(&self, transport: &Transport) -> usize {
        let spare = self.0.load(Ordering::Relaxed);
        spare.clamp(WINDOW_BYTES_MIN, transport.window(WINDOW_BYTES_MAX))
    }

    /// Adapts it to the memory that a peer can spare for each sender.
    pub fn fit(&self, spare_bytes: u64) {
        let bytes = usize::try_from(spare_bytes).unwrap_or(usize::MAX);
        self.0.store(bytes, Ordering::Relaxed);
    }
}

/// Why a stream has to begin again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    #[error("the link broke")]
    Link,
    #[error("the peer has a newer topology epoch")]
    Fenced,
    #[error("the peer's offset is past the end of this node's write-ahead log")]
    Lost,
    #[error("the write-ahead log has stopped")]
    Stopped,
    #[error("the peer answered {0}")]
    Answer(#[from] wire::Malformed),
    #[error(transparent)]
    Tail(#[from] TailError),
}

impl From<CallError> for Ended {
    fn from(_: CallError) -> Self {
        Ended::Link
    }
}

/// How far the log may be sent: a node that is killed must not find that its peers know more of its log than it does. With
/// `always` that is what is on the disk, else what is in the page cache.
pub(crate) fn sendable(log: &Log) -> LogOffset {
    match log.durability() {
        Durability::Always => log.durable(),
        Durability::Everysec | Durability::Os => log.appended().min(log.stored()),
    }
}

/// Waits until more than this may be sent; `false` if the log has stopped.
pub(crate) async fn grown(log: &Log, limit: LogOffset) -> bool {
    // Where appending itself stores a record, nothing else tells of it.
    log.wait_for_growth(limit).await
        && (sendable(log) > limit
            || log
                .progress_watch()
                .wait_for(|_| sendable(log) > limit)
                .await
                .is_ok())
}

/// Sends a batch as soon as the link has room for it.
pub(crate) async fn send(link: &Link, service: Service, body: &[u8]) -> Result<(), Ended> {
    loop {
        match link.send(service, body) {
            Ok(()) => return Ok(()),
            Err(SendError::Busy) => link.writable().await,
            Err(_) => return Err(Ended::Link),
        }
    }
}
