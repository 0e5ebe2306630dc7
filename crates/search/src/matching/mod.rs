//! The first phase of a query: finds, ranks and cuts its hits, from the index alone.

mod estimate;
mod evaluate;
mod explain;
mod intersection;
mod plan;
mod positions;
mod score;

use std::cmp::Ordering;
use std::sync::Arc;

use coterie_vector::{Filter, Neighbor};
use hashbrown::HashMap;

use evaluate::Evaluator;
use plan::{Match, Plan, Planner};
pub(crate) use score::Scorer;
use score::Scoring;

use crate::error::{Result, invalid};
use crate::index::{Index, Space, Stamp};
use crate::meter::Meter;
use crate::pipeline::Step;
use crate::query::{Branch, Origin, Query, Rank, Window};
use crate::syntax::Node;
use crate::value::{Value, compare_keys};

/// The documents that a query may see, and the way to stop it.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The time in milliseconds, which decides whether documents have expired.
    pub now: u64,
    /// Tells whether a partition is answered here. Without it, all are.
    pub partitions: Option<&'a dyn Fn(u16) -> bool>,
    /// Is asked every few thousand steps, and ends the query with a timeout by returning true.
    pub stop: &'a dyn Fn() -> bool,
    /// Whether no other result will be merged with this one. The hits before `LIMIT`'s offset are then left out.
    pub alone: bool,
}

impl Scope<'_> {
    /// Returns the scope of all documents that have not expired, for a query that runs alone and is never stopped.
    pub fn all(now: u64) -> Self {
        Scope {
            now,
            partitions: None,
            stop: &|| false,
            alone: true,
        }
    }

    fn is_whole(&self, index: &Index) -> bool {
        self.partitions.is_none() && !index.has_expired(self.now)
    }

    pub(crate) fn includes(&self, index: &Index, slot: u32) -> bool {
        let summary = &index.summaries[slot as usize];
        self.partitions
            .is_none_or(|answered| answered(summary.partition))
            && !(summary.expires
                && index
                    .record(slot)
                    .stamp
                    .expires_at
                    .is_some_and(|time| time <= self.now))
    }
}

/// A document that a query has found.
#[derive(Clone)]
pub struct Hit {
    /// Its key.
    pub key: Arc<[u8]>,
    /// The stamp of the version that matched.
    pub stamp: Stamp,
    pub(crate) fingerprint: u128,
    pub(crate) branch: usize,
    pub(crate) rank: Option<Value>,
    /// The row's columns that come from the index.
    pub(crate) values: Vec<Option<Value>>,
}

/// The outcome of matching.
#[derive(Clone, Default)]
pub struct Matches {
    /// The number of matching documents.
    pub total: u64,
    /// The documents that the reply may need, in order. A hybrid query can list one twice.
    pub hits: Vec<Hit>,
    /// The number of hits before `LIMIT`'s offset that were left out.
    pub(crate) skipped: usize,
    /// Whether a `LIMIT` may keep only some of the documents that rank alike, so that the order of writing chooses.
    pub may_cut_ties: bool,
}

impl Index {
    /// Finds the hits of a query that was parsed with this index's definition.
    pub fn find(&self, query: &Query, scope: &Scope<'_>) -> Result<Matches> {
        if !Arc::ptr_eq(self.definition(), &query.definition)
            && *self.definition() != query.definition
        {
            return Err(invalid!("ERR the index has changed during the query"));
        }
        let meter = Meter::new(scope.stop);
        let mut matches = Matches::default();
        for (place, branch) in query.branches.iter().enumerate() {
            let mut search = Search {
                index: self,
                branch,
                scope,
                meter: &meter,
                distances: Vec::new(),
            };
            let keep = branch.window.map_or(usize::MAX, |window| window.end());
            let (total, mut ranked) = search.run(keep.saturating_add(usize::from(keep > 0)))?;
            let mut cuts = branch.window.into_iter().flat_map(|it| [it.offset, keep]);
            matches.may_cut_ties |= cuts.any(|at| search.is_tied(&ranked, at));
            ranked.truncate(keep);
            matches.total += total as u64;
            matches.skipped = branch
                .window
                .filter(|_| scope.alone)
                .map_or(0, |window| window.offset);
            let ranked = ranked.get(matches.skipped..).unwrap_or_default();
            // Reading the keys in one loop overlaps their cache misses, which cloning them one by one would not.
            std::hint::black_box(
                ranked
                    .iter()
                    .take(64)
                    .filter_map(|found| self.record(found.slot).key.first())
                    .max(),
            );
            for found in ranked {
                meter.tick(16 + query.origins.len())?;
                matches.hits.push(search.hit(query, place, found));
            }
            search.explain(query, ranked, &mut matches.hits)?;
        }
        let cuts = |it: &Window| it.offset > 0 || (1..matches.hits.len()).contains(&it.end());
        matches.may_cut_ties |= query
            .steps
            .iter()
            .any(|it| matches!(it, Step::Limit(it) if cuts(it)));
        Ok(matches)
    }
}

/// The matching of one branch.
struct Search<'a> {
    index: &'a Index,
    branch: &'a Branch,
    scope: &'a Scope<'a>,
    meter: &'a Meter<'a>,
    /// The distances of the slots that each of the query's vectors has found.
    distances: Vec<HashMap<u32, f64>>,
}

impl Search<'_> {
    /// Returns the number of matches, and the first `keep` of them.
    fn run(&mut self, keep: usize) -> Result<(usize, Vec<Match>)> {
        let (index, selection) = (self.index, &self.branch.selection);
        let is_unfiltered = matches!(selection.root, Node::All);
        if is_unfiltered && matches!(self.branch.rank, Rank::Written) && self.scope.is_whole(index)
        {
            let all = index
                .dictionary
                .get(Space::Everything, b"")
                .into_iter()
                .flat_map(|term| index.docs_with(term));
            return Ok((
                index.len(),
                all.take(keep)
                    .map(|doc| self.unfiltered(doc.slot))
                    .collect(),
            ));
        }
        for (place, vector) in selection.vectors.iter().enumerate() {
            let is_range = Some(place) != selection.nearest;
            let found = if is_range {
                vector.run(index, None, self.scope.stop)?
            } else {
                Vec::new()
            };
            self.distances.push(by_slot(&found));
        }
        let matches = match selection.nearest {
            Some(place) if is_unfiltered => self.nearest_of_all(place)?,
            Some(place) => self.nearest_among(place, &self.filter()?)?,
            None => self.filter()?,
        };
        Ok((matches.len(), self.rank(matches, keep)))
    }

    /// Returns a match of `*`, which scores like a word that occurs once.
    fn unfiltered(&self, slot: u32) -> Match {
        let record = self.index.record(slot);
        let score = if self.branch.scorer == Scorer::Document {
            1.0
        } else {
            record.top_frequency.max(1.0)
        };
        Match {
            score: record.score / f64::from(score),
            ..self.index.doc(slot).into()
        }
    }

    /// Returns the scored matches of the query without its KNN clause.
    fn filter(&self) -> Result<Vec<Match>> {
        let (index, meter, branch) = (self.index, self.meter, self.branch);
        let scoring = &Scoring::new(branch.scorer, index);
        let mut planner = Planner {
            index,
            scoring,
            meter,
            language: branch.language,
            distances: &self.distances,
            expansions: 0,
        };
        let plan = planner.plan(&branch.selection.root, 1.0)?;
        let evaluator = Evaluator {
            index,
            scoring,
            meter,
        };
        let mut matches = evaluator.collect(&plan)?;
        if !self.scope.is_whole(index) {
            matches.retain(|found| self.scope.includes(index, found.slot));
        }
        if let (Plan::And(children, _), true) = (&plan, branch.scorer.rewards_proximity()) {
            evaluator.reward_proximity(children, &mut matches)?;
        }
        match (&plan, branch.scorer) {
            (_, Scorer::Zero) => {}
            (Plan::All, _) => matches
                .iter_mut()
                .for_each(|found| *found = self.unfiltered(found.slot)),
            _ => matches
                .iter_mut()
                .for_each(|found| found.score = scoring.document(found.score, index, found.slot)),
        }
        if branch.scorer == Scorer::Bm25Normalized {
            let best = matches
                .iter()
                .map(|found| found.score)
                .fold(f64::MIN_POSITIVE, f64::max);
            matches.iter_mut().for_each(|found| found.score /= best);
        }
        Ok(matches)
    }

    fn nearest(&mut self, place: usize, filter: Option<&dyn Filter>) -> Result<Vec<Neighbor>> {
        let found =
            self.branch.selection.vectors[place].run(self.index, filter, self.scope.stop)?;
        self.distances[place] = by_slot(&found);
        Ok(found)
    }

    fn nearest_of_all(&mut self, place: usize) -> Result<Vec<Match>> {
        let scoped = Scoped {
            index: self.index,
            scope: self.scope,
        };
        let found = self.nearest(place, (!self.scope.is_whole(self.index)).then_some(&scoped))?;
        Ok(found
            .iter()
            .map(|neighbor| self.unfiltered(neighbor.document))
            .collect())
    }

    fn nearest_among(&mut self, place: usize, matches: &[Match]) -> Result<Vec<Match>> {
        let mut among = Among {
            matches,
            bits: vec![0; self.index.summaries.len().div_ceil(64)],
        };
        matches
            .iter()
            .for_each(|found| among.bits[found.slot as usize / 64] |= 1 << (found.slot % 64));
        let found = self.nearest(place, Some(&among))?;
        let numbers = found
            .iter()
            .map(|neighbor| self.index.doc(neighbor.document).number);
        Ok(numbers
            .map(|number| matches[matches.partition_point(|found| found.number < number)])
            .collect())
    }

    fn distance(&self, place: usize, slot: u32) -> Option<Value> {
        self.distances
            .get(place)?
            .get(&slot)
            .copied()
            .map(Value::Number)
    }

    fn sort_key(&self, found: &Match) -> Option<Value> {
        match self.branch.rank {
            Rank::Written => None,
            Rank::Score => Some(Value::Number(found.score)),
            Rank::Distance { vector, .. } => self.distance(vector, found.slot),
            Rank::Stored { field, .. } => self.index.stored(field, found.slot),
        }
    }

    /// Returns whether the match at a place ranks like the one before it.
    fn is_tied(&self, ranked: &[Match], at: usize) -> bool {
        (1..ranked.len()).contains(&at)
            && self.sort_key(&ranked[at - 1]) == self.sort_key(&ranked[at])
    }

    fn rank(&self, mut matches: Vec<Match>, keep: usize) -> Vec<Match> {
        match self.branch.rank {
            Rank::Written => {
                matches.truncate(keep);
                matches
            }
            Rank::Score => first(matches.into_iter(), keep, |one, other| {
                other
                    .score
                    .total_cmp(&one.score)
                    .then(one.number.cmp(&other.number))
            }),
            rank => {
                let keyed = matches
                    .into_iter()
                    .map(|found| (self.sort_key(&found), found));
                let ranked = first(keyed, keep, |(one, this), (other, that)| {
                    compare_keys(one.as_ref(), other.as_ref(), rank.is_descending())
                        .then(this.number.cmp(&that.number))
                });
                ranked.into_iter().map(|(_, found)| found).collect()
            }
        }
    }

    fn hit(&self, query: &Query, branch: usize, found: &Match) -> Hit {
        let record = self.index.record(found.slot);
        let values = query.origins.iter().map(|origin| match origin {
            Origin::Key => Some(Value::Text(record.key.clone())),
            Origin::Score => Some(Value::Number(found.score)),
            Origin::Distance(place) => self.distance(*place, found.slot),
            Origin::Stored(field) => self.index.stored(*field, found.slot),
            Origin::Loaded(..) | Origin::Computed | Origin::Explanation | Origin::Terms => None,
        });
        let (key, rank) = (record.key.clone(), self.sort_key(found));
        Hit {
            key,
            stamp: record.stamp,
            fingerprint: record.fingerprint,
            branch,
            rank,
            values: values.collect(),
        }
    }
}

fn by_slot(found: &[Neighbor]) -> HashMap<u32, f64> {
    found
        .iter()
        .map(|neighbor| (neighbor.document, neighbor.distance))
        .collect()
}

/// Returns the first `count` items in an order. Most items are rejected by one comparison with the last that was kept.
fn first<T>(
    items: impl Iterator<Item = T>,
    count: usize,
    order: impl Fn(&T, &T) -> Ordering,
) -> Vec<T> {
    let Some(last) = count.checked_sub(1) else {
        return Vec::new();
    };
    let (mut kept, mut is_cut) = (Vec::with_capacity(count.min(32) * 2), false);
    for item in items {
        if is_cut && order(&item, &kept[last]).is_ge() {
            continue;
        }
        kept.push(item);
        if kept.len() / 2 == count {
            kept.select_nth_unstable_by(last, &order);
            kept.truncate(count);
            is_cut = true;
        }
    }
    kept.sort_unstable_by(order);
    kept.truncate(count);
    kept
}

/// The slots in a scope, which is assumed to have most of them.
struct Scoped<'a> {
    index: &'a Index,
    scope: &'a Scope<'a>,
}

impl Filter for Scoped<'_> {
    fn count(&self) -> usize {
        self.index.len()
    }

    fn contains(&self, slot: u32) -> bool {
        self.scope.includes(self.index, slot)
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        Box::new(
            self.index
                .docs()
                .map(|doc| doc.slot)
                .filter(|&slot| self.contains(slot)),
        )
    }
}

/// The slots of some matches.
struct Among<'a> {
    matches: &'a [Match],
    bits: Vec<u64>,
}

impl Filter for Among<'_> {
    fn count(&self) -> usize {
        self.matches.len()
    }

    fn contains(&self, slot: u32) -> bool {
        self.bits[slot as usize / 64] >> (slot % 64) & 1 == 1
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        Box::new(self.matches.iter().map(|found| found.slot))
    }
}
