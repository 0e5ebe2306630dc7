//! The index of a list's or stream's blocks: a vector of *pages*, each a vector of some dozen blocks.
//!
//! Names are found by binary search, indices by adding up lengths from the nearer end: at ten million elements at most
//! some 500 numbers. A clone shares the pages until one side changes them, so it serves as a snapshot for a
//! checkpoint or a rollback.
//!
//! Any page may be [on disk](super::ColdPage). Only what looks between its ends reads it, and a change makes it resident.

use std::ops::Range;
use std::sync::Arc;

use coterie_base::test_hooks::Limit;

use super::page::{Contents, Page};
use super::{Block, BlockView, Item, Items, name_of};
use crate::containers::{buffer_bytes, give_back, reserve_to_class};
use crate::effect::Kind;

/// Limits of a page of several blocks. They bound the copy that the first change after a clone makes.
const PAGE_BLOCKS_MAX: Limit = Limit::new(64).in_unit_tests(4);
const PAGE_BYTES_MAX: Limit = Limit::new(512 << 10).in_unit_tests(4096);

/// The elements of a list or stream, in order of their names.
#[derive(Clone)]
pub struct Blocks {
    /// No page is empty, and no block.
    pub(super) pages: Vec<Page>,
    len: usize,
    /// Memory of the pages' contents.
    bytes: usize,
    /// Memory that the cold pages would take.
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

    pub(super) fn of(kind: Kind, pages: Vec<Page>) -> Self {
        Blocks {
            len: pages.iter().map(|page| page.len).sum(),
            bytes: pages.iter().map(|page| page.bytes).sum(),
            cold_bytes: pages.iter().map(Page::cold_bytes).sum(),
            pages,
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
        self.bytes + buffer_bytes(&self.pages)
    }

    /// Memory that the cold pages would take, in bytes.
    pub fn cold_bytes(&self) -> usize {
        self.cold_bytes
    }

    /// Whether any page is on disk.
    #[inline]
    pub(crate) fn has_cold(&self) -> bool {
        self.cold_bytes > 0
    }

    /// All blocks, in order.
    pub fn views(&self) -> impl Iterator<Item = BlockView<'_>> {
        self.pages
            .iter()
            .flat_map(|page| page.blocks().iter().map(Block::view))
    }

    /// The block with the element at an index, and the index within it.
    #[inline]
    pub(crate) fn block_at(&self, index: usize) -> Option<(BlockView<'_>, usize)> {
        if index >= self.len {
            return None;
        }
        if index == 0 {
            return Some((self.pages[0].blocks()[0].view(), 0));
        }
        let (page, index) = part_at(&self.pages, self.len, index, |page| page.len)?;
        let (block, index) = part_at(page.blocks(), page.len, index, Block::len)?;
        Some((block.view(), index))
    }

    /// The name of the first or of the last element.
    #[inline]
    pub fn end(&self, is_front: bool) -> Option<u128> {
        Some(match is_front {
            true => self.pages.first()?.first(),
            false => self.pages.last()?.last(),
        })
    }

    /// The name of the element at an index. Those at the ends of a cold page need no read.
    #[inline]
    pub fn name_at(&self, index: usize) -> Option<u128> {
        match part_at(&self.pages, self.len, index, |page| page.len)? {
            _ if index >= self.len => None,
            (page, 0) => Some(page.first()),
            (page, within) if within + 1 == page.len => Some(page.last()),
            (page, within) => {
                let (block, within) = part_at(page.blocks(), page.len, within, Block::len)?;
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

    /// Number of the page with the element at an index, and the index within it.
    pub(super) fn page_at(&self, index: usize) -> Option<(usize, usize)> {
        let (page, within) = part_at(&self.pages, self.len, index, |page| page.len)?;
        (within < page.len).then(|| (self.page_with(page.first()), within))
    }

    /// Number of the page in which a name belongs.
    #[inline(always)]
    pub(super) fn page_with(&self, name: u128) -> usize {
        part_with(&self.pages, name, Page::first)
    }

    /// Numbers of the page and of its block in which a name belongs; `None` if there are no elements, or if the name is
    /// beside a cold page.
    #[inline(always)]
    fn place_of(&self, name: u128) -> Option<(usize, usize)> {
        let number = self.page_with(name);
        let page = self.pages.get(number)?;
        if page.cold().is_some() && !page.overlaps(name, name) {
            return None;
        }
        Some((number, part_with(page.blocks(), name, |block| block.first)))
    }

    /// The element with a name.
    pub fn find(&self, name: u128) -> Option<Item<'_>> {
        let (page, at) = self.place_of(name)?;
        let block = self.pages[page].blocks()[at].view();
        let found = block.seek(name).filter(|found| found.name == name)?;
        Some(block.item(&found))
    }

    /// Number of elements with a lower name.
    pub fn count_below(&self, name: u128) -> usize {
        let number = self.page_with(name);
        let before = len_before(&self.pages, self.len, number, |page| page.len);
        let Some(page) = self.pages.get(number).filter(|it| it.first() < name) else {
            return before;
        };
        if page.last() < name {
            return before + page.len;
        }
        let blocks = page.blocks();
        let at = part_with(blocks, name, |block| block.first);
        let block = blocks[at].view();
        before
            + len_before(blocks, page.len, at, Block::len)
            + block.seek(name).map_or(block.len, |found| found.index)
    }

    /// Sets an element to a value as effects have it.
    pub fn set(&mut self, name: u128, value: &[u8]) {
        if let Some((page, at)) = self.place_of(name) {
            let block = &self.pages[page].blocks()[at];
            if block.has_room(value.len()) || (block.first..=block.last).contains(&name) {
                return self.change_block(page, at, |block| block.set(name, value));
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
            Some((page, at)) => self.change_page(page, |blocks| {
                let at = at + usize::from(blocks[at].first < block.first);
                blocks.insert(at, block);
            }),
            None => {
                let number = self.page_with(block.first);
                let is_behind = self
                    .pages
                    .get(number)
                    .is_some_and(|it| it.last() < block.first);
                // The format allows larger blocks than this version makes.
                let mut blocks = vec![block];
                tidy(&mut blocks);
                self.insert_pages(number + usize::from(is_behind), blocks);
            }
        }
    }

    /// Removes an element, if it exists.
    pub fn remove(&mut self, name: u128) {
        if let Some((page, at)) = self.place_of(name) {
            self.change_block(page, at, |block| block.remove(name, name));
        }
    }

    /// Removes the elements from one name to another, both included. Returns the whole pages among them, which may
    /// take long to free.
    pub(crate) fn remove_range(&mut self, first: u128, last: u128) -> Blocks {
        if first > last || self.pages.is_empty() {
            return Blocks::new(self.kind);
        }
        let (from, to) = (self.page_with(first), self.page_with(last));
        let cut = self.take_pages((from + 1).min(to)..to);
        for number in (from..=to.min(from + 1)).rev() {
            if self.pages[number].is_within(first, last) {
                self.take_pages(number..number + 1);
            } else if self.pages[number].overlaps(first, last) {
                self.remove_from(number, first, last);
            }
        }
        cut
    }

    fn remove_from(&mut self, page: usize, first: u128, last: u128) {
        let blocks = self.pages[page].blocks();
        let [from, to] = [first, last].map(|name| part_with(blocks, name, |block| block.first));
        if from == to {
            return self.change_block(page, from, |block| block.remove(first, last));
        }
        self.change_page(page, |blocks| {
            blocks.retain(|block| block.first < first || last < block.last);
            let touched = blocks
                .iter_mut()
                .filter(|block| block.first <= last && first <= block.last);
            touched.for_each(|block| block.remove(first, last));
        });
    }

    fn take_pages(&mut self, numbers: Range<usize>) -> Blocks {
        let taken = Blocks::of(self.kind, self.pages.drain(numbers).collect());
        give_back(&mut self.pages);
        self.len -= taken.len;
        self.bytes -= taken.bytes;
        self.cold_bytes -= taken.cold_bytes;
        taken
    }

    pub(super) fn insert_page(&mut self, number: usize, page: Page) {
        self.len += page.len;
        self.bytes += page.bytes;
        self.cold_bytes += page.cold_bytes();
        reserve_to_class(&mut self.pages, 1);
        self.pages.insert(number, page);
    }

    pub(super) fn replace_page(&mut self, number: usize, new: Page) {
        let page = &mut self.pages[number];
        self.len = self.len + new.len - page.len;
        self.bytes = self.bytes + new.bytes - page.bytes;
        self.cold_bytes = self.cold_bytes + new.cold_bytes() - page.cold_bytes();
        *page = new;
    }

    #[inline]
    fn change_block(&mut self, number: usize, at: usize, change: impl FnOnce(&mut Block)) {
        if self.pages[number].cold().is_some() {
            self.promote(number);
        }
        let page = &mut self.pages[number];
        let Contents::Resident(blocks) = &mut page.contents else {
            unreachable!("the page was promoted");
        };
        let blocks = Arc::make_mut(blocks);
        let size = |block: &Block| (block.len(), block.allocated_bytes());
        let old = size(&blocks[at]);
        change(&mut blocks[at]);
        let (block, new) = (&blocks[at], size(&blocks[at]));
        (page.len, page.bytes) = (page.len + new.0 - old.0, page.bytes + new.1 - old.1);
        (self.len, self.bytes) = (self.len + new.0 - old.0, self.bytes + new.1 - old.1);
        let joins = |at: usize| {
            blocks
                .get(at)
                .is_some_and(|other| block.is_sparse_with(other))
        };
        let is_sparse = new.0 < old.0 && (new.0 == 0 || joins(at + 1) || joins(at.wrapping_sub(1)));
        if is_sparse || block.is_oversized() {
            self.change_page(number, |_| {});
        }
    }

    /// Changes the blocks of a page in any way that keeps their order.
    #[inline(never)]
    fn change_page(&mut self, number: usize, change: impl FnOnce(&mut Vec<Block>)) {
        let mut blocks = match &mut self.pages[number].contents {
            Contents::Resident(blocks) => std::mem::take(Arc::make_mut(blocks)),
            Contents::Cold(cold) => cold.blocks().to_vec(),
        };
        change(&mut blocks);
        tidy(&mut blocks);
        if blocks.is_empty() || overflow(&blocks) {
            self.take_pages(number..number + 1);
            return self.insert_pages(number, blocks);
        }
        self.replace_page(number, Page::of(blocks));
    }

    /// Inserts as many pages as these blocks need.
    fn insert_pages(&mut self, number: usize, mut blocks: Vec<Block>) {
        while overflow(&blocks) {
            self.insert_pages(number, blocks.split_off(blocks.len() / 2));
        }
        if !blocks.is_empty() {
            self.insert_page(number, Page::of(blocks));
        }
    }

    /// Panics if a count or a limit is wrong.
    #[cfg(test)]
    pub(super) fn check(&self) {
        for page in self.pages.iter().filter(|it| it.cold().is_none()) {
            let counted = Page::of(page.blocks().to_vec());
            assert_eq!((page.len, page.bytes), (counted.len, counted.bytes));
            assert!((1..=PAGE_BLOCKS_MAX.get()).contains(&page.blocks().len()));
            assert!(
                page.blocks()
                    .iter()
                    .all(|block| block.len() > 0 && !block.is_oversized())
            );
        }
        let counted = self.clone().take_pages(0..self.pages.len());
        assert_eq!((self.len, self.bytes), (counted.len, counted.bytes));
        assert_eq!(self.cold_bytes, counted.cold_bytes);
    }
}

/// Whether these blocks are too much for one page.
fn overflow(blocks: &[Block]) -> bool {
    let bytes: usize = blocks.iter().map(Block::allocated_bytes).sum();
    blocks.len() > PAGE_BLOCKS_MAX.get() || blocks.len() > 1 && bytes > PAGE_BYTES_MAX.get()
}

coterie_base::defragment_fields!(Blocks: pages);
