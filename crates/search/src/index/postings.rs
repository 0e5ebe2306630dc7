//! The documents that have a term, in the order of writing, with the term's occurrences in each.

use smallvec::SmallVec;

/// A block is the unit of growth and of compaction, so neither takes long.
const BLOCK_ENTRIES: usize = 1024;
const BLOCK_OCCURRENCES: usize = 1 << 16;
const POSITION_BITS: u32 = 21;
/// The bit of a payload that tells an offset into `Block::occurrences` from a single occurrence.
const SEVERAL: u32 = 1 << 31;

/// One indexed version of a key.
#[derive(Clone, Copy)]
pub(crate) struct Doc {
    /// Numbers only grow, so lists grow only at their ends, and a number tells whether a slot is still this version's.
    pub number: u64,
    /// The place in the tables of the index. Slots are reused, which keeps the tables dense.
    pub slot: u32,
}

/// The field and the position of a word, in 31 bits.
#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub(crate) struct Occurrence(u32);

impl Occurrence {
    pub const POSITION_MAX: u32 = (1 << POSITION_BITS) - 1;

    pub fn new(field: usize, position: u32) -> Occurrence {
        Occurrence((field as u32) << POSITION_BITS | position)
    }

    pub fn field(self) -> usize {
        (self.0 >> POSITION_BITS) as usize
    }

    pub fn position(self) -> u32 {
        self.0 & Self::POSITION_MAX
    }
}

struct Entry {
    /// The document's number above the block's base.
    offset: u32,
    slot: u32,
    /// The only occurrence, or `SEVERAL` and the place of their count, which they follow.
    payload: Occurrence,
}

/// Consecutive entries of a list. A block is never empty.
pub(crate) struct Block {
    base: u64,
    /// The number of the last entry, which skipping can read without touching the entries.
    last: u64,
    entries: Vec<Entry>,
    occurrences: Vec<Occurrence>,
}

impl Block {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (Doc, &[Occurrence])> {
        self.entries.iter().map(|entry| {
            (
                Doc {
                    number: self.base + u64::from(entry.offset),
                    slot: entry.slot,
                },
                self.occurrences(entry),
            )
        })
    }

    /// Returns the entries whose numbers are wanted, and reads no occurrences of the others.
    #[inline]
    pub fn select(
        &self,
        is_wanted: impl Fn(u64) -> bool,
    ) -> impl Iterator<Item = (u64, &[Occurrence])> {
        self.entries.iter().filter_map(move |entry| {
            let number = self.base + u64::from(entry.offset);
            is_wanted(number).then(|| (number, self.occurrences(entry)))
        })
    }

    #[inline]
    fn occurrences<'a>(&'a self, entry: &'a Entry) -> &'a [Occurrence] {
        if entry.payload.0 & SEVERAL == 0 {
            return std::slice::from_ref(&entry.payload);
        }
        let at = (entry.payload.0 & !SEVERAL) as usize;
        &self.occurrences[at + 1..][..self.occurrences[at].0 as usize]
    }

    fn has_room_for(&self, doc: Doc) -> bool {
        self.entries.len() < BLOCK_ENTRIES
            && self.occurrences.len() < BLOCK_OCCURRENCES
            && doc.number - self.base <= u64::from(u32::MAX)
    }

    /// Adds an occurrence to the last entry, and returns how many that now has.
    fn repeat(&mut self, occurrence: Occurrence) -> u32 {
        let entry = self.entries.last_mut().expect("a block is never empty");
        if entry.payload.0 & SEVERAL == 0 {
            let at = self.occurrences.len() as u32;
            self.occurrences.extend([Occurrence(1), entry.payload]);
            entry.payload = Occurrence(SEVERAL | at);
        }
        self.occurrences.push(occurrence);
        let count = &mut self.occurrences[(entry.payload.0 & !SEVERAL) as usize].0;
        *count += 1;
        *count
    }

    fn memory(&self) -> usize {
        size_of::<Block>()
            + self.entries.capacity() * size_of::<Entry>()
            + self.occurrences.capacity() * 4
    }
}

#[derive(Default)]
pub(crate) struct Postings {
    blocks: SmallVec<[Block; 1]>,
}

impl Postings {
    pub const ENTRY_BYTES: usize = size_of::<Entry>();

    pub fn blocks(&self) -> &[Block] {
        &self.blocks
    }

    /// Returns the number of the last entry, or 0 without one.
    pub fn last_number(&self) -> u64 {
        self.blocks.last().map_or(0, |block| block.last)
    }

    /// Returns the entries with higher numbers than this.
    pub fn after(&self, number: u64) -> impl Iterator<Item = (Doc, &[Occurrence])> {
        let first = self.blocks.partition_point(|block| block.last <= number);
        let entries = self.blocks[first..].iter().flat_map(Block::iter);
        entries.skip_while(move |(doc, _)| doc.number <= number)
    }

    pub fn cursor(&self) -> Cursor<'_> {
        Cursor {
            blocks: &self.blocks,
            at: 0,
            next: 0,
        }
    }

    pub fn memory(&self) -> usize {
        self.blocks.iter().map(Block::memory).sum()
    }

    /// Adds an occurrence in the newest document, and returns how many it has there. Growth is added to `memory`.
    pub fn push(&mut self, doc: Doc, occurrence: Occurrence, memory: &mut usize) -> u32 {
        let entry = |base| Entry {
            offset: (doc.number - base) as u32,
            slot: doc.slot,
            payload: occurrence,
        };
        match self.blocks.last_mut() {
            Some(block) if block.last == doc.number => {
                *memory -= block.memory();
                let count = block.repeat(occurrence);
                *memory += block.memory();
                return count;
            }
            Some(block) if block.has_room_for(doc) => {
                *memory -= block.memory();
                block.entries.push(entry(block.base));
                block.last = doc.number;
                *memory += block.memory();
            }
            _ => {
                let block = Block {
                    base: doc.number,
                    last: doc.number,
                    entries: vec![entry(doc.number)],
                    occurrences: Vec::new(),
                };
                *memory += block.memory();
                self.blocks.push(block);
            }
        }
        1
    }

    /// Drops the dead entries of one block, and joins the rest to the block before it as far as that has room.
    /// Returns how many it dropped, and the place of the next block.
    pub fn sweep(
        &mut self,
        at: usize,
        is_live: impl Fn(Doc) -> bool,
        memory: &mut usize,
    ) -> (usize, usize) {
        let swept = self.blocks.remove(at);
        *memory -= swept.memory();
        let first = at.saturating_sub(1);
        let mut kept = Postings {
            blocks: self.blocks.drain(first..at).collect(),
        };
        let mut dropped = 0;
        for (doc, occurrences) in swept.iter() {
            if is_live(doc) {
                for &occurrence in occurrences {
                    kept.push(doc, occurrence, memory);
                }
            } else {
                dropped += 1;
            }
        }
        let next = first + kept.blocks.len();
        self.blocks.insert_many(first, kept.blocks);
        (dropped, next)
    }
}

/// Looks up documents in ascending order.
pub(crate) struct Cursor<'a> {
    blocks: &'a [Block],
    at: usize,
    /// The list has no number from the last one sought up to this one, so most misses take one comparison.
    next: u64,
}

impl<'a> Cursor<'a> {
    #[inline]
    pub fn find(&mut self, number: u64) -> Option<&'a [Occurrence]> {
        if number < self.next {
            None
        } else {
            self.seek(number)
        }
    }

    fn seek(&mut self, number: u64) -> Option<&'a [Occurrence]> {
        if self.blocks.first()?.last < number {
            self.blocks = &self.blocks[self.blocks.partition_point(|block| block.last < number)..];
            self.at = 0;
            self.next = u64::MAX;
        }
        let block = self.blocks.first()?;
        let offset = number.saturating_sub(block.base) as u32;
        // Galloping takes time logarithmic in the distance, so it suits both dense and sparse lookups.
        let rest = &block.entries[self.at..];
        let (mut passed, mut reach) = (0, 8);
        while reach < rest.len() && rest[reach - 1].offset < offset {
            (passed, reach) = (reach, reach * 3);
        }
        self.at += passed
            + rest[passed..reach.min(rest.len())].partition_point(|entry| entry.offset < offset);
        let entry = &block.entries[self.at];
        self.next = block.base + u64::from(entry.offset);
        (self.next == number).then(|| block.occurrences(entry))
    }
}

coterie_base::defragment_fields!(Postings: blocks);
coterie_base::defragment_fields!(Block: entries, occurrences);
coterie_base::defragment_fields!(Entry);
coterie_base::defragment_fields!(Occurrence);
