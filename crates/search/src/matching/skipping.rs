//! Skips the documents of a union of words that can't be among the best, and still counts them.
//!
//! A document with only one of the words has that word's score, which a scan of the list tells. A Bloom filter finds those that
//! may have several. Only these become matches, and those that beat the best so far.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::evaluate::{Evaluator, in_union_order};
use super::intersection::BloomFilter;
use super::plan::{Match, Plan, Word};
use super::rank::Ranking;
use super::{Scorer, Search};
use crate::error::Result;
use crate::index::{LengthClass, Run};
use crate::query::Rank;
use crate::syntax::Fields;

/// Each word is checked against all candidates, so more are faster without skipping.
const WORDS_MAX: usize = 16;
/// With fewer matches for each one that is kept, too few are skipped to pay for the second pass.
const MATCHES_PER_KEPT_MIN: usize = 24;

/// The scores that decide what one list can skip.
struct Threshold {
    keep: usize,
    /// The bits of the highest scores so far. No score is negative, so they sort like their bits.
    best: BinaryHeap<Reverse<u64>>,
    /// A later document has to score above this.
    bar: f64,
    /// For each field, the class from which a document that has the word only once, in that field, is known not to.
    too_long: Vec<Option<LengthClass>>,
}

impl Threshold {
    fn new(keep: usize, fields: usize) -> Threshold {
        Threshold {
            keep,
            best: BinaryHeap::with_capacity(keep + 1),
            bar: f64::NEG_INFINITY,
            too_long: vec![None; fields],
        }
    }

    /// Notes a score above the bar. Ties go to the earlier document, so the last of the best becomes the bar.
    fn add(&mut self, score: f64) {
        self.best.push(Reverse(score.abs().to_bits()));
        if self.best.len() > self.keep {
            self.best.pop();
        }
        if let Some(last) = self.best.peek().filter(|_| self.best.len() == self.keep) {
            self.bar = self.bar.max(f64::from_bits(last.0));
        }
    }
}

impl Search<'_> {
    /// Returns the words of a plan if its first `keep` matches can be found by skipping, with the longest list last.
    pub(super) fn skippable<'p>(
        &self,
        plan: &'p Plan<'p>,
        keep: usize,
    ) -> Option<Vec<&'p Word<'p>>> {
        // Any further function could make two sums tie.
        let definition = self.index.definition();
        let ranks_by_sum = matches!(self.branch.rank, Rank::Score)
            && matches!(self.branch.scorer, Scorer::Bm25 | Scorer::Bm25Normalized)
            && definition.score_field.is_none()
            && definition.score == 1.0;
        let pays = (1..=plan.size() / MATCHES_PER_KEPT_MIN).contains(&keep);
        // The total comes from the lengths of the lists, so each of their documents has to match.
        let is_whole = |word: &&Word<'_>| word.fields == Fields::All && word.factor.is_finite();
        let parts = match plan {
            _ if !(ranks_by_sum && pays && self.scope.is_whole(self.index)) => return None,
            Plan::Or(children) if children.len() <= WORDS_MAX => in_union_order(children),
            _ => vec![plan],
        };
        (parts.into_iter())
            .map(|it| it.as_word().filter(is_whole))
            .collect()
    }

    /// Ranks a plan with [these](Self::skippable) words.
    pub(super) fn rank_skipping(
        &self,
        plan: &Plan<'_>,
        words: &[&Word<'_>],
        keep: usize,
    ) -> Result<Ranking> {
        let mut memory = self.meter.reservation();
        memory.try_grow(words.len() * keep * size_of::<u64>())?;
        let mut thresholds = Vec::from_iter(
            words
                .iter()
                .map(|_| Threshold::new(keep, self.index.weights.len())),
        );
        let mut skipped = plan.size();
        let collect = |evaluator: &Evaluator<'_>| {
            let mut matches = evaluator.contenders(words, &mut thresholds)?;
            if !matches.is_empty() {
                skipped -= evaluator.retain_words(words, &mut matches)?;
            }
            Ok(matches)
        };
        let mut ranking = self.rank(self.evaluate_with(plan, collect), keep)?;
        ranking.total += skipped;
        Ok(ranking)
    }
}

impl Evaluator<'_> {
    /// Returns the documents of the span that may be among the best or have several of the words, without scores.
    fn contenders(&self, words: &[&Word<'_>], thresholds: &mut [Threshold]) -> Result<Vec<Match>> {
        let mut found = self.in_several(words)?;
        let mut bar = f64::NEG_INFINITY;
        for (word, threshold) in words.iter().zip(thresholds).rev() {
            // The best of another list may be later documents, which lose a tie.
            threshold.bar = threshold.bar.max(bar.next_down());
            for run in self.runs(word.term) {
                self.add_best(word, run, threshold, &mut found)?;
            }
            bar = bar.max(threshold.bar);
        }
        found.sort_unstable_by_key(|it| it.number);
        found.dedup_by_key(|it| it.number);
        if words.iter().any(|it| it.term.has_dead_entries()) {
            found.retain(|it| self.index.is_live(it.doc()));
        }
        Ok(found)
    }

    /// Returns the documents that are in more than one list, and a few others. Some may be dead or repeated.
    fn in_several(&self, words: &[&Word<'_>]) -> Result<Vec<Match>> {
        let Some((longest, others @ [_, ..])) = words.split_last() else {
            return Ok(Vec::new());
        };
        let others = others.iter().flat_map(|it| self.runs(it.term));
        let entries = others.clone().map(Run::len).sum();
        self.meter.reserve(BloomFilter::bytes_for(entries))?;
        let (mut seen, mut found) = (BloomFilter::new(entries), Vec::new());
        for run in others {
            self.meter.grow(&mut found, run.len())?;
            found.extend(
                run.docs()
                    .filter(|it| !seen.insert(it.number))
                    .map(Match::from),
            );
        }
        for run in self.runs(longest.term) {
            self.meter.grow(&mut found, run.len())?;
            found.extend(
                run.docs()
                    .filter(|it| seen.may_have(it.number))
                    .map(Match::from),
            );
        }
        Ok(found)
    }

    /// Adds the documents in which a word alone scores above the bar, and raises that.
    fn add_best(
        &self,
        word: &Word<'_>,
        mut run: Run<'_>,
        threshold: &mut Threshold,
        found: &mut Vec<Match>,
    ) -> Result<()> {
        self.meter.tick(run.work())?;
        while let Some((doc, class, occurrences)) = run.next_except(|only, class| {
            threshold.too_long[only.field()].is_some_and(|it| class >= it)
        }) {
            let frequency = self.frequency(word, occurrences).unwrap_or_default();
            if self.score_at_length(word, frequency, class.floor()) <= threshold.bar {
                if let [only] = occurrences {
                    threshold.too_long[only.field()] = Some(class);
                }
                continue;
            }
            let score = self.score(word, frequency, doc.slot);
            if score > threshold.bar && (!word.term.has_dead_entries() || self.index.is_live(doc)) {
                threshold.add(score);
                self.meter.grow(found, 1)?;
                found.push(doc.into());
            }
        }
        Ok(())
    }
}
