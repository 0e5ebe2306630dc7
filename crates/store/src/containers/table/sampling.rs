//! Draws elements of a table with equal chances, however unevenly its segments are filled.

use xxhash_rust::xxh3::xxh3_64;

use super::{Buckets, Hashed, SPLIT_ABOVE, Table};

/// Number of random places that are tried, before a walk finds the element of a random rank.
const TRIES: usize = 64;

impl<T: Hashed> Table<T> {
    /// Visits a random element and those after it in its segment, up to `count` in all.
    pub fn sample(&self, random: u64, count: usize, visit: impl FnMut(&T)) {
        let mut draws = 0u64;
        let mut below = |end: usize| {
            draws += 1;
            let bits = xxh3_64([random, draws].map(u64::to_le_bytes).as_flattened());
            ((u128::from(bits) * end as u128) >> u64::BITS) as usize
        };
        if let Some(elements) = self.random_segment(&mut below) {
            let first = (0..TRIES)
                .map(|_| below(elements.slots()))
                .find(|&slot| elements.is_occupied(slot));
            let (slot, skipped) = first.map_or_else(|| (0, below(elements.len())), |it| (it, 0));
            let count = count.min(elements.len());
            (elements.cycle_from(slot).skip(skipped).take(count)).for_each(visit);
        }
    }

    /// Chooses a segment in proportion to its length; `None` if all are empty.
    fn random_segment(&self, below: &mut impl FnMut(usize) -> usize) -> Option<&Buckets<T>> {
        // A walk over few segments costs less than the tries.
        for _ in 0..TRIES.min(self.segments.len() / 8) {
            let elements = &self.segments[below(self.segments.len())].elements;
            if below(SPLIT_ABOVE) < elements.len() {
                return Some(elements);
            }
        }
        let (rank, mut passed) = (below(self.length), 0);
        self.segments.iter().map(|it| &it.elements).find(|it| {
            passed += it.len();
            rank < passed
        })
    }
}
