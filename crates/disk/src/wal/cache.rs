//! Takes the synced segments of a fast log out of the page cache, so that the next segments get the same pages.
//!
//! Otherwise the log goes through all free memory. In a virtual machine, the first use of a page costs several times as much
//! as filling it. Only speed depends on this.

use std::ops::Range;

use tokio::time::Instant;

use super::options::Durability;
use super::preparer::FILLED_FAST;
use super::segment::segment_name;
use super::shared::Shared;

/// Tracks which segments are still to be taken out.
#[derive(Default)]
pub(super) struct Cache {
    /// The segment that the durable mark is in, and since when.
    current: Option<(u32, Instant)>,
    first_cached: u32,
}

impl Cache {
    /// To be called after a sync. Does I/O.
    pub(super) fn trim(&mut self, shared: &Shared) {
        let current = shared.marks.durable().segment();
        // With `always`, a recycled segment is written in parts of pages, which would have to be read first.
        if shared.durability() == Durability::Always || shared.takes_space {
            self.current = None;
            return;
        }
        let needed = shared.retention.lock().first_needed();
        for number in self.passed(current, needed, Instant::now()) {
            let path = shared.directory.join(segment_name(number));
            // It may have been removed already.
            if let Ok(file) = shared.files.open_for_reading(&path) {
                file.uncache();
            }
        }
    }

    /// Returns the segments to take out, now that those before `current` are synced. Other nodes will read those from `needed` on.
    fn passed(&mut self, current: u32, needed: Option<u32>, now: Instant) -> Range<u32> {
        let before = self.current;
        if before.is_some_and(|(number, _)| number == current) {
            return 0..0;
        }
        self.current = Some((current, now));
        if before.is_none_or(|(_, since)| now - since >= FILLED_FAST) {
            self.first_cached = current;
        }
        let end = needed.map_or(current, |needed| needed.clamp(self.first_cached, current));
        std::mem::replace(&mut self.first_cached, end)..end
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn segments_leave_if_they_were_filled_fast_and_nobody_needs_them() {
        let (mut cache, began) = (Cache::default(), Instant::now());
        let mut passed = |current, needed, seconds| {
            Vec::from_iter(cache.passed(current, needed, began + Duration::from_secs(seconds)))
        };
        assert_eq!(passed(7, None, 0), [0u32; 0]);
        assert_eq!(passed(7, None, 1), [0u32; 0]);
        assert_eq!(passed(8, None, 2), [7]);
        assert_eq!(passed(9, Some(3), 3), [0u32; 0]);
        assert_eq!(passed(11, Some(10), 4), [8, 9]);
        assert_eq!(passed(12, None, 60), [0u32; 0]);
        assert_eq!(passed(13, None, 61), [12]);
    }
}
