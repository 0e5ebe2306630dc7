//! Keeps the data of a small cache in one arena of the allocator.
//!
//! jemalloc gives threads different arenas. A thread that evicts a key for each new one reuses the memory through its
//! thread cache. But what is freed in bursts, as while a node catches up, returns to its arena and is of no use to others.

use std::sync::atomic::{AtomicBool, Ordering};

/// A larger cache has room for such bursts, so its threads need not contend for one arena's locks.
const SMALL_CACHE_BYTES: u64 = 256 << 20;

static IS_SHARED: AtomicBool = AtomicBool::new(false);

/// Makes [`join`] take effect in this process, if a cache with this `maxmemory` is small.
pub fn share_if_small(maxmemory: u64) {
    if (1..=SMALL_CACHE_BYTES).contains(&maxmemory) {
        IS_SHARED.store(true, Ordering::Relaxed);
    }
}

/// Has the current thread allocate from the shared arena, if there is one. For threads that create keys.
pub fn join() {
    #[cfg(feature = "jemalloc")]
    if IS_SHARED.load(Ordering::Relaxed) {
        // SAFETY: the name ends with a NUL, and `thread.arena` takes an `unsigned` (jemalloc(3)). Arena 0 always exists.
        let joined = unsafe { tikv_jemalloc_ctl::raw::write(b"thread.arena\0", 0u32) };
        if let Err(error) = joined {
            tracing::warn!(%error, "a thread keeps its own arena: memory may exceed maxmemory");
        }
    }
}
