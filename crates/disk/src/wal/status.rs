//! Reports the state of a log.

use std::time::Duration;

use super::log::Log;
use super::offset::LogOffset;
use super::options::Durability;

/// The state of a log, for `INFO` and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogStatus {
    /// The end of the last record.
    pub appended: LogOffset,
    /// End of the part that survives a power loss.
    pub durable: LogOffset,
    /// When writes are acknowledged.
    pub durability: Durability,
    /// Segment files in use, the spare included.
    pub segments: usize,
    /// Bytes on disk, recycled segments included.
    pub bytes_on_disk: u64,
    /// Bytes in memory that wait to be written to a file.
    pub pending_bytes: usize,
    /// Completed syncs since the log was opened.
    pub syncs: u64,
    /// How long the last sync took.
    pub last_sync: Option<Duration>,
    /// Why the log can't grow at the moment.
    pub room_failure: Option<String>,
    /// Why the log has stopped for good.
    pub stopped: Option<String>,
}

#[derive(Default)]
pub(super) struct SyncStatistics {
    pub syncs: u64,
    pub last: Option<Duration>,
}

impl Log {
    /// Returns the current state of the log.
    pub fn status(&self) -> LogStatus {
        let shared = self.shared();
        let (segments, bytes_on_disk) = {
            let catalog = shared.catalog.lock();
            (catalog.segments.len(), catalog.bytes(shared.segment_bytes))
        };
        let (syncs, last_sync) = {
            let statistics = shared.statistics.lock();
            (statistics.syncs, statistics.last)
        };
        let tail = shared.tail.lock();
        LogStatus {
            appended: shared.marks.appended(),
            durable: shared.marks.durable(),
            durability: shared.durability(),
            segments,
            bytes_on_disk,
            pending_bytes: tail.pending_bytes + tail.writing_bytes(),
            syncs,
            last_sync,
            room_failure: tail.shortage.as_ref().or(tail.failure.as_ref()).cloned(),
            stopped: tail.stopped.clone(),
        }
    }
}
