//! Resolves the words and patterns of a query to the lists of an index.

use std::cell::OnceCell;
use std::ops::Range;

use coterie_base::working_memory::Reservation;
use hashbrown::HashMap;

use super::score::{Scorer, Scoring};
use crate::definition::Flag;
use crate::error::Result;
use crate::index::{Doc, Index, Numbers, Points, Region, Space, Term};
use crate::meter::Meter;
use crate::pattern::Pattern;
use crate::phonetic::code_of;
use crate::syntax::{Fields, Node, Proximity};

/// A matching document, with the sum of its words' scores.
#[derive(Clone, Copy)]
pub(super) struct Match {
    pub number: u64,
    pub score: f64,
    pub slot: u32,
}

impl Match {
    #[inline]
    pub fn doc(&self) -> Doc {
        Doc {
            number: self.number,
            slot: self.slot,
        }
    }
}

impl From<Doc> for Match {
    fn from(doc: Doc) -> Match {
        Match {
            number: doc.number,
            score: 0.0,
            slot: doc.slot,
        }
    }
}

pub(super) struct Word<'a> {
    pub term: &'a Term,
    pub fields: Fields,
    /// The word's rarity, times the weights around it in the query.
    pub factor: f64,
}

/// A condition on numbers or places.
pub(super) struct Values<'a> {
    pub points: &'a Points,
    pub region: Region,
    /// See [`Points::ranks`].
    pub ranks: Range<usize>,
    /// Its documents in ascending order, once a span has needed them.
    pub listed: OnceCell<(Vec<Match>, Reservation)>,
}

pub(super) enum Plan<'a> {
    All,
    Word(Word<'a>),
    /// A term without positions or a score.
    Exact(&'a Term),
    Region(Box<Values<'a>>),
    /// Documents in ascending order.
    Listed(Vec<Match>),
    /// The children are in the order of the query.
    And(Vec<Plan<'a>>, Proximity),
    Or(Vec<Plan<'a>>),
    Not(Box<Plan<'a>>),
    Optional(Box<Plan<'a>>),
}

impl<'a> Plan<'a> {
    fn nothing() -> Plan<'a> {
        Plan::Or(Vec::new())
    }

    fn any(mut children: Vec<Plan<'a>>) -> Plan<'a> {
        if children.len() == 1 {
            children.swap_remove(0)
        } else {
            Plan::Or(children)
        }
    }

    pub(crate) fn as_word(&self) -> Option<&Word<'a>> {
        if let Plan::Word(word) = self {
            Some(word)
        } else {
            None
        }
    }

    /// Returns the lists of a word or a union of words, without their scores and fields.
    pub(crate) fn unscored(&self) -> Option<Plan<'a>> {
        match self {
            Plan::Word(word) => Some(Plan::Exact(word.term)),
            Plan::Or(children) => {
                let lists = children
                    .iter()
                    .map(|child| Some(Plan::Exact(child.as_word()?.term)));
                lists.collect::<Option<_>>().map(Plan::Or)
            }
            _ => None,
        }
    }

    /// Returns a bound of the number of documents that it matches.
    pub fn size(&self) -> usize {
        match self {
            Plan::All | Plan::Not(_) | Plan::Optional(_) => usize::MAX,
            Plan::Word(Word { term, .. }) | Plan::Exact(term) => term.live as usize,
            Plan::Region(values) => values.ranks.len(),
            Plan::Listed(matches) => matches.len(),
            Plan::And(children, _) => children.iter().map(Plan::size).min().unwrap_or(0),
            Plan::Or(children) => children
                .iter()
                .map(Plan::size)
                .fold(0, usize::saturating_add),
        }
    }

    /// Returns the number of its lists and conditions.
    pub fn leaves(&self) -> usize {
        match self {
            Plan::And(children, _) | Plan::Or(children) => children.iter().map(Plan::leaves).sum(),
            Plan::Not(child) | Plan::Optional(child) => child.leaves(),
            _ => 1,
        }
    }
}

pub(super) struct Planner<'a> {
    pub index: &'a Index,
    pub scoring: &'a Scoring,
    pub meter: &'a Meter<'a>,
    /// The distances of the slots that each vector range has found.
    pub distances: &'a [HashMap<u32, f64>],
}

impl<'a> Planner<'a> {
    pub fn plan(&self, node: &Node, weight: f64) -> Result<Plan<'a>> {
        let index = self.index;
        self.meter.tick(16 + index.weights.len())?;
        Ok(match node {
            Node::All => Plan::All,
            Node::Nothing => Plan::nothing(),
            Node::Word {
                text,
                fields,
                stem,
                phonetic,
            } => {
                let word = self.word(text, fields, stem.as_deref(), weight);
                match phonetic {
                    true => self.with_homophones(word, text, fields, weight)?,
                    false => word,
                }
            }
            Node::Exact { space, text } => index
                .dictionary
                .get(*space, text)
                .map_or_else(Plan::nothing, Plan::Exact),
            Node::Pattern {
                space,
                pattern,
                fields,
            } => self.pattern(*space, pattern, fields, weight)?,
            Node::Region { field, region } => {
                self.meter.tick(64)?;
                let points = &index.points[field];
                Plan::Region(Box::new(Values {
                    points,
                    region: *region,
                    ranks: points.ranks(*region),
                    listed: OnceCell::new(),
                }))
            }
            Node::Near(place) => {
                self.meter.tick(8 * self.distances[*place].len())?;
                self.meter
                    .reserve(self.distances[*place].len() * size_of::<Match>())?;
                Plan::Listed(in_order(index, self.distances[*place].keys().copied()))
            }
            Node::Keys(keys) => Plan::Listed(in_order(
                index,
                keys.iter().filter_map(|key| index.slot(key)),
            )),
            Node::And(children, proximity) => Plan::And(self.each(children, weight)?, *proximity),
            Node::Or(children) => Plan::any(self.each(children, weight)?),
            Node::Not(child) => Plan::Not(Box::new(self.plan(child, 0.0)?)),
            Node::Optional(child) => Plan::Optional(Box::new(self.plan(child, weight)?)),
            Node::Weighted(factor, child) => self.plan(child, (weight * factor).min(1e100))?,
        })
    }

    fn each(&self, nodes: &[Node], weight: f64) -> Result<Vec<Plan<'a>>> {
        nodes.iter().map(|node| self.plan(node, weight)).collect()
    }

    fn rarity(&self, term: &Term) -> f64 {
        self.scoring.rarity(term.live as usize)
    }

    /// Plans a word and the others with its stem.
    ///
    /// Redis indexes the stem of an inflected word as a further term, and sums the scores of both. Each list here gets
    /// the sum of those rarities instead, which scores alike without the second list.
    fn word(&self, text: &[u8], fields: &Fields, stem: Option<&[u8]>, weight: f64) -> Plan<'a> {
        let (dictionary, definition) = (&self.index.dictionary, self.index.definition());
        let exact = dictionary.get(Space::Words, text);
        let list = |term: &'a Term, fields: &Fields, rarity| {
            term.postings.prefetch();
            Plan::Word(Word {
                term,
                fields: fields.clone(),
                factor: rarity * weight,
            })
        };
        let stems = |field: usize| {
            definition.fields[field].is_text() && !definition.fields[field].has(Flag::NoStem)
        };
        let is_stemmed = || (0..definition.fields.len()).any(|it| stems(it) && fields.contains(it));
        let Some(stem) = stem.filter(|_| is_stemmed()) else {
            return exact.map_or_else(Plan::nothing, |term| list(term, fields, self.rarity(term)));
        };
        let narrowed = match definition
            .fields
            .iter()
            .any(|field| field.has(Flag::NoStem))
        {
            true => fields.narrowed(definition, stems),
            false => fields.clone(),
        };
        let inflections = dictionary.inflections(stem);
        let shared = self
            .scoring
            .rarity(inflections.clone().map(|term| term.live as usize).sum());
        // The text of a term is a cache miss away.
        let is_exact = |term: &Term| exact.is_some_and(|it| std::ptr::eq(it, term));
        let is_inflected =
            self.scoring.scorer != Scorer::DisMax && inflections.clone().any(is_exact);
        let mut lists = Vec::new();
        lists.extend(exact.map(|term| {
            list(
                term,
                fields,
                self.rarity(term) + if is_inflected { shared } else { 0.0 },
            )
        }));
        lists.extend(
            inflections
                .filter(|term| !is_exact(term))
                .map(|term| list(term, &narrowed, shared)),
        );
        if stem != text {
            lists.extend(
                dictionary
                    .get(Space::Words, stem)
                    .map(|term| list(term, &narrowed, self.rarity(term))),
            );
        }
        Plan::any(lists)
    }

    /// Adds the words that sound like one to its plan. They share one rarity, so that no misspelling outranks the word.
    fn with_homophones(
        &self,
        word: Plan<'a>,
        text: &[u8],
        fields: &Fields,
        weight: f64,
    ) -> Result<Plan<'a>> {
        let Some(code) = code_of(text) else {
            return Ok(word);
        };
        let definition = self.index.definition();
        let fields = fields.narrowed(definition, |it| definition.fields[it].phonetic.is_some());
        let terms = self.index.dictionary.inflections(&code);
        let documents = terms.clone().map(|term| term.live as usize).sum();
        let factor = self.scoring.rarity(documents) * weight;
        let mut lists = vec![word];
        for term in terms.filter(|term| term.text() != text) {
            self.meter.tick(16)?;
            self.meter.grow(&mut lists, 1)?;
            lists.push(Plan::Word(Word {
                term,
                fields: fields.clone(),
                factor,
            }));
        }
        Ok(Plan::any(lists))
    }

    fn pattern(
        &self,
        space: Space,
        pattern: &Pattern,
        fields: &Fields,
        weight: f64,
    ) -> Result<Plan<'a>> {
        let mut lists = Vec::new();
        for (text, term) in self.index.dictionary.scan(space, pattern.prefix()) {
            self.meter.tick(pattern.steps(text))?;
            if pattern.matches(text) {
                self.meter.grow(&mut lists, 1)?;
                lists.push(match space {
                    Space::Words => Plan::Word(Word {
                        term,
                        fields: fields.clone(),
                        factor: self.rarity(term) * weight,
                    }),
                    _ => Plan::Exact(term),
                });
            }
        }
        Ok(Plan::any(lists))
    }
}

/// Returns the documents in some slots in the order of writing, each once.
pub(super) fn in_order(index: &Index, slots: impl Iterator<Item = u32>) -> Vec<Match> {
    let mut matches: Vec<Match> = slots.map(|slot| index.doc(slot).into()).collect();
    matches.sort_unstable_by_key(|found| found.number);
    matches.dedup_by_key(|found| found.number);
    matches
}

/// Returns the least range that has some matches, which are in the order of writing and not empty.
pub(super) fn numbers_of(matches: &[Match]) -> Numbers {
    matches[0].number..matches[matches.len() - 1].number + 1
}

/// Returns those of some matches in the order of writing that have one of some numbers.
pub(super) fn within<'m>(matches: &'m [Match], numbers: &Numbers) -> &'m [Match] {
    let below = |number| matches.partition_point(|found| found.number < number);
    &matches[below(numbers.start)..below(numbers.end)]
}
