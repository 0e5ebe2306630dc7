//! Evaluates a plan, a list of documents at a time.
//!
//! An intersection collects the matches of its smallest part, and lets each other part filter them. All lists are in
//! the order of writing.

use super::intersection::Candidates;
use super::plan::{Match, Plan, Word, in_order};
use super::score::Scoring;
use crate::error::Result;
use crate::index::{Index, Occurrence, Space, Term};
use crate::meter::Meter;
use crate::syntax::Proximity;

/// Nested operators copy their candidates, and do so in chunks to bound their memory.
const CHUNK: usize = 16_384;
/// The bytes that filtering needs for a candidate: its score, and its copy or its part of a Bloom filter.
const CANDIDATE_BYTES: usize = 48;

pub(super) struct Evaluator<'a> {
    pub index: &'a Index,
    pub scoring: &'a Scoring,
    pub meter: &'a Meter<'a>,
}

impl Evaluator<'_> {
    /// Returns the documents that a plan matches.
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
            Plan::Region(points, region) => {
                let mut slots = Vec::new();
                for slot in points.candidates(*region) {
                    self.meter.tick(8)?;
                    self.meter.grow(&mut slots, 1)?;
                    slots.extend(points.is_in(slot, *region).then_some(slot));
                }
                self.meter.reserve(slots.len() * size_of::<Match>())?;
                in_order(self.index, slots.into_iter())
            }
            Plan::Listed(matches) => {
                self.meter.reserve(size_of_val(&matches[..]))?;
                matches.clone()
            }
            Plan::And(children, proximity) => {
                let mut order = self.by_size(children)?;
                let mut matches = match order[0].unscored() {
                    // Most candidates are dropped, so the words that find them are scored last.
                    Some(lists) => {
                        order.rotate_left(1);
                        self.collect(&lists)?
                    }
                    None => self.collect(order.remove(0))?,
                };
                self.retain_all(&order, children, *proximity, &mut matches)?;
                matches
            }
            Plan::Or(children) => self.union(children)?,
            Plan::Not(_) | Plan::Optional(_) => {
                let mut matches = self.collect(&Plan::All)?;
                self.retain(plan, &mut matches)?;
                matches
            }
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

    /// Appends the union of a plan that has one list with some other matches.
    fn append_merged(&self, list: &Plan<'_>, others: &[Match], out: &mut Vec<Match>) -> Result<()> {
        match list {
            Plan::Word(word) => self.append_list(word.term, others, out, |found, slot| {
                self.score(word, found, slot)
            }),
            Plan::Exact(term) => self.append_list(term, others, out, |_, _| Some(0.0)),
            _ => unreachable!("only words and exact terms have a list"),
        }
    }

    fn append_list(
        &self,
        term: &Term,
        mut others: &[Match],
        out: &mut Vec<Match>,
        score: impl Fn(&[Occurrence], u32) -> Option<f64>,
    ) -> Result<()> {
        self.meter.grow(out, term.live as usize + others.len())?;
        let has_dead = term.has_dead_entries();
        for block in term.postings.blocks() {
            let mut work = 0;
            for (doc, occurrences) in block.iter() {
                work += occurrences.len();
                if (!has_dead || self.index.is_live(doc))
                    && let Some(mut score) = score(occurrences, doc.slot)
                {
                    while let [other, rest @ ..] = others
                        && other.number <= doc.number
                    {
                        match other.number == doc.number {
                            true => score = self.scoring.either(other.score, score),
                            false => out.push(*other),
                        }
                        others = rest;
                    }
                    out.push(Match {
                        score,
                        ..doc.into()
                    });
                }
            }
            self.meter.tick(work)?;
        }
        out.extend_from_slice(others);
        Ok(())
    }

    /// Returns the score of a word in a document, if it occurs in one of its fields.
    #[inline(always)]
    fn score(&self, word: &Word<'_>, occurrences: &[Occurrence], slot: u32) -> Option<f64> {
        let weight = |occurrence: &Occurrence| {
            word.fields
                .contains(occurrence.field())
                .then(|| self.index.weights[occurrence.field()])
        };
        let frequency = match occurrences {
            [only] => weight(only)?,
            several => several
                .iter()
                .filter_map(weight)
                .reduce(|sum, weight| sum + weight)?,
        };
        Some(
            word.factor
                * self
                    .scoring
                    .word(frequency, self.index.lengths[slot as usize]),
        )
    }

    /// One form of a word usually has most of its documents, so the longest list is merged in without sorting.
    fn union(&self, children: &[Plan<'_>]) -> Result<Vec<Match>> {
        let lists = children.iter().filter_map(|child| match child {
            Plan::Word(Word { term, .. }) | Plan::Exact(term) => Some((term.live, child)),
            _ => None,
        });
        let Some((_, longest)) = lists.max_by_key(|(length, _)| *length) else {
            return self.sorted_union(children.iter());
        };
        let others = children
            .iter()
            .filter(|&child| !std::ptr::eq(child, longest));
        let mut matches = Vec::new();
        self.append_merged(longest, &self.sorted_union(others)?, &mut matches)?;
        Ok(matches)
    }

    fn sorted_union<'p>(
        &self,
        children: impl Iterator<Item = &'p Plan<'p>> + Clone,
    ) -> Result<Vec<Match>> {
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
        // Nested operators come first, so that few levels hold a long list at the same time.
        let is_list = |child: &&Plan<'_>| {
            matches!(
                child,
                Plan::Word(_) | Plan::Exact(_) | Plan::All | Plan::Region(..)
            )
        };
        for child in children
            .clone()
            .filter(|child| !is_list(child))
            .chain(children.filter(is_list))
        {
            self.append(child, &mut matches)?;
            if matches.len() > 2 * merged + CHUNK {
                merged = merge(&mut matches)?;
            }
        }
        merge(&mut matches)?;
        Ok(matches)
    }

    /// Orders the parts of an intersection from the smallest on.
    fn by_size<'p, 'a>(&self, children: &'p [Plan<'a>]) -> Result<Vec<&'p Plan<'a>>> {
        let mut order: Vec<_> = children.iter().collect();
        // Counting a region takes time, so the lists first bound how far it needs to be counted.
        order.sort_by_key(|child| matches!(child, Plan::Region(..)));
        let mut cap = self.index.len() + 1;
        let mut sized: Vec<_> = order
            .into_iter()
            .map(|child| {
                let is_list = matches!(child, Plan::Word(_) | Plan::Exact(_));
                let size = child.size(if is_list { usize::MAX } else { cap }, self.meter)?;
                let reached_cap = !is_list && size == cap;
                cap = cap.min(size);
                Ok((if reached_cap { usize::MAX } else { size }, child))
            })
            .collect::<Result<_>>()?;
        sized.sort_by_key(|(size, _)| *size);
        Ok(sized.into_iter().map(|(_, child)| child).collect())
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
            Plan::Word(word) => self.retain_words(&[word], matches)?,
            Plan::Exact(term) => {
                let mut cursor = term.postings.cursor();
                matches.retain(|found| cursor.find(found.number).is_some());
            }
            Plan::Region(points, region) => {
                matches.retain(|found| points.is_in(found.slot, *region))
            }
            Plan::Listed(listed) => keep_scored(matches, lookup(listed)),
            Plan::And(children, proximity) => {
                self.retain_all(&Vec::from_iter(children), children, *proximity, matches)?
            }
            Plan::Or(children) => {
                let probes = children.len().saturating_mul(matches.len());
                let words: Vec<_> = children.iter().map_while(Plan::as_word).collect();
                // A miss in a list takes a fraction of the time of collecting one of its entries.
                let budget = if words.len() == children.len() {
                    probes / 8
                } else {
                    probes
                };
                if plan.size(budget, self.meter)? < budget {
                    keep_scored(matches, lookup(&self.union(children)?));
                } else if words.len() == children.len() {
                    self.meter.tick(probes)?;
                    self.retain_words(&words, matches)?;
                } else {
                    self.probe(children, matches, |score| score)?;
                }
            }
            Plan::Not(child) => self.probe(std::slice::from_ref(child), matches, |score| {
                score.is_none().then_some(0.0)
            })?,
            Plan::Optional(child) => self.probe(std::slice::from_ref(child), matches, |score| {
                score.or(Some(0.0))
            })?,
        }
        self.meter.shrink_to(reserved);
        Ok(())
    }

    /// Keeps the documents that have any of some words. It is the common union, that of a stem's words.
    fn retain_words(&self, words: &[&Word<'_>], matches: &mut Vec<Match>) -> Result<()> {
        self.meter.reserve(matches.len() * CANDIDATE_BYTES)?;
        let (candidates, mut sums) = (Candidates::new(matches), vec![None; matches.len()]);
        for word in words {
            candidates.intersect(word.term, |at, occurrences| {
                if let Some(score) = self.score(word, occurrences, matches[at].slot) {
                    sums[at] = Some(sums[at].map_or(score, |sum| self.scoring.either(sum, score)));
                }
                self.meter.tick(occurrences.len())
            })?;
        }
        let mut sums = sums.into_iter();
        keep_scored(matches, |_| sums.next().flatten());
        Ok(())
    }

    /// Finds the score of each document in a union, if it matches. `judge` turns that into the score to add, or drops it.
    fn probe(
        &self,
        union: &[Plan<'_>],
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
