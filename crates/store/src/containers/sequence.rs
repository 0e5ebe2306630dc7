//! Elements sorted by a key that each of them has: a list by positions, a stream by IDs.
//!
//! Based on a [`CountedTree`], in which an element's index is its rank. Every operation is O(log n): up to
//! billions of elements, a descent of at most seven nodes. A change moves elements within one node only, and
//! memory follows the length.

use coterie_base::allocator::defragment::Defragment;

use super::counted_tree::{CountedTree, Keyed, Range};

/// Elements sorted by their unique keys, with access by key and by index.
pub struct Sequence<T: Keyed> {
    tree: CountedTree<T>,
}

impl<T: Keyed<Key: Ord>> Default for Sequence<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Keyed<Key: Ord>> Sequence<T> {
    /// An empty sequence, which allocates nothing.
    pub const fn new() -> Self {
        Sequence {
            tree: CountedTree::new(),
        }
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Whether the sequence is empty.
    pub fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// Memory of the sequence, in bytes, without the heap memory that its elements point to. O(1).
    pub fn allocated_bytes(&self) -> usize {
        self.tree.allocated_bytes()
    }

    /// The element at an index.
    pub fn get(&self, index: usize) -> Option<&T> {
        self.tree.get(index)
    }

    /// Index of the element with a key, or as `Err` the index at which it would be inserted.
    pub fn search(&self, key: T::Key) -> Result<usize, usize> {
        let index = self.first_at(key);
        match self.get(index) {
            Some(found) if found.key() == key => Ok(index),
            _ => Err(index),
        }
    }

    /// Index of the first element with this key or a greater one.
    pub(crate) fn first_at(&self, key: T::Key) -> usize {
        self.tree.partition_point(|other| other < key)
    }

    /// The element with a key.
    pub fn find(&self, key: T::Key) -> Option<&T> {
        self.get(self.first_at(key))
            .filter(|found| found.key() == key)
    }

    /// Inserts an element at the position of its key, which must not exist yet.
    pub fn insert(&mut self, element: T) {
        let key = element.key();
        debug_assert!(self.find(key).is_none());
        self.tree.insert(element, |other| other < key);
    }

    /// Removes and returns the element at an index.
    pub fn remove(&mut self, index: usize) -> Option<T> {
        self.tree.remove(index)
    }

    /// Mutable access to the element at an index. Its key must not change.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        self.tree.get_mut(index)
    }

    /// The elements at these indices, double-ended; indices beyond the end are ignored.
    pub fn range(&self, indices: std::ops::Range<usize>) -> Range<'_, T> {
        self.tree.range(indices)
    }

    /// All elements in order, double-ended.
    pub fn iter(&self) -> Range<'_, T> {
        self.range(0..self.len())
    }

    /// Consumes the sequence and returns its elements in order.
    pub(crate) fn into_elements(self) -> impl Iterator<Item = T> {
        self.tree.into_items()
    }
}

coterie_base::defragment_fields!([T: Keyed + Defragment] Sequence<T>: tree);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[derive(Clone, Copy, PartialEq, Debug)]
    struct Placed(i32, u8);

    impl Keyed for Placed {
        type Key = i32;

        fn key(&self) -> i32 {
            self.0
        }
    }

    #[derive(Clone, Debug)]
    enum Edit {
        Last(u16),
        First(u16),
        Middle(i32),
        Take(i32),
        Change(i32, u8),
        Drain(u16),
        Pop(u16),
    }

    fn edit() -> impl Strategy<Value = Edit> {
        prop_oneof![
            2 => (0u16..400).prop_map(Edit::Last),
            2 => (0u16..400).prop_map(Edit::First),
            4 => (-500i32..500).prop_map(Edit::Middle),
            2 => (-500i32..500).prop_map(Edit::Take),
            2 => (-500i32..500, any::<u8>()).prop_map(|(key, value)| Edit::Change(key, value)),
            1 => (0u16..300).prop_map(Edit::Drain),
            1 => (0u16..300).prop_map(Edit::Pop),
        ]
    }

    type Model = BTreeMap<i32, u8>;

    fn apply(edit: Edit, sequence: &mut Sequence<Placed>, model: &mut Model) {
        let [first, last] =
            [0, sequence.len().saturating_sub(1)].map(|it| sequence.get(it).copied());
        let mut put = |key: i32, value| {
            if model.insert(key, value).is_none() {
                sequence.insert(Placed(key, value));
            } else {
                let index = sequence.search(key).unwrap();
                sequence.get_mut(index).unwrap().1 = value;
            }
        };
        match edit {
            Edit::Last(count) => {
                let last = last.map_or(0, |placed| placed.0);
                (1..=i32::from(count)).for_each(|n| put(last + n, 1));
            }
            Edit::First(count) => {
                let first = first.map_or(0, |placed| placed.0);
                (1..=i32::from(count)).for_each(|n| put(first - n, 2));
            }
            Edit::Middle(key) => put(key, 3),
            Edit::Change(key, value) => put(key, value),
            Edit::Take(key) => {
                let expected = model.remove(&key).map(|value| Placed(key, value));
                let index = sequence.search(key).ok();
                assert_eq!(index.and_then(|it| sequence.remove(it)), expected);
            }
            Edit::Drain(count) => {
                let count = usize::from(count);
                let drained: Vec<_> = (0..count).map_while(|_| sequence.remove(0)).collect();
                assert_eq!(drained.len(), count.min(model.len()));
                for placed in drained {
                    assert_eq!(model.pop_first(), Some((placed.0, placed.1)));
                }
            }
            Edit::Pop(count) => {
                for _ in 0..count {
                    let expected = model.pop_last().map(|(key, value)| Placed(key, value));
                    assert_eq!(sequence.remove(sequence.len().saturating_sub(1)), expected);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn is_a_sorted_map(edits in prop::collection::vec(edit(), 0..40), keys in prop::collection::vec(-600i32..600, 20)) {
            let (mut sequence, mut model) = (Sequence::new(), Model::new());
            for edit in edits {
                apply(edit, &mut sequence, &mut model);
                prop_assert_eq!(sequence.len(), model.len());
            }
            let all: Vec<_> = model.iter().map(|(key, value)| Placed(*key, *value)).collect();
            prop_assert!(sequence.iter().eq(&all));
            prop_assert!(sequence.iter().rev().eq(all.iter().rev()));
            for key in keys {
                prop_assert_eq!(sequence.search(key), all.binary_search_by_key(&key, |placed| placed.0));
                prop_assert_eq!(sequence.find(key).map(|placed| placed.1), model.get(&key).copied());
                let from = sequence.first_at(key);
                prop_assert_eq!(sequence.get(from), all.get(from));
                prop_assert!(sequence.range(from..from + 150).eq(all.iter().skip(from).take(150)));
            }
            prop_assert!(sequence.into_elements().eq(all));
        }
    }
}
