//! Asks the processor for cache lines before they are read.

use smallvec::SmallVec;

/// Number of keys that are worth prefetching together: more would push each other out of the caches.
pub const PREFETCH_KEYS: usize = 32;

/// Offsets in the first cache lines of an entry. A third one costs small entries more than it saves large ones.
pub(crate) const ENTRY_LINES: [usize; 2] = [0, 64];

/// Number of cache lines that are prefetched at the start of a packed collection, behind [`ENTRY_LINES`].
pub(crate) const PACKED_LINES: usize = 4;
/// Number of times that a [`Burst`] asks for each line. A processor may drop prefetches while it has many under way, and one
/// for a line that is coming costs next to nothing.
const PASSES: usize = 3;

/// Addresses to prefetch with nothing in between. They need not be valid any more by then.
#[derive(Default)]
pub(crate) struct Burst(SmallVec<*const u8, { (PACKED_LINES + 1) * PREFETCH_KEYS }>);

impl Burst {
    #[inline]
    pub fn add(&mut self, address: *const u8) {
        self.0.push(address);
    }

    /// Prefetches the cache lines at these offsets from each address.
    #[inline]
    pub fn load<const LINES: usize>(&self, lines: [usize; LINES]) {
        for _ in 0..PASSES {
            for offset in lines {
                (self.0.iter()).for_each(|address| prefetch_line(address.wrapping_add(offset)));
            }
        }
    }
}

/// Begins to load the cache line with an address, which need not be valid. Into the second level: the first has room for
/// fewer loads at a time.
#[inline]
#[allow(unsafe_code, unused_variables)]
pub(crate) fn prefetch_line(address: *const u8) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: a prefetch never faults, whatever the address, and changes nothing a program can see.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T1, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T1>(address.cast());
    }
}
