//! Intersects candidates with posting lists, by a scan of short lists and by seeks in long ones.

use super::plan::{Match, numbers_of};
use crate::error::Result;
use crate::index::{Occurrence, Term};

/// A seek mispredicts branches and waits for memory, so it takes as long as a scan of so many entries.
const ENTRIES_PER_SEEK: usize = 24;

pub(super) struct Candidates<'a> {
    matches: &'a [Match],
    /// A Bloom filter of their numbers, with one bit for each. Its length is a power of two.
    filter: Vec<u64>,
    /// The number of spans, of which one has all candidates.
    spans: usize,
}

impl<'a> Candidates<'a> {
    /// There must be a match.
    pub fn new(matches: &'a [Match], spans: usize) -> Self {
        let mut filter = vec![0; (2 * matches.len()).next_power_of_two()];
        for found in matches {
            let (word, bit) = place(found.number, filter.len());
            filter[word] |= bit;
        }
        Candidates {
            matches,
            filter,
            spans,
        }
    }

    /// Calls `visit` with the place of each candidate that has a term, and the term's occurrences in it.
    #[inline]
    pub fn intersect(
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
        let (filter, mut at) = (&self.filter[..], 0);
        let may_be_candidate = |number| {
            let (word, bit) = place(number, filter.len());
            filter[word] & bit != 0
        };
        for run in term.postings.within(numbers_of(self.matches)) {
            for (number, occurrences) in run.select(may_be_candidate) {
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

#[inline]
fn place(number: u64, words: usize) -> (usize, u64) {
    ((number / 64) as usize & (words - 1), 1 << (number % 64))
}
