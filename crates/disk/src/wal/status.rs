//! Reports the state of a log.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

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
    /// How far the latest syncs have reached and when they ended, oldest first.
    recent: VecDeque<(LogOffset, Instant)>,
}

impl SyncStatistics {
    const RECENT_MAX: usize = 32;

    pub fn note(&mut self, reached: LogOffset, started: Instant, ended: Instant) {
        self.syncs += 1;
        self.last = Some(ended - started);
        if self.recent.len() == Self::RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((reached, ended));
    }

    /// Returns how long before `now` the sync of an offset ended; zero if it has not. `None` if it is forgotten.
    fn since_sync_of(&self, offset: LogOffset, now: Instant) -> Option<Duration> {
        match self.recent.partition_point(|(end, _)| *end < offset) {
            0 if self.recent.len() == Self::RECENT_MAX => None,
            index => Some((self.recent.get(index)).map_or(Duration::ZERO, |(_, at)| now - *at)),
        }
    }
}

impl Log {
    /// Returns for how long a record that ends at `offset` has been synced; zero if it is not. `None` if many syncs have
    /// followed.
    pub fn synced_for(&self, offset: LogOffset) -> Option<Duration> {
        let now = Instant::now();
        self.shared().statistics.lock().since_sync_of(offset, now)
    }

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_belongs_to_the_first_sync_that_reaches_its_end() {
        let (mut statistics, start) = (SyncStatistics::default(), Instant::now());
        let second = |number| start + Duration::from_secs(number);
        for number in 1..=40 {
            let reached = LogOffset::from_u64(number * 10);
            statistics.note(reached, second(number), second(number));
        }
        let since = |end| statistics.since_sync_of(LogOffset::from_u64(end), second(50));
        let seconds = [5, 390, 391, 400, 401].map(|end| since(end).map(|it| it.as_secs()));
        assert_eq!(seconds, [None, Some(11), Some(10), Some(10), Some(0)]);
    }
}
