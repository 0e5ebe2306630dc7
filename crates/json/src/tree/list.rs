//! An immutable sequence of values: a B-tree that is searched by position, with packed arrays as its leaves.

use std::ops::Range;
use std::sync::Arc;

use coterie_types::defragment::{Defragment, Defragmenter, Progress};

use super::{ARC_BYTES, Owned, PACKED_BYTES_MAX};
use crate::node::{Elements, Node};
use crate::packed::{Open, Values};

/// The most elements of a run, which a lookup may have to skip.
const RUN_ELEMENTS_MAX: usize = if cfg!(test) { 4 } else { 256 };
const CHILDREN_MAX: usize = if cfg!(test) { 3 } else { 32 };

/// A sequence, or a subtree of one.
#[derive(Clone)]
pub struct List {
    len: usize,
    encoded_bytes_max: usize,
    allocated_bytes: usize,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Leaf(Leaf),
    /// Subtrees of one height, none of which is empty.
    Branch(Arc<[List]>),
}

#[derive(Clone)]
pub enum Leaf {
    /// A packed array of small elements.
    Run(Arc<[u8]>),
    /// One large element.
    Large(Owned),
}

/// Replaces some elements. Its positions are those before any splice of its batch.
pub struct Splice<'a> {
    pub removed: Range<usize>,
    pub inserted: Vec<Node<'a>>,
}

impl<'a> Splice<'a> {
    pub fn new(at: usize, removed: usize, inserted: impl IntoIterator<Item = Node<'a>>) -> Self {
        Splice {
            removed: at..at + removed,
            inserted: Vec::from_iter(inserted),
        }
    }
}

/// Applies splices to the elements at the positions `range` of a sequence. The elements of a splice are inserted by
/// the range in which it begins, or by the last one.
pub fn splice<'a>(
    mut elements: impl Iterator<Item = Node<'a>>,
    range: Range<usize>,
    splices: &[Splice<'a>],
    is_last: bool,
) -> Vec<Node<'a>> {
    let (mut result, mut position) = (Vec::with_capacity(range.len() + 1), range.start);
    for splice in splices {
        let [start, end] =
            [splice.removed.start, splice.removed.end].map(|it| it.clamp(range.start, range.end));
        result.extend(elements.by_ref().take(start - position));
        if range.contains(&splice.removed.start) || is_last && splice.removed.start == range.end {
            result.extend_from_slice(&splice.inserted);
        }
        if end > start {
            elements.nth(end - start - 1);
        }
        position = end;
    }
    result.extend(elements);
    result
}

impl List {
    pub fn new<'a>(elements: impl IntoIterator<Item = Node<'a>>) -> List {
        List::root(leaves(elements))
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns an upper bound of the total length of the elements' encodings.
    pub fn encoded_bytes_max(&self) -> usize {
        self.encoded_bytes_max
    }

    pub fn allocated_bytes(&self) -> usize {
        self.allocated_bytes
    }

    pub fn get(&self, position: usize) -> Option<Node<'_>> {
        match self.leaf_at(position)? {
            (Leaf::Run(run), offset) => Values::of(run).nth(offset),
            (Leaf::Large(value), _) => Some(value.node()),
        }
    }

    /// Returns the leaf with an element, and the element's position in it.
    pub(crate) fn leaf_at(&self, mut position: usize) -> Option<(&Leaf, usize)> {
        let mut lists = std::slice::from_ref(self).iter();
        loop {
            let list = lists.next()?;
            match &list.content {
                _ if position >= list.len => position -= list.len,
                Content::Leaf(leaf) => return Some((leaf, position)),
                Content::Branch(children) => lists = children.iter(),
            }
        }
    }

    /// Returns the list after some splices, which must be in bounds, ascending and disjoint. Each leaf that they touch
    /// is written once.
    pub(crate) fn spliced(&self, splices: &[Splice<'_>]) -> List {
        if self.len == 0 {
            return List::new(splices.iter().flat_map(|it| it.inserted.iter().copied()));
        }
        let mut lists = Vec::new();
        self.rewrite(0, splices, true, &mut lists);
        List::root(lists)
    }

    /// Appends the subtrees of the same height that replace this one, which begins at the position `start`.
    fn rewrite(&self, start: usize, splices: &[Splice<'_>], is_last: bool, out: &mut Vec<List>) {
        let end = start + self.len;
        let splices = &splices
            [splices.partition_point(|it| it.removed.start < start && it.removed.end <= start)..];
        let splices = &splices[..splices.partition_point(|it| it.removed.start < end || is_last)];
        match (splices, &self.content) {
            ([], _) => out.push(self.clone()),
            ([only], _) if only.removed.start < start && only.removed.end >= end => {}
            (_, Content::Leaf(_)) => out.extend(leaves(splice(
                Elements::of(self),
                start..end,
                splices,
                is_last,
            ))),
            (_, Content::Branch(children)) => {
                let (mut rewritten, mut start) = (Vec::with_capacity(children.len() + 1), start);
                for child in children.iter() {
                    child.rewrite(
                        start,
                        splices,
                        is_last && start + child.len == end,
                        &mut rewritten,
                    );
                    start += child.len;
                }
                rewritten.dedup_by(|right, left| left.absorb(right));
                out.extend(branches(rewritten));
            }
        }
    }

    /// Takes in the following subtree if the two fill at most half of one, so that removals give memory back.
    fn absorb(&mut self, next: &List) -> bool {
        *self = match (&self.content, &next.content) {
            (Content::Branch(left), Content::Branch(right))
                if left.len() + right.len() <= CHILDREN_MAX.div_ceil(2) =>
            {
                List::branch(left.iter().chain(right.iter()).cloned().collect())
            }
            (Content::Leaf(Leaf::Run(left)), Content::Leaf(Leaf::Run(right)))
                if self.len + next.len <= RUN_ELEMENTS_MAX / 2
                    && self.encoded_bytes_max + next.encoded_bytes_max <= PACKED_BYTES_MAX / 2 =>
            {
                List::new(Values::of(left).chain(Values::of(right)))
            }
            _ => return false,
        };
        true
    }

    /// Joins subtrees of one height.
    fn root(mut lists: Vec<List>) -> List {
        while lists.len() > 1 {
            lists = branches(lists).collect();
        }
        let mut root = lists.pop().unwrap_or_else(|| List::branch(Arc::default()));
        while let Content::Branch(children) = &root.content
            && let [only] = &children[..]
        {
            root = only.clone();
        }
        root
    }

    fn branch(children: Arc<[List]>) -> List {
        let total = |measure: fn(&List) -> usize| children.iter().map(measure).sum::<usize>();
        List {
            len: total(List::len),
            encoded_bytes_max: total(List::encoded_bytes_max),
            allocated_bytes: ARC_BYTES + size_of_val(&*children) + total(List::allocated_bytes),
            content: Content::Branch(children),
        }
    }

    fn large(value: Owned) -> List {
        List {
            len: 1,
            encoded_bytes_max: value.node().encoded_bytes_max(),
            allocated_bytes: value.allocated_bytes(),
            content: Content::Leaf(Leaf::Large(value)),
        }
    }
}

/// Divides subtrees evenly among as few branches as can hold them.
fn branches(children: Vec<List>) -> impl Iterator<Item = List> {
    let count = children.len().div_ceil(CHILDREN_MAX);
    let mut children = children.into_iter();
    (1..=count).rev().map(move |left| {
        let share = children.len().div_ceil(left);
        List::branch(children.by_ref().take(share).collect())
    })
}

/// Packs elements into leaves.
fn leaves<'a>(elements: impl IntoIterator<Item = Node<'a>>) -> Vec<List> {
    let (mut leaves, mut buffer) = (Vec::new(), Vec::new());
    let mut elements = elements.into_iter().peekable();
    while let Some(first) = elements.peek() {
        if first.encoded_bytes_max() > PACKED_BYTES_MAX {
            leaves.extend(elements.next().map(|it| List::large(Owned::new(it))));
            continue;
        }
        buffer.clear();
        let (open, mut len, mut bytes) = (Open::new(&mut buffer), 0, 0);
        while len < RUN_ELEMENTS_MAX
            && let Some(element) =
                elements.next_if(|it| bytes + it.encoded_bytes_max() <= PACKED_BYTES_MAX)
        {
            element.encode(&mut buffer);
            (len, bytes) = (len + 1, buffer.len() - open.body_start());
        }
        open.close_array(len, &mut buffer);
        leaves.push(List {
            len,
            encoded_bytes_max: bytes,
            allocated_bytes: ARC_BYTES + buffer.len(),
            content: Content::Leaf(Leaf::Run(buffer[..].into())),
        });
    }
    leaves
}

impl Defragment for List {
    fn defragment(&mut self, defragmenter: &mut Defragmenter) -> Progress {
        match &mut self.content {
            Content::Leaf(Leaf::Run(run)) => run.defragment(defragmenter),
            Content::Leaf(Leaf::Large(value)) => value.defragment(defragmenter),
            Content::Branch(children) => children.defragment(defragmenter),
        }
    }
}
