//! A sparse array, which splits and merges its blocks as elements come and go.

use smallvec::SmallVec;

use crate::block::{Block, BlockBuilder, COUNT_MAX};
use crate::blocks::Blocks;
use crate::element::Element;
use crate::{INDEX_MAX, Span};

#[derive(Clone, Default)]
pub struct Array {
    blocks: Blocks,
    /// The index that `ARINSERT` uses next, which is above [`INDEX_MAX`] once it has used that.
    pub cursor: u64,
}

impl Array {
    pub fn count(&self) -> usize {
        self.blocks.elements()
    }

    /// Returns the index behind the last element.
    pub fn length(&self) -> u64 {
        self.blocks.floor(INDEX_MAX).map_or(0, |it| it.1.end())
    }

    pub(crate) fn block_bytes(&self) -> usize {
        self.blocks.allocated_bytes()
    }

    pub fn get(&self, index: u64) -> Option<Element<'_>> {
        let (_, block) = self.blocks.floor(index).filter(|it| index < it.1.end())?;
        let (found, element) = block.iter().find(|it| it.0 >= index)?;
        (found == index).then_some(element)
    }

    pub fn ascending(&self, span: Span) -> impl Iterator<Item = (u64, Element<'_>)> {
        let elements = self.blocks.overlapping(&span).flat_map(|it| it.1.iter());
        let (first, last) = span.into_inner();
        elements
            .skip_while(move |it| it.0 < first)
            .take_while(move |it| it.0 <= last)
    }

    pub fn descending(&self, span: Span) -> impl Iterator<Item = (u64, Element<'_>)> {
        let blocks = self.blocks.overlapping(&span);
        let elements = blocks.flat_map(|it| SmallVec::<_, COUNT_MAX>::from_iter(it.1.iter()));
        elements.rev().filter(move |it| span.contains(&it.0))
    }

    /// Counts the elements of a span, and reads only the blocks at its ends.
    pub(crate) fn count_in(&self, span: &Span) -> usize {
        if span.start() == span.end() {
            return self.get(*span.start()).is_some().into();
        }
        let count = |(_, block): &(u64, Block)| match covers(span, block) {
            true => block.count(),
            false => block.iter().filter(|it| span.contains(&it.0)).count(),
        };
        self.blocks.overlapping(span).map(count).sum()
    }

    /// Sets an element. Those of a new last block wait in `next`, which the caller must [append](Self::append) afterwards.
    pub fn set(&mut self, index: u64, element: Element<'_>, next: &mut BlockBuilder) {
        if !next.is_empty() && next.accepts(index, element) {
            return next.push(index, element);
        }
        self.append(next);
        let bound = loop {
            match self.blocks.floor(index) {
                None => break 0,
                Some((bound, block)) if block.accepts(index, element) => {
                    return self
                        .blocks
                        .update(bound, |it| it.splice(&(index..=index), Some(element)));
                }
                Some((_, block)) if index >= block.end() => break block.end(),
                Some((bound, _)) => self.split(bound),
            }
        };
        match index < self.length() {
            true => self.blocks.insert(bound, Block::of([(index, element)])),
            false => next.push(index, element),
        }
    }

    pub fn append(&mut self, next: &mut BlockBuilder) {
        if !next.is_empty() {
            self.blocks.insert(self.length(), next.take());
        }
    }

    /// Halves a block. One with a single element gives up the indexes before that instead.
    fn split(&mut self, bound: u64) {
        let block = self.blocks.remove(bound);
        if block.count() == 1 {
            return self.blocks.insert(block.end() - 1, block);
        }
        let mut elements = block.iter();
        let left = Block::of(elements.by_ref().take(block.count() / 2));
        let middle = left.end();
        self.blocks.insert(bound, left);
        self.blocks.insert(middle, Block::of(elements));
    }

    pub fn delete(&mut self, span: &Span) {
        let mut next = Some(*span.end());
        while let Some((bound, block)) = next.and_then(|it| self.blocks.floor(it))
            && block.end() > *span.start()
        {
            next = bound.checked_sub(1);
            if covers(span, block) {
                self.blocks.remove(bound);
            } else if block.count() > 1 {
                self.blocks.update(bound, |it| it.splice(span, None));
            }
        }
        let mut bounds = self
            .blocks
            .overlapping(&(*span.end()..=INDEX_MAX))
            .map(|it| it.0);
        let following = bounds.find(|it| it > span.end());
        drop(bounds);
        for index in following.into_iter().chain([*span.end(), *span.start()]) {
            self.merge_into_previous(index);
        }
    }

    /// Merges the block of an index with the one before it, if they are small.
    fn merge_into_previous(&mut self, index: u64) {
        if let Some((bound @ 1.., block)) = self.blocks.floor(index)
            && let Some((previous, other)) = self.blocks.floor(bound - 1)
            && block.fits_with(other)
        {
            let block = self.blocks.remove(bound);
            self.blocks.update(previous, |it| {
                *it = Block::of(it.iter().chain(block.iter()))
            });
        }
    }
}

fn covers(span: &Span, block: &Block) -> bool {
    span.contains(&(block.end() - 1)) && block.iter().next().is_some_and(|it| span.contains(&it.0))
}

coterie_types::defragment_fields!(Array: blocks);
