//! Limits the work and memory of a request, so that a path which explodes fails quickly.

use std::cell::{Cell, RefCell};

use coterie_base::working_memory::{PoolExhausted, Reservation};
use coterie_types::Value;

use crate::document::Document;
use crate::path::Patterns;

/// The steps that any request may take, which last some tens of milliseconds.
const STEPS_MIN: usize = 1 << 20;
/// The further steps for each byte of the input. They let a request pass over its documents several times.
const STEPS_PER_INPUT_BYTE: usize = 16;
/// A document counts as at least this many bytes for each value, although a value may take only one.
const BYTES_PER_VALUE_MIN: usize = 4;
/// The steps that last about a millisecond.
const STEPS_SHORT: usize = 1 << 15;
/// The bytes that the edits of a long request may write for no steps, as when one value goes to many places.
const FREE_WRITTEN_BYTES: usize = 64 << 20;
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
    text_bytes_max: usize,
    free_written_bytes: Cell<usize>,
    memory: Option<RefCell<Reservation>>,
    refusal: Cell<Option<PoolExhausted>>,
    /// The memory of the admitted documents, and an estimate of what applying the edits copies of it.
    document_bytes: Cell<usize>,
    copied_bytes: Cell<usize>,
    /// The part of that which is reserved for the copies in which a command tries its edits.
    reserved_copies: Cell<usize>,
    /// The last admitted document. Counting its values takes a pass over it, so that waits until the steps run out.
    uncounted: RefCell<Option<Document>>,
    /// The regular expressions that have been paid for.
    pub(crate) patterns: RefCell<Patterns>,
}

impl Budget {
    /// Returns a budget that grows with the input.
    pub fn full() -> Budget {
        Budget {
            free_written_bytes: Cell::new(FREE_WRITTEN_BYTES),
            ..Budget::of(STEPS_MIN)
        }
    }

    /// Returns a budget that begins with this many steps.
    pub fn of(steps: usize) -> Budget {
        Budget {
            steps: Cell::new(steps),
            is_short: false,
            text_bytes_max: usize::MAX,
            free_written_bytes: Cell::new(0),
            memory: None,
            refusal: Cell::new(None),
            document_bytes: Cell::new(0),
            copied_bytes: Cell::new(0),
            reserved_copies: Cell::new(0),
            uncounted: RefCell::default(),
            patterns: RefCell::default(),
        }
    }

    /// Returns the budget for a thread that other clients share.
    pub fn short() -> Budget {
        Budget {
            is_short: true,
            ..Budget::of(STEPS_SHORT)
        }
    }

    /// Also limits each JSON text that is printed, which is in memory before a reply can refuse it.
    #[must_use]
    pub fn with_text_limit(self, text_bytes_max: usize) -> Budget {
        Budget {
            text_bytes_max,
            ..self
        }
    }

    /// Also reserves the memory of matches, texts and edits.
    #[must_use]
    pub fn with_memory(self, memory: Reservation) -> Budget {
        Budget {
            memory: Some(memory.into()),
            ..self
        }
    }

    #[inline]
    pub fn reserve(&self, bytes: usize) -> Result<(), Exhausted> {
        let Some(memory) = &self.memory else {
            return Ok(());
        };
        memory.borrow_mut().try_grow(bytes).map_err(|refusal| {
            self.refusal.set(Some(refusal));
            Exhausted
        })
    }

    /// Adds an item to a list, and reserves the capacity by which that grows.
    #[inline]
    pub(crate) fn push<T>(&self, items: &mut Vec<T>, item: T) -> Result<(), Exhausted> {
        if items.len() == items.capacity() {
            let more = (items.len() / 2).max(4);
            self.reserve(more * size_of::<T>())?;
            items.reserve_exact(more);
        }
        items.push(item);
        Ok(())
    }

    /// Notes that all that was reserved has been freed.
    pub fn release(&self) {
        if let Some(memory) = &self.memory {
            memory.borrow_mut().resize(0);
        }
    }

    /// Returns the reason for [`Exhausted`], if that was a lack of memory.
    pub fn refusal(&self) -> Option<PoolExhausted> {
        self.refusal.get()
    }

    /// Returns about how much of the documents is copied when the edits are applied.
    pub fn copied_bytes(&self) -> usize {
        self.copied_bytes.get().min(self.document_bytes.get())
    }

    /// Reserves what applying the edits so far to a copy of their document takes.
    pub(crate) fn reserve_copies(&self) -> Result<(), Exhausted> {
        self.reserve(self.copied_bytes() - self.reserved_copies.get())?;
        self.reserved_copies.set(self.copied_bytes());
        Ok(())
    }

    /// Notes that those copies have been freed.
    pub fn release_copies(&self) {
        if let Some(memory) = &self.memory {
            let mut memory = memory.borrow_mut();
            let rest = memory.bytes().saturating_sub(self.reserved_copies.take());
            memory.resize(rest);
        }
    }

    pub(crate) fn expect_copy(&self, bytes: usize) {
        self.copied_bytes.update(|sum| sum + bytes);
    }

    pub(crate) fn admit_document(&self, document: &Document) {
        self.document_bytes
            .update(|sum| sum + document.allocated_bytes());
        if !self.is_short {
            self.admit(document.root().encoded_bytes_max());
            self.uncounted.replace(Some(document.clone()));
        }
    }

    #[cold]
    fn admit_values(&self) {
        if let Some(document) = self.uncounted.take() {
            let bytes = document.root().count_values() * BYTES_PER_VALUE_MIN;
            self.admit(bytes.saturating_sub(document.root().encoded_bytes_max()));
        }
    }

    /// Allows for input of this size.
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
        if steps > self.steps.get() {
            self.admit_values();
        }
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

    /// Pays for the values that an edit writes.
    pub(crate) fn spend_written(&self, bytes: usize) -> Result<(), Exhausted> {
        let free = self.free_written_bytes.get().min(bytes);
        self.free_written_bytes.update(|left| left - free);
        self.spend_text(bytes - free)
    }

    pub(crate) fn text_bytes_left(&self) -> usize {
        let may_run_out = |it: &Document| it.root().encoded_bytes_max() > self.steps.get();
        if self.uncounted.borrow().as_ref().is_some_and(may_run_out) {
            self.admit_values();
        }
        (self.steps.get().saturating_mul(TEXT_BYTES_PER_STEP)).min(self.text_bytes_max)
    }

    /// Asks for work on at most this many bytes. It is often far less, so only a short budget pays.
    pub(crate) fn allow_bytes(&self, bytes: usize) -> Result<(), Exhausted> {
        self.spend_bytes(if self.is_short { bytes } else { 0 })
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
