//! A hash table that grows a segment at a time and can be walked in hash order.
//!
//! Extendible hashing (Fagin et al., 1979): a directory indexed by the prefix of an element's *position*
//! points to small segments. A full segment splits in two, so no insert ever moves more than a few hundred
//! elements and there is no rehash pause. An element's position depends on its key alone, which makes a
//! position a cursor that stays valid while the table grows, shrinks and changes: whatever is there during a
//! whole walk is visited exactly once.

mod layout;
mod positions;
mod sampling;
#[cfg(test)]
mod tests;

use std::ops::Range;

pub use self::positions::{POSITION_BITS, position};
use coterie_base::allocator::defragment::Defragment;
use coterie_base::allocator::size_class;

use self::positions::{bucket_hash, first_with_prefix, prefix_of};
use crate::containers::buckets::{Buckets, Spot, TAG_BITS};

/// A segment with more elements splits: they fill 64 buckets. Halves of this size fit their tables without growing at once.
const SPLIT_ABOVE: usize = 368;

/// Two sibling segments with fewer elements in total are merged.
const MERGE_BELOW: usize = 100;

/// Highest average number of elements in reserved segments: hardly any of them then has to split.
const RESERVED_MAX: usize = 300;

/// Deepest directory; beyond it segments just grow. The first ones do at 250 million elements.
const DEPTH_MAX: u32 = 20;

/// An element that can compute its own hash.
pub trait Hashed {
    /// Returns the hash under the table's seed. It must not change while the element is in a table.
    fn hash_with(&self, seed: u64) -> u64;

    /// Begins to load the memory that [`Hashed::hash_with`] reads.
    fn prefetch_name(&self) {}
}

/// Extendible hash table whose positions serve as cursors.
pub struct Table<T> {
    directory: Box<[u32]>,
    depth: u32,
    segments: Vec<Segment<T>>,
    length: usize,
    /// Memory of all segments' slots.
    slot_bytes: usize,
    /// Memory of the directory and of the vector of segments.
    index_bytes: usize,
    seed: u64,
}

/// Location of an element, valid until the table next changes.
#[derive(Clone, Copy, Default)]
pub struct Place {
    segment: usize,
    spot: Spot,
}

struct Segment<T> {
    elements: Buckets<T>,
    /// Number of bits of the prefix that all its elements share.
    depth: u32,
    /// Value of those bits.
    prefix: u32,
}

impl<T: Hashed> Table<T> {
    /// Creates an empty table, which allocates little until it is used.
    pub fn new(seed: u64) -> Self {
        let first = Segment {
            elements: Buckets::default(),
            depth: 0,
            prefix: 0,
        };
        Table {
            directory: [0].into(),
            depth: 0,
            segments: vec![first],
            length: 0,
            slot_bytes: 0,
            index_bytes: size_class(size_of::<Segment<T>>()) + size_class(size_of::<u32>()),
            seed,
        }
    }

    /// Seed of the elements' hashes.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether the table is empty.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Memory of the table itself, in bytes, without what its elements point to.
    #[inline]
    pub fn allocated_bytes(&self) -> usize {
        self.slot_bytes + self.index_bytes
    }

    fn measure_index(&mut self) {
        self.index_bytes = size_class(self.segments.capacity() * size_of::<Segment<T>>())
            + size_class(size_of_val(&*self.directory));
    }

    fn index(&self, hash: u64) -> usize {
        let slot = prefix_of(position(hash), self.depth);
        self.directory[slot as usize] as usize
    }

    /// Returns the element with this hash for which `is_it` holds.
    #[inline(always)]
    pub fn find(&self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&T> {
        Some(self.segments[self.index(hash)].find(hash, is_it)?.1)
    }

    /// Returns the address of the bucket of a hash, to prefetch it.
    #[inline]
    pub(crate) fn bucket_address(&self, hash: u64) -> *const u8 {
        self.segments[self.index(hash)].elements.address(hash)
    }

    /// Like [`Table::find`], but mutable. The element's hash must not change.
    #[inline]
    pub(crate) fn find_mut(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<&mut T> {
        self.at_mut(self.locate(hash, is_it)?)
    }

    /// Returns the location of the element with this hash for which `is_it` holds.
    #[inline]
    pub fn locate(&self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<Place> {
        let segment = self.index(hash);
        let (spot, _) = self.segments[segment].find(hash, is_it)?;
        Some(Place { segment, spot })
    }

    /// Returns what is at a location, which may be outdated.
    #[inline]
    pub fn at(&self, place: Place) -> Option<&T> {
        self.segments.get(place.segment)?.elements.at(place.spot)
    }

    /// Returns the element at a location. The table must not have changed since [`Table::locate`] returned it.
    #[inline]
    pub(crate) fn at_mut(&mut self, place: Place) -> Option<&mut T> {
        self.segments[place.segment].elements.at_mut(place.spot)
    }

    /// Adds an element. It must not be in the table yet.
    pub fn insert(&mut self, hash: u64, element: T) {
        debug_assert_eq!(hash, element.hash_with(self.seed));
        let mut index = self.index(hash);
        let elements = &self.segments[index].elements;
        if elements.is_full() {
            // All are about to be hashed again.
            elements.iter().for_each(T::prefetch_name);
        }
        while self.segments[index].elements.len() >= SPLIT_ABOVE
            && self.segments[index].depth < DEPTH_MAX
        {
            self.split(index);
            index = self.index(hash);
        }
        let seed = self.seed;
        let segment = &mut self.segments[index];
        self.length += 1;
        let before = segment.allocated_bytes();
        segment.insert(hash, element, seed);
        self.slot_bytes = self.slot_bytes + segment.allocated_bytes() - before;
    }

    /// Makes room for this many elements in all, if that is more than twice as many as there is room for. Hashes each
    /// element once, where growth by insertions does so about five times. Takes time in proportion to the new size.
    pub fn reserve(&mut self, capacity: usize) {
        if capacity / 2 <= Buckets::<T>::capacity_of(self.slot_bytes) {
            return;
        }
        let reserved = Table::with_capacity(capacity, self.seed);
        for segment in std::mem::replace(self, reserved).segments {
            segment.elements.iter().for_each(T::prefetch_name);
            for element in segment.elements.into_elements() {
                self.insert(element.hash_with(self.seed), element);
            }
        }
        self.check();
    }

    fn with_capacity(capacity: usize, seed: u64) -> Self {
        let share = |segment: &Segment<T>| {
            let Range { start, end } = segment.positions();
            ((u128::from(end - start) * capacity as u128) >> POSITION_BITS) as usize
        };
        let (mut table, mut index) = (Table::new(seed), 0);
        while let Some(segment) = table.segments.get_mut(index) {
            if share(segment) > RESERVED_MAX && segment.depth < DEPTH_MAX {
                table.split(index);
            } else {
                segment.elements = Buckets::with_capacity(share(segment));
                table.slot_bytes += segment.allocated_bytes();
                index += 1;
            }
        }
        table
    }

    /// Removes an element and returns it. `is_it` must hold for none with another hash.
    pub fn remove(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<T> {
        let index = self.index(hash);
        let segment = &mut self.segments[index];
        let element = (segment.elements).remove(bucket_hash(hash, segment.depth), is_it)?;
        debug_assert_eq!(hash, element.hash_with(self.seed));
        self.length -= 1;
        self.merge_if_sparse(index);
        Some(element)
    }

    /// Visits the next elements from a position on, in any order. Stops after `count` elements, but never between
    /// elements with the same position. Returns the position to continue at; `None` at the end.
    pub fn scan(&self, from: u64, count: usize, mut visit: impl FnMut(&T)) -> Option<u64> {
        let mut from = from;
        let mut left = count;
        let end = 1u64 << POSITION_BITS;
        while from < end {
            let segment = self.segment_at(from);
            // A segment that is visited as a whole needs no hashes.
            if from == segment.positions().start && segment.elements.len() < left {
                segment.prefetched().for_each(&mut visit);
                left -= segment.elements.len();
                from = segment.positions().end;
                continue;
            }
            let (mut due, next) = self.due(from, left);
            if due.len() <= left {
                left -= due.len();
                due.iter().for_each(|(_, element)| visit(element));
                from = next;
                if left == 0 {
                    break;
                }
                continue;
            }
            let (_, &mut (last, _), _) = due.select_nth_unstable_by_key(left.max(1) - 1, |it| it.0);
            due.iter()
                .filter(|(at, _)| *at <= last)
                .for_each(|(_, element)| visit(element));
            from = last + 1;
            break;
        }
        (from < end).then_some(from)
    }

    /// Visits the whole segment that has a position, which needs no hashes. If segments have merged, that includes earlier
    /// positions. Returns the position to continue at; `None` at the end.
    pub(crate) fn scan_segment(&self, at: u64, visit: impl FnMut(&T)) -> Option<u64> {
        let segment = self.segment_at(at);
        segment.prefetched().for_each(visit);
        Some(segment.positions().end).filter(|&end| end < 1 << POSITION_BITS)
    }

    fn segment_at(&self, position: u64) -> &Segment<T> {
        let slot = prefix_of(position, self.depth);
        &self.segments[self.directory[slot as usize] as usize]
    }

    /// Visits elements in order of position, beginning at `from`. Stops once `visit` returns true, but never between
    /// elements with the same position. Returns the position to continue at; `None` at the end.
    pub fn scan_until(&self, from: u64, mut visit: impl FnMut(&T) -> bool) -> Option<u64> {
        let mut from = from;
        let mut is_enough = false;
        while from < 1 << POSITION_BITS && !is_enough {
            let (mut due, next_segment) = self.due(from, usize::MAX);
            due.sort_unstable_by_key(|(at, _)| *at);
            for (at, element) in due {
                if is_enough && at >= from {
                    return Some(from);
                }
                is_enough |= visit(element);
                from = at + 1;
            }
            from = next_segment;
        }
        (from < 1 << POSITION_BITS).then_some(from)
    }

    /// Returns the elements of a range of positions, with their positions and unsorted, and the end of that range. It begins
    /// at `from`, and is likely to have `wanted` elements unless it ends with the segment.
    fn due(&self, from: u64, wanted: usize) -> (Vec<(u64, &T)>, u64) {
        const TAGS: usize = 1 << TAG_BITS;
        let segment = self.segment_at(from);
        let (length, depth) = (segment.elements.len().max(1), segment.depth + TAG_BITS);
        // The number of elements in a range varies by about its square root.
        let wanted = wanted
            .saturating_add(wanted.min(length).isqrt())
            .min(length);
        let first = prefix_of(from, depth) as usize % TAGS;
        let end = TAGS.min(first + 1 + wanted * TAGS / length);
        let mut due = Vec::with_capacity(length.min(2 * wanted));
        (segment.elements.with_tags(first as u8..end as u8)).for_each(|element| {
            element.prefetch_name();
            due.push((0, element));
        });
        due.retain_mut(|(at, element)| {
            *at = position(element.hash_with(self.seed));
            *at >= from
        });
        (
            due,
            first_with_prefix((segment.prefix << TAG_BITS) + end as u32, depth),
        )
    }

    /// Iterates over all elements, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.segments.iter().flat_map(Segment::prefetched)
    }

    /// Consumes the table and iterates over its elements, in no particular order.
    pub(crate) fn into_elements(self) -> impl Iterator<Item = T> {
        self.segments
            .into_iter()
            .flat_map(|segment| segment.elements.into_elements())
    }

    fn split(&mut self, index: usize) {
        if self.segments[index].depth == self.depth {
            self.directory = self
                .directory
                .iter()
                .flat_map(|&segment| [segment, segment])
                .collect();
            self.depth += 1;
        }
        let segment = &mut self.segments[index];
        let before = segment.allocated_bytes();
        let elements = std::mem::take(&mut segment.elements);
        segment.depth += 1;
        segment.prefix <<= 1;
        let (depth, prefix) = (segment.depth, segment.prefix);
        segment.elements = Buckets::with_capacity(elements.len() * 5 / 8);
        let mut high = Segment {
            elements: Buckets::with_capacity(elements.len() * 5 / 8),
            depth,
            prefix: prefix | 1,
        };
        let seed = self.seed;
        for element in elements.into_elements() {
            let hash = element.hash_with(seed);
            let bit = prefix_of(position(hash), depth) & 1;
            let half = if bit == 0 { &mut *segment } else { &mut high };
            half.insert(hash, element, seed);
        }
        self.slot_bytes =
            self.slot_bytes + high.allocated_bytes() + segment.allocated_bytes() - before;
        let sibling = self.segments.len() as u32;
        self.segments.push(high);
        self.point(prefix | 1, depth, sibling);
        self.measure_index();
        self.check();
    }

    /// Points the directory entries of a prefix to a segment.
    fn point(&mut self, prefix: u32, depth: u32, segment: u32) {
        let shift = self.depth - depth;
        let slots = (prefix << shift) as usize..((prefix + 1) << shift) as usize;
        self.directory[slots].fill(segment);
    }

    fn merge_if_sparse(&mut self, index: usize) {
        let Segment {
            depth,
            prefix,
            ref elements,
        } = self.segments[index];
        if elements.len() >= MERGE_BELOW || depth == 0 {
            return;
        }
        let sibling = self.directory[((prefix ^ 1) << (self.depth - depth)) as usize] as usize;
        if self.segments[sibling].depth != depth
            || self.segments[sibling].elements.len() + elements.len() >= MERGE_BELOW
        {
            return;
        }
        let (keep, gone) = (index.min(sibling), index.max(sibling));
        let before = self.segments[keep].allocated_bytes() + self.segments[gone].allocated_bytes();
        let absorbed = self.segments.swap_remove(gone);
        let seed = self.seed;
        let segment = &mut self.segments[keep];
        for element in absorbed.elements.into_elements() {
            segment.insert(element.hash_with(seed), element, seed);
        }
        segment.depth -= 1;
        segment.prefix >>= 1;
        let (prefix, depth) = (segment.prefix, segment.depth);
        self.point(prefix, depth, keep as u32);
        if let Some(moved) = self.segments.get(gone) {
            let (prefix, depth) = (moved.prefix, moved.depth);
            self.point(prefix, depth, gone as u32);
        }
        let segment = &mut self.segments[keep];
        // This also gives all elements the tags of the new depth.
        (segment.elements).resize(MERGE_BELOW, |e| bucket_hash(e.hash_with(seed), depth));
        self.slot_bytes = self.slot_bytes + segment.allocated_bytes() - before;
        self.halve_directory();
        self.measure_index();
        self.check();
    }

    fn halve_directory(&mut self) {
        while self.depth > 0
            && self
                .segments
                .iter()
                .all(|segment| segment.depth < self.depth)
        {
            self.directory = self.directory.iter().copied().step_by(2).collect();
            self.depth -= 1;
        }
    }

    fn check(&self) {
        debug_assert_eq!(self.directory.len(), 1 << self.depth);
        debug_assert_eq!(
            self.slot_bytes,
            self.segments
                .iter()
                .map(Segment::allocated_bytes)
                .sum::<usize>()
        );
        debug_assert_eq!(
            self.length,
            self.segments
                .iter()
                .map(|s| s.elements.len())
                .sum::<usize>()
        );
        debug_assert!(self.directory.iter().enumerate().all(|(slot, &index)| {
            let segment = &self.segments[index as usize];
            slot as u32 >> (self.depth - segment.depth) == segment.prefix
        }));
    }
}

impl<T: Hashed> Segment<T> {
    #[inline(always)]
    fn find(&self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<(Spot, &T)> {
        self.elements.find(bucket_hash(hash, self.depth), is_it)
    }

    #[inline]
    fn insert(&mut self, hash: u64, element: T, seed: u64) {
        let depth = self.depth;
        self.elements
            .insert(bucket_hash(hash, depth), element, |e| {
                bucket_hash(e.hash_with(seed), depth)
            });
    }

    fn positions(&self) -> Range<u64> {
        first_with_prefix(self.prefix, self.depth)..first_with_prefix(self.prefix + 1, self.depth)
    }

    /// Iterates over the elements. They lie all over the memory, so the waits for them are made to overlap.
    fn prefetched(&self) -> impl Iterator<Item = &T> {
        self.elements.iter().for_each(T::prefetch_name);
        self.elements.iter()
    }

    fn allocated_bytes(&self) -> usize {
        self.elements.allocated_bytes()
    }
}

coterie_base::defragment_fields!([T: Defragment] Table<T>: directory, segments);
coterie_base::defragment_fields!([T: Defragment] Segment<T>: elements);
