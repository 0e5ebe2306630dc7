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

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use coterie_vector::{Filter, Neighbor};
use hashbrown::HashMap;

use evaluate::Evaluator;
use plan::{Match, Plan, Planner};
pub(crate) use score::Scorer;
use score::Scoring;

use crate::error::{Result, invalid};
use crate::index::{Index, Space};
use crate::meter::{Meter, UNLIMITED, grow};
use crate::pipeline::{Partial, Rows, Step};
use crate::query::{Branch, Origin, Query, Rank, Window};
use crate::syntax::Node;
use crate::value::{Value, compare_keys, memory_of};

/// The bytes of a neighbor in the lists and tables of a query.
const NEIGHBOR_BYTES: usize = 80;

/// The documents that a query may see, its memory, and the way to stop it.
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
    /// The pool in which the query reserves its memory.
    pub pool: &'a Arc<MemoryPool>,
}

impl Scope<'_> {
    /// Returns the scope of all documents that have not expired, for a query that runs alone and has no limits.
    pub fn all(now: u64) -> Self {
        Scope {
            now,
            partitions: None,
            stop: &|| false,
            alone: true,
            pool: &UNLIMITED,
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
    /// The partition of its key.
    pub partition: u16,
    /// The version that matched.
    pub version: u64,
    pub(crate) fingerprint: u128,
    pub(crate) branch: usize,
    pub(crate) rank: Option<Value>,
    /// The row's columns that come from the index.
    values: Box<[Option<Value>]>,
}

impl Hit {
    /// Returns all columns of its row, without values for those that are loaded or computed.
    pub(crate) fn columns(&self, query: &Query) -> impl Iterator<Item = Option<Value>> {
        let mut values = self.values.iter();
        query.origins.iter().map(move |origin| match origin {
            Origin::Key => Some(Value::Text(self.key.clone())),
            _ if origin.is_in_hit() => values.next()?.clone(),
            _ => None,
        })
    }
}

/// The outcome of matching.
pub struct Matches {
    /// The number of matching documents.
    pub total: u64,
    /// The documents that the reply may need, in order. A hybrid query can list one twice.
    pub hits: Vec<Hit>,
    /// The number of hits before `LIMIT`'s offset that were left out.
    pub(crate) skipped: usize,
    /// Whether a `LIMIT` may keep only some of the documents that rank alike, so that the order of writing chooses.
    pub may_cut_ties: bool,
    /// The best score of all matches, if the scores of the hits have yet to be normalized.
    pub(crate) best_score: Option<f64>,
    memory: Reservation,
}

impl Index {
    /// Finds the hits of a query that was parsed with this index's definition, or that [fits](Query::fits) it.
    pub fn find(&self, query: &Query, scope: &Scope<'_>) -> Result<Matches> {
        self.search(query, scope, None)
    }

    /// Answers a query that needs no contents. Each hit goes through its steps at once, and is not listed.
    pub fn answer(&self, query: &Query, scope: &Scope<'_>) -> Result<(Matches, Partial)> {
        let mut rows = query.rows(scope);
        let matches = self.search(query, scope, Some(&mut rows))?;
        rows.finish(&matches).map(|partial| (matches, partial))
    }

    fn search(
        &self,
        query: &Query,
        scope: &Scope<'_>,
        mut rows: Option<&mut Rows<'_>>,
    ) -> Result<Matches> {
        if !Arc::ptr_eq(self.definition(), &query.definition) && !query.fits(self.definition()) {
            return Err(invalid!("ERR the index has changed during the query"));
        }
        let meter = Meter::new(scope.pool, scope.stop);
        let mut matches = Matches {
            total: 0,
            hits: Vec::new(),
            skipped: 0,
            may_cut_ties: false,
            best_score: None,
            memory: scope.pool.reservation(Consumer::Query),
        };
        let mut hits = 0;
        for (place, branch) in query.branches.iter().enumerate() {
            let mut search = Search {
                index: self,
                branch,
                scope,
                meter: &meter,
                distances: Vec::new(),
                normalizes: scope.alone || !query.normalizes_after_merge(),
                best_score: None,
            };
            let rows = rows.as_deref_mut();
            hits += meter.scoped(|| search.deliver(query, place, &mut matches, rows))?;
            matches.best_score = matches.best_score.or(search.best_score);
        }
        let cuts = |it: &Window| it.offset > 0 || (1..hits).contains(&it.end());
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
    /// Whether it divides the scores of `BM25STD.NORM` by the best one, or only notes that.
    normalizes: bool,
    best_score: Option<f64>,
}

impl Search<'_> {
    /// Adds the branch's hits to the rows, or else to the matches, and returns their number.
    fn deliver(
        &mut self,
        query: &Query,
        place: usize,
        matches: &mut Matches,
        mut rows: Option<&mut Rows<'_>>,
    ) -> Result<usize> {
        let (ranked, mut listed, mut all);
        let keeps_all = self.branch.window.is_none() && matches!(self.branch.rank, Rank::Written);
        let (count, found): (usize, &mut dyn Iterator<Item = Match>) =
            if keeps_all && self.is_scan() {
                let count = self.index.count(self.scope);
                matches.total += count as u64;
                all = self.scan();
                (count, &mut all)
            } else {
                ranked = self.window(matches)?;
                listed = ranked.iter().copied();
                (ranked.len(), &mut listed)
            };
        if rows.is_none() {
            grow(&mut matches.memory, &mut matches.hits, count)?;
        }
        let scoring = Scoring::new(self.branch.scorer, self.index);
        let is_explained = (query.origins.iter())
            .any(|it| matches!(it, Origin::Explanation | Origin::Terms | Origin::Words));
        let plan = is_explained.then(|| self.plan(&scoring)).transpose()?;
        for found in found {
            self.meter.tick(16 + query.origins.len())?;
            let mut hit = self.hit(query, place, &found);
            if let Some(plan) = &plan {
                self.explain(query, plan, &self.evaluator(&scoring), &found, &mut hit)?;
            }
            if let Some(rows) = &mut rows {
                rows.add(&hit, None)?;
            } else {
                matches.memory.try_grow(memory_of(&hit.values))?;
                matches.hits.push(hit);
            }
        }
        Ok(count)
    }

    /// Counts the matches, and returns those that the reply may need, in order.
    fn window(&mut self, matches: &mut Matches) -> Result<Vec<Match>> {
        let window = self.branch.window.unwrap_or(Window::ALL);
        let keep = window.end();
        let (total, mut ranked) = self.run(keep.saturating_add(usize::from(keep > 0)))?;
        matches.may_cut_ties |= self.is_tied(&ranked, window.offset) || self.is_tied(&ranked, keep);
        matches.total += total as u64;
        matches.skipped = if self.scope.alone { window.offset } else { 0 };
        ranked.truncate(keep);
        ranked.drain(..matches.skipped.min(ranked.len()));
        // Reading the keys in one loop overlaps their cache misses, which cloning them one by one would not.
        let records = ranked.iter().take(64).map(|it| self.index.record(it.slot));
        std::hint::black_box(records.filter_map(|it| it.key.first()).max());
        Ok(ranked)
    }

    /// Returns whether all documents match, with scores that need no list of them.
    fn is_scan(&self) -> bool {
        let Branch {
            selection,
            scorer,
            rank,
            ..
        } = self.branch;
        matches!(selection.root, Node::All)
            && selection.vectors.is_empty()
            && (*scorer != Scorer::Bm25Normalized
                || matches!(rank, Rank::Written) && self.scope.is_whole(self.index))
    }

    /// Returns all documents of the scope, in the order of writing.
    fn scan(&self) -> impl Iterator<Item = Match> {
        let (index, is_whole) = (self.index, self.scope.is_whole(self.index));
        let is_scored = self.branch.scorer != Scorer::Zero
            || is_whole && matches!(self.branch.rank, Rank::Written);
        (index.dictionary.get(Space::Everything, b"").into_iter())
            .flat_map(move |term| index.docs_with(term))
            .filter(move |doc| is_whole || self.scope.includes(index, doc.slot))
            .map(move |doc| {
                if is_scored {
                    self.unfiltered(doc.slot)
                } else {
                    doc.into()
                }
            })
    }

    /// Returns the number of matches, and the first `keep` of them.
    fn run(&mut self, keep: usize) -> Result<(usize, Vec<Match>)> {
        let (index, selection) = (self.index, &self.branch.selection);
        let is_unfiltered = matches!(selection.root, Node::All);
        if self.is_scan() {
            let count = index.count(self.scope);
            return Ok((count, self.rank(self.scan(), count, keep)?));
        }
        for (place, vector) in selection.vectors.iter().enumerate() {
            let is_range = Some(place) != selection.nearest;
            let found = if is_range {
                vector.run(index, None, self.scope.stop)?
            } else {
                Vec::new()
            };
            self.distances.push(by_slot(&found, self.meter)?);
        }
        let mut matches = match selection.nearest {
            Some(place) if is_unfiltered => self.nearest_of_all(place)?,
            Some(place) => {
                let matches = self.filter()?;
                self.nearest_among(place, &matches)?
            }
            None => self.filter()?,
        };
        let count = matches.len();
        match self.branch.rank {
            Rank::Written => matches.truncate(keep),
            _ => matches = self.rank(matches.into_iter(), count, keep)?,
        }
        Ok((count, matches))
    }

    /// Returns a match of `*`, which scores like a word that occurs once unless its own score is to rank it.
    fn unfiltered(&self, slot: u32) -> Match {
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

    fn plan<'p>(&'p self, scoring: &'p Scoring) -> Result<Plan<'p>> {
        let planner = Planner {
            index: self.index,
            scoring,
            meter: self.meter,
            language: self.branch.language,
            distances: &self.distances,
        };
        planner.plan(&self.branch.selection.root, 1.0)
    }

    fn evaluator<'p>(&'p self, scoring: &'p Scoring) -> Evaluator<'p> {
        Evaluator {
            index: self.index,
            scoring,
            meter: self.meter,
        }
    }

    /// Returns the scored matches of the query without its KNN clause.
    fn filter(&mut self) -> Result<Vec<Match>> {
        let (index, branch) = (self.index, self.branch);
        let scoring = &Scoring::new(branch.scorer, index);
        let (plan, evaluator) = (self.plan(scoring)?, self.evaluator(scoring));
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
            match self.normalizes {
                true => matches.iter_mut().for_each(|found| found.score /= best),
                false => self.best_score = Some(best),
            }
        }
        Ok(matches)
    }

    fn nearest(&mut self, place: usize, filter: Option<&dyn Filter>) -> Result<Vec<Neighbor>> {
        let found =
            self.branch.selection.vectors[place].run(self.index, filter, self.scope.stop)?;
        self.distances[place] = by_slot(&found, self.meter)?;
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

    /// Returns the first `keep` of `count` matches.
    fn rank(
        &self,
        matches: impl Iterator<Item = Match>,
        count: usize,
        keep: usize,
    ) -> Result<Vec<Match>> {
        let mut ranked = Vec::new();
        self.meter.grow(&mut ranked, count.min(keep))?;
        self.meter.scoped(|| {
            match self.branch.rank {
                Rank::Written => ranked.extend(matches.take(keep)),
                Rank::Score => ranked.extend(first(matches, keep, self.meter, |one, other| {
                    (other.score.total_cmp(&one.score)).then(one.number.cmp(&other.number))
                })?),
                rank => {
                    let keyed = matches.map(|found| (self.sort_key(&found), found));
                    let best = first(keyed, keep, self.meter, |(one, this), (other, that)| {
                        compare_keys(one.as_ref(), other.as_ref(), rank.is_descending())
                            .then(this.number.cmp(&that.number))
                    })?;
                    ranked.extend(best.into_iter().map(|(_, found)| found));
                }
            }
            Ok(ranked)
        })
    }

    fn hit(&self, query: &Query, branch: usize, found: &Match) -> Hit {
        let record = self.index.record(found.slot);
        let origins = query.origins.iter().filter(|it| it.is_in_hit());
        let mut values = Vec::with_capacity(origins.clone().count());
        values.extend(origins.map(|origin| match origin {
            Origin::Score => Some(Value::Number(found.score)),
            Origin::Distance(place) => self.distance(*place, found.slot),
            Origin::Stored(field) => self.index.stored(*field, found.slot),
            _ => None,
        }));
        let (key, rank) = (record.key.clone(), self.sort_key(found));
        Hit {
            key,
            partition: record.stamp.partition,
            version: record.stamp.version,
            fingerprint: record.fingerprint,
            branch,
            rank,
            values: values.into(),
        }
    }
}

fn by_slot(found: &[Neighbor], meter: &Meter<'_>) -> Result<HashMap<u32, f64>> {
    meter.reserve(found.len() * NEIGHBOR_BYTES)?;
    Ok(found.iter().map(|it| (it.document, it.distance)).collect())
}

/// Returns the first `count` items in an order. Most items are rejected by one comparison with the last that was kept.
fn first<T>(
    items: impl Iterator<Item = T>,
    count: usize,
    meter: &Meter<'_>,
    order: impl Fn(&T, &T) -> Ordering,
) -> Result<Vec<T>> {
    let Some(last) = count.checked_sub(1) else {
        return Ok(Vec::new());
    };
    let (mut kept, mut is_cut) = (Vec::with_capacity(count.min(32) * 2), false);
    for item in items {
        meter.tick(1)?;
        if is_cut && order(&item, &kept[last]).is_ge() {
            continue;
        }
        meter.grow(&mut kept, 1)?;
        kept.push(item);
        if kept.len() / 2 == count {
            kept.select_nth_unstable_by(last, &order);
            kept.truncate(count);
            is_cut = true;
        }
    }
    kept.sort_unstable_by(order);
    kept.truncate(count);
    Ok(kept)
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
