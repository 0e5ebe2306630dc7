//! Limits the work of a request, so that a path which explodes fails quickly.

use std::cell::Cell;

/// The steps that any request may take, which last some tens of milliseconds.
const STEPS_MIN: usize = 1 << 20;
/// The further steps for each byte of the input. They let a request pass over its documents several times.
const STEPS_PER_INPUT_BYTE: usize = 16;
/// The steps that last about a millisecond.
const STEPS_SHORT: usize = 1 << 15;
/// A step visits one value, or goes through this many bytes.
const BYTES_PER_STEP: usize = 16;
const TEXT_BYTES_PER_STEP: usize = 8;
/// A lookup goes through at most about this many names or elements.
const SCANNED_MAX: usize = 512;

/// Error for work that exceeds its budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the path needs too much work, or its result is too large")]
pub struct Exhausted;

/// The work that a request may still do.
pub struct Budget {
    steps: Cell<usize>,
    is_short: bool,
}

impl Budget {
    /// Returns a budget that grows with the input.
    pub fn full() -> Budget {
        Budget::of(STEPS_MIN)
    }

    /// Returns a budget that begins with this many steps.
    pub fn of(steps: usize) -> Budget {
        Budget {
            steps: Cell::new(steps),
            is_short: false,
        }
    }

    /// Returns the budget for a thread that other clients share.
    pub fn short() -> Budget {
        Budget {
            steps: Cell::new(STEPS_SHORT),
            is_short: true,
        }
    }

    /// Allows for a document or an argument of this size.
    pub(crate) fn admit(&self, bytes: usize) {
        self.grant(bytes * STEPS_PER_INPUT_BYTE);
    }

    /// Adds steps, unless the budget is a short one.
    pub fn grant(&self, steps: usize) {
        if !self.is_short {
            self.steps.update(|left| left.saturating_add(steps));
        }
    }

    #[inline]
    pub fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        self.steps
            .set(self.steps.get().checked_sub(steps).ok_or(Exhausted)?);
        Ok(())
    }

    #[inline]
    pub(crate) fn spend_bytes(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend(bytes / BYTES_PER_STEP)
    }

    /// Pays for finding an index, or a name of this length, among `count` elements or members.
    #[inline]
    pub(crate) fn spend_lookup(&self, count: usize, name_bytes: usize) -> Result<(), Exhausted> {
        self.spend(1 + count.min(SCANNED_MAX) / 8 + name_bytes / BYTES_PER_STEP)
    }

    /// Pays for parsing or printing JSON text.
    #[inline]
    pub(crate) fn spend_text(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend(bytes / TEXT_BYTES_PER_STEP)
    }

    pub(crate) fn text_bytes_left(&self) -> usize {
        self.steps.get().saturating_mul(TEXT_BYTES_PER_STEP)
    }

    /// Asks for work whose cost is known only afterwards.
    pub(crate) fn allow_long(&self) -> Result<(), Exhausted> {
        if self.is_short {
            Err(Exhausted)
        } else {
            Ok(())
        }
    }
}
