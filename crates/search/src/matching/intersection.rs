//! Intersects candidates with posting lists, by a scan of short lists and by seeks in long ones.

use super::plan::{Match, numbers_of};
use crate::error::Result;
use crate::index::{Occurrence, Term};

/// A seek mispredicts branches and waits for memory, so it takes as long as a scan of so many entries.
const ENTRIES_PER_SEEK: usize = 24;

/// A set of document numbers with one bit for each, which may seem to have others too.
pub(super) struct BloomFilter {
    /// Its length is a power of two.
    words: Vec<u64>,
}

impl BloomFilter {
    pub(crate) fn bytes_for(count: usize) -> usize {
        (2 * count).next_power_of_two() * size_of::<u64>()
    }

    pub fn new(count: usize) -> BloomFilter {
        BloomFilter {
            words: vec![0; Self::bytes_for(count) / size_of::<u64>()],
        }
    }

    #[inline]
    fn place(&self, number: u64) -> (usize, u64) {
        let word = (number / 64) as usize & (self.words.len() - 1);
        (word, 1 << (number % 64))
    }

    #[inline]
    pub(crate) fn may_have(&self, number: u64) -> bool {
        let (word, bit) = self.place(number);
        self.words[word] & bit != 0
    }

    /// Returns whether the number is certainly new.
    #[inline]
    pub fn insert(&mut self, number: u64) -> bool {
        let ((word, bit), is_new) = (self.place(number), !self.may_have(number));
        self.words[word] |= bit;
        is_new
    }
}

pub(super) struct Candidates<'a> {
    matches: &'a [Match],
    filter: BloomFilter,
    /// The number of spans, of which one has all candidates.
    spans: usize,
}

impl<'a> Candidates<'a> {
    /// There must be a match.
    pub fn new(matches: &'a [Match], spans: usize) -> Self {
        // With a bit for each number of their range, it is exact.
        let numbers = numbers_of(matches);
        let exact = (numbers.end - numbers.start) / 128 + 1;
        let mut filter = BloomFilter::new(matches.len().min(exact as usize));
        for found in matches {
            filter.insert(found.number);
        }
        Candidates {
            matches,
            filter,
            spans,
        }
    }

    /// Calls `visit` with the place of each candidate that has a term, and the term's occurrences in it.
    #[inline]
    pub(crate) fn intersect(
        &self,
        term: &Term,
        mut visit: impl FnMut(usize, &[Occurrence]) -> Result<()>,
    ) -> Result<()> {
        if term.live as usize >= self.matches.len() * ENTRIES_PER_SEEK * self.spans {
            let mut cursor = term.postings.cursor();
            for (at, found) in self.matches.iter().enumerate() {
                if let Some(occurrences) = cursor.find(found.number) {
                    visit(at, occurrences)?;
                }
            }
            return Ok(());
        }
        let mut at = 0;
        for run in term.postings.around(numbers_of(self.matches)) {
            for (number, occurrences) in run.select(|it| self.filter.may_have(it)) {
                let rest = self.matches[at..].iter();
                at += rest.take_while(|found| found.number < number).count();
                if self
                    .matches
                    .get(at)
                    .is_some_and(|found| found.number == number)
                {
                    visit(at, occurrences)?;
                }
            }
        }
        Ok(())
    }
}
