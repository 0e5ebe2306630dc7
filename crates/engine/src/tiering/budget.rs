//! How much garbage the value files may have, so that the whole data directory stays within 1.6 times the data.

use std::time::Duration;

/// The pause after each spilled MiB for each step by which the files exceed their budget, and the most steps.
const DELAY_STEP: Duration = Duration::from_millis(25);
const DELAY_STEPS_MAX: f64 = 8.0;

/// Files may exceed their budget by this much, since collection lags by more than little data allows for.
const SLACK_MIN: u64 = 64 << 20;

/// Sizes in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    /// Records that stubs address.
    pub live: u64,
    /// The rest of the files that have such records.
    pub garbage: u64,
    /// Files that only checkpoints still need.
    pub retired: u64,
    /// Data in memory.
    pub memory: u64,
    /// The WAL.
    pub log: u64,
    /// The next checkpoint.
    pub checkpoint: u64,
    /// A new file.
    pub file: u64,
}

impl Usage {
    /// Returns the size of retired files that is worth a checkpoint.
    pub(crate) fn retired_max(&self) -> u64 {
        (self.checkpoint * 3 / 2)
            .max(self.live / 20)
            .max(2 * self.file)
    }

    /// Returns the garbage above which files are collected.
    pub(crate) fn garbage_max(&self) -> u64 {
        // While a checkpoint is written, the last one stays, and further files are retired.
        let others = self.log + 2 * (self.checkpoint + self.retired_max());
        // The rest of the budget is for the headers of records, the swings of the WAL, and the throttle's range.
        let left = (self.live * 9 / 20).saturating_sub(others);
        // With less than a sixth, each byte of space would cost many bytes of writes.
        let least = ((self.live + self.memory) / 6).min(self.live / 2);
        left.max(least).max(self.file)
    }

    /// Returns whether most data is on disk, and is being overwritten or deleted.
    pub(crate) fn is_churning(&self) -> bool {
        self.live > 2 * self.memory && self.garbage + self.retired > self.live / 16
    }
}

/// Slows spilling down while the files grow beyond their budget.
#[derive(Default)]
pub(super) struct Throttle {
    ceiling: u64,
}

impl Throttle {
    /// Returns the pause after each spilled MiB.
    pub fn delay(&mut self, usage: &Usage) -> Duration {
        let step = (usage.live / 128).max(usage.file);
        let slack = (2 * usage.retired_max()).max(SLACK_MIN);
        let total = usage.live + usage.garbage + usage.retired;
        let budget = usage.live + usage.garbage_max() + slack;
        // Deletes lower the budget at once. That is no reason to slow writers, as long as the files don't grow.
        self.ceiling = self.ceiling.min(total + slack).max(budget);
        let steps = total.saturating_sub(self.ceiling) as f64 / step as f64;
        DELAY_STEP.mul_f64(steps.min(DELAY_STEPS_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn usage(live: u64, garbage: u64) -> Usage {
        Usage {
            live: live * GIB,
            garbage: garbage * GIB,
            checkpoint: GIB,
            log: GIB,
            file: GIB / 8,
            ..Usage::default()
        }
    }

    #[test]
    fn garbage_leaves_space_for_checkpoints_and_the_log() {
        for live in [20, 100, 1000] {
            let usage = usage(live, 0);
            let spent = usage.garbage_max() + 2 * usage.retired_max() + 3 * GIB;
            assert!(
                (usage.live * 9 / 20..usage.live * 6 / 10).contains(&spent),
                "{live}"
            );
        }
    }

    #[test]
    fn growing_files_slow_writers_and_deletes_do_not() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.delay(&usage(100, 40)), Duration::ZERO);
        let delay = throttle.delay(&usage(100, 43));
        assert!(delay > Duration::ZERO && throttle.delay(&usage(100, 45)) > delay);
        assert_eq!(throttle.delay(&usage(10, 130)), Duration::ZERO);
        assert_eq!(throttle.delay(&usage(10, 40)), Duration::ZERO);
        assert!(throttle.delay(&usage(10, 50)) > Duration::ZERO);
    }
}
