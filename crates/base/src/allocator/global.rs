//! The allocator of the process: jemalloc, kept on its fast path.
//!
//! With size classes that are 8 bytes apart, jemalloc takes a slower path for an alignment of 16, which Lua and hash
//! maps always ask for. But a size class is aligned to each power of two up to a page that divides it, so rounding the
//! size up does the same.

use std::alloc::{GlobalAlloc, Layout};

use tikv_jemallocator::Jemalloc;

use super::peak;

struct Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Returns the layout to ask jemalloc for.
///
/// # Safety
/// Size and alignment must make a valid layout.
#[inline]
unsafe fn rounded(size: usize, align: usize) -> Layout {
    let (size, align) = match align {
        16 => ((size + 15) & !15, 8),
        _ => (size, align),
    };
    // SAFETY: the size of a valid layout can be rounded up to its alignment.
    unsafe { Layout::from_size_align_unchecked(size, align) }
}

// SAFETY: all calls go to jemalloc with the same mapping of layouts, which keeps the alignment (see the module and its
// test) and never lowers the size. The callers guarantee the rest.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        peak::count(0, layout.size());
        // SAFETY: see above.
        unsafe { Jemalloc.alloc(rounded(layout.size(), layout.align())) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        peak::count(0, layout.size());
        // SAFETY: see above.
        unsafe { Jemalloc.alloc_zeroed(rounded(layout.size(), layout.align())) }
    }

    #[inline]
    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        peak::count(layout.size(), 0);
        // SAFETY: see above.
        unsafe { Jemalloc.dealloc(start, rounded(layout.size(), layout.align())) }
    }

    #[inline]
    unsafe fn realloc(&self, start: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        peak::count(layout.size(), size);
        // SAFETY: see above.
        unsafe {
            let new = rounded(size, layout.align());
            Jemalloc.realloc(start, rounded(layout.size(), layout.align()), new.size())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::allocator::size_class;

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn large_allocations_are_of_the_expected_class() {
        for size in (600..3 << 20).step_by(1021) {
            let bytes = Vec::<u8>::with_capacity(size);
            // SAFETY: jemalloc has made this allocation, which is still alive.
            let usable = unsafe { tikv_jemallocator::usable_size(bytes.as_ptr()) };
            assert_eq!(usable, size_class(size), "{size}");
        }
    }

    #[test]
    fn allocations_are_aligned_and_of_the_expected_class() {
        for (size, align) in (1..600).flat_map(|size| [8, 16, 64].map(|align| (size, align))) {
            let layout = |size| Layout::from_size_align(size, align).unwrap();
            // SAFETY: each allocation is freed once, with its layout.
            unsafe {
                let ways = || {
                    [
                        ALLOCATOR.alloc(layout(size)),
                        ALLOCATOR.alloc_zeroed(layout(size)),
                        ALLOCATOR.realloc(ALLOCATOR.alloc(layout(20)), layout(20), size),
                    ]
                };
                for start in [ways(), ways(), ways()].concat() {
                    assert_eq!(std::hint::black_box(start).addr() % align, 0);
                    assert_eq!(
                        tikv_jemallocator::usable_size(start),
                        size_class(size.next_multiple_of(align))
                    );
                    ALLOCATOR.dealloc(start, layout(size));
                }
            }
        }
    }
}
