//! Finds the best suggestions that begin with a prefix, or with one that is an edit away from it.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use coterie_types::command::{Outcome, Resources};

use super::{Suggestions, Text};
use crate::text::folded;
use crate::value::ordered_bits;

/// The nanoseconds for finding the ranks of a prefix, and for scoring an entry.
const SEEK_WORK: usize = 1000;
const ENTRY_WORK: usize = 40;
/// Redis' score for the text that is the prefix itself.
const EXACT: f32 = i32::MAX as f32;

/// The part of an entry that ranks it.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    score: f32,
    letters: u32,
}

impl Weight {
    pub fn new(text: &[u8], score: f32) -> Weight {
        let letters = text.iter().filter(|it| !is_continuation(it)).count();
        let letters = letters.try_into().unwrap_or(u32::MAX);
        Weight { score, letters }
    }
}

impl Suggestions {
    /// Returns up to `count` texts with their scores, from the best on. Ties are in the order of their folded texts.
    pub(super) fn best(
        &self,
        (prefix, is_fuzzy): (&[u8], bool),
        count: usize,
        resources: &dyn Resources,
    ) -> Outcome<Vec<(&Text, f32)>> {
        let wanted = folded(prefix);
        let ranges = match is_fuzzy {
            true => self.ranks_near(&wanted, resources)?,
            false => vec![self.ranks(&wanted)],
        };
        let candidates: usize = ranges.iter().map(Range::len).sum();
        resources.allow_work(candidates * ENTRY_WORK)?;
        let count = count.min(candidates);
        resources.reserve(count * 64)?;
        let mut kept = BinaryHeap::with_capacity(count + 1);
        let entries = ranges.into_iter().flat_map(|it| self.by_folded.between(it));
        for (place, (key, own)) in entries.enumerate() {
            let score = score_of(key, *own, &wanted, prefix.len());
            let item = (
                Reverse(ordered_bits(score.into())),
                place,
                &key.1,
                score.to_bits(),
            );
            if kept.len() < count || kept.peek().is_some_and(|worst| item < *worst) {
                kept.push(item);
            }
            if kept.len() > count {
                kept.pop();
            }
        }
        let best = kept.into_sorted_vec().into_iter();
        Ok(Vec::from_iter(
            best.map(|(_, _, text, score)| (text, f32::from_bits(score))),
        ))
    }

    /// Returns the ranks of the folded texts with a prefix.
    fn ranks(&self, prefix: &[u8]) -> Range<usize> {
        let all = &self.by_folded;
        all.partition_point(|it| *it.0 < *prefix)
            ..all.partition_point(|it| *it.0 < *prefix || it.0.starts_with(prefix))
    }

    /// The same for all prefixes within one edit, in ranges that don't overlap. It tries only letters that occur.
    fn ranks_near(&self, prefix: &[u8], resources: &dyn Resources) -> Outcome<Vec<Range<usize>>> {
        let (mut ranges, mut at) = (vec![self.ranks(prefix)], 0);
        while at < prefix.len() {
            let (head, next) = (&prefix[..at], letter_end(prefix, at));
            ranges.push(self.ranks(&[head, &prefix[next..]].concat()));
            let mut rest = self.ranks(head);
            while let Some(((text, _), _)) = self.by_folded.between(rest.clone()).next() {
                resources.allow_work(3 * SEEK_WORK)?;
                if text.len() == at {
                    rest.start += 1;
                    continue;
                }
                let longer = &text[..letter_end(text, at)];
                // The letter replaces the next one, or is inserted before it.
                let found = [next, at].map(|from| self.ranks(&[longer, &prefix[from..]].concat()));
                ranges.extend(found.into_iter().filter(|it| !it.is_empty()));
                rest.start = self.ranks(longer).end;
            }
            at = next;
        }
        ranges.sort_unstable_by_key(|it| it.start);
        let mut covered = 0;
        for range in &mut ranges {
            *range = range.start.max(covered)..range.end.max(covered);
            covered = range.end;
        }
        Ok(ranges)
    }
}

fn is_continuation(byte: &u8) -> bool {
    byte & 0xc0 == 0x80
}

/// Returns the end of the UTF-8 character that begins at a place.
fn letter_end(text: &[u8], at: usize) -> usize {
    at + 1
        + text[at + 1..]
            .iter()
            .take_while(|it| is_continuation(it))
            .count()
}

/// Lowers an entry's own score as Redis does: by an edit, and by the difference of its letters and the prefix's bytes.
fn score_of((folded, text): &(Text, Text), own: Weight, wanted: &[u8], prefix_bytes: usize) -> f32 {
    let mut score = if **text == *wanted { EXACT } else { own.score };
    if !folded.starts_with(wanted) {
        score = (f64::from(score) * (-2.0f64).exp()) as f32;
    }
    let letters = own.letters as usize;
    (f64::from(score) / ((1 + letters.abs_diff(prefix_bytes)) as f64).sqrt()) as f32
}
