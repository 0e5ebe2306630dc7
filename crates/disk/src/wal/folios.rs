//! Splits the large folios at the end of a slow log, so that a sync writes only the pages that have changed.
//!
//! A store to a map dirties its whole folio, which can have 2 MiB. A fast log fills that anyway, and saves page faults by it.
//! Only the number of written bytes depends on this.

use super::offset::LogOffset;
use super::segment::Segment;

/// A log is slow if it grows by less than this between two syncs.
const SLOW_BYTES: u32 = 256 << 10;
/// Dirty folios can't be split, so this stays ahead of the records and the prefaulting until the next sync.
const AHEAD_BYTES: u32 = 128 << 10;
/// The sizes of folios are unknown. One of less than this may be passed over.
const STEP_BYTES: usize = 16 << 10;

/// Tracks the growth of the log, and how far its folios are split.
pub(super) struct Folios {
    synced: LogOffset,
    split: LogOffset,
}

impl Folios {
    pub fn new() -> Self {
        Folios {
            synced: LogOffset::ZERO,
            split: LogOffset::ZERO,
        }
    }

    /// To be called when a mapped segment has just been synced up to `end`, and the log has `appended` by now. May do I/O.
    pub(crate) fn split_if_slow(&mut self, segment: &Segment, end: LogOffset, appended: LogOffset) {
        let within = |at: LogOffset| (at.segment() == end.segment()).then(|| at.position());
        let before = within(std::mem::replace(&mut self.synced, end));
        let grown = end.position().saturating_sub(before.unwrap_or(0));
        let is_slow = grown < SLOW_BYTES;
        // Any append during a sync dirties the last folio again, so the pause after a burst is the best chance to split it.
        if (is_slow || appended <= end) && end.position() < segment.capacity {
            segment.split_folio(end.position());
        }
        if !is_slow {
            return;
        }
        let from = within(self.split).unwrap_or(0).max(end.position());
        let to = end.position().saturating_add(4 * grown + AHEAD_BYTES);
        for position in (from..to.min(segment.capacity)).step_by(STEP_BYTES).skip(1) {
            segment.split_folio(position);
            self.split = LogOffset::new(end.segment(), position);
        }
    }
}
