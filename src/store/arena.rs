//! Keeps the data of a cache in one arena of the allocator.
//!
//! jemalloc gives threads different arenas, and memory that is freed in one is of no use to another. A cache replaces all
//! its keys, and after a restart or a failover other threads allocate the new ones. With separate arenas, the process
//! would grow towards twice `maxmemory` until the last old key of each page is evicted.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_SHARED: AtomicBool = AtomicBool::new(false);

/// Makes [`join`] take effect in this process. Thread caches keep most allocations away from the arena's locks.
pub(crate) fn share() {
    IS_SHARED.store(true, Ordering::Relaxed);
}

/// Has the current thread allocate from the shared arena, if there is one. For threads that create keys.
pub(crate) fn join() {
    if IS_SHARED.load(Ordering::Relaxed) {
        // SAFETY: the name ends with a NUL, and `thread.arena` takes an `unsigned` (jemalloc(3)). Arena 0 always exists.
        let joined = unsafe { tikv_jemalloc_ctl::raw::write(b"thread.arena\0", 0u32) };
        if let Err(error) = joined {
            tracing::warn!(%error, "a thread keeps its own arena: memory may exceed maxmemory");
        }
    }
}
