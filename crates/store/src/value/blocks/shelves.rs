//! The index of a list's or stream's blocks: a vector of *shelves*, each a vector of some dozen blocks.
//!
//! Names are found by binary search, indices by adding up lengths from the nearer end: at ten million elements at most
//! some 500 numbers. A clone shares the shelves until one side changes them, so it serves as a snapshot for a
//! checkpoint or a rollback.
//!
//! Any shelf may be [on disk](super::ColdShelf). Only what looks between its ends reads it, and a change makes it resident.

use std::ops::Range;
use std::sync::Arc;

use coterie_base::test_hooks::Limit;

use super::shelf::{Contents, Shelf};
use super::{Block, BlockView, Item, Items, name_of};
use crate::containers::{buffer_bytes, give_back, reserve_to_class};
use crate::effect::Kind;

/// Limits of a shelf of several blocks. They bound the copy that the first change after a clone makes.
const SHELF_BLOCKS_MAX: Limit = Limit::new(64).in_unit_tests(4);
const SHELF_BYTES_MAX: Limit = Limit::new(512 << 10).in_unit_tests(4096);

/// The elements of a list or stream, in order of their names.
#[derive(Clone)]
pub struct Blocks {
    /// No shelf is empty, and no block.
    pub(super) shelves: Vec<Shelf>,
    len: usize,
    /// Memory of the shelves' contents.
    bytes: usize,
    /// Memory that the cold shelves would take.
    cold_bytes: usize,
    kind: Kind,
}

/// The last of some parts that begins at or before a name, or else the first.
#[inline(always)]
fn part_with<T>(parts: &[T], name: u128, first: impl Fn(&T) -> u128) -> usize {
    match parts {
        [] | [_] => 0,
        [.., last] if first(last) <= name => parts.len() - 1,
        [_, second, ..] if name < first(second) => 0,
        [_, rest @ ..] => rest.partition_point(|part| first(part) <= name),
    }
}

/// The part with the element at an index, and the index within it. All parts have `total` elements together.
#[inline]
fn part_at<T>(
    parts: &[T],
    total: usize,
    index: usize,
    len: impl Fn(&T) -> usize,
) -> Option<(&T, usize)> {
    if index < total / 2 {
        let mut end = 0;
        parts.iter().find_map(|part| {
            end += len(part);
            (index < end).then(|| (part, index + len(part) - end))
        })
    } else {
        let mut start = total;
        parts.iter().rev().find_map(|part| {
            start -= len(part);
            Some((part, index.checked_sub(start)?))
        })
    }
}

/// Number of elements before a part. All parts have `total` elements together.
fn len_before<T>(parts: &[T], total: usize, at: usize, len: impl Fn(&T) -> usize) -> usize {
    match at < parts.len() / 2 {
        true => parts[..at].iter().map(len).sum(),
        false => total - parts[at..].iter().map(len).sum::<usize>(),
    }
}

/// Removes empty blocks, joins sparse ones, and splits those that are too large.
fn tidy(blocks: &mut Vec<Block>) {
    blocks.retain(|block| block.len() > 0);
    blocks.dedup_by(|next, block| {
        let is_sparse = block.is_sparse_with(next);
        if is_sparse {
            block.append(next);
        }
        is_sparse
    });
    let mut at = 0;
    while let Some(block) = blocks.get_mut(at) {
        if block.is_oversized() {
            let rest = block.split();
            blocks.insert(at + 1, rest);
        } else {
            at += 1;
        }
    }
}

impl Blocks {
    /// An empty list or stream.
    pub fn new(kind: Kind) -> Self {
        Blocks::of(kind, Vec::new())
    }

    pub(super) fn of(kind: Kind, shelves: Vec<Shelf>) -> Self {
        Blocks {
            len: shelves.iter().map(|shelf| shelf.len).sum(),
            bytes: shelves.iter().map(|shelf| shelf.bytes).sum(),
            cold_bytes: shelves.iter().map(Shelf::cold_bytes).sum(),
            shelves,
            kind,
        }
    }

    /// Whether these are the elements of a list or of a stream.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Number of elements.
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Memory of the blocks and their index, in bytes, including what is shared with clones. O(1).
    pub fn allocated_bytes(&self) -> usize {
        self.bytes + buffer_bytes(&self.shelves)
    }

    /// Memory that the cold shelves would take, in bytes.
    pub fn cold_bytes(&self) -> usize {
        self.cold_bytes
    }

    /// Whether any shelf is on disk.
    #[inline]
    pub(crate) fn has_cold(&self) -> bool {
        self.cold_bytes > 0
    }

    /// All blocks, in order.
    pub fn views(&self) -> impl Iterator<Item = BlockView<'_>> {
        self.shelves
            .iter()
            .flat_map(|shelf| shelf.blocks().iter().map(Block::view))
    }

    /// The block with the element at an index, and the index within it.
    #[inline]
    pub(crate) fn block_at(&self, index: usize) -> Option<(BlockView<'_>, usize)> {
        if index >= self.len {
            return None;
        }
        if index == 0 {
            return Some((self.shelves[0].blocks()[0].view(), 0));
        }
        let (shelf, index) = part_at(&self.shelves, self.len, index, |shelf| shelf.len)?;
        let (block, index) = part_at(shelf.blocks(), shelf.len, index, Block::len)?;
        Some((block.view(), index))
    }

    /// The name of the first or of the last element.
    #[inline]
    pub fn end(&self, is_front: bool) -> Option<u128> {
        Some(match is_front {
            true => self.shelves.first()?.first(),
            false => self.shelves.last()?.last(),
        })
    }

    /// The name of the element at an index. Those at the ends of a cold shelf need no read.
    #[inline]
    pub fn name_at(&self, index: usize) -> Option<u128> {
        match part_at(&self.shelves, self.len, index, |shelf| shelf.len)? {
            _ if index >= self.len => None,
            (shelf, 0) => Some(shelf.first()),
            (shelf, within) if within + 1 == shelf.len => Some(shelf.last()),
            (shelf, within) => {
                let (block, within) = part_at(shelf.blocks(), shelf.len, within, Block::len)?;
                Some(block.view().get(within)?.name)
            }
        }
    }

    /// The element at an index.
    #[inline]
    pub fn get(&self, index: usize) -> Option<Item<'_>> {
        let (block, index) = self.block_at(index)?;
        block.get(index)
    }

    /// The elements at these indices; indices beyond the end are ignored.
    pub fn range(&self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = Item<'_>> {
        Items::new(indices.start..indices.end.min(self.len), |index| {
            self.block_at(index)
        })
    }

    /// Number of the shelf with the element at an index, and the index within it.
    pub(super) fn shelf_at(&self, index: usize) -> Option<(usize, usize)> {
        let (shelf, within) = part_at(&self.shelves, self.len, index, |shelf| shelf.len)?;
        (within < shelf.len).then(|| (self.shelf_with(shelf.first()), within))
    }

    /// Number of the shelf in which a name belongs.
    #[inline(always)]
    pub(super) fn shelf_with(&self, name: u128) -> usize {
        part_with(&self.shelves, name, Shelf::first)
    }

    /// Numbers of the shelf and of its block in which a name belongs; `None` if there are no elements, or if the name is
    /// beside a cold shelf.
    #[inline(always)]
    fn place_of(&self, name: u128) -> Option<(usize, usize)> {
        let number = self.shelf_with(name);
        let shelf = self.shelves.get(number)?;
        if shelf.cold().is_some() && !shelf.overlaps(name, name) {
            return None;
        }
        Some((number, part_with(shelf.blocks(), name, |block| block.first)))
    }

    /// The element with a name.
    pub fn find(&self, name: u128) -> Option<Item<'_>> {
        let (shelf, at) = self.place_of(name)?;
        let block = self.shelves[shelf].blocks()[at].view();
        let found = block.seek(name).filter(|found| found.name == name)?;
        Some(block.item(&found))
    }

    /// Number of elements with a lower name.
    pub fn count_below(&self, name: u128) -> usize {
        let number = self.shelf_with(name);
        let before = len_before(&self.shelves, self.len, number, |shelf| shelf.len);
        let Some(shelf) = self.shelves.get(number).filter(|it| it.first() < name) else {
            return before;
        };
        if shelf.last() < name {
            return before + shelf.len;
        }
        let blocks = shelf.blocks();
        let at = part_with(blocks, name, |block| block.first);
        let block = blocks[at].view();
        before
            + len_before(blocks, shelf.len, at, Block::len)
            + block.seek(name).map_or(block.len, |found| found.index)
    }

    /// Sets an element to a value as effects have it.
    pub fn set(&mut self, name: u128, value: &[u8]) {
        if let Some((shelf, at)) = self.place_of(name) {
            let block = &self.shelves[shelf].blocks()[at];
            if block.has_room(value.len()) || (block.first..=block.last).contains(&name) {
                return self.change_block(shelf, at, |block| block.set(name, value));
            }
        }
        let mut block = Block::new(self.kind);
        block.set(name, value);
        self.insert(block);
    }

    /// Sets all elements of a block: at once if they are above all present ones.
    pub fn set_all(&mut self, new: BlockView<'_>) {
        if self.count_below(new.first) == self.len {
            return self.insert(Block::copy_of(&new, 0));
        }
        new.for_each(|element, value| {
            if let Some(name) = name_of(self.kind, element) {
                self.set(name, value);
            }
        });
    }

    /// Adds a block that overlaps no other.
    #[inline(never)]
    fn insert(&mut self, block: Block) {
        match self.place_of(block.first) {
            Some((shelf, at)) => self.change_shelf(shelf, |blocks| {
                let at = at + usize::from(blocks[at].first < block.first);
                blocks.insert(at, block);
            }),
            None => {
                let number = self.shelf_with(block.first);
                let is_behind = self
                    .shelves
                    .get(number)
                    .is_some_and(|it| it.last() < block.first);
                // The format allows larger blocks than this version makes.
                let mut blocks = vec![block];
                tidy(&mut blocks);
                self.insert_shelves(number + usize::from(is_behind), blocks);
            }
        }
    }

    /// Removes an element, if it exists.
    pub fn remove(&mut self, name: u128) {
        if let Some((shelf, at)) = self.place_of(name) {
            self.change_block(shelf, at, |block| block.remove(name, name));
        }
    }

    /// Removes the elements from one name to another, both included. Returns the whole shelves among them, which may
    /// take long to free.
    pub(crate) fn remove_range(&mut self, first: u128, last: u128) -> Blocks {
        if first > last || self.shelves.is_empty() {
            return Blocks::new(self.kind);
        }
        let (from, to) = (self.shelf_with(first), self.shelf_with(last));
        let cut = self.take_shelves((from + 1).min(to)..to);
        for number in (from..=to.min(from + 1)).rev() {
            if self.shelves[number].is_within(first, last) {
                self.take_shelves(number..number + 1);
            } else if self.shelves[number].overlaps(first, last) {
                self.remove_from(number, first, last);
            }
        }
        cut
    }

    fn remove_from(&mut self, shelf: usize, first: u128, last: u128) {
        let blocks = self.shelves[shelf].blocks();
        let [from, to] = [first, last].map(|name| part_with(blocks, name, |block| block.first));
        if from == to {
            return self.change_block(shelf, from, |block| block.remove(first, last));
        }
        self.change_shelf(shelf, |blocks| {
            blocks.retain(|block| block.first < first || last < block.last);
            let touched = blocks
                .iter_mut()
                .filter(|block| block.first <= last && first <= block.last);
            touched.for_each(|block| block.remove(first, last));
        });
    }

    fn take_shelves(&mut self, numbers: Range<usize>) -> Blocks {
        let taken = Blocks::of(self.kind, self.shelves.drain(numbers).collect());
        give_back(&mut self.shelves);
        self.len -= taken.len;
        self.bytes -= taken.bytes;
        self.cold_bytes -= taken.cold_bytes;
        taken
    }

    pub(super) fn insert_shelf(&mut self, number: usize, shelf: Shelf) {
        self.len += shelf.len;
        self.bytes += shelf.bytes;
        self.cold_bytes += shelf.cold_bytes();
        reserve_to_class(&mut self.shelves, 1);
        self.shelves.insert(number, shelf);
    }

    pub(super) fn replace_shelf(&mut self, number: usize, new: Shelf) {
        let shelf = &mut self.shelves[number];
        self.len = self.len + new.len - shelf.len;
        self.bytes = self.bytes + new.bytes - shelf.bytes;
        self.cold_bytes = self.cold_bytes + new.cold_bytes() - shelf.cold_bytes();
        *shelf = new;
    }

    #[inline]
    fn change_block(&mut self, number: usize, at: usize, change: impl FnOnce(&mut Block)) {
        if self.shelves[number].cold().is_some() {
            self.promote(number);
        }
        let shelf = &mut self.shelves[number];
        let Contents::Resident(blocks) = &mut shelf.contents else {
            unreachable!("the shelf was promoted");
        };
        let blocks = Arc::make_mut(blocks);
        let size = |block: &Block| (block.len(), block.allocated_bytes());
        let old = size(&blocks[at]);
        change(&mut blocks[at]);
        let (block, new) = (&blocks[at], size(&blocks[at]));
        (shelf.len, shelf.bytes) = (shelf.len + new.0 - old.0, shelf.bytes + new.1 - old.1);
        (self.len, self.bytes) = (self.len + new.0 - old.0, self.bytes + new.1 - old.1);
        let joins = |at: usize| {
            blocks
                .get(at)
                .is_some_and(|other| block.is_sparse_with(other))
        };
        let is_sparse = new.0 < old.0 && (new.0 == 0 || joins(at + 1) || joins(at.wrapping_sub(1)));
        if is_sparse || block.is_oversized() {
            self.change_shelf(number, |_| {});
        }
    }

    /// Changes the blocks of a shelf in any way that keeps their order.
    #[inline(never)]
    fn change_shelf(&mut self, number: usize, change: impl FnOnce(&mut Vec<Block>)) {
        let mut blocks = match &mut self.shelves[number].contents {
            Contents::Resident(blocks) => std::mem::take(Arc::make_mut(blocks)),
            Contents::Cold(cold) => cold.blocks().to_vec(),
        };
        change(&mut blocks);
        tidy(&mut blocks);
        if blocks.is_empty() || overflow(&blocks) {
            self.take_shelves(number..number + 1);
            return self.insert_shelves(number, blocks);
        }
        self.replace_shelf(number, Shelf::of(blocks));
    }

    /// Inserts as many shelves as these blocks need.
    fn insert_shelves(&mut self, number: usize, mut blocks: Vec<Block>) {
        while overflow(&blocks) {
            self.insert_shelves(number, blocks.split_off(blocks.len() / 2));
        }
        if !blocks.is_empty() {
            self.insert_shelf(number, Shelf::of(blocks));
        }
    }

    /// Panics if a count or a limit is wrong.
    #[cfg(test)]
    pub(super) fn check(&self) {
        for shelf in self.shelves.iter().filter(|it| it.cold().is_none()) {
            let counted = Shelf::of(shelf.blocks().to_vec());
            assert_eq!((shelf.len, shelf.bytes), (counted.len, counted.bytes));
            assert!((1..=SHELF_BLOCKS_MAX.get()).contains(&shelf.blocks().len()));
            assert!(
                shelf
                    .blocks()
                    .iter()
                    .all(|block| block.len() > 0 && !block.is_oversized())
            );
        }
        let counted = self.clone().take_shelves(0..self.shelves.len());
        assert_eq!((self.len, self.bytes), (counted.len, counted.bytes));
        assert_eq!(self.cold_bytes, counted.cold_bytes);
    }
}

/// Whether these blocks are too much for one shelf.
fn overflow(blocks: &[Block]) -> bool {
    let bytes: usize = blocks.iter().map(Block::allocated_bytes).sum();
    blocks.len() > SHELF_BLOCKS_MAX.get() || blocks.len() > 1 && bytes > SHELF_BYTES_MAX.get()
}

coterie_base::defragment_fields!(Blocks: shelves);
