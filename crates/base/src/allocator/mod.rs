//! The allocator of the process: its size classes, statistics and controls.

pub mod arena;
pub mod defragment;
// The sanitizer of the fuzzer sees only the system allocator.
#[cfg(all(feature = "jemalloc", not(fuzzing)))]
mod global;
#[cfg(feature = "jemalloc")]
mod jemalloc;
pub mod peak;
mod size_class;
#[cfg(feature = "jemalloc")]
mod slabs;

use std::io;

pub use size_class::{QUANTUM, size_class};

use crate::test_hooks::is_unit_test;

/// Memory of the process as the allocator sees it, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Statistics {
    /// Bytes that the program has allocated.
    pub allocated: usize,
    /// Pages that contain these allocations.
    pub active: usize,
    /// Physical memory that the allocator holds.
    pub resident: usize,
}

/// An allocator that reports the memory of the process.
pub trait Controls {
    /// Returns the current figures.
    fn statistics(&self) -> Option<Statistics>;

    /// Returns the figures that [`Controls::statistics`] has last found, which is much cheaper.
    fn last_statistics(&self) -> Option<Statistics>;

    /// Prepares the current thread to move allocations, until the result is dropped.
    fn slabs(&self) -> io::Result<Box<dyn defragment::Slabs>>;

    /// Returns the allocator's name and version.
    fn name(&self) -> String;

    /// Returns unused pages to the operating system. May take long.
    fn purge(&self) -> io::Result<()>;

    /// Returns the allocator's own report, a text of some tens of kilobytes.
    fn report(&self) -> io::Result<Vec<u8>>;
}

#[cfg(feature = "jemalloc")]
const CONTROLS: Option<&dyn Controls> = Some(&jemalloc::Jemalloc);
#[cfg(not(feature = "jemalloc"))]
const CONTROLS: Option<&dyn Controls> = None;

/// Returns the controls of the allocator, unless the embedding program has chosen its own.
///
/// Unit tests run many nodes in one process, whose total says nothing about any of them. They go without, which also
/// tests that configuration without another build.
pub fn controls() -> Option<&'static dyn Controls> {
    CONTROLS.filter(|_| !is_unit_test())
}

/// Returns unused pages to the operating system if they exceed this many bytes. May take long.
pub fn purge_above(bytes: usize) -> io::Result<()> {
    let is_above = |it: Statistics| it.resident.saturating_sub(it.active) > bytes;
    match controls() {
        Some(allocator) if allocator.statistics().is_some_and(is_above) => allocator.purge(),
        _ => Ok(()),
    }
}
