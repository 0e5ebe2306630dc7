//! Counts a query's work and temporary memory, and asks the caller at intervals whether to stop.

use std::cell::{Cell, RefCell};
use std::sync::{Arc, LazyLock};

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_json::Budget;

use crate::error::{Error, Result, at_most};

/// The steps between two questions. A step takes some nanoseconds.
const INTERVAL: usize = 4096;

/// The steps of a document's budget that one of these costs. Functions take one for 16 bytes, however slow they are.
const PRICE: usize = 4;

/// The most bytes that the `FILTER` of an index may compute for one document.
const FILTER_BYTES_MAX: usize = 1 << 30;

/// The pool for work whose outcome must not depend on the load of a node.
pub(crate) static UNLIMITED: LazyLock<Arc<MemoryPool>> = LazyLock::new(MemoryPool::unlimited);

pub(crate) struct Meter<'a> {
    stop: &'a dyn Fn() -> bool,
    budget: Option<&'a Budget>,
    steps: Cell<usize>,
    memory: RefCell<Reservation>,
}

impl<'a> Meter<'a> {
    pub fn new(pool: &Arc<MemoryPool>, stop: &'a dyn Fn() -> bool) -> Self {
        Meter {
            stop,
            budget: None,
            steps: Cell::new(0),
            memory: pool.reservation(Consumer::Query).into(),
        }
    }

    /// Makes a meter that stops at the same point on every node.
    pub(crate) fn paid_from(budget: &'a Budget) -> Self {
        Meter {
            budget: Some(budget),
            ..Meter::new(&UNLIMITED, &|| false)
        }
    }

    /// Counts the memory and the work of a computed value.
    pub fn allocate(&self, bytes: usize) -> Result<()> {
        self.reserve(bytes)?;
        if self.budget.is_some() {
            at_most(
                self.reserved(),
                FILTER_BYTES_MAX,
                "The size of the computed values",
            )?;
        }
        self.tick(bytes / 16)
    }

    pub fn reserve(&self, bytes: usize) -> Result<()> {
        Ok(self.memory.borrow_mut().try_grow(bytes)?)
    }

    /// See [`grow`].
    pub fn grow<T>(&self, items: &mut Vec<T>, additional: usize) -> Result<()> {
        grow(&mut self.memory.borrow_mut(), items, additional)
    }

    /// Returns a reservation for memory that outlives the present scope.
    pub fn reservation(&self) -> Reservation {
        self.memory.borrow().pool().reservation(Consumer::Query)
    }

    pub fn reserved(&self) -> usize {
        self.memory.borrow().bytes()
    }

    /// Notes that only this many bytes are still in use.
    pub fn shrink_to(&self, bytes: usize) {
        self.memory.borrow_mut().resize(bytes);
    }

    /// Runs work that frees all the memory that it reserves.
    pub(crate) fn scoped<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let before = self.reserved();
        let outcome = work();
        self.shrink_to(before);
        outcome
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

/// Makes room for more items in a vector, and reserves the capacity that this adds.
#[inline]
pub(crate) fn grow<T>(
    memory: &mut Reservation,
    items: &mut Vec<T>,
    additional: usize,
) -> Result<()> {
    let spare = items.capacity() - items.len();
    if additional > spare {
        let room = additional.max(spare + items.capacity() / 2).max(4);
        memory.try_grow((room - spare).saturating_mul(size_of::<T>()))?;
        items.reserve_exact(room);
    }
    Ok(())
}

/// Returns some bytes of a reservation to its pool.
pub(crate) fn release(memory: &mut Reservation, bytes: usize) {
    memory.resize(memory.bytes() - bytes);
}
