//! The unread bytes of a string, of which writers save the pages that they overwrite.

use std::collections::BTreeMap;
use std::ops::Range;

use super::item::Item;

const PAGE_BYTES: usize = 1024;
/// Memory of a saved page, with its share of the map.
const SAVED_BYTES: usize = PAGE_BYTES + 48;

pub struct UnreadText {
    /// It begins with a page, and ends where the string did.
    unread: Range<usize>,
    /// Pages by their offsets.
    saved: BTreeMap<usize, Box<[u8]>>,
}

impl UnreadText {
    pub fn new(length: usize) -> Self {
        UnreadText {
            unread: 0..length,
            saved: BTreeMap::new(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.unread.is_empty()
    }

    pub fn saved_bytes(&self) -> usize {
        self.saved.len() * SAVED_BYTES
    }

    /// Saves the pages with bytes that are about to change, but stops once they take more than `bytes_max`.
    pub fn save(&mut self, text: &[u8], changed: Range<usize>, bytes_max: usize) {
        let first = (changed.start - changed.start % PAGE_BYTES).max(self.unread.start);
        for offset in (first..changed.end.min(self.unread.end)).step_by(PAGE_BYTES) {
            let page = offset..self.unread.end.min(offset + PAGE_BYTES);
            self.saved
                .entry(offset)
                .or_insert_with(|| text[page].into());
            if self.saved_bytes() > bytes_max {
                return;
            }
        }
    }

    /// Visits about this many bytes.
    pub fn read(&mut self, text: &[u8], bytes: usize, visit: &mut dyn FnMut(Item<'_>)) {
        let length = self.unread.end;
        let end =
            length.min((self.unread.start + bytes.clamp(1, length)).next_multiple_of(PAGE_BYTES));
        while self.unread.start < end {
            let offset = self.unread.start;
            let page = self.saved.remove(&offset);
            let unchanged_end = self.saved.keys().next().map_or(end, |next| end.min(*next));
            let bytes = page
                .as_deref()
                .unwrap_or_else(|| &text[offset..unchanged_end]);
            visit(Item::Text {
                length,
                offset,
                bytes,
            });
            self.unread.start += bytes.len();
        }
    }
}
