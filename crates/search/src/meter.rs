//! Counts a query's work, and asks the caller at intervals whether to stop.

use std::cell::Cell;

use coterie_json::Budget;

use crate::error::{Error, Result, at_most};

/// The steps between two questions. A step takes some nanoseconds.
const INTERVAL: usize = 4096;

/// The steps of a document's budget that one of these costs. Functions take one for 16 bytes, however slow they are.
const PRICE: usize = 4;

/// The most bytes that the functions and reducers of a query may make, because they can multiply their input.
const COMPUTED_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Meter<'a> {
    stop: &'a dyn Fn() -> bool,
    budget: Option<&'a Budget>,
    steps: Cell<usize>,
    bytes: Cell<usize>,
}

impl<'a> Meter<'a> {
    pub fn new(stop: &'a dyn Fn() -> bool) -> Self {
        Meter {
            stop,
            budget: None,
            steps: Cell::new(0),
            bytes: Cell::new(0),
        }
    }

    /// Makes a meter that stops at the same point on every node.
    pub fn paid_from(budget: &'a Budget) -> Self {
        Meter {
            budget: Some(budget),
            ..Meter::new(&|| false)
        }
    }

    pub fn allocate(&self, bytes: usize) -> Result<()> {
        self.bytes.set(self.bytes.get().saturating_add(bytes));
        at_most(
            self.bytes.get(),
            COMPUTED_BYTES_MAX,
            "The size of the computed values",
        )?;
        self.tick(bytes / 16)
    }

    pub fn tick(&self, steps: usize) -> Result<()> {
        let steps = self.steps.get().saturating_add(steps);
        if steps < INTERVAL {
            self.steps.set(steps);
            return Ok(());
        }
        self.steps.set(0);
        if let Some(budget) = self.budget {
            budget.spend(steps.saturating_mul(PRICE))?;
        }
        if (self.stop)() {
            Err(Error::Timeout)
        } else {
            Ok(())
        }
    }
}
