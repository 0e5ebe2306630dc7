//! Compares two versions of a map, in time that depends on the changes between them.

use std::cmp::Ordering;

use super::{CowMap, Node};

/// The entries that two maps have for one key.
type Pair<'m, K, V> = [Option<&'m (K, V)>; 2];

/// A part of a map that is yet to be compared.
enum Part<'m, K, V> {
    Entry(&'m (K, V)),
    Tree { node: &'m Node<K, V>, len: usize },
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    /// Pairs the entries of both maps by key, except those in nodes that they share. Some pairs may be equal.
    pub fn unshared<'m>(&'m self, other: &'m Self) -> impl Iterator<Item = Pair<'m, K, V>> {
        let [mut left, mut right] = [self, other].map(|CowMap { root, len }| {
            Vec::from_iter(root.as_deref().map(|node| Part::Tree { node, len: *len }))
        });
        std::iter::from_fn(move || {
            loop {
                let order = match (left.last(), right.last()) {
                    (None, None) => return None,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    (Some(Part::Tree { node: a, .. }), Some(Part::Tree { node: b, .. }))
                        if std::ptr::eq(*a, *b) =>
                    {
                        left.pop();
                        right.pop();
                        continue;
                    }
                    // The larger tree is opened first, because it may contain the smaller.
                    (Some(a), Some(b)) => {
                        a.lowest().cmp(b.lowest()).then(b.below().cmp(&a.below()))
                    }
                };
                let pair = [(order.is_le(), &mut left), (order.is_ge(), &mut right)]
                    .map(|(is_next, stack)| if is_next { advance(stack) } else { None });
                if pair.iter().any(Option::is_some) {
                    return Some(pair);
                }
            }
        })
    }
}

impl<K: Ord + Clone, V: Clone> Part<'_, K, V> {
    fn lowest(&self) -> &K {
        match self {
            Part::Entry(entry) => &entry.0,
            Part::Tree { node, .. } => node.lowest(),
        }
    }

    /// Counts the entries below it.
    fn below(&self) -> usize {
        match self {
            Part::Entry(_) => 0,
            Part::Tree { len, .. } => *len,
        }
    }
}

/// Takes the next part if it is an entry, and otherwise replaces it by its contents.
fn advance<'m, K, V>(stack: &mut Vec<Part<'m, K, V>>) -> Option<&'m (K, V)> {
    let node = match stack.pop()? {
        Part::Entry(entry) => return Some(entry),
        Part::Tree { node, .. } => node,
    };
    match node {
        Node::Leaf(entries) => stack.extend(entries.iter().rev().map(Part::Entry)),
        Node::Branch(children) => {
            stack.extend(children.iter().rev().map(|(_, it)| Part::Tree {
                node: &it.node,
                len: it.len,
            }));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{CowMap, FANOUT};

    proptest! {
        #[test]
        fn all_changes_and_little_else_are_unshared(len in 0..300_u16, changes in prop::collection::vec((0..600_u16, any::<bool>()), 0..12)) {
            let mut old = CowMap::default();
            (0..len).for_each(|it| _ = old.insert(it * 2, 0));
            let mut new = old.clone();
            for &(key, inserts) in &changes {
                _ = if inserts { new.insert(key, 1) } else { new.remove(&key) };
            }
            let expected = (0..600).map(|key| [old.entry(&key), new.entry(&key)]);
            assert!(old.unshared(&new).filter(|[a, b]| a != b).eq(expected.filter(|[a, b]| a != b)));
            assert!(old.unshared(&new).count() <= changes.len() * 3 * FANOUT);
        }
    }
}
