//! The cursors that carry the scored matches of a search to its ranking or its rows, a chunk at a time.

use super::evaluate::Evaluator;
use super::plan::{Match, Plan};
use super::span::Span;
use super::{Scorer, Search};
use crate::error::Result;
use crate::index::{Points, Space};
use crate::query::{Origin, Rank};

/// The most matches in a chunk that is taken from an iterator.
const BUFFERED: usize = 256;

/// A stream of matches.
pub(super) trait Cursor {
    /// Returns the next matches, or `None` after the last. A chunk can be empty.
    fn next_chunk(&mut self) -> Result<Option<&[Match]>>;

    /// Visits all matches, and returns their number.
    #[inline]
    fn for_each(&mut self, mut visit: impl FnMut(&Match) -> Result<()>) -> Result<usize> {
        let mut count = 0;
        while let Some(chunk) = self.next_chunk()? {
            count += chunk.len();
            chunk.iter().try_for_each(&mut visit)?;
        }
        Ok(count)
    }
}

/// The matches of a plan, in the order of writing.
struct Evaluated<'a, S, C> {
    search: &'a Search<'a>,
    plan: &'a Plan<'a>,
    spans: S,
    collect: C,
    chunk: Vec<Match>,
    /// The bytes that the search has reserved for other things than the chunk.
    reserved: usize,
}

impl<S: Iterator<Item = Span>, C: FnMut(&Evaluator<'_>) -> Result<Vec<Match>>> Cursor
    for Evaluated<'_, S, C>
{
    fn next_chunk(&mut self) -> Result<Option<&[Match]>> {
        self.chunk = Vec::new();
        self.search.meter.shrink_to(self.reserved);
        let Some(span) = self.spans.next() else {
            return Ok(None);
        };
        let (Search { index, scope, .. }, evaluator) = (self.search, self.search.evaluator(span));
        self.chunk = (self.collect)(&evaluator)?;
        if !scope.is_whole(index) {
            self.chunk.retain(|found| scope.includes(index, found.slot));
        }
        self.search.score(&evaluator, self.plan, &mut self.chunk)?;
        Ok(Some(&self.chunk))
    }
}

/// The matches that an iterator has.
struct Buffered<I> {
    matches: I,
    chunk: Vec<Match>,
}

impl<I: Iterator<Item = Match>> Cursor for Buffered<I> {
    fn next_chunk(&mut self) -> Result<Option<&[Match]>> {
        self.chunk.clear();
        self.chunk.extend(self.matches.by_ref().take(BUFFERED));
        Ok(Some(&self.chunk[..]).filter(|it| !it.is_empty()))
    }
}

pub(super) fn buffered(matches: impl Iterator<Item = Match>) -> impl Cursor {
    Buffered {
        matches: matches.fuse(),
        chunk: Vec::new(),
    }
}

impl Search<'_> {
    /// Returns the matches of a plan. Until they have ended, nothing else may stay reserved in the meter.
    pub(super) fn evaluate<'a>(&'a self, plan: &'a Plan<'a>) -> impl Cursor + 'a {
        self.evaluate_with(plan, |evaluator| evaluator.collect(plan))
    }

    /// The same for those that `collect` finds in each span.
    pub(super) fn evaluate_with<'a>(
        &'a self,
        plan: &'a Plan<'a>,
        collect: impl FnMut(&Evaluator<'_>) -> Result<Vec<Match>> + 'a,
    ) -> impl Cursor + 'a {
        Evaluated {
            collect,
            search: self,
            plan,
            spans: Span::all(self.index, plan),
            chunk: Vec::new(),
            reserved: self.meter.reserved(),
        }
    }

    /// Turns the sums of the words in some matches of a plan into their scores, which have yet to be normalized.
    pub(super) fn score(
        &self,
        evaluator: &Evaluator<'_>,
        plan: &Plan<'_>,
        matches: &mut [Match],
    ) -> Result<()> {
        let scorer = self.branch.scorer;
        if let (Plan::And(children, _), true) = (plan, scorer.rewards_proximity()) {
            evaluator.reward_proximity(children, matches)?;
        }
        match (plan, scorer) {
            (_, Scorer::Zero) => {}
            (Plan::All, _) => (matches.iter_mut()).for_each(|it| *it = self.unfiltered(it.slot)),
            _ => (matches.iter_mut())
                .for_each(|it| it.score = self.scoring.document(it.score, self.index, it.slot)),
        }
        if scorer == Scorer::Bm25Normalized {
            let so_far = self.best_score.get().unwrap_or(f64::MIN_POSITIVE);
            let best = matches.iter().map(|it| it.score).fold(so_far, f64::max);
            self.best_score.set(Some(best));
        }
        Ok(())
    }

    fn needs_scores(&self) -> bool {
        let mut origins = self.query.origins.iter();
        matches!(self.branch.rank, Rank::Score)
            || origins.any(|it| matches!(it, Origin::Score | Origin::Explanation))
    }

    /// Returns all documents of the scope, in the order of writing.
    pub(super) fn scan(&self) -> impl Iterator<Item = Match> {
        let (index, is_whole) = (self.index, self.scope.is_whole(self.index));
        let is_scored = self.needs_scores()
            && (self.branch.scorer != Scorer::Zero
                || is_whole && matches!(self.branch.rank, Rank::Written));
        (index.dictionary.get(Space::Everything, b"").into_iter())
            .flat_map(move |term| index.docs_with(term))
            .filter(move |doc| is_whole || self.scope.includes(index, doc.slot))
            .map(move |doc| match is_scored {
                true => self.unfiltered(doc.slot),
                false => doc.into(),
            })
    }

    /// Returns the documents of the scope that have the lowest or highest numbers in a field: `count` of them if there are
    /// so many, and all that tie with the last.
    pub(super) fn extremes(
        &self,
        points: &Points,
        descending: bool,
        count: usize,
    ) -> impl Iterator<Item = Match> {
        let mut sorted = points.sorted();
        let (mut taken, mut last) = (0, None);
        std::iter::from_fn(move || {
            if descending {
                sorted.next_back()
            } else {
                sorted.next()
            }
        })
        .filter(|(_, slot)| self.scope.includes(self.index, *slot))
        .take_while(move |&(bits, _)| {
            taken += 1;
            last.replace(bits) == Some(bits) || taken <= count
        })
        .map(|(_, slot)| match self.branch.scorer {
            Scorer::Zero => self.index.doc(slot).into(),
            _ => self.unfiltered(slot),
        })
    }

    /// Returns a match of `*`, which scores like a word that occurs once unless its own score is to rank it.
    pub(super) fn unfiltered(&self, slot: u32) -> Match {
        let record = self.index.record(slot);
        let has_own_score = self.index.definition().score_field.is_some();
        let score = if has_own_score || self.branch.scorer == Scorer::Document {
            1.0
        } else {
            record.top_frequency.max(1.0)
        };
        Match {
            score: record.score / f64::from(score),
            ..self.index.doc(slot).into()
        }
    }
}
