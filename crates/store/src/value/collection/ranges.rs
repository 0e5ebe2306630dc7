//! Removal of a range of elements from a list, stream or sorted set. Only for linearizable databases.

use std::cmp::Ordering;
use std::ops::Range;

use super::elements::Elements;
use super::{Collection, Score};
use crate::effect::{Effect, Kind};
use crate::value::blocks::name_of;
use crate::value::register::Register;

/// A sorted set that loses this many times more members than it keeps is built anew from the latter.
const REBUILT_FROM: usize = 2;

/// The lowest and the highest element of a range.
#[derive(Clone, Copy)]
pub enum Bounds<'a> {
    /// Positions of a list, or IDs of a stream.
    Names(u128, u128),
    /// Scores and members of a sorted set.
    Members((f64, &'a [u8]), (f64, &'a [u8])),
}

impl<'a> Bounds<'a> {
    /// The range that an effect deletes; `None` if it deletes none.
    pub fn of(effect: &Effect<'a>) -> Option<Self> {
        let member = |bound: &'a [u8]| {
            let (score, member) = bound.split_at_checked(size_of::<f64>())?;
            Some((Score::decode(score), member))
        };
        Some(match *effect {
            Effect::StreamTrim { below, .. } => {
                Bounds::Names(0, u128::from_be_bytes(below).checked_sub(1)?)
            }
            Effect::RangeDelete {
                kind, first, last, ..
            } => match kind {
                Kind::SortedSet => Bounds::Members(member(first)?, member(last)?),
                _ => Bounds::Names(name_of(kind, first)?, name_of(kind, last)?),
            },
            _ => return None,
        })
    }
}

impl Collection {
    /// Indices of the elements within bounds.
    pub fn indices(&self, bounds: Bounds<'_>) -> Range<usize> {
        match (&self.elements, bounds) {
            (Elements::Blocks(blocks), Bounds::Names(first, last)) => {
                let end = last.checked_add(1).map(|name| blocks.count_below(name));
                blocks.count_below(first)..end.unwrap_or(blocks.len())
            }
            (Elements::Sorted(sorted), Bounds::Members(first, last)) => {
                sorted.count_while(first, Ordering::is_lt)
                    ..sorted.count_while(last, Ordering::is_le)
            }
            _ => 0..0,
        }
    }

    /// Names and registers of the elements at these indices, to undo their removal.
    pub(crate) fn registers_at(&self, indices: Range<usize>) -> Vec<(Vec<u8>, Register)> {
        let saved = |element: &[u8], value: &[u8]| (element.to_vec(), super::plain_register(value));
        match &self.elements {
            Elements::Blocks(blocks) => {
                let (items, mut scratch) = (blocks.range(indices), Vec::new());
                items
                    .map(|item| item.spell(self.kind, &mut scratch, saved))
                    .collect()
            }
            Elements::Sorted(sorted) => sorted
                .range(indices)
                .map(|entry| saved(entry.key(), entry.value()))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Removes the elements within bounds. Returns those that are still to be freed.
    pub(crate) fn remove_range(&mut self, bounds: Bounds<'_>) -> Option<Collection> {
        let (Elements::Blocks(blocks), Bounds::Names(first, last)) = (&mut self.elements, bounds)
        else {
            return self.remove_ranks(self.indices(bounds));
        };
        self.readers.keep_pages(first, last);
        let cut = blocks.remove_range(first, last);
        (cut.len() > 0)
            .then(|| Collection::of(self.kind, Elements::Blocks(Box::new(cut)), self.seed))
    }

    fn remove_ranks(&mut self, ranks: Range<usize>) -> Option<Collection> {
        let sorted = self.elements.sorted()?;
        if ranks.len() > REBUILT_FROM * (sorted.len() - ranks.len()) {
            // Readers go on with the old collection.
            let mut rest = Collection::new(self.kind, self.seed);
            let kept = sorted
                .range(0..ranks.start)
                .chain(sorted.range(ranks.end..sorted.len()));
            kept.for_each(|entry| rest.insert(entry.duplicate()));
            rest.extent = self.extent;
            return Some(std::mem::replace(self, rest));
        }
        if self.is_read() {
            let members: Vec<Vec<u8>> = sorted
                .range(ranks.clone())
                .map(|entry| entry.key().to_vec())
                .collect();
            members.iter().for_each(|member| self.keep(member));
        }
        if let Elements::Sorted(sorted) = &mut self.elements {
            let removed = ranks.rev().filter_map(|rank| sorted.remove_nth(rank));
            self.element_bytes -= removed.map(|entry| entry.allocated_bytes()).sum::<usize>();
        }
        None
    }
}
