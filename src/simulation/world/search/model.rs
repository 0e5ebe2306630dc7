//! The documents that a history of transactions leads to, and whether a scan of them explains each query.
//!
//! A transaction appends its number to a log for each hash tag that it writes, so the logs tell the order at the end.

use std::collections::BTreeMap;

pub const TAGS: usize = 4;
pub const COLORS: [&str; 3] = ["red", "green", "blue"];

/// A hash tag, and a place among its documents.
pub type Name = (usize, usize);
/// The numbers of the transactions that have taken effect, for each hash tag.
pub type Logs = [Vec<usize>; TAGS];
/// The length of a prefix of each log.
type Cut = [usize; TAGS];

#[derive(Clone, Copy, Debug)]
pub struct Document {
    /// No other version of any document has it.
    pub number: usize,
    pub color: &'static str,
}

#[derive(Clone, Copy, Debug)]
pub enum Filter {
    All,
    Tag(&'static str),
    WithoutWord(&'static str),
    AtLeast(usize),
    /// A KNN query for more documents than there are.
    Nearest,
}

impl Filter {
    pub fn accepts(self, document: Document) -> bool {
        match self {
            Filter::All | Filter::Nearest => true,
            Filter::Tag(color) => document.color == color,
            Filter::WithoutWord(color) => document.color != color,
            Filter::AtLeast(number) => document.number >= number,
        }
    }
}

/// Times count the beginnings and ends of all calls.
pub struct Transaction {
    pub writes: Vec<(Name, Option<Document>)>,
    pub began: u64,
    pub acknowledged: Option<u64>,
}

#[derive(Debug)]
pub struct Query {
    pub filter: Filter,
    /// It must see all that was acknowledged or seen before this time.
    pub fresh_as_of: u64,
    pub ended: u64,
    /// A transaction that it belongs to, or that precedes it in its pipeline.
    pub own: Option<usize>,
    /// Whether it sees transactions whole (Q3).
    pub is_atomic: bool,
    /// Whether it loads documents, and so may omit those that keep changing (Q4).
    pub loads: bool,
    /// The numbers of the documents that it has found.
    pub found: BTreeMap<Name, usize>,
}

#[derive(Default)]
pub struct Model {
    time: u64,
    pub transactions: Vec<Transaction>,
    /// In the order of their ends.
    pub queries: Vec<Query>,
    /// The first reply that was wrong by itself.
    pub wrong: Option<String>,
}

impl Model {
    pub fn tick(&mut self) -> u64 {
        self.time += 1;
        self.time
    }

    pub fn judge(&self, logs: &Logs) -> Result<(), String> {
        self.wrong.clone().map_or(Ok(()), Err)?;
        let mut seen: Vec<(u64, Cut)> = Vec::new();
        for query in &self.queries {
            let mut floor = std::array::from_fn(|tag| {
                let earlier = seen.iter().filter(|it| it.0 < query.fresh_as_of);
                let acknowledged = self.acknowledged(query, &logs[tag]);
                earlier.map(|it| it.1[tag]).fold(acknowledged, usize::max)
            });
            // A transaction that was found in one partition has committed in all (Q6).
            while let Some((tag, least)) = half_transaction(logs, floor) {
                floor[tag] = least;
            }
            let cut = self.explain(query, logs, floor);
            seen.push((
                query.ended,
                cut.map_err(|verdict| format!("{verdict}: {query:?}"))?,
            ));
        }
        Ok(())
    }

    /// Returns the length of the prefix of a log that a query has to see (Q1).
    fn acknowledged(&self, query: &Query, log: &[usize]) -> usize {
        let is_due = |&id: &usize| {
            let acknowledged = self.transactions[id].acknowledged;
            query.own == Some(id) || acknowledged.is_some_and(|at| at < query.fresh_as_of)
        };
        log.iter().rposition(is_due).map_or(0, |last| last + 1)
    }

    /// Returns the earliest cut from `floor` on whose scan gives the query's result, or else a verdict.
    fn explain(&self, query: &Query, logs: &Logs, floor: Cut) -> Result<Cut, &'static str> {
        let fitting: [_; TAGS] = std::array::from_fn(|tag| self.fitting(query, tag, &logs[tag]));
        if fitting.iter().any(Vec::is_empty) {
            return Err("diverged");
        }
        let first_from = |tag: usize, least| fitting[tag].iter().copied().find(|it| *it >= least);
        let mut cut = floor;
        for tag in 0..TAGS {
            cut[tag] = first_from(tag, floor[tag]).ok_or("stale")?;
        }
        while let Some((tag, least)) = half_transaction(logs, cut).filter(|_| query.is_atomic) {
            cut[tag] = first_from(tag, least).ok_or("torn")?;
        }
        Ok(cut)
    }

    /// Returns the lengths of the prefixes of a log whose scan gives the query's result for a hash tag.
    fn fitting(&self, query: &Query, tag: usize, log: &[usize]) -> Vec<usize> {
        let begun = log.iter().map(|id| &self.transactions[*id]);
        let begun = Vec::from_iter(begun.take_while(|it| it.began < query.ended));
        let found = Vec::from_iter(query.found.iter().filter(|it| it.0.0 == tag));
        let (mut documents, mut lengths) = (BTreeMap::<Name, Option<Document>>::new(), Vec::new());
        for length in 0..=begun.len() {
            let changes =
                |name| (begun[length..].iter()).any(|it| it.writes.iter().any(|it| it.0 == name));
            let scan = documents.iter().filter_map(|(name, document)| {
                let document = document.as_ref().filter(|it| query.filter.accepts(**it))?;
                let is_omitted = query.loads && !query.found.contains_key(name) && changes(*name);
                (!is_omitted).then_some((name, &document.number))
            });
            lengths.extend(scan.eq(found.iter().copied()).then_some(length));
            let writes = begun.get(length).into_iter().flat_map(|it| &it.writes);
            documents.extend(writes.copied().filter(|it| it.0.0 == tag));
        }
        lengths
    }
}

/// Finds a log that a cut ends before a transaction that it has in another. Returns it with the length that includes that.
fn half_transaction(logs: &Logs, cut: Cut) -> Option<(usize, usize)> {
    let is_included = |id| (logs.iter().zip(cut)).any(|(log, length)| log[..length].contains(id));
    (0..TAGS).find_map(|tag| {
        let last = logs[tag][cut[tag]..].iter().rposition(is_included)?;
        Some((tag, cut[tag] + last + 1))
    })
}
