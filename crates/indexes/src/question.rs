//! Requests to a node about its share of an index, and its replies.

use std::sync::Arc;

use coterie_base::working_memory::{Consumer, MemoryPool, PoolExhausted, Reservation};
use coterie_executor::CommandError;
use coterie_executor::node::Node;
use coterie_protocol::Request;
use coterie_search::{Command, Definition, Partial, Query, Settings, SpellCheck};
use serde::de::DeserializeOwned;

use crate::labels::{self, Keyed, SeriesQuestion};
use crate::live::LiveIndex;
use crate::profile::{self, ProfileQuestion};
use crate::{Search, pages, refusal};

pub enum Question {
    /// `FT.SEARCH`, `FT.AGGREGATE` or `FT.HYBRID`.
    Rows(Box<Query>),
    /// The distinct values of a tag field.
    Tags(Vec<u8>),
    /// The keys of all documents.
    Keys,
    /// The keys that an aggregation matches, for its cursor.
    Matching(Box<Query>),
    /// The number of documents. Only this question is answered while the index is built.
    Count,
    /// A query of time series by their labels.
    Series(Box<SeriesQuestion>),
    /// The terms near the words of a query.
    Spelling(Box<SpellCheck>),
    /// The times of a query and of its parts.
    Profile(Box<ProfileQuestion>),
}

pub enum Answer {
    Rows(Partial),
    Names(Vec<Vec<u8>>, Reservation),
    Count(Count),
    Series(Vec<Keyed>, Reservation),
    /// Spelling or a profile, which is encoded already.
    Report(Vec<u8>, Reservation),
}

#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub struct Count {
    pub documents: usize,
    /// Number of partitions that have yet to be scanned.
    pub unscanned: usize,
}

/// The name of an aggregation.
pub const PUSHDOWN: &str = "pushdown";
/// The suffix of the name of a query, without which the last release ranks as its predecessors did.
pub const GLOBAL_SCORES: &str = "+scores";

pub const MALFORMED: CommandError = CommandError::line("ERR malformed message about an index");

impl Question {
    /// Reads the words of a question: its name, such as `search`, and its arguments. Every node parses them itself.
    pub fn parse(
        words: Request<'_>,
        definition: &Arc<Definition>,
        settings: Settings,
    ) -> Result<Question, CommandError> {
        let arguments = Vec::from_iter(words.iter().skip(1));
        let stem = words.name().strip_suffix(GLOBAL_SCORES.as_bytes());
        let name = stem.unwrap_or(words.name());
        let command = match (name, &arguments[..]) {
            (b"search", _) => Command::Search,
            _ if name == PUSHDOWN.as_bytes() => Command::Aggregate,
            (b"hybrid", _) => Command::Hybrid,
            (b"tags", [field]) => return Ok(Question::Tags(field.to_vec())),
            (b"keys", []) => return Ok(Question::Keys),
            (b"count", []) => return Ok(Question::Count),
            (pages::MATCHING, _) => {
                return pages::parse_matching(&arguments, definition, &settings)
                    .map(Question::Matching);
            }
            (pages::REMAINING, _) => {
                return pages::parse_page(&arguments, definition, &settings)
                    .map(Question::Matching);
            }
            (pages::PAGE, _) => {
                return pages::parse_page(&arguments, definition, &settings).map(Question::Rows);
            }
            (b"spelling", _) => {
                let check = SpellCheck::parse(&arguments, definition, &settings);
                return Ok(Question::Spelling(check.map_err(refusal)?.into()));
            }
            (profile::QUESTION, _) => {
                let question = ProfileQuestion::parse(words, definition, settings)?;
                return Ok(Question::Profile(question.into()));
            }
            (labels::QUESTION, _) => {
                return Ok(Question::Series(
                    SeriesQuestion::parse(words, definition)?.into(),
                ));
            }
            _ => return Err(MALFORMED),
        };
        let query = Query::parse(command, &arguments, definition, &settings);
        Ok(Question::Rows(Box::new(query.map_err(refusal)?)))
    }

    /// Returns the query that finds its documents, if it needs any.
    pub fn query(&self) -> Option<&Query> {
        match self {
            Question::Rows(query) | Question::Matching(query) => Some(query),
            Question::Series(question) => Some(&question.search),
            Question::Tags(_)
            | Question::Keys
            | Question::Count
            | Question::Spelling(_)
            | Question::Profile(_) => None,
        }
    }

    /// Reserves memory for its answer. A list of keys is never refused, since it serves to delete them.
    pub fn reserve(&self, memory: &mut Reservation, bytes: usize) -> Result<(), PoolExhausted> {
        match self {
            Question::Keys => memory.resize(memory.bytes() + bytes),
            _ => memory.try_grow(bytes)?,
        }
        Ok(())
    }

    /// Encodes an answer to it, and adds those bytes to a reservation.
    pub fn encode(
        &self,
        answer: Answer,
        memory: &mut Reservation,
    ) -> Result<Vec<u8>, CommandError> {
        if let Answer::Names(_, held) | Answer::Series(_, held) | Answer::Report(_, held) = &answer
        {
            self.reserve(memory, held.bytes()).map_err(refusal)?;
        }
        let encoded = match answer {
            Answer::Rows(partial) => return partial.encode(memory).map_err(refusal),
            Answer::Report(bytes, _) => return Ok(bytes),
            Answer::Names(names, _) => postcard::to_vec(&names),
            Answer::Count(count) => postcard::to_vec(&count),
            Answer::Series(series, _) => postcard::to_vec(&series),
        };
        encoded.map_err(|_| MALFORMED)
    }

    /// Reads another node's answer to it.
    pub fn decode(&self, bytes: &[u8], pool: &Arc<MemoryPool>) -> Result<Answer, CommandError> {
        let mut memory = pool.reservation(Consumer::Query);
        Ok(match self {
            Question::Rows(_) => Answer::Rows(Partial::decode(bytes, pool).map_err(refusal)?),
            Question::Tags(_) | Question::Keys | Question::Matching(_) => {
                Answer::Names(self.decode_list(bytes, &mut memory)?, memory)
            }
            Question::Count => Answer::Count(postcard::from_bytes(bytes).map_err(|_| MALFORMED)?),
            Question::Series(_) => Answer::Series(self.decode_list(bytes, &mut memory)?, memory),
            Question::Spelling(_) | Question::Profile(_) => {
                self.reserve(&mut memory, bytes.len()).map_err(refusal)?;
                Answer::Report(bytes.to_vec(), memory)
            }
        })
    }

    fn decode_list<T: DeserializeOwned>(
        &self,
        bytes: &[u8],
        memory: &mut Reservation,
    ) -> Result<Vec<T>, CommandError> {
        let (count, _) = postcard::take_from_bytes::<usize>(bytes).map_err(|_| MALFORMED)?;
        let size = bytes.len() + count.min(bytes.len()) * size_of::<T>();
        self.reserve(memory, size).map_err(refusal)?;
        postcard::from_bytes(bytes).map_err(|_| MALFORMED)
    }
}

pub fn settings(node: &Node, index: &LiveIndex) -> Settings {
    let config = node.config.load();
    Settings {
        synonyms: Search::of(node).synonyms_of(index),
        dialect: config.search_default_dialect as u8,
        max_results: config.search_max_search_results as usize,
        min_prefix: config.search_min_prefix as usize,
    }
}

/// The answers of all nodes to one question, which fill one of these fields.
#[derive(Default)]
pub struct Answers {
    pub partials: Vec<Partial>,
    pub names: Vec<Vec<u8>>,
    pub count: Count,
    pub series: Vec<Keyed>,
    pub reports: Vec<Vec<u8>>,
    /// The memory of the names, series or reports.
    pub memory: Vec<Reservation>,
    /// Whether they are too many for a thread that other clients share.
    pub are_large: bool,
    /// The error of a node whose answer is missing.
    pub failure: Option<CommandError>,
}

impl Answers {
    pub fn add(&mut self, answer: Answer) {
        match answer {
            Answer::Rows(partial) => self.partials.push(partial),
            Answer::Names(names, memory) => {
                self.names.extend(names);
                self.memory.push(memory);
            }
            Answer::Series(series, memory) => {
                self.series.extend(series);
                self.memory.push(memory);
            }
            Answer::Report(report, memory) => {
                self.reports.push(report);
                self.memory.push(memory);
            }
            Answer::Count(count) => {
                self.count.documents += count.documents;
                self.count.unscanned += count.unscanned;
            }
        }
    }

    /// Fails unless every partition was answered for (Q7).
    pub fn whole(mut self) -> Result<Answers, CommandError> {
        self.failure.take().map_or(Ok(self), Err)
    }
}
