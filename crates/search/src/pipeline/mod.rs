//! The later phases of a query: loads the rows of hits, and merges those of all nodes.

mod collector;
mod expand;
mod fusion;
mod groups;
mod partial;
mod reducers;
mod results;
mod row;
mod snippets;
mod stages;
mod steps;

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool};

pub(crate) use fusion::{Fusion, Method};
pub use partial::Partial;
pub(crate) use reducers::Reducer;
pub use results::Results;
pub(crate) use results::{SearchShape, Shape};
use row::{HashCopy, Row, RowQueue};
pub(crate) use snippets::{Snippets, Style, Summary, Tags};
use stages::Pipeline;
pub(crate) use steps::{Step, parse_sort_keys};

use crate::content::Content;
use crate::error::{Error, Result};
use crate::matching::{Hit, Matches, Scope};
use crate::meter::Meter;
use crate::query::{Branch, Origin, Query, Rank, Window};
use crate::reader::Reader;
use crate::value::{Value, compare_keys};

/// The rows of one node's hits, on their way through the steps that the node runs.
pub struct Rows<'q> {
    query: &'q Query,
    pool: &'q Arc<MemoryPool>,
    meter: Meter<'q>,
    pipeline: Pipeline<'q>,
    /// The last row. The next one reuses its memory, unless a step has kept it.
    row: Row,
    /// Whether it has yet to enter the steps.
    is_pending: bool,
    /// The branch, rank and version of the last row.
    last: (usize, Option<Value>, u64),
    omitted: u64,
    is_complete: bool,
    is_brief: bool,
}

impl Rows<'_> {
    /// Makes [`Rows::add`] fail with [`Error::Timeout`] for a document that takes over about a millisecond.
    #[must_use]
    pub fn brief(self, is_brief: bool) -> Self {
        Rows { is_brief, ..self }
    }

    /// Adds the next hit. Its content may be left out unless [`Query::needs_contents`].
    pub fn add(&mut self, hit: &Hit, content: Option<Content<'_>>) -> Result<()> {
        self.begin(
            hit.branch,
            hit.rank.clone(),
            hit.version,
            hit.columns(self.query),
        )?;
        content.map_or(Ok(()), |content| self.load(content))
    }

    /// Begins the next row, and returns its columns.
    #[inline]
    pub(crate) fn begin(
        &mut self,
        branch: usize,
        rank: Option<Value>,
        version: u64,
        values: impl Iterator<Item = Option<Value>>,
    ) -> Result<&mut [Option<Value>]> {
        self.flush()?;
        self.row.version = self.version_of(branch, &rank, version);
        let row = &mut self.row;
        (row.branch, row.rank, row.hash) = (branch, rank, HashCopy::default());
        row.values.clear();
        row.values.reserve_exact(self.query.origins.len());
        row.values.extend(values);
        self.is_pending = true;
        Ok(&mut row.values)
    }

    /// Runs the steps on the last row. They can take long, so call this before locking the next document.
    pub fn flush(&mut self) -> Result<()> {
        self.meter.shrink_to(0);
        match std::mem::take(&mut self.is_pending) {
            true => self.pipeline.push(&mut self.row, &self.meter),
            false => Ok(()),
        }
    }

    /// Returns the column by which the first step groups the rows, if it does nothing but count them.
    pub(crate) fn counted_by(&self) -> Option<usize> {
        self.pipeline.counted_by()
    }

    /// Lets that step count the last row as this many.
    pub(crate) fn count_last(&mut self, times: u32) -> Result<()> {
        self.is_pending = false;
        self.pipeline.count(&self.row, times, &self.meter)
    }

    /// Leaves out the next hit, and no longer counts it.
    pub fn omit(&mut self) {
        self.omitted += 1;
    }

    /// Returns this node's part of the result.
    pub fn finish(mut self, matches: &Matches) -> Result<Partial> {
        self.flush()?;
        let (rows, total) = self.pipeline.finish(&self.meter)?;
        Ok(Partial {
            is_complete: self.is_complete,
            total: total.unwrap_or(matches.total.saturating_sub(self.omitted)),
            skipped: matches.skipped,
            best_score: matches.best_score,
            rows,
        })
    }

    /// Returns the highest version so far among the hits that rank alike. A merge takes no row before its predecessors,
    /// and so keeps its order when steps drop or group those.
    fn version_of(&mut self, branch: usize, rank: &Option<Value>, version: u64) -> u64 {
        match &mut self.last {
            last if last.0 == branch && last.1 == *rank => last.2 = version.max(last.2),
            last => *last = (branch, rank.clone(), version),
        }
        self.last.2
    }

    fn load(&mut self, content: Content<'_>) -> Result<()> {
        let row = &mut self.row;
        let reader = Reader::new(content, !self.is_brief)
            .with_memory(self.pool.reservation(Consumer::Query));
        let explain = |error| if self.is_brief { Error::Timeout } else { error };
        for (origin, value) in self.query.origins.iter().zip(&mut row.values) {
            if let Origin::Loaded(selector, form) = origin {
                *value = reader.load(selector, *form).map_err(explain)?;
                self.meter
                    .reserve(value.as_ref().map_or(0, Value::memory))?;
            }
        }
        let mut copied = Ok(());
        if let (Content::Hash(hash), true) = (content, self.query.loads_hash) {
            hash.for_each(&mut |name, value| {
                if copied.is_ok() {
                    copied = row.hash.push(name, value, &self.meter);
                }
            });
        }
        copied
    }
}

impl Query {
    /// Begins the rows of the matches in a scope. Each hit is then added or omitted, in order.
    pub fn rows<'q>(&'q self, scope: &Scope<'q>) -> Rows<'q> {
        let is_complete = self.has_pushdown && scope.alone;
        Rows {
            query: self,
            pool: scope.pool,
            meter: Meter::new(scope.pool, scope.stop),
            pipeline: match is_complete {
                true => Pipeline::new(&self.steps, scope.pool),
                false => Pipeline::before_merge(self, scope.pool),
            },
            row: Row::default(),
            is_pending: false,
            last: (0, None, 0),
            omitted: 0,
            is_complete,
            is_brief: false,
        }
    }

    /// Returns whether [`Query::finish`] can take long even for few rows.
    pub fn computes(&self) -> bool {
        (self.steps.iter()).any(|step| !matches!(step, Step::Sort(_) | Step::Limit(_)))
    }

    /// Merges the parts of all nodes, and runs the remaining steps of the query on them.
    pub fn finish(
        &self,
        mut partials: Vec<Partial>,
        pool: &Arc<MemoryPool>,
        stop: &dyn Fn() -> bool,
    ) -> Result<Results> {
        let fits = |partial: &Partial| {
            (!partial.is_complete || partials.len() == 1)
                && (partial.rows.rows().iter()).all(|row| row.branch < self.branches.len())
        };
        if !partials.iter().all(fits) {
            return Err(Error::Malformed);
        }
        let results = |total, rows| Results::new(self.shape, self.output.clone(), total, rows);
        if let Some(whole) = partials.pop_if(|it| it.is_complete) {
            return Ok(results(whole.total, whole.rows));
        }
        self.normalize(&mut partials);
        let (meter, mut pipeline) = (Meter::new(pool, stop), Pipeline::after_merge(self, pool));
        let matches = match &self.fusion {
            Some(fusion) => {
                let rows = self.fuse(fusion, partials, &meter)?;
                let count = rows.len() as u64;
                (rows.into_iter()).try_for_each(|mut row| pipeline.push(&mut row, &meter))?;
                count
            }
            None => {
                let branch = &self.branches[0];
                let total = (partials.iter().map(|it| it.total)).fold(0, u64::saturating_add);
                let skipped = partials.iter().map(|it| it.skipped).max().unwrap_or(0);
                let lists = partials.into_iter().map(|it| it.rows).collect();
                merge(lists, branch, skipped)
                    .try_for_each(|mut row| pipeline.push(&mut row, &meter))?;
                total.min(branch.nearest().map_or(u64::MAX, |count| count as u64))
            }
        };
        let (rows, total) = pipeline.finish(&meter)?;
        Ok(results(total.unwrap_or(matches), rows))
    }

    /// Divides the text scores of all nodes by the best one, if the nodes have left that undone.
    fn normalize(&self, partials: &mut [Partial]) {
        let bests = partials.iter().filter_map(|it| it.best_score);
        let Some(best) = bests.reduce(f64::max) else {
            return;
        };
        let is_ranked = matches!(self.branches[0].rank, Rank::Score);
        for partial in partials {
            for row in partial.rows.rows_mut() {
                let columns = (self.origins.iter().zip(&mut row.values))
                    .filter_map(|(origin, value)| matches!(origin, Origin::Score).then_some(value));
                let scores = columns.chain(is_ranked.then_some(&mut row.rank));
                for score in scores.filter(|_| row.branch == 0) {
                    if let Some(Value::Number(score)) = score {
                        *score /= best;
                    }
                }
            }
        }
    }

    /// Merges each search of a hybrid query, and combines the two.
    fn fuse(&self, fusion: &Fusion, partials: Vec<Partial>, meter: &Meter<'_>) -> Result<Vec<Row>> {
        let (mut by_text, mut by_vector) = (Vec::new(), Vec::new());
        for mut partial in partials {
            let [text, vector] = partial.rows.split_branches()?;
            by_text.push(text);
            by_vector.push(vector);
        }
        // Fusion moves each row through a ranking, a table and a sort.
        let reserve = |row: Row| (meter.reserve(4 * size_of::<Row>() + row.memory())).map(|()| row);
        let ranking = |lists, branch: usize| {
            merge(lists, &self.branches[branch], 0)
                .map(reserve)
                .collect::<Result<Vec<Row>>>()
        };
        let rankings = [ranking(by_text, 0)?, ranking(by_vector, 1)?];
        Ok(match self.cursor() {
            Some(_) => fusion.concatenate(rankings),
            None => fusion.fuse(rankings),
        })
    }
}

/// Merges ranked lists, and cuts the result to the branch's neighbors and window, of which `skipped` rows are gone.
fn merge(mut lists: Vec<RowQueue>, branch: &Branch, skipped: usize) -> impl Iterator<Item = Row> {
    let is_descending = branch.rank.is_descending();
    let order = move |one: &Row, other: &Row| {
        compare_keys(one.rank.as_ref(), other.rank.as_ref(), is_descending)
            .then(one.version.cmp(&other.version))
    };
    // Taking the best head keeps each list's own order, so that pages of one result neither overlap nor skip.
    let rows = std::iter::from_fn(move || {
        let open = lists.iter_mut().filter(|list| !list.rows().is_empty());
        open.min_by(|one, other| order(&one.rows()[0], &other.rows()[0]))?
            .next()
    });
    let neighbors = branch.nearest().unwrap_or(usize::MAX);
    let window = branch.window.unwrap_or(Window::ALL);
    rows.take(neighbors.saturating_sub(skipped))
        .skip(window.offset.saturating_sub(skipped))
        .take(window.count)
}
