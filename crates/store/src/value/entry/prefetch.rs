//! Tells which cache lines of an entry are about to be read.

use crate::Entry;
use crate::containers::prefetch::{Burst, PACKED_LINES};
use crate::containers::table::Table;

impl Burst {
    #[inline(always)]
    pub fn add_entry(&mut self, table: &Table<Entry>, hash: u64) {
        if let Some(entry) = table.find(hash, |_| true) {
            self.add(entry.start());
        }
    }

    /// Adds the start of a packed collection, and its end, where searches begin.
    #[inline]
    pub(crate) fn add_packed(&mut self, entry: &Entry) {
        let bytes = entry.inline();
        for line in bytes.chunks(64).skip(1).take(PACKED_LINES) {
            self.add(line.as_ptr());
        }
        self.add(bytes.as_ptr_range().end.wrapping_sub(1));
    }
}
