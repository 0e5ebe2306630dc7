//! A set of databases.

use coterie_protocol::DatabaseId;
use smallvec::SmallVec;

/// A set of databases, as a bitmap without empty words at its end.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Databases(SmallVec<u64, 1>);

impl Databases {
    /// Returns the first `count` databases.
    pub fn first(count: u32) -> Databases {
        (0..count).map(|number| DatabaseId(number as u16)).collect()
    }

    /// Whether there is none.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a database is one of them.
    #[inline]
    pub fn contains(&self, database: DatabaseId) -> bool {
        let word = self.0.get(database.index() / 64);
        word.is_some_and(|word| word & 1 << (database.index() % 64) != 0)
    }

    /// Returns them in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = DatabaseId> {
        let numbers = 0..self.0.len() * 64;
        numbers
            .map(|number| DatabaseId(number as u16))
            .filter(|database| self.contains(*database))
    }

    /// Returns those that are not in another set.
    #[must_use]
    pub fn without(&self, others: &Databases) -> Databases {
        self.iter()
            .filter(|database| !others.contains(*database))
            .collect()
    }

    /// Appends the set: the number of words `u16`, then each word `u64`, little-endian.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.0.len() as u16).to_le_bytes());
        for word in &self.0 {
            out.extend_from_slice(&word.to_le_bytes());
        }
    }

    /// Reads a set from the start of some bytes. Returns the rest, too; `None` if there is none.
    pub fn decode(bytes: &[u8]) -> Option<(Databases, &[u8])> {
        let (length, rest) = bytes.split_first_chunk()?;
        let length = usize::from(u16::from_le_bytes(*length));
        // More would be databases that have no number.
        let (words, rest) = rest
            .split_at_checked(length * 8)
            .filter(|_| length <= 1024)?;
        let words = words.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let mut databases = Databases(words.collect());
        databases.trim();
        Some((databases, rest))
    }

    fn trim(&mut self) {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
    }
}

impl FromIterator<DatabaseId> for Databases {
    fn from_iter<I: IntoIterator<Item = DatabaseId>>(databases: I) -> Self {
        let mut words = SmallVec::new();
        for database in databases {
            let index = database.index() / 64;
            if words.len() <= index {
                words.resize(index + 1, 0);
            }
            words[index] |= 1 << (database.index() % 64);
        }
        Databases(words)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sets_are_what_was_put_in(numbers in prop::collection::btree_set(any::<u16>(), 0..20)) {
            let databases: Databases = numbers.iter().map(|number| DatabaseId(*number)).collect();
            prop_assert!(databases.iter().map(|database| database.0).eq(numbers.iter().copied()));
            let mut bytes = Vec::new();
            databases.encode(&mut bytes);
            bytes.push(7);
            prop_assert_eq!(Databases::decode(&bytes), Some((databases.clone(), &[7][..])));
            prop_assert!(databases.without(&databases).is_empty());
            prop_assert_eq!(databases.without(&Databases::default()), databases);
        }

        #[test]
        fn fuzz_sets(bytes in prop::collection::vec(any::<u8>(), 0..40)) {
            let _ = Databases::decode(&bytes);
        }
    }
}
