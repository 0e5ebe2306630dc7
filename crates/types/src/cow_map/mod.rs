//! A copy-on-write B+ tree with ranks. A clone takes constant time, and a change copies only the shared nodes on its path.

mod iter;
use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

#[cfg(test)]
mod tests;
mod unshared;

use std::borrow::Borrow;
use std::sync::Arc;

pub use iter::Iter;

/// The most entries of a leaf, and children of a branch.
const FANOUT: usize = if cfg!(test) { 4 } else { 32 };

/// An ordered map. Keys and values should be cheap to clone.
#[derive(Clone, Debug)]
pub struct CowMap<K, V> {
    root: Option<Arc<Node<K, V>>>,
    len: usize,
}

/// No node is empty, and all leaves have one depth.
#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    /// Each child with its lowest key.
    Branch(Vec<(K, Child<K, V>)>),
}

#[derive(Clone, Debug)]
struct Child<K, V> {
    len: usize,
    node: Arc<Node<K, V>>,
}

impl<K, V> Default for CowMap<K, V> {
    fn default() -> Self {
        CowMap { root: None, len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> CowMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Estimates the memory of the nodes, without what keys and values point to.
    pub fn allocated_bytes(&self) -> usize {
        let node = crate::shared_bytes(size_of::<Node<K, V>>()) + size_of::<(K, Child<K, V>)>();
        self.len * size_of::<(K, V)>() * 9 / 8 + self.len.div_ceil(FANOUT * 3 / 4) * node
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.entry(key).map(|it| &it.1)
    }

    pub fn entry<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        self.floor(key).filter(|it| it.0.borrow() == key)
    }

    /// Returns the last entry whose key is not above this one.
    pub fn floor<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Leaf(entries) => return Some(&entries[floor(entries, key)?]),
                Node::Branch(children) => node = &children[floor(children, key)?].1.node,
            }
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = self.root.as_mut()?;
        loop {
            match Arc::make_mut(node) {
                Node::Leaf(entries) => return find(entries, key).ok().map(|at| &mut entries[at].1),
                Node::Branch(children) => {
                    node = floor(children, key).map(|at| &mut children[at].1.node)?;
                }
            }
        }
    }

    /// Counts the keys that fulfil a condition, all of which must precede those that don't.
    pub fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> usize {
        let (mut next, mut rank) = (self.root.as_deref(), 0);
        while let Some(node) = next.take() {
            match node {
                Node::Leaf(entries) => rank += entries.partition_point(|it| is_before(&it.0)),
                Node::Branch(children) => {
                    let count = children.partition_point(|it| is_before(&it.0));
                    if let Some((last, whole)) = children[..count].split_last() {
                        rank += whole.iter().map(|it| it.1.len).sum::<usize>();
                        next = Some(&last.1.node);
                    }
                }
            }
        }
        rank
    }

    /// Returns the entry that has this many before it.
    pub fn at(&self, rank: usize) -> Option<&(K, V)> {
        self.leaf_at(rank).map(|(leaf, at)| &leaf[at])
    }

    pub fn first(&self) -> Option<&(K, V)> {
        self.at(0)
    }

    pub fn last(&self) -> Option<&(K, V)> {
        self.at(self.len.checked_sub(1)?)
    }

    fn leaf_at(&self, mut rank: usize) -> Option<(&[(K, V)], usize)> {
        let mut node = self.root.as_deref().filter(|_| rank < self.len)?;
        loop {
            match node {
                Node::Leaf(entries) => return Some((entries, rank)),
                Node::Branch(children) => {
                    for (_, child) in children {
                        node = &child.node;
                        let Some(beyond) = rank.checked_sub(child.len) else {
                            break;
                        };
                        rank = beyond;
                    }
                }
            }
        }
    }

    /// Returns the entry that this one replaces.
    pub fn insert(&mut self, key: K, value: V) -> Option<(K, V)> {
        let root = (self.root).get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new())));
        let (old, sibling) = Arc::make_mut(root).insert((key, value), true);
        if let Some(sibling) = sibling {
            let children = [root.clone(), Arc::new(sibling)].map(child);
            *root = Arc::new(Node::Branch(children.into()));
        }
        self.len += usize::from(old.is_none());
        old
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let old = Arc::make_mut(self.root.as_mut()?).remove(key)?;
        self.len -= 1;
        self.root.take_if(|_| self.len == 0);
        while let Some(Node::Branch(children)) = self.root.as_deref()
            && let [(_, only)] = &children[..]
        {
            self.root = Some(only.node.clone());
        }
        Some(old)
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn width(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }

    fn lowest(&self) -> &K {
        match self {
            Node::Leaf(entries) => &entries[0].0,
            Node::Branch(children) => &children[0].0,
        }
    }

    /// Returns the replaced entry, and the new right sibling if the node has split.
    fn insert(&mut self, entry: (K, V), is_last: bool) -> (Option<(K, V)>, Option<Self>) {
        let children = match self {
            Node::Branch(children) => children,
            Node::Leaf(entries) => {
                return match find(entries, &entry.0) {
                    Ok(at) => (Some(std::mem::replace(&mut entries[at], entry)), None),
                    Err(at) => (None, insert_at(entries, at, entry, is_last).map(Node::Leaf)),
                };
            }
        };
        let at = floor(children, &entry.0).unwrap_or(0);
        let is_last_child = is_last && at + 1 == children.len();
        let (lowest, below) = &mut children[at];
        if entry.0 <= *lowest {
            *lowest = entry.0.clone();
        }
        let (old, sibling) = Arc::make_mut(&mut below.node).insert(entry, is_last_child);
        below.len += usize::from(old.is_none());
        let Some(sibling) = sibling.map(Arc::new).map(child) else {
            return (old, None);
        };
        below.len -= sibling.1.len;
        (
            old,
            insert_at(children, at + 1, sibling, is_last).map(Node::Branch),
        )
    }

    /// The caller drops the node if this empties it.
    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let children = match self {
            Node::Branch(children) => children,
            Node::Leaf(entries) => {
                let old = entries.remove(find(entries, key).ok()?);
                if entries.len() <= entries.capacity() / 2 {
                    entries.shrink_to_fit();
                }
                return Some(old);
            }
        };
        let at = floor(children, key)?;
        let (lowest, below) = &mut children[at];
        let old = Arc::make_mut(&mut below.node).remove(key)?;
        below.len -= 1;
        match below.len {
            0 => drop(children.remove(at)),
            _ => *lowest = below.node.lowest().clone(),
        }
        merge_if_small(children, at);
        merge_if_small(children, at.saturating_sub(1));
        Some(old)
    }
}

fn child<K: Ord + Clone, V: Clone>(node: Arc<Node<K, V>>) -> (K, Child<K, V>) {
    let len = match &*node {
        Node::Leaf(entries) => entries.len(),
        Node::Branch(children) => children.iter().map(|it| it.1.len).sum(),
    };
    (node.lowest().clone(), Child { len, node })
}

fn find<K: Borrow<Q>, T, Q: Ord + ?Sized>(items: &[(K, T)], key: &Q) -> Result<usize, usize> {
    items.binary_search_by(|it| it.0.borrow().cmp(key))
}

fn floor<K: Borrow<Q>, T, Q: Ord + ?Sized>(items: &[(K, T)], key: &Q) -> Option<usize> {
    items
        .partition_point(|it| it.0.borrow() <= key)
        .checked_sub(1)
}

/// Returns the items of a new right sibling if the node was full. Appending to the map leaves full nodes behind.
fn insert_at<T>(items: &mut Vec<T>, at: usize, item: T, is_last: bool) -> Option<Vec<T>> {
    if at == FANOUT && is_last {
        return Some(vec![item]);
    }
    if items.len() == items.capacity() {
        items.reserve_exact(items.len().clamp(1, 4));
    }
    items.insert(at, item);
    let right = (items.len() > FANOUT).then(|| items.split_off(FANOUT / 2))?;
    items.shrink_to_fit();
    Some(right)
}

/// Merges a child with the next one, if the result has room to grow.
fn merge_if_small<K: Ord + Clone, V: Clone>(children: &mut Vec<(K, Child<K, V>)>, at: usize) {
    let Some([left, right]) = children.get(at..at + 2) else {
        return;
    };
    if left.1.node.width() + right.1.node.width() > FANOUT * 3 / 4 {
        return;
    }
    let right = children.remove(at + 1).1;
    let left = &mut children[at].1;
    left.len += right.len;
    match (
        Arc::make_mut(&mut left.node),
        Arc::unwrap_or_clone(right.node),
    ) {
        (Node::Leaf(left), Node::Leaf(right)) => left.extend(right),
        (Node::Branch(left), Node::Branch(right)) => left.extend(right),
        _ => unreachable!("all leaves have one depth"),
    }
}

impl<K: Defragment, V: Defragment> Defragment for Node<K, V> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Node::Leaf(entries) => entries.defragment(defragmenter),
            Node::Branch(children) => children.defragment(defragmenter),
        }
    }
}

coterie_base::defragment_fields!([K: Defragment, V: Defragment] CowMap<K, V>: root);
coterie_base::defragment_fields!([K: Defragment, V: Defragment] Child<K, V>: node);
