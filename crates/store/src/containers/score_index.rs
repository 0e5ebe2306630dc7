//! The order of a sorted set: by score, then by member bytes.
//!
//! A [`CountedTree`] whose items are a score and a 32-bit handle of the member: twelve bytes. A search reads a
//! member only where scores are equal. Two alternatives were rejected: leaves with the members themselves need
//! a second copy of each (a third more memory with 16-byte members, twice as much with long ones), and leaves
//! with pointers to the table's entries would be `unsafe` and break whenever an entry is reallocated.

use std::cmp::Ordering;

use super::counted_tree::{CountedTree, Keyed, Range};

/// Resolves the handles in an index to members.
pub trait Members {
    /// The member of a handle that is in the index.
    fn member(&self, handle: u32) -> &[u8];
}

/// A position between two elements of the order, for range queries.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Bound<'a> {
    /// Before the first element with this score or a higher one.
    FromScore(f64),
    /// Before the first element with a higher score.
    AboveScore(f64),
    /// Before the first element with this member or a greater one. All scores must be equal.
    FromMember(&'a [u8]),
    /// Before the first element with a greater member. All scores must be equal.
    AboveMember(&'a [u8]),
}

/// A score and the handle of its member. Packed to 12 bytes, since eight-byte alignment would cost a third
/// more.
#[derive(Clone, Copy)]
#[repr(C, packed(4))]
pub struct Item {
    score: f64,
    handle: u32,
}

impl Keyed for Item {
    type Key = Item;

    fn key(&self) -> Item {
        *self
    }
}

/// Elements ordered by score and member. Scores are never NaN; -0.0 and 0.0 are the same.
#[derive(Default)]
pub struct ScoreIndex {
    tree: CountedTree<Item>,
}

/// Compares an item with a score and member.
fn compare(item: Item, score: f64, member: &[u8], members: &impl Members) -> Ordering {
    let other = item.score;
    if other < score {
        Ordering::Less
    } else if other > score {
        Ordering::Greater
    } else {
        members.member(item.handle).cmp(member)
    }
}

impl ScoreIndex {
    /// An empty index, which allocates nothing.
    pub const fn new() -> Self {
        ScoreIndex {
            tree: CountedTree::new(),
        }
    }

    /// Number of elements.
    pub fn len(&self) -> usize {
        self.tree.len()
    }

    /// Whether the index is empty.
    pub fn is_empty(&self) -> bool {
        self.tree.is_empty()
    }

    /// Memory of the index, in bytes. O(1).
    pub fn allocated_bytes(&self) -> usize {
        self.tree.allocated_bytes()
    }

    /// Adds an element, which must not be in the index yet. O(log n).
    pub fn insert(&mut self, score: f64, member: &[u8], handle: u32, members: &impl Members) {
        debug_assert!(!score.is_nan());
        let is_before = |item| compare(item, score, member, members).is_lt();
        // Adding 0.0 turns -0.0 into 0.0 and changes no other score.
        let score = score + 0.0;
        self.tree.insert(Item { score, handle }, is_before);
    }

    /// Number of elements before this score and member, which is the element's rank if it is in the index.
    /// O(log n).
    pub fn rank(&self, score: f64, member: &[u8], members: &impl Members) -> usize {
        debug_assert!(!score.is_nan());
        self.count_while((score, member), Ordering::is_lt, members)
    }

    /// Number of elements from the first on whose order relative to a score and member is accepted. O(log n).
    pub(super) fn count_while(
        &self,
        (score, member): (f64, &[u8]),
        accepts: impl Fn(Ordering) -> bool,
        members: &impl Members,
    ) -> usize {
        self.tree
            .partition_point(|item| accepts(compare(item, score, member, members)))
    }

    /// Number of elements before a bound, which is the rank of the first one after it. O(log n).
    pub fn rank_at(&self, bound: Bound<'_>, members: &impl Members) -> usize {
        self.tree.partition_point(|item| match bound {
            Bound::FromScore(score) => item.score < score,
            Bound::AboveScore(score) => item.score <= score,
            Bound::FromMember(member) => members.member(item.handle) < member,
            Bound::AboveMember(member) => members.member(item.handle) <= member,
        })
    }

    /// Removes the element at a rank; returns its score and handle. O(log n).
    pub fn remove(&mut self, rank: usize) -> Option<(f64, u32)> {
        let item = self.tree.remove(rank)?;
        Some((item.score, item.handle))
    }

    /// Score and handle of the element at a rank, which counts from 0. O(log n).
    pub fn nth(&self, rank: usize) -> Option<(f64, u32)> {
        let item = self.tree.get(rank)?;
        Some((item.score, item.handle))
    }

    /// Rank of the element with a handle, if it is the first or the last: pops need no comparison of members.
    pub(super) fn rank_at_an_end(&self, handle: u32) -> Option<usize> {
        let is_it = |rank: &usize| self.nth(*rank).is_some_and(|(_, other)| other == handle);
        [0, self.len().checked_sub(1)?].into_iter().find(is_it)
    }

    /// Replaces the handle of the element at a rank; the member stays the same. O(log n).
    pub(crate) fn set_handle(&mut self, rank: usize, handle: u32) {
        self.tree.update(rank, |item| item.handle = handle);
    }

    /// Scores and handles of the elements at these ranks, double-ended. O(log n) to start.
    pub fn range(&self, ranks: std::ops::Range<usize>) -> Entries<'_> {
        Entries(self.tree.range(ranks))
    }
}

/// Scores and handles; see [`ScoreIndex::range`].
pub struct Entries<'a>(Range<'a, Item>);

impl Iterator for Entries<'_> {
    type Item = (f64, u32);

    fn next(&mut self) -> Option<(f64, u32)> {
        let item = self.0.next()?;
        Some((item.score, item.handle))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl DoubleEndedIterator for Entries<'_> {
    fn next_back(&mut self) -> Option<(f64, u32)> {
        let item = self.0.next_back()?;
        Some((item.score, item.handle))
    }
}

impl ExactSizeIterator for Entries<'_> {}

coterie_base::defragment_fields!(ScoreIndex: tree);
coterie_base::defragment_fields!(Item);
