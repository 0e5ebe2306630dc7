//! Takes the page faults of a large record before it is appended, since all writers wait while it is copied.

use std::sync::Arc;

use super::log::Log;
use super::segment::{LARGE_BYTES, Segment};

impl Log {
    /// Prefaults the pages that a payload of `bytes` would get now, after [`Log::room`] has approved it. Does I/O.
    pub fn prefault(&self, bytes: usize) {
        let shared = self.shared();
        let Some((segment, range)) = shared.tail.lock().next_to_prefault(bytes) else {
            return;
        };
        let Some(_open) = Open::of(self, &segment) else {
            return;
        };
        // In pieces, since the kernel holds a lock of the whole address space meanwhile.
        for start in range.clone().step_by(LARGE_BYTES) {
            segment.warm(start..start.saturating_add(LARGE_BYTES as u32).min(range.end));
        }
    }
}

/// Keeps a segment from being recycled.
struct Open<'a>(&'a Log, u64);

impl<'a> Open<'a> {
    fn of(log: &'a Log, segment: &Arc<Segment>) -> Option<Self> {
        let mut retention = log.shared().retention.lock();
        let reader = retention.reader();
        retention
            .open(reader, segment.number)
            .then(|| Open(log, reader))
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.shared().retention.lock().close(self.1);
    }
}
