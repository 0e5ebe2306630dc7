//! Estimates the disk space of the next checkpoint from the data in memory. The log leaves this space free.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use coterie_base::lock::Mutex;
use coterie_store::Account;

use crate::Engine;

/// Added to each estimate, in bytes: covers the index, the writer's buffers, and data of almost no size.
const LEAST: u64 = 2 << 20;
/// Number of segments by which the log must be able to grow besides a checkpoint. If it can't, a checkpoint starts.
pub(crate) const SEGMENTS_AHEAD: u64 = 4;

/// Estimate of the disk space that checkpoints need.
pub(crate) struct Expected {
    memory: Account,
    last: Mutex<Last>,
    /// Number of bytes that the running checkpoint has written so far.
    written: AtomicU64,
    /// Whether the last one may have had stubs for values that were in memory.
    had_stubs: AtomicBool,
}

/// Size of the last checkpoint, in bytes.
#[derive(Clone, Copy, Default)]
struct Last {
    /// Memory of the data in it.
    memory: u64,
    /// Size of its file.
    file: u64,
}

impl Last {
    /// Returns the estimated size of the next one. New data may be of another kind: small entries take more space in a
    /// file than in memory.
    fn next(self, memory: u64) -> u64 {
        let known = u128::from(memory.min(self.memory)) * u128::from(self.file);
        let known = known / u128::from(self.memory.max(1));
        let new = memory.saturating_sub(self.memory);
        u64::try_from(known).unwrap_or(u64::MAX) + new + new / 4
    }
}

impl Expected {
    pub(crate) fn new(memory: Account) -> Self {
        Self {
            memory,
            last: Mutex::default(),
            written: AtomicU64::new(0),
            had_stubs: AtomicBool::new(false),
        }
    }

    /// Returns the estimated size of the next checkpoint.
    pub(crate) fn size(&self) -> u64 {
        self.last.lock().next(self.memory.bytes() as u64)
    }

    /// Returns the size of the next checkpoint for which space is kept.
    fn kept(&self) -> u64 {
        match self.had_stubs.load(Ordering::Relaxed) {
            // Those values may all have changed since, while memory has stayed the same.
            true => self.size().max(self.memory.bytes() as u64),
            false => self.size(),
        }
    }

    /// Returns the further bytes that the last and the next checkpoint will take once the data has filled a memory limit.
    pub(crate) fn growth_until(&self, limit: u64) -> u64 {
        // A limit that is far away must not take the disk.
        let full = limit.min(2 * self.memory.bytes() as u64);
        let last = self.last.lock().file;
        let growth = full.saturating_sub(last) + full.saturating_sub(self.kept());
        growth + growth / 8
    }

    /// Returns the bytes that the next checkpoint needs, or that the running one still needs.
    pub(crate) fn bytes(&self) -> u64 {
        let bytes = self.kept();
        let written = self.written.load(Ordering::Relaxed);
        // More than what is left to write, since data may grow meanwhile.
        bytes.saturating_sub(written) + bytes / 8 + LEAST
    }

    pub(crate) fn note_stubs(&self, had_stubs: bool) {
        self.had_stubs.store(had_stubs, Ordering::Relaxed);
    }

    pub(crate) fn note_written(&self, bytes: u64) {
        self.written.store(bytes, Ordering::Relaxed);
    }

    /// Notes that a checkpoint has ended, complete or not.
    pub(crate) fn end(&self, is_complete: bool) {
        let written = self.written.swap(0, Ordering::Relaxed);
        let memory = self.memory.bytes() as u64;
        let mut last = self.last.lock();
        let file = if is_complete {
            written
        } else {
            // The checkpoint may have been too large for the space that was left free.
            last.next(memory).max(written.saturating_add(written / 4))
        };
        *last = Last { memory, file };
    }
}

impl Engine {
    /// Returns whether history has to give way, which it does before a checkpoint starts for space. Asks the file system.
    pub(crate) fn needs_history_space(&self) -> bool {
        let ahead = SEGMENTS_AHEAD * u64::from(self.segment_bytes);
        self.log.has_room_failure()
            || self.log.headroom().is_ok_and(|free| free < ahead)
            || self.is_tier_short_of_space()
    }

    /// Returns whether a checkpoint should start to free the space of old log segments. Asks the file system.
    pub fn is_short_of_space(&self) -> bool {
        let log = &self.log;
        let current = log.appended().segment();
        if log.status().room_failure.is_some() {
            // Segments may have been kept for other nodes until now.
            return log.oldest().segment() < current;
        }
        let ahead = SEGMENTS_AHEAD * u64::from(self.segment_bytes);
        self.checkpoints.status().log_start.segment() < current
            && log
                .free_bytes()
                .is_ok_and(|free| free < self.checkpoints.expected.bytes() + ahead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMORY: u64 = 100 << 20;

    fn expected() -> Expected {
        let memory = Account::default();
        memory.add(MEMORY as i64);
        Expected::new(memory)
    }

    #[test]
    fn what_is_written_already_is_not_needed_again() {
        let expected = expected();
        let whole = expected.bytes();
        assert!(whole > MEMORY);
        expected.note_written(MEMORY / 2);
        assert_eq!(expected.bytes(), whole - MEMORY / 2);
    }

    #[test]
    fn the_last_checkpoint_tells_how_much_the_next_needs() {
        for written in [MEMORY * 3, MEMORY / 9] {
            let expected = expected();
            expected.note_written(written);
            expected.end(true);
            let bytes = expected.bytes();
            assert!(
                bytes >= written && bytes < written * 5 / 4 + LEAST,
                "{bytes}"
            );
        }
    }

    #[test]
    fn one_of_stubs_does_not_lower_the_space_for_the_next() {
        let expected = expected();
        expected.note_written(MEMORY / 50);
        expected.note_stubs(true);
        expected.end(true);
        assert!(expected.bytes() > MEMORY);
    }

    #[test]
    fn the_expected_growth_covers_both_checkpoints_of_a_full_memory() {
        let (expected, limit) = (expected(), MEMORY * 4 / 3);
        let space_after = |file| {
            expected.note_written(file);
            expected.end(true);
            file + expected.bytes()
        };
        let planned = space_after(MEMORY) + expected.growth_until(limit);
        expected.memory.add((limit - MEMORY) as i64);
        assert!(space_after(limit) <= planned);
        assert_eq!(expected.growth_until(limit), 0);
    }

    #[test]
    fn one_of_an_empty_store_tells_nothing_of_what_comes() {
        let memory = Account::default();
        let expected = Expected::new(memory.clone());
        expected.note_written(7000);
        expected.end(true);
        memory.add(MEMORY as i64);
        let bytes = expected.bytes();
        assert!(bytes > MEMORY && bytes < MEMORY * 3 / 2, "{bytes}");
    }

    #[test]
    fn one_that_did_not_fit_needs_more_the_next_time() {
        let expected = expected();
        expected.note_written(MEMORY * 2);
        expected.end(false);
        assert!(expected.bytes() > MEMORY * 5 / 2);
        // A checkpoint that failed early gives no information.
        let before = expected.bytes();
        expected.end(false);
        assert_eq!(expected.bytes(), before);
    }
}
