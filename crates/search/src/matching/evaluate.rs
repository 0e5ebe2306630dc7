//! Evaluates a plan within a span, a list of documents at a time.
//!
//! An intersection collects the matches of its smallest part, and lets each other part filter them. All lists are in
//! the order of writing.
//!
//! A sum of scores depends on its order. Collecting and filtering use the same one, so that equal documents tie in all spans.

use std::cell::Cell;

use coterie_base::working_memory::Reservation;

use super::intersection::Candidates;
use super::plan::{Match, Plan, Values, Word, in_order, numbers_of, within};
use super::score::Scoring;
use super::span::{CHUNK, Span};
use crate::error::Result;
use crate::index::{Index, Occurrence, Run, Space, Term};
use crate::meter::Meter;
use crate::syntax::Proximity;

/// Listing a region's value in the order of writing takes as long as checking this many documents.
const CHECKS_PER_VALUE: usize = 5;
/// The bytes that filtering needs for a candidate: its score, and its copy or its frequency and its part of a Bloom filter.
const CANDIDATE_BYTES: usize = 64;

pub(super) struct Evaluator<'a> {
    pub index: &'a Index,
    pub scoring: &'a Scoring,
    pub meter: &'a Meter<'a>,
    /// The number of values that regions may still keep listed for later spans.
    pub listable: &'a Cell<usize>,
    pub span: Span,
}

impl Evaluator<'_> {
    /// Returns the documents of the span that a plan matches.
    pub fn collect(&self, plan: &Plan<'_>) -> Result<Vec<Match>> {
        let mut matches = Vec::new();
        self.append(plan, &mut matches)?;
        Ok(matches)
    }

    /// Appends the matches of a plan. The capacity of the list stays reserved.
    fn append(&self, plan: &Plan<'_>, out: &mut Vec<Match>) -> Result<()> {
        let elsewhere = (self.meter.reserved()).saturating_sub(out.capacity() * size_of::<Match>());
        let matches = match plan {
            Plan::Word(_) | Plan::Exact(_) => return self.append_merged(plan, &[], out),
            Plan::All => match self.index.dictionary.get(Space::Everything, b"") {
                Some(term) => return self.append(&Plan::Exact(term), out),
                None => Vec::new(),
            },
            Plan::Region(values) => self.region(plan, values)?,
            Plan::Listed(matches) => self.copy(matches)?,
            Plan::And(children, proximity) => {
                let (mut order, lists) = by_size(children);
                // The words whose lists are the candidates drop few, so only the final matches get their scores.
                let last = order.pop_if(|_| lists.is_some());
                let mut matches = match lists {
                    Some(lists) => self.collect(&lists)?,
                    None => self.collect(order.remove(0))?,
                };
                self.retain_all(&order, children, *proximity, &mut matches)?;
                last.map_or(Ok(()), |words| self.retain(words, &mut matches))?;
                matches
            }
            Plan::Or(children) => self.union(children)?,
            Plan::Not(_) | Plan::Optional(_) => self.check_each(plan)?,
        };
        self.meter.tick(matches.len())?;
        if out.is_empty() {
            *out = matches;
        } else {
            self.meter.grow(out, matches.len())?;
            out.extend(matches);
        }
        self.meter
            .shrink_to(elsewhere + out.capacity() * size_of::<Match>());
        Ok(())
    }

    fn check_each(&self, plan: &Plan<'_>) -> Result<Vec<Match>> {
        let mut matches = self.collect(&Plan::All)?;
        self.retain(plan, &mut matches)?;
        Ok(matches)
    }

    /// The values of a region have another order than spans, so it lists all of them, and keeps that list if it may.
    fn region(&self, plan: &Plan<'_>, values: &Values<'_>) -> Result<Vec<Match>> {
        if let Some((listed, _)) = values.listed.get() {
            return self.copy(listed);
        }
        let (count, spans) = (values.ranks.len(), self.span.count);
        let keeps = spans > 1 && count <= self.listable.get();
        if count * CHECKS_PER_VALUE * (if keeps { 1 } else { spans }) >= self.index.len() {
            return self.check_each(plan);
        }
        let listed = self.list(values)?;
        let part = self.copy(&listed.0)?;
        if keeps {
            self.listable.set(self.listable.get() - count);
            values.listed.get_or_init(|| listed);
        }
        Ok(part)
    }

    fn list(&self, values: &Values<'_>) -> Result<(Vec<Match>, Reservation)> {
        let mut memory = self.meter.reservation();
        memory.try_grow(values.ranks.len() * (size_of::<u32>() + size_of::<Match>()))?;
        let mut slots = Vec::with_capacity(values.ranks.len());
        for slot in values.points.slots(values.ranks.clone()) {
            self.meter.tick(8)?;
            slots.extend(values.points.is_in(slot, values.region).then_some(slot));
        }
        let listed = in_order(self.index, slots.into_iter());
        memory.resize(listed.capacity() * size_of::<Match>());
        Ok((listed, memory))
    }

    /// Returns the span's part of a list.
    fn copy(&self, listed: &[Match]) -> Result<Vec<Match>> {
        let part = within(listed, &self.span.numbers);
        self.meter.reserve(size_of_val(part))?;
        Ok(part.to_vec())
    }

    /// Returns the span's part of a term's list.
    pub fn runs<'t>(&self, term: &'t Term) -> impl Iterator<Item = Run<'t>> + Clone + use<'t> {
        term.postings.within(self.span.numbers.clone())
    }

    /// Appends the union of a plan that has one list with some other matches.
    fn append_merged(&self, list: &Plan<'_>, others: &[Match], out: &mut Vec<Match>) -> Result<()> {
        match list {
            Plan::Word(word) => self.append_list(word.term, others, out, |run| {
                run.iter().filter_map(|(doc, occurrences)| {
                    let score = self.score(word, self.frequency(word, occurrences)?, doc.slot);
                    Some(Match {
                        score,
                        ..doc.into()
                    })
                })
            }),
            Plan::Exact(term) => {
                self.append_list(term, others, out, |run| run.docs().map(Match::from))
            }
            _ => unreachable!("only words and exact terms have a list"),
        }
    }

    fn append_list<'t, I: Iterator<Item = Match>>(
        &self,
        term: &'t Term,
        mut others: &[Match],
        out: &mut Vec<Match>,
        matches_of: impl Fn(Run<'t>) -> I,
    ) -> Result<()> {
        let runs = self.runs(term);
        let entries: usize = runs.clone().map(|run| run.len()).sum();
        self.meter
            .grow(out, entries.min(term.live as usize) + others.len())?;
        let has_dead = term.has_dead_entries();
        for run in runs {
            self.meter.tick(run.work())?;
            if others.is_empty() && !has_dead {
                out.extend(matches_of(run));
                continue;
            }
            for mut found in matches_of(run).filter(|it| !has_dead || self.index.is_live(it.doc()))
            {
                while let [other, rest @ ..] = others
                    && other.number <= found.number
                {
                    match other.number == found.number {
                        true => found.score = self.scoring.either(other.score, found.score),
                        false => out.push(*other),
                    }
                    others = rest;
                }
                out.push(found);
            }
        }
        out.extend_from_slice(others);
        Ok(())
    }

    /// Returns the weighted count of a word in a document, if it occurs in one of its fields.
    #[inline(always)]
    pub fn frequency(&self, word: &Word<'_>, occurrences: &[Occurrence]) -> Option<f64> {
        let weight = |occurrence: &Occurrence| {
            word.fields
                .contains(occurrence.field())
                .then(|| self.index.weights[occurrence.field()])
        };
        match occurrences {
            [only] => weight(only),
            several => several
                .iter()
                .filter_map(weight)
                .reduce(|sum, weight| sum + weight),
        }
    }

    #[inline(always)]
    pub fn score(&self, word: &Word<'_>, frequency: f64, slot: u32) -> f64 {
        self.score_at_length(word, frequency, self.index.lengths[slot as usize])
    }

    /// A longer document never scores higher.
    #[inline(always)]
    pub(crate) fn score_at_length(&self, word: &Word<'_>, frequency: f64, length: f32) -> f64 {
        word.factor * self.scoring.word(frequency, length)
    }

    /// One form of a word usually has most of its documents, so the longest list is merged in without sorting.
    fn union(&self, children: &[Plan<'_>]) -> Result<Vec<Match>> {
        let order = in_union_order(children);
        let [others @ .., longest @ (Plan::Word(_) | Plan::Exact(_))] = &order[..] else {
            return self.sorted_union(&order);
        };
        let mut matches = Vec::new();
        self.append_merged(longest, &self.sorted_union(others)?, &mut matches)?;
        Ok(matches)
    }

    fn sorted_union(&self, children: &[&Plan<'_>]) -> Result<Vec<Match>> {
        // The stable sort merges the ascending runs. Merging whenever the list has doubled bounds its length.
        let merge = |matches: &mut Vec<Match>| {
            self.meter.scoped(|| {
                self.meter.reserve(size_of_val(&matches[..]))?;
                matches.sort_by_key(|found| found.number);
                matches.dedup_by(|later, kept| {
                    let same = later.number == kept.number;
                    if same {
                        kept.score = self.scoring.either(kept.score, later.score);
                    }
                    same
                });
                Ok(matches.len())
            })
        };
        let (mut matches, mut merged) = (Vec::new(), 0);
        for child in children {
            self.append(child, &mut matches)?;
            if matches.len() > 2 * merged + CHUNK {
                merged = merge(&mut matches)?;
            }
        }
        merge(&mut matches)?;
        Ok(matches)
    }

    fn retain_all(
        &self,
        filters: &[&Plan<'_>],
        children: &[Plan<'_>],
        proximity: Proximity,
        matches: &mut Vec<Match>,
    ) -> Result<()> {
        filters
            .iter()
            .try_for_each(|filter| self.retain(filter, matches))?;
        if proximity.slop.is_none() && !proximity.in_order {
            Ok(())
        } else {
            self.retain_near(children, proximity, matches)
        }
    }

    /// Keeps the documents that a plan matches, and adds its scores.
    pub fn retain(&self, plan: &Plan<'_>, matches: &mut Vec<Match>) -> Result<()> {
        if matches.is_empty() {
            return Ok(());
        }
        self.meter.tick(4 * matches.len())?;
        let reserved = self.meter.reserved();
        match plan {
            Plan::All => {}
            Plan::Word(word) => _ = self.retain_words(&[word], matches)?,
            Plan::Exact(term) => {
                let mut cursor = term.postings.cursor();
                matches.retain(|found| cursor.find(found.number).is_some());
            }
            Plan::Region(values) => {
                matches.retain(|found| values.points.is_in(found.slot, values.region))
            }
            Plan::Listed(listed) => {
                keep_scored(matches, lookup(within(listed, &numbers_of(matches))))
            }
            Plan::And(children, proximity) => {
                self.retain_all(&by_size(children).0, children, *proximity, matches)?
            }
            Plan::Or(children) => self.retain_any(plan.size(), children, matches)?,
            Plan::Not(child) => {
                self.probe(&[child], matches, |score| score.is_none().then_some(0.0))?
            }
            Plan::Optional(child) => self.probe(&[child], matches, |score| score.or(Some(0.0)))?,
        }
        self.meter.shrink_to(reserved);
        Ok(())
    }

    /// Keeps the documents that are in a union of some size.
    fn retain_any(
        &self,
        size: usize,
        children: &[Plan<'_>],
        matches: &mut Vec<Match>,
    ) -> Result<()> {
        let probes = children
            .len()
            .saturating_mul(matches.len() * self.span.count);
        let are_words = children.iter().all(|it| it.as_word().is_some());
        // A miss in a list takes a fraction of the time of collecting one of its entries.
        if size < if are_words { probes / 8 } else { probes } {
            let span = Span {
                numbers: numbers_of(matches),
                ..self.span
            };
            keep_scored(
                matches,
                lookup(&Evaluator { span, ..*self }.union(children)?),
            );
            Ok(())
        } else if are_words {
            self.meter.tick(children.len() * matches.len())?;
            let words = in_union_order(children)
                .into_iter()
                .filter_map(Plan::as_word);
            self.retain_words(&Vec::from_iter(words), matches).map(drop)
        } else {
            self.probe(&in_union_order(children), matches, |score| score)
        }
    }

    /// Keeps the documents that have any of some words. It is the common union, that of a stem's words.
    /// Returns how often it has found a word in a document.
    pub(crate) fn retain_words(
        &self,
        words: &[&Word<'_>],
        matches: &mut Vec<Match>,
    ) -> Result<usize> {
        self.meter.reserve(matches.len() * CANDIDATE_BYTES)?;
        let candidates = Candidates::new(matches, self.span.count);
        let (mut sums, mut entries) = (vec![None; matches.len()], 0);
        let mut hits = Vec::with_capacity(matches.len());
        for word in words {
            candidates.intersect(word.term, |at, occurrences| {
                hits.extend(self.frequency(word, occurrences).map(|it| (at, it)));
                self.meter.tick(occurrences.len())
            })?;
            entries += hits.len();
            // In a loop of their own, the cache misses for the lengths overlap.
            for (at, frequency) in hits.drain(..) {
                let score = self.score(word, frequency, matches[at].slot);
                sums[at] = Some(sums[at].map_or(score, |sum| self.scoring.either(sum, score)));
            }
        }
        let mut sums = sums.into_iter();
        keep_scored(matches, |_| sums.next().flatten());
        Ok(entries)
    }

    /// Finds the score of each document in a union, if it matches. `judge` turns that into the score to add, or drops it.
    fn probe(
        &self,
        union: &[&Plan<'_>],
        matches: &mut Vec<Match>,
        judge: fn(Option<f64>) -> Option<f64>,
    ) -> Result<()> {
        self.meter
            .reserve(matches.len().min(CHUNK) * CANDIDATE_BYTES)?;
        let mut kept = 0;
        for start in (0..matches.len()).step_by(CHUNK) {
            let chunk = start..matches.len().min(start + CHUNK);
            let mut scores: Vec<Option<f64>> = vec![None; chunk.len()];
            for child in union {
                let mut found: Vec<_> = matches[chunk.clone()]
                    .iter()
                    .map(|&found| Match {
                        score: 0.0,
                        ..found
                    })
                    .collect();
                self.retain(child, &mut found)?;
                let mut score_of = lookup(&found);
                for (candidate, sum) in matches[chunk.clone()].iter().zip(&mut scores) {
                    if let Some(score) = score_of(candidate) {
                        *sum = Some(sum.map_or(score, |sum| self.scoring.either(sum, score)));
                    }
                }
            }
            for (at, score) in chunk.zip(scores) {
                if let Some(score) = judge(score) {
                    matches[kept] = Match {
                        score: matches[at].score + score,
                        ..matches[at]
                    };
                    kept += 1;
                }
            }
        }
        matches.truncate(kept);
        Ok(())
    }
}

/// Orders the parts of an intersection from the smallest on. If that one consists of words, it also returns their lists. Those
/// find the candidates, most of which are dropped, so the words come last.
fn by_size<'p, 'a>(children: &'p [Plan<'a>]) -> (Vec<&'p Plan<'a>>, Option<Plan<'a>>) {
    let mut order = Vec::from_iter(children);
    order.sort_by_cached_key(|child| child.size());
    let lists = order.first().and_then(|it| it.unscored());
    order.rotate_left(usize::from(lists.is_some()));
    (order, lists)
}

/// Orders the parts of a union. Nested operators come first, so that few levels hold a long list at the same time, and the
/// longest list comes last.
pub(super) fn in_union_order<'p, 'a>(children: &'p [Plan<'a>]) -> Vec<&'p Plan<'a>> {
    let length = |child: &Plan<'_>| match child {
        Plan::Word(Word { term, .. }) | Plan::Exact(term) => Some(term.live),
        _ => None,
    };
    let mut order = Vec::from_iter(children);
    order.sort_by_key(|it| length(it).is_some() || matches!(it, Plan::All | Plan::Region(_)));
    let lists = (0..order.len()).filter_map(|at| Some((length(order[at])?, at)));
    if let Some((_, longest)) = lists.max() {
        order[longest..].rotate_left(1);
    }
    order
}

#[inline]
fn keep_scored(matches: &mut Vec<Match>, mut score: impl FnMut(&Match) -> Option<f64>) {
    matches.retain_mut(|found| score(found).map(|score| found.score += score).is_some());
}

/// Returns a function that gives the scores in a list, and must be asked in ascending order.
fn lookup(mut list: &[Match]) -> impl FnMut(&Match) -> Option<f64> {
    move |sought| {
        while list.first()?.number < sought.number {
            list = &list[1..];
        }
        (list[0].number == sought.number).then(|| list[0].score)
    }
}
