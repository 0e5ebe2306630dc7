//! A B+tree whose inner nodes know the number of items below each child.
//!
//! (Counted B-trees: Comer, The Ubiquitous B-Tree, 1979, with ranks as in order-statistic trees.) The caller
//! decides the order of the items: it passes a predicate that is true for all items before the point of
//! insertion and false for all after it. Finding by rank or by predicate, inserting and removing take O(log n)
//! steps, and none ever moves more than one node's items, however large the tree is.
//!
//! A node's items are in one vector that grows by the allocator's size classes, so that half-full leaves do not
//! take the memory of full ones. Leaves are not linked with each other: an iterator finds the next leaf by a
//! descent by rank, once per leaf.

use coterie_base::allocator::defragment::{Defragment, Defragmenter, Progress};

use super::{buffer_bytes, give_back, reserve_to_class};

/// Maximum number of items in a leaf, and of children of an inner node.
const LEAF_ITEMS: usize = 128;
const CHILDREN: usize = 32;

/// An item of a [`CountedTree`], which is ordered by a key.
pub trait Keyed {
    /// Key of an item, small enough to be copied into inner nodes.
    type Key: Copy;

    /// The item's key.
    fn key(&self) -> Self::Key;
}

/// A sequence of ordered items with access by rank in O(log n).
pub struct CountedTree<T: Keyed> {
    root: Node<T>,
    length: usize,
    /// Memory of all nodes' vectors, in bytes.
    bytes: usize,
}

enum Node<T: Keyed> {
    Leaf(Vec<T>),
    Inner(Vec<Branch<T>>),
}

/// A child node, which is never empty, with its first key and its number of items.
struct Branch<T: Keyed> {
    first: T::Key,
    count: usize,
    node: Node<T>,
}

impl<T: Keyed> Default for CountedTree<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: Keyed> CountedTree<T> {
    /// An empty tree, which allocates nothing.
    pub const fn new() -> Self {
        CountedTree {
            root: Node::Leaf(Vec::new()),
            length: 0,
            bytes: 0,
        }
    }

    /// Number of items.
    pub fn len(&self) -> usize {
        self.length
    }

    /// Whether the tree is empty.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Memory of the tree, in bytes, without the heap memory that its items point to. O(1).
    pub fn allocated_bytes(&self) -> usize {
        self.bytes
    }

    /// The item at a rank, which counts from 0. O(log n).
    pub fn get(&self, rank: usize) -> Option<&T> {
        if rank >= self.length {
            return None;
        }
        let (leaf, at) = self.leaf_at(rank);
        Some(&leaf[at])
    }

    /// Number of items for which the predicate holds. It must hold for none after the first for which it does
    /// not. O(log n).
    pub fn partition_point(&self, mut is_before: impl FnMut(T::Key) -> bool) -> usize {
        let mut node = &self.root;
        let mut rank = 0;
        loop {
            match node {
                Node::Leaf(items) => {
                    return rank + items.partition_point(|item| is_before(item.key()));
                }
                Node::Inner(branches) => {
                    let at = child_before(branches, &mut is_before);
                    rank += branches[..at].iter().map(|b| b.count).sum::<usize>();
                    node = &branches[at].node;
                }
            }
        }
    }

    /// Inserts an item after all those for which the predicate holds. O(log n).
    pub fn insert(&mut self, item: T, mut is_before: impl FnMut(T::Key) -> bool) {
        self.length += 1;
        if let Some(sibling) = self.root.insert(item, &mut is_before, &mut self.bytes) {
            let old = std::mem::replace(&mut self.root, Node::Inner(Vec::new()));
            if let Node::Inner(branches) = &mut self.root {
                reserve_to_class(branches, 2);
                branches.extend([Branch::of(old), Branch::of(sibling)]);
                self.bytes += buffer_bytes(branches);
            }
        }
    }

    /// Removes and returns the item at a rank. O(log n).
    pub fn remove(&mut self, rank: usize) -> Option<T> {
        if rank >= self.length {
            return None;
        }
        self.length -= 1;
        let item = self.root.remove(rank, &mut self.bytes);
        while let Node::Inner(branches) = &mut self.root
            && branches.len() <= 1
        {
            self.bytes -= buffer_bytes(branches);
            self.root = match branches.pop() {
                Some(only) => only.node,
                None => Node::Leaf(Vec::new()),
            };
        }
        Some(item)
    }

    /// Mutable access to the item at a rank. Its key must not change. O(log n).
    pub fn get_mut(&mut self, rank: usize) -> Option<&mut T> {
        if rank >= self.length {
            return None;
        }
        let mut node = &mut self.root;
        let mut rank = rank;
        loop {
            match node {
                Node::Leaf(items) => return items.get_mut(rank),
                Node::Inner(branches) => {
                    let (at, rest) = child_at(branches, rank);
                    node = &mut branches[at].node;
                    rank = rest;
                }
            }
        }
    }

    /// Changes the item at a rank, possibly with its key; its place in the order must stay the same. O(log n).
    pub fn update(&mut self, rank: usize, change: impl FnOnce(&mut T)) {
        if rank < self.length {
            self.root.update(rank, change);
        }
    }

    /// The items at these ranks, double-ended; ranks beyond the end are ignored. O(log n) to start, and again
    /// for each leaf.
    pub fn range(&self, ranks: std::ops::Range<usize>) -> Range<'_, T> {
        let end = ranks.end.min(self.length);
        Range {
            tree: self,
            start: ranks.start.min(end),
            end,
            head: &[],
            tail: &[],
        }
    }

    /// Consumes the tree and returns its items in order.
    pub(crate) fn into_items(self) -> impl Iterator<Item = T> {
        let mut nodes = vec![self.root];
        let leaves = std::iter::from_fn(move || {
            loop {
                match nodes.pop()? {
                    Node::Leaf(items) => return Some(items),
                    Node::Inner(branches) => {
                        nodes.extend(branches.into_iter().rev().map(|branch| branch.node));
                    }
                }
            }
        });
        leaves.flatten()
    }

    /// The leaf that contains a rank, and the index in it. The rank must be below the length.
    fn leaf_at(&self, rank: usize) -> (&[T], usize) {
        let is_last = rank + 1 == self.length;
        let mut node = &self.root;
        let mut rank = rank;
        loop {
            match node {
                Node::Leaf(items) if is_last => return (items, items.len() - 1),
                Node::Leaf(items) => return (items, rank),
                Node::Inner(branches) if is_last => node = &branches[branches.len() - 1].node,
                Node::Inner(branches) => {
                    let (at, rest) = child_at(branches, rank);
                    node = &branches[at].node;
                    rank = rest;
                }
            }
        }
    }
}

/// Index of the child with the last item for which the predicate holds; 0 if there is none.
fn child_before<T: Keyed>(
    branches: &[Branch<T>],
    is_before: &mut impl FnMut(T::Key) -> bool,
) -> usize {
    // The first child is the answer whether or not its first item is before the point, so it is not tested.
    branches[1..].partition_point(|branch| is_before(branch.first))
}

/// Index of the child that contains a rank, and the rank within that child.
fn child_at<T: Keyed>(branches: &[Branch<T>], rank: usize) -> (usize, usize) {
    let mut rank = rank;
    for (at, branch) in branches.iter().enumerate() {
        if rank < branch.count {
            return (at, rank);
        }
        rank -= branch.count;
    }
    unreachable!("the rank is below the sum of all counts");
}

/// Changes a vector and adds the difference of its memory to `bytes`.
fn accounted<V, R>(
    vector: &mut Vec<V>,
    bytes: &mut usize,
    change: impl FnOnce(&mut Vec<V>) -> R,
) -> R {
    let before = buffer_bytes(vector);
    let result = change(vector);
    *bytes = *bytes + buffer_bytes(vector) - before;
    result
}

fn insert_at<V>(vector: &mut Vec<V>, at: usize, element: V, bytes: &mut usize) {
    if vector.len() < vector.capacity() {
        vector.insert(at, element);
        return;
    }
    accounted(vector, bytes, |vector| {
        reserve_to_class(vector, 1);
        vector.insert(at, element);
    });
}

/// Inserts into a full vector by splitting it; returns the right part. An insertion at either end starts a new
/// node instead of halving this one, so that nodes stay full in a tree that grows at its ends.
fn insert_split<V>(vector: &mut Vec<V>, at: usize, element: V, bytes: &mut usize) -> Vec<V> {
    let cut = match at {
        0 => 0,
        at if at == vector.len() => at,
        _ => vector.len() / 2,
    };
    let mut right = accounted(vector, bytes, |vector| {
        let right = vector.split_off(cut);
        give_back(vector);
        right
    });
    *bytes += buffer_bytes(&right);
    if at < cut || cut == 0 {
        insert_at(vector, at, element, bytes);
    } else {
        // Where items arrive nearly in order, as deadlines do, the left half gets no more.
        accounted(vector, bytes, Vec::shrink_to_fit);
        insert_at(&mut right, at - cut, element, bytes);
    }
    right
}

impl<T: Keyed> Node<T> {
    /// Number of items or children in the node itself.
    fn width(&self) -> usize {
        match self {
            Node::Leaf(items) => items.len(),
            Node::Inner(branches) => branches.len(),
        }
    }

    /// Inserts an item; returns the new right sibling if the node had to split.
    fn insert(
        &mut self,
        item: T,
        is_before: &mut impl FnMut(T::Key) -> bool,
        bytes: &mut usize,
    ) -> Option<Node<T>> {
        match self {
            Node::Leaf(items) => {
                let at = items.partition_point(|item| is_before(item.key()));
                if items.len() < LEAF_ITEMS {
                    insert_at(items, at, item, bytes);
                    return None;
                }
                Some(Node::Leaf(insert_split(items, at, item, bytes)))
            }
            Node::Inner(branches) => {
                let at = child_before(branches, is_before);
                let branch = &mut branches[at];
                let sibling = branch.node.insert(item, is_before, bytes);
                branch.count += 1;
                branch.first = branch.node.first();
                let sibling = Branch::of(sibling?);
                branch.count -= sibling.count;
                if branches.len() < CHILDREN {
                    insert_at(branches, at + 1, sibling, bytes);
                    return None;
                }
                Some(Node::Inner(insert_split(branches, at + 1, sibling, bytes)))
            }
        }
    }

    fn remove(&mut self, rank: usize, bytes: &mut usize) -> T {
        match self {
            Node::Leaf(items) => accounted(items, bytes, |items| {
                let item = items.remove(rank);
                give_back(items);
                item
            }),
            Node::Inner(branches) => {
                let (at, rank) = child_at(branches, rank);
                let branch = &mut branches[at];
                let item = branch.node.remove(rank, bytes);
                branch.count -= 1;
                if branch.count > 0 {
                    branch.first = branch.node.first();
                    merge_if_sparse(branches, at, bytes);
                } else {
                    let emptied = branches.remove(at);
                    *bytes -= emptied.node.buffer_bytes();
                    accounted(branches, bytes, give_back);
                }
                item
            }
        }
    }

    fn update(&mut self, rank: usize, change: impl FnOnce(&mut T)) {
        match self {
            Node::Leaf(items) => change(&mut items[rank]),
            Node::Inner(branches) => {
                let (at, rank) = child_at(branches, rank);
                let branch = &mut branches[at];
                branch.node.update(rank, change);
                branch.first = branch.node.first();
            }
        }
    }

    /// Key of the first item. The node must not be empty.
    fn first(&self) -> T::Key {
        match self {
            Node::Leaf(items) => items[0].key(),
            Node::Inner(branches) => branches[0].first,
        }
    }

    fn buffer_bytes(&self) -> usize {
        match self {
            Node::Leaf(items) => buffer_bytes(items),
            Node::Inner(branches) => buffer_bytes(branches),
        }
    }
}

impl<T: Keyed> Branch<T> {
    fn of(node: Node<T>) -> Self {
        let count = match &node {
            Node::Leaf(items) => items.len(),
            Node::Inner(branches) => branches.iter().map(|branch| branch.count).sum(),
        };
        Branch {
            first: node.first(),
            count,
            node,
        }
    }
}

/// Merges a child that is less than a quarter full with a neighbour, if together they fill at most three
/// quarters of a node.
fn merge_if_sparse<T: Keyed>(branches: &mut Vec<Branch<T>>, at: usize, bytes: &mut usize) {
    let most = match branches[at].node {
        Node::Leaf(_) => LEAF_ITEMS,
        Node::Inner(_) => CHILDREN,
    };
    if branches[at].node.width() >= most / 4 {
        return;
    }
    let fits = |left: usize| {
        let right = branches.get(left + 1)?;
        let width = branches[left].node.width() + right.node.width();
        (width <= most * 3 / 4).then_some(left)
    };
    let Some(left) = at.checked_sub(1).and_then(fits).or_else(|| fits(at)) else {
        return;
    };
    let absorbed = accounted(branches, bytes, |branches| {
        let absorbed = branches.remove(left + 1);
        give_back(branches);
        absorbed
    });
    *bytes -= absorbed.node.buffer_bytes();
    let branch = &mut branches[left];
    branch.count += absorbed.count;
    match (&mut branch.node, absorbed.node) {
        (Node::Leaf(left), Node::Leaf(right)) => append(left, right, bytes),
        (Node::Inner(left), Node::Inner(right)) => append(left, right, bytes),
        _ => unreachable!("all leaves are equally deep"),
    }
}

fn append<V>(left: &mut Vec<V>, right: Vec<V>, bytes: &mut usize) {
    accounted(left, bytes, |left| {
        reserve_to_class(left, right.len());
        left.extend(right);
    });
}

/// Iterator over the items at a range of ranks; see [`CountedTree::range`].
pub struct Range<'a, T: Keyed> {
    tree: &'a CountedTree<T>,
    start: usize,
    end: usize,
    /// Remaining items of the leaf at `start`, and of the leaf at `end`; empty if not looked up yet.
    head: &'a [T],
    tail: &'a [T],
}

impl<'a, T: Keyed> Iterator for Range<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        if self.start == self.end {
            return None;
        }
        if self.head.is_empty() {
            let (leaf, at) = self.tree.leaf_at(self.start);
            self.head = &leaf[at..];
        }
        let (item, rest) = self.head.split_first()?;
        self.head = rest;
        self.start += 1;
        Some(item)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.end - self.start, Some(self.end - self.start))
    }
}

impl<T: Keyed> DoubleEndedIterator for Range<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.start == self.end {
            return None;
        }
        if self.tail.is_empty() {
            let (leaf, at) = self.tree.leaf_at(self.end - 1);
            self.tail = &leaf[..=at];
        }
        let (item, rest) = self.tail.split_last()?;
        self.tail = rest;
        self.end -= 1;
        Some(item)
    }
}

impl<T: Keyed> ExactSizeIterator for Range<'_, T> {}

#[cfg(test)]
mod tests;

impl<T: Keyed + Defragment> Defragment for Node<T> {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match self {
            Node::Leaf(items) => items.defragment(defragmenter),
            Node::Inner(branches) => branches.defragment(defragmenter),
        }
    }
}

coterie_base::defragment_fields!([T: Keyed + Defragment] CountedTree<T>: root);
coterie_base::defragment_fields!([T: Keyed + Defragment] Branch<T>: node);
