//! The exact peak of allocated memory, for tests. jemalloc's own peaks are per thread, and miss up to 100 kB.
//!
//! Only builds with debug assertions count, and only once they are asked, because all threads share the counter.

use std::sync::atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed};

const IS_AVAILABLE: bool = cfg!(all(debug_assertions, feature = "jemalloc", not(fuzzing)));

static IS_COUNTING: AtomicBool = AtomicBool::new(false);
/// Bytes allocated minus bytes freed since the last [`take`].
static GROWTH: AtomicIsize = AtomicIsize::new(0);
static PEAK: AtomicIsize = AtomicIsize::new(0);

/// Counts that an allocation has changed its size.
#[cfg(all(feature = "jemalloc", not(fuzzing)))]
#[inline]
pub(super) fn count(old_bytes: usize, new_bytes: usize) {
    if IS_AVAILABLE && IS_COUNTING.load(Relaxed) {
        let change = new_bytes.wrapping_sub(old_bytes).cast_signed();
        let growth = GROWTH.fetch_add(change, Relaxed).wrapping_add(change);
        if growth > PEAK.load(Relaxed) {
            PEAK.fetch_max(growth, Relaxed);
        }
    }
}

/// Returns by how many bytes allocated memory has exceeded that of the last call; `None` if this build does not count.
pub fn take() -> Option<usize> {
    IS_AVAILABLE.then(|| {
        IS_COUNTING.store(true, Relaxed);
        GROWTH.store(0, Relaxed);
        PEAK.swap(0, Relaxed).cast_unsigned()
    })
}
