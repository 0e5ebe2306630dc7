//! Reserves the growth of a running script's heap in the pool of working memory.
//!
//! Lua's allocator takes a limit but no callback. So the limit is the size of the whole pool, and the reservation follows the
//! heap at each check of the time. The state belongs to the thread, like the interpreter, since finalizers need it too.

use std::cell::RefCell;
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, PoolExhausted, Reservation};

use crate::Interpreter;
use crate::watch::{MEMORY_BYTES_MAX, no_memory};

/// Growth that needs no reservation, so that small scripts work while the pool is full.
const FREE_BYTES: usize = 1 << 20;

struct Heap {
    /// The size up to which nothing is reserved.
    base_bytes: usize,
    reservation: Reservation,
    refusal: Option<PoolExhausted>,
}

thread_local!(static HEAP: RefCell<Option<Heap>> = const { RefCell::new(None) });

/// Ends the reservation, after a panic too.
struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        HEAP.set(None);
    }
}

impl Interpreter {
    /// Runs scripts with their heap reserved in a pool.
    ///
    /// # Errors
    /// The pool had no room. Their changes must be rolled back.
    pub fn within<R>(
        &mut self,
        pool: &Arc<MemoryPool>,
        run: impl FnOnce(&mut Self) -> R,
    ) -> Result<R, PoolExhausted> {
        let _running = Running;
        HEAP.set(Some(Heap {
            base_bytes: self.sandbox.lua.used_memory() + FREE_BYTES,
            reservation: pool.reservation(Consumer::Command),
            refusal: None,
        }));
        let result = run(self);
        refusal().map_or(Ok(result), Err)
    }
}

pub(crate) fn refusal() -> Option<PoolExhausted> {
    HEAP.with_borrow(|heap| heap.as_ref()?.refusal)
}

/// Returns the size that the heap may reach if nothing else uses the pool.
pub(crate) fn bytes_max() -> usize {
    let of = |heap: &Heap| {
        heap.base_bytes
            .saturating_add(heap.reservation.pool().limit())
    };
    // Finalizers also run while a thread ends.
    let bytes = HEAP.try_with(|heap| heap.borrow().as_ref().map(of));
    bytes
        .ok()
        .flatten()
        .map_or(MEMORY_BYTES_MAX, |it| it.min(MEMORY_BYTES_MAX))
}

/// Makes the reservation cover a heap of this size.
pub(crate) fn reserve(bytes: usize) -> mlua::Result<()> {
    HEAP.with_borrow_mut(|heap| {
        let Some(heap) = heap else { return Ok(()) };
        if heap.refusal.is_none() {
            heap.refusal = heap
                .reservation
                .try_resize(bytes.saturating_sub(heap.base_bytes))
                .err();
        }
        heap.refusal.map_or(Ok(()), |_| Err(no_memory()))
    })
}

/// Turns a failed allocation into a refusal of the pool, if that has set the limit.
pub(crate) fn note_exhausted() {
    if bytes_max() < MEMORY_BYTES_MAX {
        let _ = reserve(bytes_max() + FREE_BYTES);
    }
}
