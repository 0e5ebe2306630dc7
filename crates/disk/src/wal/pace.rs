//! Tells whether the disk keeps up with the log.

use std::time::Duration;

use tokio::time::Instant;

/// How long writing and syncing a few bytes may take.
const DONE_WITHIN: Duration = Duration::from_millis(250);
/// Least throughput that is expected beyond that: 10 MB/s.
const BYTES_PER_MS: usize = 10_000;
/// For how long a disk that was late counts as slow: until the next sync of `everysec` would be late.
const REMEMBERED_FOR: Duration = Duration::from_millis(1500);

/// Deadlines of the flusher's work.
#[derive(Default)]
pub(crate) struct Pace {
    /// When the work under way should be done.
    due: Option<Instant>,
    /// When late work last ended.
    late_at: Option<Instant>,
    /// Time that is added to each deadline.
    pub(super) tolerance: Duration,
}

impl Pace {
    /// The flusher begins to write or sync this many bytes.
    pub(crate) fn begin(&mut self, bytes: usize, now: Instant) {
        let writing = Duration::from_millis((bytes / BYTES_PER_MS) as u64);
        self.due = Some(now + DONE_WITHIN + writing + self.tolerance);
    }

    pub(crate) fn end(&mut self, now: Instant) {
        if self.due.take().is_some_and(|due| now > due) {
            self.late_at = Some(now);
        }
    }

    pub(crate) fn is_slow(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| now > due)
            || self.late_at.is_some_and(|at| now < at + REMEMBERED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_while_it_is_late_and_for_a_while_after() {
        let (mut pace, start) = (Pace::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        pace.begin(100 << 20, at(0));
        pace.end(at(1));
        assert!(!pace.is_slow(at(1)), "a large value takes its time");
        pace.begin(100, at(1));
        assert!(pace.is_slow(at(2)));
        pace.end(at(2));
        assert!(pace.is_slow(at(3)) && !pace.is_slow(at(60)));
        pace.tolerance = Duration::from_secs(2);
        pace.begin(100, at(60));
        assert!(!pace.is_slow(at(62)) && pace.is_slow(at(63)));
    }
}
