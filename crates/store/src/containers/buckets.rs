//! A small hash table whose buckets are cache lines: one segment of a [`Table`](crate::containers::table::Table).
//!
//! A bucket has seven elements and seven bits of each one's hash. So a lookup reads one line before it reads the element,
//! and the hash alone tells which: it can be prefetched. A general-purpose table reads two lines, and hides their addresses.

use std::ops::Range;

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};
use coterie_base::allocator::size_class;

const SLOTS: usize = 7;
/// Number of low bits of a hash that choose the bucket.
const HOME_BITS: u32 = 19;
/// Number of high bits of a hash that make its tag.
pub const TAG_BITS: u32 = 7;
/// Number of elements in four buckets of a full table. Few have to leave their home bucket at this load.
const IN_FOUR_BUCKETS: usize = 23;
const HIGH_BITS: u64 = u64::from_le_bytes([0x80; 8]);

#[repr(C, align(64))]
struct Bucket<T> {
    /// The tag of each slot, 0 for a free one. The last byte counts the elements that found the bucket full and went on to
    /// the next; at its maximum it stays.
    head: [u8; SLOTS + 1],
    slots: [Option<T>; SLOTS],
}

/// Bucket and slot of an element, valid until the next insertion.
pub type Spot = (usize, usize);

/// See the module.
pub struct Buckets<T> {
    all: Box<[Bucket<T>]>,
    length: usize,
}

fn tag_of(hash: u64) -> u8 {
    (hash >> (u64::BITS - TAG_BITS)) as u8 | 0x80
}

/// Returns the slots whose bytes have the high bit set, in a word that is laid out like the head of a bucket.
#[inline]
fn marked_slots(marks: u64) -> impl Iterator<Item = usize> {
    let mut marks = marks & (HIGH_BITS >> 8);
    std::iter::from_fn(move || {
        let slot = (marks != 0).then(|| marks.trailing_zeros() as usize / 8)?;
        marks &= marks - 1;
        Some(slot)
    })
}

impl<T> Bucket<T> {
    const EMPTY: Self = Bucket {
        head: [0; SLOTS + 1],
        slots: [const { None }; SLOTS],
    };

    /// Returns the slots with a tag. Compares all at once.
    #[inline]
    fn tagged(&self, tag: u8) -> impl Iterator<Item = usize> + use<T> {
        let differences = u64::from_le_bytes(self.head) ^ u64::from_le_bytes([tag; 8]);
        // The high bit of each byte that is zero.
        marked_slots(!(((differences & !HIGH_BITS) + !HIGH_BITS) | differences))
    }

    fn count_passed(&mut self, change: i8) {
        if self.head[SLOTS] < u8::MAX {
            self.head[SLOTS] = self.head[SLOTS].wrapping_add_signed(change);
        }
    }

    fn elements(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten()
    }
}

impl<T> Default for Buckets<T> {
    fn default() -> Self {
        Self::with_capacity(0)
    }
}

impl<T> Buckets<T> {
    /// Creates a table for this many elements, or as many more as its allocation has room for.
    pub fn with_capacity(elements: usize) -> Self {
        let bytes = (elements * 4).div_ceil(IN_FOUR_BUCKETS) * size_of::<Bucket<T>>();
        let count = size_class(bytes) / size_of::<Bucket<T>>();
        Buckets {
            all: (0..count).map(|_| Bucket::EMPTY).collect(),
            length: 0,
        }
    }

    /// Returns a byte for each bucket, with a bit for each slot that has an element.
    pub(crate) fn occupancy(&self) -> impl ExactSizeIterator<Item = u8> {
        let bits = |bucket: &Bucket<T>| {
            bucket
                .tagged(0)
                .fold(u8::MAX >> 1, |bits, free| bits ^ (1 << free))
        };
        self.all.iter().map(bits)
    }

    /// Rebuilds a table from that, and from its elements with their hashes in the order of [`Buckets::iter`].
    pub(crate) fn with_occupancy(
        occupancy: &[u8],
        elements: &mut impl Iterator<Item = (u64, T)>,
    ) -> Option<Self> {
        let all = occupancy.iter().map(|_| Bucket::EMPTY).collect();
        let mut table = Buckets { all, length: 0 };
        for (index, &bits) in occupancy.iter().enumerate() {
            for slot in (0..SLOTS).filter(|&slot| bits & (1 << slot) != 0) {
                let (hash, element) = elements.next()?;
                table.count_passed(hash, index, 1);
                let bucket = &mut table.all[index];
                (bucket.head[slot], bucket.slots[slot]) = (tag_of(hash), Some(element));
                table.length += 1;
            }
        }
        Some(table)
    }

    /// Counts an element in or out of the buckets between its home and its place.
    #[inline]
    fn count_passed(&mut self, hash: u64, index: usize, change: i8) {
        let mut passed = self.home(hash);
        while passed != index {
            self.all[passed].count_passed(change);
            passed = self.after(passed);
        }
    }

    /// Returns the number of elements that tables of this total size have room for.
    pub(crate) fn capacity_of(bytes: usize) -> usize {
        bytes / size_of::<Bucket<T>>() * IN_FOUR_BUCKETS / 4
    }

    pub fn len(&self) -> usize {
        self.length
    }

    /// Returns whether the next insertion makes the table grow.
    pub fn is_full(&self) -> bool {
        self.length >= self.all.len() * IN_FOUR_BUCKETS / 4
    }

    pub fn allocated_bytes(&self) -> usize {
        size_class(size_of_val(&*self.all))
    }

    #[inline]
    fn home(&self, hash: u64) -> usize {
        (((hash % (1 << HOME_BITS)) * self.all.len() as u64) >> HOME_BITS) as usize
    }

    #[inline]
    fn after(&self, index: usize) -> usize {
        if index + 1 == self.all.len() {
            0
        } else {
            index + 1
        }
    }

    /// Returns the address of the bucket at which a lookup begins.
    #[inline]
    pub fn address(&self, hash: u64) -> *const u8 {
        self.all.as_ptr().wrapping_add(self.home(hash)).cast()
    }

    /// Returns the element with this hash for which `is_it` holds, and where it is.
    #[inline]
    pub fn find(&self, hash: u64, mut is_it: impl FnMut(&T) -> bool) -> Option<(Spot, &T)> {
        let mut index = self.home(hash);
        for _ in 0..self.all.len() {
            let bucket = &self.all[index];
            for slot in bucket.tagged(tag_of(hash)) {
                if let Some(element) = &bucket.slots[slot]
                    && is_it(element)
                {
                    return Some(((index, slot), element));
                }
            }
            if bucket.head[SLOTS] == 0 {
                break;
            }
            index = self.after(index);
        }
        None
    }

    /// Returns what is at a spot, which may be outdated.
    #[inline]
    pub fn at(&self, (index, slot): Spot) -> Option<&T> {
        self.all.get(index)?.slots[slot].as_ref()
    }

    #[inline]
    pub(crate) fn at_mut(&mut self, (index, slot): Spot) -> Option<&mut T> {
        self.all[index].slots[slot].as_mut()
    }

    /// Adds an element that is not in the table. Hashes all others again if the table has to grow.
    pub fn insert(&mut self, hash: u64, element: T, hash_of: impl Fn(&T) -> u64) {
        if self.is_full() {
            // Where memory counts, the steps are 24, 32, 40, 48 and 64 buckets.
            let more = self.length / if self.length < 100 { 2 } else { 5 };
            self.resize(self.length + more.max(1), hash_of);
        }
        self.place(hash, element);
    }

    /// Gives the table room for this many elements, which are no fewer than it has.
    pub fn resize(&mut self, capacity: usize, hash_of: impl Fn(&T) -> u64) {
        assert!(capacity >= self.length);
        for element in std::mem::replace(self, Self::with_capacity(capacity)).into_elements() {
            self.place(hash_of(&element), element);
        }
    }

    fn place(&mut self, hash: u64, element: T) {
        let mut index = self.home(hash);
        self.length += 1;
        loop {
            let bucket = &mut self.all[index];
            if let Some(slot) = bucket.tagged(0).next() {
                (bucket.head[slot], bucket.slots[slot]) = (tag_of(hash), Some(element));
                return;
            }
            bucket.count_passed(1);
            index = self.after(index);
        }
    }

    /// Removes the element for which `is_it` holds. It must have exactly this hash.
    pub fn remove(&mut self, hash: u64, is_it: impl FnMut(&T) -> bool) -> Option<T> {
        let ((index, slot), _) = self.find(hash, is_it)?;
        self.count_passed(hash, index, -1);
        self.length -= 1;
        self.all[index].head[slot] = 0;
        self.all[index].slots[slot].take()
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.all.iter().flat_map(Bucket::elements)
    }

    /// Iterates over the elements whose tags are in a range, which ends at 2^[`TAG_BITS`] or before. Reads no element.
    pub(crate) fn with_tags(&self, tags: Range<u8>) -> impl Iterator<Item = &T> {
        self.all.iter().flat_map(move |bucket| {
            let head = u64::from_le_bytes(bucket.head);
            // A byte with a lower tag borrows its own high bit.
            let at_least = |tag| (head | HIGH_BITS) - u64::from_le_bytes([tag; 8]);
            marked_slots(head & at_least(tags.start) & !at_least(tags.end))
                .filter_map(move |slot| bucket.slots[slot].as_ref())
        })
    }

    pub fn slots(&self) -> usize {
        self.all.len() * SLOTS
    }

    pub fn is_occupied(&self, slot: usize) -> bool {
        self.at((slot / SLOTS, slot % SLOTS)).is_some()
    }

    /// Iterates over the elements from a slot on, and then over all of them.
    pub(crate) fn cycle_from(&self, slot: usize) -> impl Iterator<Item = &T> {
        let slots = self.all[slot / SLOTS..].iter().flat_map(|it| &it.slots);
        slots.skip(slot % SLOTS).flatten().chain(self.iter())
    }

    pub(crate) fn into_elements(self) -> impl Iterator<Item = T> {
        self.all
            .into_iter()
            .flat_map(|bucket| bucket.slots)
            .flatten()
    }
}

impl<T: Defragment> Defragment for Bucket<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        self.slots.defragment(defragmenter)
    }
}

coterie_base::defragment_fields!([T: Defragment] Buckets<T>: all);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_bucket_of_entries_is_one_cache_line() {
        assert_eq!(size_of::<Bucket<crate::Entry>>(), 64);
    }

    proptest! {
        /// With few different hashes, elements go round the end of the table and the counters reach their maximum.
        #[test]
        fn it_is_a_set_however_bad_the_hash_is(
            hashes in prop::sample::select(&[1, 3, 40, 1000u64][..]),
            steps in prop::collection::vec(0..700u64, 1..1500),
            random in any::<usize>(),
        ) {
            let hash = |number: &u64| (number % hashes + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
            let (mut table, mut model) = (Buckets::default(), BTreeSet::new());
            for number in steps {
                let removed = table.remove(hash(&number), |it| *it == number);
                prop_assert_eq!(removed, model.take(&number));
                if removed.is_none() {
                    table.insert(hash(&number), number, hash);
                    model.insert(number);
                }
            }
            prop_assume!(!model.is_empty());
            prop_assert_eq!(table.len(), model.len());
            prop_assert_eq!(table.cycle_from(random % table.slots()).take(table.len()).copied().collect::<BTreeSet<_>>(), model);
        }
    }
}
