//! The min-heap of a top-k list: k cells, k words with the places of their names, and the arena that holds the names.
//!
//! Ties are broken as in Redis, because clients see which item is expelled.

use std::ops::Range;

use coterie_types::command::{Error, Host, Outcome};

use super::{Cell, TopK};
use crate::command::PROBE_NS;
use crate::draft::CHANGED_WORD_BYTES;
use crate::pages::{WORD, Words};
use crate::sketch::Header;

/// The place of a name in the arena.
#[derive(Clone, Copy, PartialEq, Default)]
struct Span {
    offset: u32,
    length: u32,
}

/// The default is a vacant entry. That of the empty name has another fingerprint.
#[derive(Clone, Copy, PartialEq, Default)]
struct Entry {
    cell: Cell,
    name: Span,
}

impl TopK {
    fn cell_index(&self, rank: usize) -> usize {
        self.grid.cells() + rank
    }

    fn span_index(&self, rank: usize) -> usize {
        self.cell_index(self.k as usize) + rank
    }

    pub(super) fn arena_offset(&self) -> usize {
        self.span_index(self.k as usize) * WORD
    }

    fn range(&self, name: Span) -> Range<usize> {
        let start = self.arena_offset() + name.offset as usize;
        start..start + name.length as usize
    }

    pub(super) fn count_at(&self, array: &impl Words, rank: usize) -> u32 {
        Cell::from(array.word(self.cell_index(rank))).count
    }

    fn entry(&self, array: &impl Words, rank: usize) -> Entry {
        let span = array.word(self.span_index(rank));
        // Not even a damaged span leaves the arena.
        let offset = (span as u32).min(self.arena_used);
        let length = ((span >> u32::BITS) as u32).min(self.arena_used - offset);
        Entry {
            cell: array.word(self.cell_index(rank)).into(),
            name: Span { offset, length },
        }
    }

    fn set_entry(&self, array: &mut impl Words, rank: usize, Entry { cell, name }: Entry) {
        array.set(self.cell_index(rank), cell.into());
        array.set(
            self.span_index(rank),
            u64::from(name.length) << u32::BITS | u64::from(name.offset),
        );
    }

    /// Returns the time to go through all entries, in nanoseconds.
    pub(super) fn heap_work(&self) -> usize {
        self.k as usize * 4 * PROBE_NS + 4 * self.arena_used as usize
    }

    /// Returns all entries with their names, in the order of the heap.
    pub(super) fn entries(&self, array: &impl Words) -> impl Iterator<Item = (Cell, Vec<u8>)> {
        // Damaged spans may overlap, and must not multiply the arena.
        let mut left = self.arena_used;
        (0..self.k as usize).map(move |rank| {
            let Entry { cell, mut name } = self.entry(array, rank);
            name.length = name.length.min(left);
            left -= name.length;
            (cell, array.bytes(self.range(name)).collect())
        })
    }

    /// Writes all entries anew, into an arena that has room for their names.
    pub(super) fn set_entries(
        &mut self,
        array: &mut impl Words,
        entries: &[(Cell, impl AsRef<[u8]>)],
    ) {
        self.arena_used = 0;
        for (rank, (cell, name)) in entries.iter().enumerate() {
            let name = self.store_name(array, name.as_ref(), Span::default());
            self.set_entry(array, rank, Entry { cell: *cell, name });
        }
    }

    /// Returns where the heap has an item.
    #[inline]
    pub(super) fn rank(&self, array: &impl Words, item: &[u8], fingerprint: u32) -> Option<usize> {
        let first = self.cell_index(0);
        let found = array.find(first..self.cell_index(self.k as usize), |index, word| {
            Cell::from(word).fingerprint == fingerprint && self.has_name(array, index - first, item)
        });
        Some(found? - first)
    }

    /// Out of line, it leaves the scan of fingerprints a tight loop.
    #[inline(never)]
    fn has_name(&self, array: &impl Words, rank: usize, item: &[u8]) -> bool {
        array
            .bytes(self.range(self.entry(array, rank).name))
            .eq(item.iter().copied())
    }

    /// Lists an item with its new count, unless that is below all others. Returns the item that it expels, if any.
    pub(super) fn offer(
        &mut self,
        array: &mut impl Words,
        item: &[u8],
        cell: Cell,
        host: &dyn Host,
    ) -> Outcome<Option<Vec<u8>>> {
        if cell.count < self.count_at(array, 0) {
            return Ok(None);
        }
        if let Some(rank) = self.rank(array, item, cell.fingerprint) {
            let name = self.entry(array, rank).name;
            self.sift_down(array, rank, Entry { cell, name });
            return Ok(None);
        }
        let mut lightest = self.entry(array, 0);
        host.allow_work(lightest.name.length as usize)?;
        host.allow_memory(item.len() / WORD * CHANGED_WORD_BYTES)?;
        if item.len() > lightest.name.length.max(self.arena_bytes - self.arena_used) as usize {
            self.repack(array, item.len(), host)?;
            lightest = self.entry(array, 0);
        }
        let expelled = (lightest != Entry::default())
            .then(|| array.bytes(self.range(lightest.name)).collect());
        let name = self.store_name(array, item, lightest.name);
        self.sift_down(array, 0, Entry { cell, name });
        Ok(expelled)
    }

    fn sift_down(&self, array: &mut impl Words, mut rank: usize, entry: Entry) {
        let start = rank;
        loop {
            let children = 2 * rank + 1..(2 * rank + 3).min(self.k as usize);
            match children.map(|it| (self.count_at(array, it), it)).min() {
                Some((count, child))
                    if count < entry.cell.count || (count == entry.cell.count && rank == start) =>
                {
                    let lighter = self.entry(array, child);
                    self.set_entry(array, rank, lighter);
                    rank = child;
                }
                _ => return self.set_entry(array, rank, entry),
            }
        }
    }

    /// Writes a name over one that is no longer needed if it fits there, and otherwise into the free rest of the arena.
    fn store_name(&mut self, array: &mut impl Words, name: &[u8], unneeded: Span) -> Span {
        let mut span = Span {
            length: name.len() as u32,
            ..unneeded
        };
        if span.length > unneeded.length {
            span.offset = self.arena_used;
            self.arena_used += span.length;
        }
        array.set_bytes(self.range(span).start, name);
        span
    }

    /// Closes the gaps between the names, and resizes the arena to have room for this many more bytes.
    fn repack(&mut self, array: &mut impl Words, wanted: usize, host: &dyn Host) -> Outcome {
        const SLACK_BYTES_MIN: usize = 256;
        let k = self.k as usize;
        host.allow_work(2 * self.heap_work())?;
        host.allow_memory((k + self.arena_used as usize / WORD) * CHANGED_WORD_BYTES)?;
        let entries = Vec::from_iter(self.entries(array));
        let needed = wanted + entries.iter().map(|it| it.1.len()).sum::<usize>();
        // The slack is proportional to the work of repacking, so each byte of a name pays a constant share of that.
        let slack = SLACK_BYTES_MIN.max(needed / 8 + 4 * k);
        let bytes = u32::try_from(needed + slack).ok();
        let resized = bytes.and_then(|arena_bytes| {
            TopK {
                arena_bytes,
                arena_used: 0,
                ..*self
            }
            .checked()
            .ok()
        });
        *self = resized.ok_or(Error::line("TopK: the listed items would exceed 4 GiB"))?;
        self.set_entries(array, &entries);
        Ok(())
    }
}
