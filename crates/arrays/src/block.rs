//! A block: neighbouring elements in one allocation, which snapshots share.

use std::ops::Range;
use std::sync::Arc;

use coterie_types::shared_bytes;

use crate::Span;
use crate::element::{Element, GAP_BYTES_MAX, Gap, Run};

/// Beyond either size, appending only fills the allocation that a block has.
const COUNT_FULL: u32 = 64;
const BYTES_FULL: usize = 4096 - ARC_BYTES;
/// The limits of a block with more than one element.
pub const COUNT_MAX: usize = 96;
const BYTES_MAX: usize = 8192 - ARC_BYTES;
/// The counters of an `Arc`.
const ARC_BYTES: usize = 2 * size_of::<usize>();

#[derive(Clone)]
pub struct Block {
    /// A [`Run`] in ascending order, and room to grow.
    bytes: Arc<[u8]>,
    used: u32,
    count: u32,
    /// The index behind the last element.
    end: u64,
}

/// Collects ascending elements, so that their block is allocated once.
#[derive(Default)]
pub struct BlockBuilder {
    run: Vec<u8>,
    count: u32,
    end: u64,
}

impl BlockBuilder {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns whether an element follows the others, and their block would accept it.
    pub fn accepts(&self, index: u64, element: Element<'_>) -> bool {
        let bytes = self.run.len() + element.encoded().len();
        let gap = Gap::between(self.end, index).encoded().len();
        index >= self.end
            && is_within_limits(self.count, bytes)
            && has_room(self.count, bytes + gap, capacity(self.run.len()))
    }

    pub fn push(&mut self, index: u64, element: Element<'_>) {
        self.run
            .extend_from_slice(Gap::between(self.end, index).encoded());
        self.run.extend_from_slice(element.encoded());
        (self.count, self.end) = (self.count + 1, index + 1);
    }

    /// Returns the block, and begins another.
    pub fn take(&mut self) -> Block {
        let block = Block {
            bytes: allocate(&[&self.run]),
            used: self.run.len() as u32,
            count: std::mem::take(&mut self.count),
            end: std::mem::take(&mut self.end),
        };
        self.run.clear();
        block
    }
}

impl Block {
    pub fn of<'a>(elements: impl IntoIterator<Item = (u64, Element<'a>)>) -> Block {
        let mut builder = BlockBuilder::default();
        for (index, element) in elements {
            builder.push(index, element);
        }
        builder.take()
    }

    pub fn count(&self) -> usize {
        self.count as usize
    }

    pub fn end(&self) -> u64 {
        self.end
    }

    pub fn allocated_bytes(&self) -> usize {
        shared_bytes(self.bytes.len())
    }

    fn run(&self) -> Run<'_> {
        Run::new(&self.bytes[..self.used as usize])
    }

    pub fn iter(&self) -> impl Iterator<Item = (u64, Element<'_>)> {
        let mut run = self.run();
        std::iter::from_fn(move || run.read().ok())
    }

    /// Returns whether an element may be set in it.
    pub fn accepts(&self, index: u64, element: Element<'_>) -> bool {
        if self.count == 1 && index + 1 == self.end {
            return true;
        }
        let bytes = self.used as usize + element.encoded().len();
        let gap = || Gap::between(self.end, index).encoded().len();
        is_within_limits(self.count, bytes)
            && (index < self.end || has_room(self.count, bytes + gap(), self.bytes.len()))
    }

    pub(crate) fn fits_with(&self, other: &Block) -> bool {
        self.count + other.count <= COUNT_FULL
            && self.used as usize + other.used as usize <= BYTES_FULL
    }

    /// Removes the elements of a span, and puts a new one at its start.
    pub fn splice(&mut self, span: &Span, new: Option<Element<'_>>) {
        let (mut run, used, index) = (self.run(), self.used as usize, *span.start());
        if index < self.end {
            run.skip_below(index);
        } else {
            (run.rest.0, run.expected) = (&[], self.end);
        }
        let (start, expected) = (used - run.rest.0.len(), run.expected);
        let removed = run.skip_below(span.end() + 1);
        let (before, element, expected) = match new {
            Some(new) => (Gap::between(expected, index), new.encoded(), index + 1),
            None => (Gap::default(), &[][..], expected),
        };
        let (after, kept, end) = match run.read() {
            Ok((index, next)) => (
                Gap::between(expected, index),
                next.encoded().len() + run.rest.0.len(),
                self.end,
            ),
            Err(_) => (Gap::default(), 0, expected),
        };
        self.replace(
            start..used - kept,
            [before.encoded(), element, after.encoded()],
        );
        (self.count, self.end) = (self.count - removed + u32::from(new.is_some()), end);
    }

    fn replace(&mut self, old: Range<usize>, new: [&[u8]; 3]) {
        let tail = old.end..self.used as usize;
        let tail_start = old.start + new.iter().map(|it| it.len()).sum::<usize>();
        let used = tail_start + tail.len();
        let suits = (used..=capacity(used + used / 8)).contains(&self.bytes.len());
        if suits && let Some(bytes) = Arc::get_mut(&mut self.bytes) {
            bytes.copy_within(tail, tail_start);
            fill(&mut bytes[old.start..], &new);
        } else {
            self.bytes = allocate(&[
                &self.bytes[..old.start],
                new[0],
                new[1],
                new[2],
                &self.bytes[tail],
            ]);
        }
        self.used = used as u32;
    }
}

/// Returns whether a block of `count` elements may take another one, and then have this many bytes and a gap.
fn is_within_limits(count: u32, bytes: usize) -> bool {
    (count as usize) < COUNT_MAX && bytes + GAP_BYTES_MAX <= BYTES_MAX
}

/// Returns whether appending should make a block of `count` elements this long, rather than begin another.
fn has_room(count: u32, bytes: usize, capacity: usize) -> bool {
    bytes <= capacity || count < COUNT_FULL && bytes <= BYTES_FULL
}

/// Rounds up to what the allocator would hand out anyway.
fn capacity(used: usize) -> usize {
    match used {
        ..BYTES_MAX => shared_bytes(used) - ARC_BYTES,
        _ => used,
    }
}

fn allocate(parts: &[&[u8]]) -> Arc<[u8]> {
    let used = parts.iter().map(|it| it.len()).sum();
    let mut bytes: Arc<[u8]> = std::iter::repeat_n(0, capacity(used)).collect();
    fill(Arc::make_mut(&mut bytes), parts);
    bytes
}

fn fill(mut bytes: &mut [u8], parts: &[&[u8]]) {
    for part in parts {
        bytes[..part.len()].copy_from_slice(part);
        bytes = &mut bytes[part.len()..];
    }
}

coterie_types::defragment_fields!(Block: bytes);
