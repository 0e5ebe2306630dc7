//! The later phases of a query: loads the rows of hits, and merges those of all nodes.

mod expand;
mod fusion;
mod partial;
mod reducers;
mod results;
mod steps;

use std::sync::Arc;

pub(crate) use fusion::{Fusion, Method};
pub use partial::Partial;
pub(crate) use reducers::Reducer;
pub use results::Results;
pub(crate) use results::{SearchShape, Shape};
pub(crate) use steps::{Step, parse_sort_keys};

use crate::content::Content;
use crate::error::{Error, Result, at_most};
use crate::matching::{Hit, Matches};
use crate::meter::Meter;
use crate::query::{Branch, Origin, Query, Window};
use crate::reader::Reader;
use crate::value::{Value, compare_keys};

const LOADED: &str = "The size of the loaded rows";

#[derive(Default)]
pub(crate) struct Row {
    branch: usize,
    /// The key by which the branch ranks its hits.
    rank: Option<Value>,
    /// The version, which stands for the order of writing between nodes.
    version: u64,
    values: Vec<Option<Value>>,
    hash: HashCopy,
}

impl Row {
    fn bytes(&self) -> usize {
        let values = self.values.iter().flatten().map(Value::bytes);
        size_of::<Row>() + values.sum::<usize>() + self.hash.0.len()
    }

    fn get(&self, column: usize) -> Option<&Value> {
        self.values.get(column)?.as_ref()
    }

    fn set(&mut self, column: usize, value: Value) {
        if self.values.len() <= column {
            self.values.resize(column + 1, None);
        }
        self.values[column] = Some(value);
    }
}

/// The fields and values of a hash in turn, each after its length, in one allocation.
#[derive(Default)]
struct HashCopy(Vec<u8>);

impl HashCopy {
    fn push(&mut self, name: &[u8], value: &[u8]) {
        self.0.reserve(16 + name.len() + value.len());
        partial::push_bytes(&mut self.0, name);
        partial::push_bytes(&mut self.0, value);
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let mut reader = partial::Reader(&self.0);
        std::iter::from_fn(move || reader.bytes().zip(reader.bytes()))
    }
}

/// The rows of one node's hits, while their contents are being added.
pub struct Rows<'q> {
    query: &'q Query,
    partial: Partial,
    bytes: usize,
    bytes_max: usize,
    is_brief: bool,
}

impl Rows<'_> {
    /// Makes [`Rows::add`] fail once the rows with contents take more than this many bytes.
    #[must_use]
    pub fn within(self, bytes_max: usize) -> Self {
        Rows { bytes_max, ..self }
    }

    /// Makes [`Rows::add`] fail with [`Error::Timeout`] for a document that takes over about a millisecond.
    #[must_use]
    pub fn brief(self, is_brief: bool) -> Self {
        Rows { is_brief, ..self }
    }

    /// Adds the next hit. Its content may be left out unless [`Query::needs_contents`].
    pub fn add(&mut self, hit: &Hit, content: Option<Content<'_>>) -> Result<()> {
        let (branch, version) = (hit.branch, hit.stamp.version);
        let mut row = Row {
            branch,
            rank: hit.rank.clone(),
            version,
            values: hit.values.clone(),
            hash: HashCopy::default(),
        };
        if let Some(content) = content {
            let (reader, mut loaded) = (Reader::new(content, !self.is_brief), 0);
            let explain = |error| if self.is_brief { Error::Timeout } else { error };
            for (origin, value) in self.query.origins.iter().zip(&mut row.values) {
                if let Origin::Loaded(selector, form) = origin {
                    *value = reader.load(selector, *form).map_err(explain)?;
                    loaded += value.as_ref().map_or(0, Value::bytes);
                    at_most(loaded, self.bytes_max, LOADED)?;
                }
            }
            if let (Content::Hash(hash), true) = (content, self.query.loads_hash) {
                hash.for_each(&mut |name, value| row.hash.push(name, value));
            }
            self.bytes += row.bytes();
        }
        self.partial.rows.push(row);
        self.prune(if self.bytes > self.bytes_max { 0 } else { 1024 });
        at_most(self.bytes, self.bytes_max, LOADED)
    }

    /// Leaves out the next hit, and no longer counts it.
    pub fn omit(&mut self) {
        self.partial.total = self.partial.total.saturating_sub(1);
    }

    /// Returns this node's part of the result.
    pub fn finish(mut self, stop: &dyn Fn() -> bool) -> Result<Partial> {
        self.prune(0);
        if let Some(step) = &self.query.local_group {
            step.run(&mut self.partial.rows, &Meter::new(stop))?;
        }
        Ok(self.partial)
    }

    /// Drops the rows that a first sort and limit will drop anyway, once there are `slack` more than twice those needed.
    fn prune(&mut self, slack: usize) {
        let rows = &mut self.partial.rows;
        if let ([Step::Sort(keys), Step::Limit(window), ..], [branch]) =
            (&self.query.steps[..], &self.query.branches[..])
            && branch.nearest().is_none()
            && rows.len() / 2 > window.end().saturating_add(slack)
        {
            rows.sort_by(|one, other| steps::compare(keys, one, other));
            rows.truncate(window.end());
            self.bytes = self.bytes.min(rows.iter().map(Row::bytes).sum());
        }
    }
}

impl Query {
    /// Begins the rows of some matches. Each hit is then added or omitted, in order.
    pub fn rows(&self, matches: &Matches) -> Rows<'_> {
        let rows = Vec::with_capacity(matches.hits.len().min(1024));
        Rows {
            query: self,
            partial: Partial {
                total: matches.total,
                skipped: matches.skipped,
                rows,
            },
            bytes: 0,
            bytes_max: usize::MAX,
            is_brief: false,
        }
    }

    /// Returns whether [`Query::finish`] can take long even for few rows.
    pub fn computes(&self) -> bool {
        (self.steps.iter()).any(|step| !matches!(step, Step::Sort(_) | Step::Limit(_)))
    }

    /// Merges the parts of all nodes, and runs the steps of the query on them.
    pub fn finish(&self, partials: Vec<Partial>, stop: &dyn Fn() -> bool) -> Result<Results> {
        let meter = Meter::new(stop);
        let mut total = partials
            .iter()
            .fold(0u64, |total, partial| total.saturating_add(partial.total));
        let skipped = partials
            .iter()
            .map(|partial| partial.skipped)
            .max()
            .unwrap_or(0);
        let fits = |row: &Row| row.branch < self.branches.len();
        if !partials.iter().flat_map(|partial| &partial.rows).all(fits) {
            return Err(Error::Malformed);
        }
        let lists = partials.into_iter().map(|partial| partial.rows);
        let mut rows = if let Some(fusion) = &self.fusion {
            let (by_text, by_vector) = lists
                .map(|rows| rows.into_iter().partition(|row| row.branch == 0))
                .unzip();
            let rankings = [
                merge(by_text, &self.branches[0], 0),
                merge(by_vector, &self.branches[1], 0),
            ];
            let rows = match self.cursor() {
                Some(_) => fusion.concatenate(rankings),
                None => fusion.fuse(rankings),
            };
            total = rows.len() as u64;
            rows
        } else {
            total = total.min(
                self.branches[0]
                    .nearest()
                    .map_or(u64::MAX, |count| count as u64),
            );
            merge(lists.collect(), &self.branches[0], skipped)
        };
        for step in &self.steps {
            step.run(&mut rows, &meter)?;
            if matches!(step, Step::Filter(_) | Step::Group(..)) {
                total = rows.len() as u64;
            }
        }
        Ok(Results::new(
            self.shape,
            Arc::clone(&self.output),
            total,
            rows,
        ))
    }
}

/// Merges ranked lists, and cuts the result to the branch's neighbors and window, of which `skipped` rows are gone.
fn merge(mut lists: Vec<Vec<Row>>, branch: &Branch, skipped: usize) -> Vec<Row> {
    let mut rows = if lists.len() == 1 {
        lists.swap_remove(0)
    } else {
        // Taking the best head keeps each list's own order, so that pages of one result neither overlap nor skip.
        let mut lists: Vec<_> = lists.into_iter().map(Vec::into_iter).collect();
        let order = |one: &Row, other: &Row| {
            compare_keys(
                one.rank.as_ref(),
                other.rank.as_ref(),
                branch.rank.is_descending(),
            )
            .then(one.version.cmp(&other.version))
        };
        std::iter::from_fn(|| {
            let open = lists.iter_mut().filter(|list| list.len() > 0);
            open.min_by(|one, other| order(&one.as_slice()[0], &other.as_slice()[0]))?
                .next()
        })
        .collect()
    };
    rows.truncate(
        branch
            .nearest()
            .map_or(usize::MAX, |count| count.saturating_sub(skipped)),
    );
    if let Some(window) = branch.window {
        Window {
            offset: window.offset.saturating_sub(skipped),
            ..window
        }
        .cut(&mut rows);
    }
    rows
}
