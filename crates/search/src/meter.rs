//! Counts a query's work, and asks the caller at intervals whether to stop.

use std::cell::Cell;

use crate::error::{Error, Result, at_most};

/// The steps between two questions. A step takes some nanoseconds.
const INTERVAL: usize = 4096;

/// The most bytes that the functions and reducers of a query may make, because they can multiply their input.
const COMPUTED_BYTES_MAX: usize = 1 << 30;

pub(crate) struct Meter<'a> {
    stop: &'a dyn Fn() -> bool,
    steps: Cell<usize>,
    bytes: Cell<usize>,
}

impl<'a> Meter<'a> {
    pub fn new(stop: &'a dyn Fn() -> bool) -> Self {
        Meter {
            stop,
            steps: Cell::new(0),
            bytes: Cell::new(0),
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
        if (self.stop)() {
            Err(Error::Timeout)
        } else {
            Ok(())
        }
    }
}
