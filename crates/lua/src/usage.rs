//! Total memory of the interpreters of all threads.

use std::cell::Cell;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Sum over all interpreters of this process, in bytes.
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

/// Memory of one interpreter as last reported, in bytes; subtracted from the total when dropped.
#[derive(Default)]
pub(crate) struct Usage(Cell<usize>);

impl Usage {
    pub(crate) fn note(&self, bytes: usize) {
        let before = self.0.replace(bytes);
        // A decrease is added as its two's complement.
        TOTAL_BYTES.fetch_add(bytes.wrapping_sub(before), Relaxed);
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        self.note(0);
    }
}

/// Memory of all interpreters, each measured after its last script, in bytes.
pub fn interpreter_bytes() -> usize {
    TOTAL_BYTES.load(Relaxed)
}
