//! A set of small numbers that threads change without a lock.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Acquire, Release};

/// A bit for each number below a limit, so that looking at all of them takes few loads.
pub struct AtomicBits(Box<[AtomicU64]>);

impl AtomicBits {
    /// Creates an empty set for the numbers below `limit`.
    pub fn new(limit: usize) -> Self {
        AtomicBits((0..limit.div_ceil(64)).map(|_| 0.into()).collect())
    }

    pub fn set(&self, number: usize, is_member: bool) {
        let (word, bit) = (&self.0[number / 64], 1 << (number % 64));
        match is_member {
            true => word.fetch_or(bit, Release),
            false => word.fetch_and(!bit, Release),
        };
    }

    pub fn contains(&self, number: usize) -> bool {
        self.0[number / 64].load(Acquire) & 1 << (number % 64) != 0
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| word.load(Acquire) == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_share_a_word_are_independent() {
        let bits = AtomicBits::new(65);
        [0, 63, 64].into_iter().for_each(|it| bits.set(it, true));
        bits.set(63, false);
        assert_eq!(
            Vec::from_iter((0..65).filter(|it| bits.contains(*it))),
            [0, 64]
        );
        bits.set(0, false);
        assert!(!bits.is_empty());
        bits.set(64, false);
        assert!(bits.is_empty());
    }
}
