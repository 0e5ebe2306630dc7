//! A sorted set: elements found by the hash of their member, and in the order of their scores.
//!
//! The elements are in a [`Numbered`] vector. Both the hash table and the order refer to them by their number in
//! it. A slot of the table takes eight bytes, including 32 bits of the member's hash, so that probes and splits
//! of the table rarely read the elements themselves; an item of the order takes twelve. A new number costs
//! a search of the order, so elements get one only when most of the vector is vacant: a few with each removal.

use std::cmp::Ordering;
use std::num::NonZeroU32;

use coterie_base::allocator::defragment::Defragment;

use super::chunked::Chunked;
use super::numbered::Numbered;
use super::score_index::{Bound, Entries, Members, ScoreIndex};
use crate::containers::prefetch::Burst;
use crate::containers::table::{Hashed, Table, position};

/// Steps of compaction with each removal: more than it takes to keep up with removals.
const COMPACTION_STEPS: usize = 12;

/// Number of elements at an end that each step of prefetching takes.
const AHEAD: usize = 16;

/// An element of a sorted set.
pub trait Scored: Hashed {
    /// The member's bytes, which never change.
    fn member(&self) -> &[u8];

    /// Its score; never NaN.
    fn score(&self) -> f64;
}

/// Hash and number of an element.
#[derive(Clone, Copy)]
struct Slot {
    /// Never 0, so that a free place in the table takes no more bytes.
    hash: NonZeroU32,
    number: u32,
}

impl Slot {
    fn new(hash: u64, number: usize) -> Self {
        debug_assert!(u32::try_from(number).is_ok(), "2^32 elements");
        Slot {
            hash: NonZeroU32::new((hash >> 32) as u32).unwrap_or(NonZeroU32::MIN),
            number: number as u32,
        }
    }

    /// Hash of the slot for the table. The multiplication spreads the 32 bits over all 64, since the table uses
    /// bits at both ends.
    fn spread(self) -> u64 {
        u64::from(self.hash.get()).wrapping_mul(0x9E37_79B9_7F4A_7C15)
    }
}

impl Hashed for Slot {
    fn hash_with(&self, _: u64) -> u64 {
        self.spread()
    }
}

impl<E: Scored> Members for Chunked<E> {
    fn member(&self, handle: u32) -> &[u8] {
        self.get(handle as usize).map_or(&[], Scored::member)
    }
}

impl<E: Scored> Members for Numbered<E> {
    fn member(&self, handle: u32) -> &[u8] {
        // Every handle in the index is the number of an element; an unknown one would read as an empty member.
        let element = self.get(handle as usize);
        debug_assert!(element.is_some());
        element.map_or(&[], Scored::member)
    }
}

/// A sorted set of at most 2^32 elements. All `hash` parameters are hashes of members with the set's seed.
pub struct SortedSet<E> {
    elements: Numbered<E>,
    table: Table<Slot>,
    order: ScoreIndex,
    seed: u64,
}

impl<E: Scored> SortedSet<E> {
    /// An empty set. The seed determines the order of [`SortedSet::scan`].
    pub fn new(seed: u64) -> Self {
        SortedSet {
            elements: Numbered::new(),
            table: Table::new(seed),
            order: ScoreIndex::new(),
            seed,
        }
    }

    /// Seed of the members' hashes.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.elements.len()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Memory of the set, in bytes, without the heap memory that its elements point to. O(1).
    pub fn allocated_bytes(&self) -> usize {
        self.elements.allocated_bytes()
            + self.table.allocated_bytes()
            + self.order.allocated_bytes()
    }

    fn slot(&self, hash: u64, member: &[u8]) -> Option<Slot> {
        let sought = Slot::new(hash, 0);
        let found = self.table.find(sought.spread(), |slot| {
            slot.hash == sought.hash && self.elements.member(slot.number) == member
        });
        found.copied()
    }

    /// The element with a member. O(1).
    pub fn find(&self, hash: u64, member: &[u8]) -> Option<&E> {
        self.elements.get(self.slot(hash, member)?.number as usize)
    }

    /// Adds an element, whose member must not be in the set yet. O(log n).
    pub fn insert(&mut self, hash: u64, element: E) {
        debug_assert_eq!(hash, element.hash_with(self.seed));
        debug_assert!(self.find(hash, element.member()).is_none());
        let slot = Slot::new(hash, self.elements.vacancy());
        self.order.insert(
            element.score(),
            element.member(),
            slot.number,
            &self.elements,
        );
        self.elements.put(slot.number as usize, element);
        self.table.insert(slot.spread(), slot);
    }

    /// Changes an element and possibly its score, but not its member. Returns the result of `change`. O(log n)
    /// if the score has changed, else O(1).
    pub fn update<R>(
        &mut self,
        hash: u64,
        member: &[u8],
        change: impl FnOnce(&mut E) -> R,
    ) -> Option<R> {
        let slot = self.slot(hash, member)?;
        let element = self.elements.get_mut(slot.number as usize)?;
        let before = element.score();
        let result = change(element);
        let after = element.score();
        debug_assert!(element.member() == member);
        if before != after {
            // The searches below compare members only, and those of all elements are unchanged, including this
            // one.
            let rank = self.order.rank(before, member, &self.elements);
            let removed = self.order.remove(rank);
            debug_assert_eq!(removed.map(|(_, handle)| handle), Some(slot.number));
            self.order
                .insert(after, member, slot.number, &self.elements);
        }
        Some(result)
    }

    /// Removes and returns the element with a member. O(log n).
    pub fn remove(&mut self, hash: u64, member: &[u8]) -> Option<E> {
        let slot = self.slot(hash, member)?;
        let score = self.elements.get(slot.number as usize)?.score();
        let at_an_end = self.order.rank_at_an_end(slot.number);
        let rank = at_an_end.unwrap_or_else(|| self.order.rank(score, member, &self.elements));
        let removed = self.order.remove(rank);
        debug_assert_eq!(removed.map(|(_, handle)| handle), Some(slot.number));
        if at_an_end.is_some() && self.len().is_multiple_of(AHEAD) {
            self.prefetch_end(rank == 0);
        }
        self.take(slot)
    }

    /// Prepares for a queue that goes on losing elements at one end. Each takes three waits for memory, one after the other:
    /// for its place, for itself, and for its bucket. Those of different elements overlap here.
    fn prefetch_end(&self, is_front: bool) {
        let mut order = self.order.range(0..usize::MAX);
        let mut next = std::iter::from_fn(|| match is_front {
            true => order.next(),
            false => order.next_back(),
        })
        .map(|(_, number)| number as usize);
        let element = |number| self.elements.get(number);
        let mut burst = Burst::default();
        for soon in next.by_ref().take(AHEAD).filter_map(element) {
            burst.add(self.bucket_address(soon.hash_with(self.seed)));
        }
        let later = next.by_ref().take(AHEAD).filter_map(element);
        later.for_each(E::prefetch_name);
        next.take(AHEAD)
            .for_each(|number| burst.add(self.elements.address(number)));
        burst.load([0]);
    }

    /// Prepares the compaction of the last places, whose elements may get new numbers in the table.
    fn prefetch_last_places(&self) {
        let mut burst = Burst::default();
        let last = self.elements.last_places(AHEAD);
        last.clone().for_each(E::prefetch_name);
        last.for_each(|element| burst.add(self.bucket_address(element.hash_with(self.seed))));
        burst.load([0]);
    }

    /// Returns the address at which the lookup of a member begins, to prefetch it.
    #[inline]
    pub(crate) fn bucket_address(&self, hash: u64) -> *const u8 {
        self.table.bucket_address(Slot::new(hash, 0).spread())
    }

    /// Removes and returns the element at a rank. O(log n).
    pub fn remove_nth(&mut self, rank: usize) -> Option<E> {
        let (_, number) = self.order.remove(rank)?;
        let hash = self.elements.get(number as usize)?.hash_with(self.seed);
        self.take(Slot::new(hash, number as usize))
    }

    /// Removes an element that has left the order from the table and the vector.
    fn take(&mut self, slot: Slot) -> Option<E> {
        self.table
            .remove(slot.spread(), |other| other.number == slot.number);
        let element = self.elements.take(slot.number as usize);
        for _ in 0..COMPACTION_STEPS {
            if !self.elements.is_sparse() {
                break;
            }
            if let Some((old, new)) = self.elements.shrink() {
                let done = self.renumber(old, new);
                debug_assert!(done.is_some());
            } else if self.elements.places().is_multiple_of(AHEAD) {
                self.prefetch_last_places();
            }
        }
        element
    }

    fn renumber(&mut self, old: usize, new: usize) -> Option<()> {
        let moved = self.elements.get(old)?;
        let slot = Slot::new(moved.hash_with(self.seed), old);
        let rank = self
            .order
            .rank(moved.score(), moved.member(), &self.elements);
        self.order.set_handle(rank, new as u32);
        let found = self
            .table
            .find_mut(slot.spread(), |other| other.number == slot.number);
        found?.number = new as u32;
        let moved = self.elements.take(old)?;
        self.elements.put(new, moved);
        Some(())
    }

    /// Rank of an element, counting from 0. O(log n).
    pub fn rank(&self, hash: u64, member: &[u8]) -> Option<usize> {
        let score = self.find(hash, member)?.score();
        Some(self.order.rank(score, member, &self.elements))
    }

    /// Number of elements before a bound, which is the rank of the first one after it. O(log n).
    pub fn rank_at(&self, bound: Bound<'_>) -> usize {
        self.order.rank_at(bound, &self.elements)
    }

    /// Number of elements from the first on whose order relative to a score and member is accepted. O(log n).
    pub(crate) fn count_while(
        &self,
        bound: (f64, &[u8]),
        accepts: impl Fn(Ordering) -> bool,
    ) -> usize {
        self.order.count_while(bound, accepts, &self.elements)
    }

    /// The element at a rank. O(log n).
    pub fn nth(&self, rank: usize) -> Option<&E> {
        let (_, number) = self.order.nth(rank)?;
        self.elements.get(number as usize)
    }

    /// The elements at these ranks in order, double-ended; ranks beyond the end are ignored. O(log n) to start.
    pub fn range(&self, ranks: std::ops::Range<usize>) -> Ordered<'_, E> {
        Ordered {
            elements: &self.elements,
            entries: self.order.range(ranks),
        }
    }

    /// Visits the next elements by their hash, starting at a position (0 at first), until at least `count` and
    /// all at the last position were visited. Returns the next position, or `None` at the end. An element that
    /// stays in the set during a whole scan is visited exactly once.
    pub fn scan(&self, from: u64, count: usize, mut visit: impl FnMut(&E)) -> Option<u64> {
        self.table.scan(from, count, |slot| {
            self.elements
                .get(slot.number as usize)
                .into_iter()
                .for_each(&mut visit);
        })
    }

    /// Position of a hash in the order of [`SortedSet::scan`].
    pub fn position(&self, hash: u64) -> u64 {
        position(Slot::new(hash, 0).spread())
    }

    /// Like [`SortedSet::scan`], but continues until `visit` returns `true`.
    pub fn scan_until(&self, from: u64, mut visit: impl FnMut(&E) -> bool) -> Option<u64> {
        self.table.scan_until(from, |slot| {
            self.elements
                .get(slot.number as usize)
                .is_some_and(&mut visit)
        })
    }

    /// Visits up to `count` different elements, starting at a random one; at least one unless the set is empty.
    pub fn sample(&self, random: u64, count: usize, mut visit: impl FnMut(&E)) {
        let length = self.len();
        for step in 0..count.min(length) {
            let number = (random as usize % length + step) % length;
            self.nth(number).into_iter().for_each(&mut visit);
        }
    }

    /// All elements, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.elements.iter()
    }

    /// Consumes the set and returns its elements, in no particular order.
    pub(crate) fn into_elements(self) -> impl Iterator<Item = E> {
        self.elements.into_elements()
    }
}

/// Elements in order; see [`SortedSet::range`].
pub struct Ordered<'a, E> {
    elements: &'a Numbered<E>,
    entries: Entries<'a>,
}

impl<'a, E> Iterator for Ordered<'a, E> {
    type Item = &'a E;

    fn next(&mut self) -> Option<&'a E> {
        let (_, number) = self.entries.next()?;
        self.elements.get(number as usize)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.entries.size_hint()
    }
}

impl<E> DoubleEndedIterator for Ordered<'_, E> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (_, number) = self.entries.next_back()?;
        self.elements.get(number as usize)
    }
}

impl<E> ExactSizeIterator for Ordered<'_, E> {}

#[cfg(test)]
mod tests;

coterie_base::defragment_fields!([E: Defragment] SortedSet<E>: elements, table, order);
coterie_base::defragment_fields!(Slot);
