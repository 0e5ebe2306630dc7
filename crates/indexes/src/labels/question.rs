//! Answers a query by labels for the series of this node.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use coterie_base::working_memory::Reservation;
use coterie_executor::CommandError;
use coterie_executor::call::interruption::{Progress, refusal};
use coterie_executor::cold::chunks::load_chunks_blocking;
use coterie_executor::node::Node;
use coterie_protocol::{OwnedRequest, Request};
use coterie_search::{Definition, Hit};
use coterie_series::Series;
use coterie_series::query::{Kind, Query};
use coterie_types::chunks::Chunk;
use coterie_types::command::{Error, Outcome, Resources};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::tags;
use crate::load::Loader;
use crate::local::{Data, Task};
use crate::pace::{Interrupt, Pace};
use crate::question::{Answer, MALFORMED};
use crate::reservation;

/// The first word of the question. Its kind and round follow in one word, and then the client's request.
pub const QUESTION: &[u8] = b"series";
const KINDS: [Kind; 5] = [
    Kind::Range,
    Kind::ReverseRange,
    Kind::Get,
    Kind::Keys,
    Kind::Labels,
];
/// The work that a thread with other clients takes on, in nanoseconds.
const BRIEF_NS: usize = 1_000_000;

/// The key of a series, and what its round has asked for.
pub type Keyed = (Vec<u8>, Vec<u8>);

/// `LATEST` needs the open buckets of sources, which other nodes may have. They are read before their destinations, so a
/// bucket that closes meanwhile is not missed.
#[derive(Serialize, Deserialize)]
pub enum Round {
    /// The keys of the sources of the matching series.
    Sources,
    /// The heads of these series.
    Heads(Vec<Vec<u8>>),
    /// The results of the matching series, given those heads.
    Rows(BTreeMap<Vec<u8>, Vec<u8>>),
    /// The results of the matching series, without those that an earlier series has had.
    DistinctRows,
}

impl Round {
    pub fn first(query: &Query) -> Round {
        match query.is_latest() {
            true => Round::Sources,
            false => Round::Rows(BTreeMap::new()),
        }
    }

    /// Takes the answers into the next round. Returns `false` if there is none.
    pub fn advance(&mut self, found: &mut Vec<Keyed>) -> bool {
        *self = match self {
            Round::Sources => Round::Heads(found.drain(..).map(|it| it.1).collect()),
            Round::Heads(_) => Round::Rows(found.drain(..).collect()),
            Round::Rows(_) | Round::DistinctRows => return false,
        };
        true
    }
}

pub struct SeriesQuestion {
    /// It finds the series with the required labels. The other matchers are checked as those are loaded.
    pub search: coterie_search::Query,
    query: Query,
    round: Round,
}

impl SeriesQuestion {
    pub fn words(kind: Kind, round: &Round, request: Request<'_>) -> OwnedRequest {
        let place = KINDS
            .iter()
            .position(|it| *it == kind)
            .expect("all kinds are listed");
        let header = postcard::to_vec(&(place, round)).expect("plain data can be encoded");
        let mut words = OwnedRequest::new(&[QUESTION, &header]);
        request.iter().for_each(|word| words.push(word));
        words
    }

    pub fn parse(words: Request<'_>, definition: &Arc<Definition>) -> Result<Self, CommandError> {
        let header = words
            .get(1)
            .filter(|_| words.len() > 2)
            .and_then(|it| postcard::from_bytes(it).ok());
        let (place, round): (usize, Round) = header.ok_or(MALFORMED)?;
        let (kind, request) = (*KINDS.get(place).ok_or(MALFORMED)?, words.skip(2));
        let query = Query::parse(kind, request).map_err(|it| refusal(it, request))?;
        let search = tags::search(definition, query.required()).map_err(crate::refusal)?;
        Ok(SeriesQuestion {
            search,
            query,
            round,
        })
    }

    /// Returns `None` if the query has to run again (Q4).
    pub fn load(
        &self,
        (node, task): (&Node, &Task),
        hits: &[Hit],
        loader: &mut Loader<'_>,
        data: &mut Data<'_, '_>,
    ) -> Result<Option<Answer>, Interrupt> {
        let (store, is_search) = (loader.store, !matches!(self.round, Round::Heads(_)));
        let keys: Vec<&[u8]> = match &self.round {
            Round::Heads(keys) => keys
                .iter()
                .map(Vec::as_slice)
                .filter(|it| task.includes(store.partition_of(it)))
                .collect(),
            _ => hits.iter().map(|it| &*it.key).collect(),
        };
        let mut budget = Budget {
            node,
            pace: loader.pace,
            memory: reservation(node).into(),
            progress: Progress::default(),
        };
        let mut memory = reservation(node);
        memory.try_grow(keys.len() * size_of::<Keyed>())?;
        let (mut found, mut seen) = (Vec::with_capacity(keys.len()), HashSet::new());
        for key in keys {
            loader.pace.check()?;
            let value = loader.module_value(data, key)?;
            let series = value.as_deref().and_then(|it| it.downcast::<Series>());
            let Some(series) = series.filter(|it| !is_search || self.has_required_labels(it))
            else {
                match is_search && !loader.omits {
                    true => return Ok(None),
                    false => continue,
                }
            };
            if let Some(mut bytes) = self
                .read(key, series, &budget)
                .map_err(|it| budget.explain(it))?
                && (!matches!(self.round, Round::DistinctRows) || seen.insert(xxh3_128(&bytes)))
            {
                bytes.shrink_to_fit();
                budget.memory.get_mut().resize(0);
                memory.try_grow(key.len() + bytes.len())?;
                found.push((key.to_vec(), bytes));
            }
        }
        Ok(Some(Answer::Series(found, memory)))
    }

    fn has_required_labels(&self, series: &Series) -> bool {
        let has = |name, values: &[Vec<u8>]| {
            series
                .labels()
                .any(|it| it.0 == name && values.iter().any(|value| value == it.1))
        };
        self.query
            .required()
            .all(|(name, values)| has(name, values))
    }

    fn read(&self, key: &[u8], series: &Series, budget: &Budget<'_>) -> Outcome<Option<Vec<u8>>> {
        let (value, source): (&dyn coterie_types::Value, _) =
            (series, self.query.latest_source(series));
        match &self.round {
            Round::Heads(_) => Ok(Some(value.encoded_head())),
            _ if !self.query.matches(series) => Ok(None),
            Round::Sources => Ok(source.map(Vec::from)),
            Round::DistinctRows => self.query.row(key, series, None, budget).map(Some),
            Round::Rows(heads) => {
                let source = source.and_then(|it| value.data_type().decode(heads.get(it)?).ok());
                self.query
                    .row(
                        key,
                        series,
                        source.as_deref().and_then(|it| it.downcast()),
                        budget,
                    )
                    .map(Some)
            }
        }
    }
}

struct Budget<'a> {
    node: &'a Node,
    pace: &'a Pace,
    /// The memory for reading one series.
    memory: RefCell<Reservation>,
    progress: Progress<Interrupt>,
}

impl Budget<'_> {
    fn explain(&self, error: Error) -> Interrupt {
        self.progress
            .uninterrupted()
            .err()
            .unwrap_or_else(|| CommandError::Line(error.to_string().into()).into())
    }
}

impl Resources for Budget<'_> {
    fn load(&self, chunks: &mut dyn Iterator<Item = &Chunk>) -> Outcome {
        let cold = Vec::from_iter(chunks.filter(|it| it.is_cold()));
        self.progress.check(self.pace.allow(cold.is_empty()))?;
        self.progress
            .check(load_chunks_blocking(self.node, &mut cold.into_iter()))
    }

    fn allow_work(&self, nanoseconds: usize) -> Outcome {
        let work = self.progress.add_work(nanoseconds);
        self.progress.check(self.pace.allow(work <= BRIEF_NS))
    }

    fn allow_memory(&self, bytes: usize) -> Outcome {
        self.reserve(bytes)
    }

    fn reserve(&self, bytes: usize) -> Outcome {
        self.progress
            .check(self.memory.borrow_mut().try_grow(bytes))
    }
}
