//! The documents that have a term, in the order of writing, with the term's occurrences in each.

use std::ops::Range;
use std::sync::Arc;

use coterie_vector::prefetch;

/// A block is the unit of growth and of compaction, so neither takes long.
const BLOCK_ENTRIES: usize = 1024;
const BLOCK_OCCURRENCES: usize = 1 << 16;
const POSITION_BITS: u32 = 21;
/// The bit of a payload that tells an offset into `Block::occurrences` from a single occurrence.
const SEVERAL: u32 = 1 << 31;

/// The bits of an entry's head that have its [`LengthClass`]. The others have its number above the block's base.
const CLASS_BITS: u32 = 5;

/// A range of document numbers.
pub(crate) type Numbers = Range<u64>;
pub(crate) const EVERY_NUMBER: Numbers = 0..u64::MAX;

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
    pub(crate) const POSITION_MAX: u32 = (1 << POSITION_BITS) - 1;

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

/// The length of a document, rounded down to half a power of two. A list has it at hand, and the exact length is a cache miss away.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LengthClass(u8);

impl LengthClass {
    pub const MAX: LengthClass = LengthClass((1 << CLASS_BITS) - 1);

    /// The bits of a length from this one on are its exponent and the first of its mantissa.
    const SHIFT: u32 = 22;
    const ONE: u32 = 1_f32.to_bits() >> Self::SHIFT;

    pub fn of(length: f32) -> LengthClass {
        let class = (length.max(1.0).to_bits() >> Self::SHIFT) - Self::ONE;
        LengthClass(class.min(Self::MAX.0.into()) as u8)
    }

    /// Returns a length that no document of this class or a higher one is below.
    #[inline]
    pub fn floor(self) -> f32 {
        match self.0 {
            0 => 0.0,
            class => f32::from_bits((u32::from(class) + Self::ONE) << Self::SHIFT),
        }
    }
}

#[derive(Clone, Copy)]
struct Entry {
    /// See [`CLASS_BITS`].
    head: u32,
    slot: u32,
    /// The only occurrence, or `SEVERAL` and the place of their count, which they follow.
    payload: Occurrence,
}

impl Entry {
    #[inline]
    fn offset(&self) -> u32 {
        self.head >> CLASS_BITS
    }

    #[inline]
    fn class(&self) -> LengthClass {
        LengthClass(self.head as u8 & LengthClass::MAX.0)
    }
}

/// Consecutive entries of a list. A block is never empty.
pub(crate) struct Block {
    base: u64,
    /// The number of the last entry, which skipping can read without touching the entries.
    last: u64,
    entries: Vec<Entry>,
    occurrences: Vec<Occurrence>,
}

/// A copy has the same capacities, on which the count of memory relies.
impl Clone for Block {
    fn clone(&self) -> Block {
        let mut copy = Block {
            entries: Vec::with_capacity(self.entries.capacity()),
            occurrences: Vec::with_capacity(self.occurrences.capacity()),
            ..*self
        };
        copy.entries.extend(&self.entries);
        copy.occurrences.extend(&self.occurrences);
        copy
    }
}

/// Some consecutive entries of a block.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    block: &'a Block,
    entries: &'a [Entry],
}

impl<'a> Run<'a> {
    pub fn len(self) -> usize {
        self.entries.len()
    }

    /// Returns a bound of the number of its occurrences.
    pub fn work(self) -> usize {
        self.len() + self.block.occurrences.len()
    }

    #[inline]
    pub fn docs(self) -> impl Iterator<Item = Doc> {
        self.entries.iter().map(move |entry| self.block.doc(entry))
    }

    #[inline]
    pub fn iter(self) -> impl Iterator<Item = (Doc, &'a [Occurrence])> {
        (self.entries.iter()).map(move |it| (self.block.doc(it), self.block.occurrences(it)))
    }

    /// Drops the entries that have one occurrence and can be skipped, and takes the next.
    #[inline]
    pub(crate) fn next_except(
        &mut self,
        can_skip: impl Fn(Occurrence, LengthClass) -> bool,
    ) -> Option<(Doc, LengthClass, &'a [Occurrence])> {
        let mut rest = self.entries.iter();
        let entry =
            rest.find(|it| it.payload.0 & SEVERAL != 0 || !can_skip(it.payload, it.class()));
        self.entries = rest.as_slice();
        entry.map(|it| (self.block.doc(it), it.class(), self.block.occurrences(it)))
    }

    /// Returns the entries whose numbers are wanted, and reads no occurrences of the others.
    #[inline]
    pub fn select(
        self,
        is_wanted: impl Fn(u64) -> bool,
    ) -> impl Iterator<Item = (u64, &'a [Occurrence])> {
        self.entries.iter().filter_map(move |entry| {
            let number = self.block.number(entry);
            is_wanted(number).then(|| (number, self.block.occurrences(entry)))
        })
    }
}

impl Block {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the number of its first entry.
    pub fn base(&self) -> u64 {
        self.base
    }

    #[inline]
    fn number(&self, entry: &Entry) -> u64 {
        self.base + u64::from(entry.offset())
    }

    #[inline]
    fn doc(&self, entry: &Entry) -> Doc {
        Doc {
            number: self.number(entry),
            slot: entry.slot,
        }
    }

    #[inline]
    fn within(&self, numbers: &Numbers) -> Run<'_> {
        let below = |number| match number {
            _ if number <= self.base => 0,
            _ if number > self.last => self.len(),
            _ => self.entries.partition_point(|it| self.number(it) < number),
        };
        let entries = &self.entries[below(numbers.start)..below(numbers.end)];
        Run {
            block: self,
            entries,
        }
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
            && doc.number - self.base <= u64::from(u32::MAX >> CLASS_BITS)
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

/// The bytes of the blocks of some lists.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub all: usize,
    /// The part that is in sealed blocks.
    pub sealed: usize,
    /// The sum over all blocks that have ever been unsealed.
    pub unsealed: u64,
}

impl Usage {
    fn seal(&mut self, block: Block) -> Arc<Block> {
        self.sealed += block.memory();
        Arc::new(block)
    }

    fn note_unsealed(&mut self, block: &Block) {
        self.sealed -= block.memory();
        self.unsealed += block.memory() as u64;
    }

    fn unseal(&mut self, block: Arc<Block>) -> Block {
        self.note_unsealed(&block);
        Arc::unwrap_or_clone(block)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Postings {
    /// All blocks but the last are sealed. Only a sweep changes them, so snapshots share them.
    sealed: Box<[Arc<Block>]>,
    /// The last block, which only an empty list lacks.
    last: Option<Block>,
}

impl Postings {
    pub const ENTRY_BYTES: usize = size_of::<Entry>();

    pub(crate) fn block_count(&self) -> usize {
        self.sealed.len() + usize::from(self.last.is_some())
    }

    #[inline]
    pub fn block(&self, at: usize) -> Option<&Block> {
        match self.sealed.get(at) {
            Some(block) => Some(block),
            None => self.last.as_ref().filter(|_| at == self.sealed.len()),
        }
    }

    /// Returns the number of the last entry, or 0 without one.
    pub fn last_number(&self) -> u64 {
        self.last.as_ref().map_or(0, |block| block.last)
    }

    /// Returns the entries with some numbers.
    #[inline]
    pub fn within(&self, numbers: Numbers) -> impl Iterator<Item = Run<'_>> + Clone {
        self.blocks(&numbers)
            .map(move |block| block.within(&numbers))
    }

    /// The same, but with all entries of a block that is mostly within them. Scanning those takes less time than the cut.
    #[inline]
    pub fn around(&self, numbers: Numbers) -> impl Iterator<Item = Run<'_>> {
        self.blocks(&numbers).map(move |block| {
            let common = numbers
                .end
                .min(block.last)
                .saturating_sub(numbers.start.max(block.base));
            block.within(match 2 * common >= block.last - block.base {
                true => &EVERY_NUMBER,
                false => &numbers,
            })
        })
    }

    #[inline]
    fn blocks<'a>(
        &'a self,
        numbers: &Numbers,
    ) -> impl Iterator<Item = &'a Block> + Clone + use<'a> {
        let first = (self.sealed).partition_point(|block| block.last < numbers.start);
        let (blocks, end) = (self.sealed[first..].iter().map(|it| &**it), numbers.end);
        (blocks.chain(&self.last)).take_while(move |block| block.base < end)
    }

    /// Begins to load the list, so that the cache misses of a query's lists overlap. Most have only one block.
    pub fn prefetch(&self) {
        const LINES: usize = 8;
        prefetch(&self.sealed, 1);
        self.last.iter().for_each(|it| prefetch(&it.entries, LINES));
    }

    /// Begins to load the place of the next entry, which mostly shares a cache line with the last one.
    pub(super) fn prefetch_end(&self) {
        if let Some(entry) = self.last.as_ref().and_then(|it| it.entries.last()) {
            prefetch(std::slice::from_ref(entry), 1);
        }
    }

    pub fn cursor(&self) -> Cursor<'_> {
        Cursor {
            postings: self,
            place: 0,
            block: self.block(0),
            at: 0,
            next: 0,
        }
    }

    pub(super) fn free(&self, usage: &mut Usage) {
        self.sealed.iter().for_each(|it| usage.note_unsealed(it));
        let blocks = self.sealed.iter().map(|it| &**it).chain(&self.last);
        usage.all -= blocks.map(Block::memory).sum::<usize>();
    }

    /// Adds an occurrence in the newest document, and returns how many it has there.
    pub(super) fn push(
        &mut self,
        (doc, class): (Doc, LengthClass),
        occurrence: Occurrence,
        usage: &mut Usage,
    ) -> u32 {
        let entry = |base| Entry {
            head: ((doc.number - base) as u32) << CLASS_BITS | u32::from(class.0),
            slot: doc.slot,
            payload: occurrence,
        };
        match &mut self.last {
            Some(block) if block.last == doc.number => {
                usage.all -= block.memory();
                let count = block.repeat(occurrence);
                usage.all += block.memory();
                return count;
            }
            Some(block) if block.has_room_for(doc) => {
                usage.all -= block.memory();
                block.entries.push(entry(block.base));
                block.last = doc.number;
                usage.all += block.memory();
            }
            _ => {
                let block = Block {
                    base: doc.number,
                    last: doc.number,
                    entries: vec![entry(doc.number)],
                    occurrences: Vec::new(),
                };
                usage.all += block.memory();
                if let Some(full) = self.last.replace(block) {
                    let sealed = std::mem::take(&mut self.sealed).into_iter();
                    self.sealed = sealed.chain([usage.seal(full)]).collect();
                }
            }
        }
        1
    }

    /// Drops the dead entries of one block, and joins the rest to the block before it as far as that has room.
    /// Returns how many it dropped, and the place of the next block.
    pub(super) fn sweep(
        &mut self,
        at: usize,
        is_live: impl Fn(Doc) -> bool,
        usage: &mut Usage,
    ) -> (usize, usize) {
        let mut sealed = std::mem::take(&mut self.sealed).into_vec();
        let swept = (self.last.take_if(|_| at == sealed.len()))
            .unwrap_or_else(|| usage.unseal(sealed.remove(at)));
        usage.all -= swept.memory();
        let first = at.saturating_sub(1);
        let mut kept = Postings {
            sealed: Box::default(),
            last: sealed.drain(first..at).next().map(|it| usage.unseal(it)),
        };
        let mut dropped = 0;
        for entry in &swept.entries {
            let doc = swept.doc(entry);
            if is_live(doc) {
                for &occurrence in swept.occurrences(entry) {
                    kept.push((doc, entry.class()), occurrence, usage);
                }
            } else {
                dropped += 1;
            }
        }
        let next = first + kept.block_count();
        self.last = self.last.take().or_else(|| kept.last.take());
        let others = kept
            .sealed
            .into_iter()
            .chain(kept.last.map(|it| usage.seal(it)));
        sealed.splice(first..first, others);
        self.sealed = sealed.into();
        (dropped, next)
    }
}

/// Looks up documents in ascending order.
pub(crate) struct Cursor<'a> {
    postings: &'a Postings,
    /// The place of the present block, which is missing beyond the end.
    place: usize,
    block: Option<&'a Block>,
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
        if self.block?.last < number {
            let rest = &self.postings.sealed[self.place..];
            self.place += rest.partition_point(|block| block.last < number);
            self.block = (self.postings.block(self.place)).filter(|block| block.last >= number);
            self.at = 0;
            self.next = u64::MAX;
        }
        let block = self.block?;
        let offset = number.saturating_sub(block.base) as u32;
        // Galloping takes time logarithmic in the distance, so it suits both dense and sparse lookups.
        let rest = &block.entries[self.at..];
        let (mut passed, mut reach) = (0, 8);
        while reach < rest.len() && rest[reach - 1].offset() < offset {
            (passed, reach) = (reach, reach * 3);
        }
        self.at += passed
            + rest[passed..reach.min(rest.len())].partition_point(|entry| entry.offset() < offset);
        let entry = &block.entries[self.at];
        self.next = block.number(entry);
        (self.next == number).then(|| block.occurrences(entry))
    }
}

coterie_base::defragment_fields!(Postings: sealed, last);
coterie_base::defragment_fields!(Block: entries, occurrences);
coterie_base::defragment_fields!(Entry);
coterie_base::defragment_fields!(Occurrence);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_class_rises_with_the_length_and_its_floor_stays_below() {
        let lengths = (0..100_000).chain([u32::MAX]).map(|it| it as f32);
        assert!(lengths.clone().map(LengthClass::of).is_sorted());
        assert!(lengths.clone().all(|it| LengthClass::of(it).floor() <= it));
        assert_eq!(LengthClass::of(100.0).floor(), 96.0);
    }

    #[test]
    fn numbers_far_apart_keep_their_entries() {
        let reach = u64::from(u32::MAX >> CLASS_BITS);
        let numbers = [1, 1 + reach, 2 + reach, 1 << 40];
        let (mut postings, mut usage) = (Postings::default(), Usage::default());
        for number in numbers {
            let doc = (Doc { number, slot: 0 }, LengthClass::MAX);
            postings.push(doc, Occurrence(0), &mut usage);
        }
        let docs = postings.within(EVERY_NUMBER).flat_map(Run::docs);
        assert_eq!(Vec::from_iter(docs.map(|it| it.number)), numbers);
        assert_eq!(postings.block_count(), 3);
        let mut cursor = postings.cursor();
        assert!(numbers.iter().all(|it| cursor.find(*it).is_some()));
    }
}
