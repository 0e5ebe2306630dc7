//! Remembers the integers that a compute function has read and that doubles can't tell apart, so that it writes them back
//! unchanged.

use hashbrown::HashMap;

/// From here on, a double stands for more than one integer.
const EXACT_BELOW: u128 = 1 << 53;
/// The table is outside the limit of Lua's memory.
const REMEMBERED_MAX: usize = 1 << 16;

/// The origin of a double in the JSON that was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    Integer(i128),
    /// One of several integers, or one that was not remembered.
    Unknown,
}

/// The large integers of one call, by the bits of their doubles.
#[derive(Default)]
pub(crate) struct LargeIntegers {
    sources: HashMap<u64, Source>,
    is_incomplete: bool,
}

impl LargeIntegers {
    pub fn is_large(integer: i128) -> bool {
        integer.unsigned_abs() >= EXACT_BELOW
    }

    pub fn note(&mut self, integer: i128) {
        let (bits, source) = ((integer as f64).to_bits(), Source::Integer(integer));
        let is_full = self.sources.len() == REMEMBERED_MAX;
        match self.sources.get_mut(&bits) {
            Some(known) if *known == source => {}
            Some(known) => *known = Source::Unknown,
            None if is_full => self.is_incomplete = true,
            None => _ = self.sources.insert(bits, source),
        }
    }

    /// Returns `None` for a number that is its own best source.
    pub fn source_of(&self, number: f64) -> Option<Source> {
        if !Self::is_large(number as i128) {
            return None;
        }
        let forgotten = self.is_incomplete.then_some(Source::Unknown);
        self.sources.get(&number.to_bits()).copied().or(forgotten)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_limit_no_large_number_is_trusted_that_is_not_remembered() {
        let mut all = LargeIntegers::default();
        let integer = |index: usize| (1 << 60) + 1 + index as i128 * 1024;
        (0..=REMEMBERED_MAX).for_each(|index| all.note(integer(index)));
        let source = |index| all.source_of(integer(index) as f64);
        assert_eq!(source(0), Some(Source::Integer(integer(0))));
        assert_eq!(source(REMEMBERED_MAX), Some(Source::Unknown));
        assert_eq!(all.source_of(1e15), None);
    }
}
