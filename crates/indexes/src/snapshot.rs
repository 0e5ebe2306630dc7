//! Lets a long query go on with a snapshot of its index, so that writes and other queries need not wait for it (Q3).
//!
//! The first write after that copies the index's tables of pages, and each write the pages that it changes. A query therefore
//! keeps the lock for about as long as the former takes, and pays for the latter with working memory.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

use coterie_base::lock::ReadGuard;
use coterie_base::working_memory::Reservation;
use coterie_executor::node::Node;
use coterie_search::Index;
use tokio::time::Instant;

use crate::contents::Contents;
use crate::live::LiveIndex;
use crate::pace::{Interrupt, MOMENT, Pace};
use crate::reservation;

/// The nanoseconds that a clone of an index takes for each document.
const CLONE_NS: u64 = 3;
/// Interval at which a snapshot measures the memory that only it still needs.
const MEASURE_EVERY: Duration = Duration::from_millis(10);

/// The fields are dropped in this order, so a writer never finds the pin of a query that has ended under the lock.
pub struct Snapshot<'i> {
    pub index: Arc<Index>,
    _pin: Arc<()>,
    lock: Cell<Option<ReadGuard<'i, Contents>>>,
    live: &'i LiveIndex,
    /// The time at which it gives up the lock, or measures again.
    due: Cell<Instant>,
    memory: RefCell<Reservation>,
    is_refused: Cell<bool>,
}

impl<'i> Snapshot<'i> {
    pub fn pin(node: &Node, live: &'i LiveIndex, contents: ReadGuard<'i, Contents>) -> Self {
        let copying = Duration::from_nanos(CLONE_NS * contents.index.len() as u64);
        Snapshot {
            index: contents.index.clone(),
            _pin: contents.pins.clone(),
            lock: Cell::new(Some(contents)),
            live,
            due: Cell::new(Instant::now() + MOMENT + copying),
            memory: reservation(node).into(),
            is_refused: Cell::new(false),
        }
    }

    /// Gives up the lock now, as a query must before it waits for a partition.
    pub fn release(&self) {
        self.lock.take();
    }

    /// Must be called often while the query runs. Returns whether the snapshot still fits in the working memory.
    pub fn review(&self) -> bool {
        let now = Instant::now();
        if now < self.due.get() {
            return true;
        }
        self.due.set(now + MEASURE_EVERY);
        if self.lock.take().is_some() {
            return true;
        }
        let changed = (self.live.try_contents()).filter(|it| !Arc::ptr_eq(&it.index, &self.index));
        let Some(bytes) = changed.map(|it| self.index.unshared_memory(&it.index)) else {
            return true;
        };
        let fits = self.memory.borrow_mut().try_resize(bytes).is_ok();
        self.is_refused.set(self.is_refused.get() || !fits);
        fits
    }

    /// Passes on the outcome of matching, or `None` if that has failed only for the snapshot's memory, and can succeed under the lock.
    pub fn end<T>(
        self,
        outcome: Result<T, Interrupt>,
        pace: &Pace,
    ) -> Result<Option<T>, Interrupt> {
        match outcome {
            Err(it) if self.has_caused(&it) && !pace.is_over() => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    fn has_caused(&self, interrupt: &Interrupt) -> bool {
        match interrupt {
            Interrupt::Timeout => self.is_refused.get(),
            Interrupt::Memory(it) => {
                let held = self.memory.borrow().bytes();
                held > 0 && it.needed <= it.available + held
            }
            _ => false,
        }
    }
}
