//! Divides the documents into spans, so that a plan is evaluated a chunk of matches at a time.

use super::plan::Plan;
use crate::index::{EVERY_NUMBER, Index, Numbers, Space};

/// The number of matches that a span should have.
pub(super) const CHUNK: usize = 4096;
/// Each span seeks in every list, so the spans of a plan with many lists get this many matches for each.
const MATCHES_PER_LEAF: usize = 8;

/// Some consecutive document numbers.
#[derive(Clone)]
pub(super) struct Span {
    pub numbers: Numbers,
    /// The number of spans that its query has.
    pub count: usize,
}

impl Span {
    pub const WHOLE: Span = Span {
        numbers: EVERY_NUMBER,
        count: 1,
    };

    /// Returns spans that cover all numbers in ascending order, and have about equally many documents.
    pub fn all<'i>(index: &'i Index, plan: &Plan<'_>) -> impl Iterator<Item = Span> + use<'i> {
        let size = plan.size().min(index.len());
        let everything = (size > CHUNK).then(|| index.dictionary.get(Space::Everything, b""));
        let everything = everything.flatten().map(|term| &term.postings);
        let blocks = everything.map_or(1, |it| it.block_count());
        let wanted = size.div_ceil(CHUNK.max(plan.leaves() * MATCHES_PER_LEAF));
        let step = blocks.div_ceil(wanted.max(1));
        let count = blocks.div_ceil(step);
        let start = move |nth: usize| match everything.and_then(|it| it.block(nth * step)) {
            _ if nth == 0 => EVERY_NUMBER.start,
            Some(block) => block.base(),
            None => EVERY_NUMBER.end,
        };
        (0..count).map(move |nth| Span {
            numbers: start(nth)..start(nth + 1),
            count,
        })
    }
}
