//! The first phase of a query: finds, ranks and cuts its hits, from the index alone.

mod cursor;
mod estimate;
mod evaluate;
mod explain;
mod facet;
mod intersection;
mod neighbors;
mod plan;
mod positions;
mod profile;
mod rank;
mod score;
mod skipping;
mod span;

use std::cell::Cell;
use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, Reservation};
use hashbrown::HashMap;

use cursor::{Cursor, buffered};
use evaluate::Evaluator;
use plan::{Match, Plan, Planner};
pub use profile::{Profile, Profiling};
use rank::Ranking;
pub(crate) use score::Scorer;
use score::Scoring;
use span::Span;

use crate::error::{Result, invalid};
use crate::index::Index;
use crate::meter::{Meter, UNLIMITED, grow};
use crate::pipeline::{Partial, Rows, Step};
use crate::query::{Branch, Origin, Query, Rank, Window};
use crate::syntax::Node;
use crate::value::{Value, memory_of};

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

    pub(crate) fn is_whole(&self, index: &Index) -> bool {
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

/// The place where a search puts its hits.
enum Sink<'s, 'q> {
    /// [`Matches::hits`].
    List,
    /// The same, which is passed on and cleared at this length.
    Chunks(usize, &'s mut dyn FnMut(&Matches) -> Result<()>),
    Rows(&'s mut Rows<'q>),
}

impl Index {
    /// Finds the hits of a query that was parsed with this index's definition, or that [fits](Query::fits) it.
    pub fn find(&self, query: &Query, scope: &Scope<'_>) -> Result<Matches> {
        self.search(query, scope, &mut Sink::List)
    }

    /// The same, except that it passes the hits on whenever it has listed `count` of them. It returns only the last ones.
    pub fn find_in_chunks(
        &self,
        query: &Query,
        scope: &Scope<'_>,
        count: usize,
        consume: &mut dyn FnMut(&Matches) -> Result<()>,
    ) -> Result<Matches> {
        self.search(query, scope, &mut Sink::Chunks(count, consume))
    }

    /// Answers a query that needs no contents. Each hit goes through its steps at once, and is not listed.
    pub fn answer(&self, query: &Query, scope: &Scope<'_>) -> Result<(Matches, Partial)> {
        let mut rows = query.rows(scope);
        let matches = self.search(query, scope, &mut Sink::Rows(&mut rows))?;
        rows.finish(&matches).map(|partial| (matches, partial))
    }

    /// Lists the keys that a query [with pages](Query::is_loaded_in_pages) matches, and adds their bytes to a reservation.
    pub fn matching_keys(
        &self,
        query: &Query,
        scope: &Scope<'_>,
        memory: &mut Reservation,
    ) -> Result<Vec<Vec<u8>>> {
        self.check_fit(query)?;
        let (meter, mut keys) = (Meter::new(scope.pool, scope.stop), Vec::new());
        let search = Search::new(self, (query, 0), scope, &meter);
        search.evaluate(&search.plan()?).for_each(|found| {
            let key = &self.record(found.slot).key;
            meter.tick(16)?;
            grow(memory, &mut keys, 1)?;
            memory.try_grow(key.len())?;
            keys.push(key.to_vec());
            Ok(())
        })?;
        Ok(keys)
    }

    fn check_fit(&self, query: &Query) -> Result<()> {
        match Arc::ptr_eq(self.definition(), &query.definition) || query.fits(self.definition()) {
            true => Ok(()),
            false => Err(invalid!("ERR the index has changed during the query")),
        }
    }

    fn search(&self, query: &Query, scope: &Scope<'_>, sink: &mut Sink<'_, '_>) -> Result<Matches> {
        self.check_fit(query)?;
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
        for place in 0..query.branches.len() {
            let mut search = Search::new(self, (query, place), scope, &meter);
            hits += meter.scoped(|| search.deliver(&mut matches, sink))?;
            let unapplied = search.best_score.get().filter(|_| !search.normalizes);
            matches.best_score = matches.best_score.or(unapplied);
        }
        matches.may_cut_ties |= has_step_that_cuts(query, hits);
        Ok(matches)
    }
}

/// Returns whether a `LIMIT` among the steps may drop some of so many rows.
fn has_step_that_cuts(query: &Query, rows: usize) -> bool {
    let cuts = |it: &Window| it.offset > 0 || (1..rows).contains(&it.end());
    (query.steps.iter()).any(|it| matches!(it, Step::Limit(it) if cuts(it)))
}

/// The matching of one branch.
struct Search<'a> {
    index: &'a Index,
    query: &'a Query,
    /// The place of the branch in the query.
    place: usize,
    branch: &'a Branch,
    scoring: Scoring,
    scope: &'a Scope<'a>,
    meter: &'a Meter<'a>,
    /// The distances of the slots that each of the query's vectors has found.
    distances: Vec<HashMap<u32, f64>>,
    /// Whether it divides the scores of `BM25STD.NORM` by the best one, or only notes that.
    normalizes: bool,
    /// The best of those so far.
    best_score: Cell<Option<f64>>,
    /// See [`Evaluator::listable`].
    listable: Cell<usize>,
}

impl<'a> Search<'a> {
    fn new(
        index: &'a Index,
        (query, place): (&'a Query, usize),
        scope: &'a Scope<'a>,
        meter: &'a Meter<'a>,
    ) -> Self {
        let branch = &query.branches[place];
        Search {
            index,
            query,
            place,
            branch,
            scoring: Scoring::new(branch.scorer, index),
            scope,
            meter,
            distances: Vec::new(),
            normalizes: scope.alone || !query.normalizes_after_merge(),
            best_score: Cell::new(None),
            listable: Cell::new(index.len()),
        }
    }

    /// Puts the branch's hits into a sink, and returns their number.
    fn deliver(&mut self, matches: &mut Matches, sink: &mut Sink<'_, '_>) -> Result<usize> {
        self.find_ranges()?;
        let keeps_all = self.branch.window.is_none() && matches!(self.branch.rank, Rank::Written);
        let count = if keeps_all
            && let Sink::Rows(rows) = sink
            && let Some(column) = self.counted_column(rows)
        {
            self.count_by(column, &self.plan()?, rows)?
        } else if keeps_all && self.is_scan() {
            self.list(self.scan(), self.index.count(self.scope), matches, sink)?
        } else if keeps_all
            && !matches!(sink, Sink::List)
            && self.branch.scorer != Scorer::Bm25Normalized
        {
            let plan = self.plan()?;
            self.add_hits(self.evaluate(&plan), Some(&plan), matches, sink)?
        } else {
            let ranked = self.window(matches)?;
            return self.list(ranked.iter().copied(), ranked.len(), matches, sink);
        };
        matches.total += count as u64;
        Ok(count)
    }

    /// Adds the hits of matches whose number is known, and returns that.
    fn list(
        &self,
        found: impl Iterator<Item = Match>,
        count: usize,
        matches: &mut Matches,
        sink: &mut Sink<'_, '_>,
    ) -> Result<usize> {
        if let Sink::List = sink {
            grow(&mut matches.memory, &mut matches.hits, count)?;
        }
        let plan = self.is_explained().then(|| self.plan()).transpose()?;
        self.add_hits(buffered(found), plan.as_ref(), matches, sink)
    }

    fn add_hits(
        &self,
        mut cursor: impl Cursor,
        plan: Option<&Plan<'_>>,
        matches: &mut Matches,
        sink: &mut Sink<'_, '_>,
    ) -> Result<usize> {
        let plan = plan.filter(|_| self.is_explained());
        cursor.for_each(|found| {
            self.meter.tick(16 + self.query.origins.len())?;
            match sink {
                Sink::Rows(rows) => return self.add_row(found, plan, rows),
                Sink::Chunks(count, consume) if matches.hits.len() == *count => {
                    matches.may_cut_ties |= has_step_that_cuts(self.query, *count + 1);
                    consume(matches)?;
                    matches.hits.clear();
                    (matches.memory).resize(matches.hits.capacity() * size_of::<Hit>());
                }
                Sink::Chunks(..) | Sink::List => {}
            }
            self.add_hit(found, plan, matches)
        })
    }

    #[inline]
    fn add_row(&self, found: &Match, plan: Option<&Plan<'_>>, rows: &mut Rows<'_>) -> Result<()> {
        let (origins, version) = (
            &self.query.origins,
            self.index.record(found.slot).stamp.version,
        );
        let values = origins.iter().map(|origin| self.value(origin, found));
        let columns = rows.begin(self.place, self.sort_key(found), version, values)?;
        plan.map_or(Ok(()), |plan| {
            self.explain(plan, found, origins.iter().zip(columns))
        })
    }

    fn add_hit(&self, found: &Match, plan: Option<&Plan<'_>>, matches: &mut Matches) -> Result<()> {
        let record = self.index.record(found.slot);
        let origins = self.query.origins.iter().filter(|it| it.is_in_hit());
        let mut values = Vec::with_capacity(origins.clone().count());
        values.extend(origins.clone().map(|origin| self.value(origin, found)));
        if let Some(plan) = plan {
            self.explain(plan, found, origins.zip(&mut values))?;
        }
        matches.memory.try_grow(memory_of(&values))?;
        grow(&mut matches.memory, &mut matches.hits, 1)?;
        matches.hits.push(Hit {
            key: record.key.clone(),
            partition: record.stamp.partition,
            version: record.stamp.version,
            fingerprint: record.fingerprint,
            branch: self.place,
            rank: self.sort_key(found),
            values: values.into(),
        });
        Ok(())
    }

    fn is_explained(&self) -> bool {
        (self.query.origins.iter())
            .any(|it| matches!(it, Origin::Explanation | Origin::Terms | Origin::Words))
    }

    /// Counts the matches, and returns those that the reply may need, in order.
    fn window(&mut self, matches: &mut Matches) -> Result<Vec<Match>> {
        let window = self.branch.window.unwrap_or(Window::ALL);
        let keep = window.end();
        let Ranking { total, mut best } = self.run(keep.saturating_add(usize::from(keep > 0)))?;
        if let Some(top) = self.best_score.get().filter(|_| self.normalizes) {
            best.iter_mut().for_each(|found| found.score /= top);
        }
        matches.may_cut_ties |= self.is_tied(&best, window.offset) || self.is_tied(&best, keep);
        // KNN does not tell what follows its last neighbor, so a tie of the last two has to stand for that.
        matches.may_cut_ties |= self.branch.nearest() == Some(best.len())
            && self.is_tied(&best, best.len().saturating_sub(1));
        matches.total += total as u64;
        matches.skipped = if self.scope.alone { window.offset } else { 0 };
        best.truncate(keep);
        best.drain(..matches.skipped.min(best.len()));
        // Reading the keys in one loop overlaps their cache misses, which cloning them one by one would not.
        let records = best.iter().take(64).map(|it| self.index.record(it.slot));
        std::hint::black_box(records.filter_map(|it| it.key.first()).max());
        Ok(best)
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

    /// Counts the matches, and keeps the first ones.
    fn run(&mut self, keep: usize) -> Result<Ranking> {
        if self.is_scan() {
            let total = self.index.count(self.scope);
            let best = self.best_of_all(keep.min(total))?;
            return Ok(Ranking { total, best });
        }
        match self.branch.selection.nearest {
            Some(place) => {
                let nearest = self.nearest(place)?;
                self.rank(buffered(nearest.into_iter()), keep)
            }
            None => {
                let plan = self.plan()?;
                match self.skippable(&plan, keep) {
                    Some(words) => self.rank_skipping(&plan, &words, keep),
                    None => self.rank(self.evaluate(&plan), keep),
                }
            }
        }
    }

    /// Returns the first documents of the scope. Their total is known, so those that can't be among them are skipped.
    fn best_of_all(&self, keep: usize) -> Result<Vec<Match>> {
        if let Rank::Stored { field, descending } = self.branch.rank
            && let Some(points) = self.index.numbers(field)
            // Only the first value of a document ranks it, and the others have to be passed over.
            && points.len() <= 2 * self.index.len()
        {
            let best = self
                .rank(buffered(self.extremes(points, descending, keep)), keep)?
                .best;
            if best.len() == keep {
                return Ok(best);
            }
        }
        let is_ordered = keep == 0 || matches!(self.branch.rank, Rank::Written);
        let candidates = self.scan().take(if is_ordered { keep } else { usize::MAX });
        Ok(self.rank(buffered(candidates), keep)?.best)
    }

    fn plan(&self) -> Result<Plan<'_>> {
        let planner = Planner {
            index: self.index,
            scoring: &self.scoring,
            meter: self.meter,
            distances: &self.distances,
        };
        planner.plan(&self.branch.selection.root, 1.0)
    }

    fn evaluator(&self, span: Span) -> Evaluator<'_> {
        Evaluator {
            index: self.index,
            scoring: &self.scoring,
            meter: self.meter,
            listable: &self.listable,
            span,
        }
    }

    /// Returns a column of a match, if the index has it at hand.
    #[inline]
    fn value(&self, origin: &Origin, found: &Match) -> Option<Value> {
        match origin {
            Origin::Key if self.query.reads_keys => {
                Some(Value::Text(self.index.record(found.slot).key.clone()))
            }
            Origin::Score => Some(Value::Number(found.score)),
            Origin::Distance(place) => self.distance(*place, found.slot),
            Origin::Stored(field) => self.index.stored(*field, found.slot),
            _ => None,
        }
    }
}
