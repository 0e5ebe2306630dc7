//! Goes through the entries of a map from either end.

use std::ops::Range;
use std::slice;

use super::CowMap;

#[derive(Clone)]
pub struct Iter<'m, K, V> {
    map: &'m CowMap<K, V>,
    ranks: Range<usize>,
    /// The rest of the leaves at both ends, which may reach beyond `ranks`.
    front: slice::Iter<'m, (K, V)>,
    back: slice::Iter<'m, (K, V)>,
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.between(0..self.len)
    }

    /// Returns the entries with these ranks, which [`CowMap::partition_point`] finds.
    pub fn between(&self, ranks: Range<usize>) -> Iter<'_, K, V> {
        Iter {
            map: self,
            ranks: ranks.start..ranks.end.min(self.len),
            front: [].iter(),
            back: [].iter(),
        }
    }
}

impl<'m, K: Ord + Clone, V: Clone> Iterator for Iter<'m, K, V> {
    type Item = &'m (K, V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let rank = self.ranks.next()?;
        if self.front.len() == 0 {
            let (leaf, at) = self.map.leaf_at(rank)?;
            self.front = leaf[at..].iter();
        }
        self.front.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl<K: Ord + Clone, V: Clone> DoubleEndedIterator for Iter<'_, K, V> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        let rank = self.ranks.next_back()?;
        if self.back.len() == 0 {
            let (leaf, at) = self.map.leaf_at(rank)?;
            self.back = leaf[..=at].iter();
        }
        self.back.next_back()
    }
}

impl<K: Ord + Clone, V: Clone> ExactSizeIterator for Iter<'_, K, V> {}
