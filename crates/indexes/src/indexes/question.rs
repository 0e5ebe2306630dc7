//! Requests to a node about its share of an index, and its replies.

use std::sync::Arc;

use coterie_protocol::Request;
use coterie_search::{Command, Definition, Partial, Query, Settings};

use super::labels::{self, Keyed, SeriesQuestion};
use super::refusal;
use crate::config::Config;
use crate::executor::CommandError;

pub enum Question {
    /// `FT.SEARCH`, `FT.AGGREGATE` or `FT.HYBRID`.
    Rows(Box<Query>),
    /// The distinct values of a tag field.
    Tags(Vec<u8>),
    /// The keys of all documents.
    Keys,
    /// The number of documents. Only this question is answered while the index is built.
    Count,
    /// A query of time series by their labels.
    Series(Box<SeriesQuestion>),
}

pub enum Answer {
    Rows(Partial),
    Names(Vec<Vec<u8>>),
    Count(Count),
    Series(Vec<Keyed>),
}

#[derive(Clone, Copy, Default, serde::Serialize, serde::Deserialize)]
pub struct Count {
    pub documents: usize,
    /// Number of partitions that have yet to be scanned.
    pub unscanned: usize,
}

pub const MALFORMED: CommandError = CommandError::line("ERR malformed message about an index");

impl Question {
    /// Reads the words of a question: its name, such as `search`, and its arguments. Every node parses them itself.
    pub fn parse(
        words: Request<'_>,
        definition: &Arc<Definition>,
        config: &Config,
    ) -> Result<Question, CommandError> {
        let arguments = Vec::from_iter(words.iter().skip(1));
        let command = match (words.name(), &arguments[..]) {
            (b"search", _) => Command::Search,
            (b"aggregate", _) => Command::Aggregate,
            (b"hybrid", _) => Command::Hybrid,
            (b"tags", [field]) => return Ok(Question::Tags(field.to_vec())),
            (b"keys", []) => return Ok(Question::Keys),
            (b"count", []) => return Ok(Question::Count),
            (labels::QUESTION, _) => {
                return Ok(Question::Series(
                    SeriesQuestion::parse(words, definition)?.into(),
                ));
            }
            _ => return Err(MALFORMED),
        };
        let query = Query::parse(command, &arguments, definition, &settings(config));
        Ok(Question::Rows(Box::new(query.map_err(refusal)?)))
    }

    /// Returns the query that finds its documents, if it needs any.
    pub fn query(&self) -> Option<&Query> {
        match self {
            Question::Rows(query) => Some(query),
            Question::Series(question) => Some(&question.search),
            Question::Tags(_) | Question::Keys | Question::Count => None,
        }
    }

    /// Reads another node's answer to it.
    pub fn decode(&self, bytes: &[u8]) -> Result<Answer, CommandError> {
        let answer = match self {
            Question::Rows(_) => Partial::decode(bytes).ok().map(Answer::Rows),
            Question::Tags(_) | Question::Keys => {
                postcard::from_bytes(bytes).ok().map(Answer::Names)
            }
            Question::Count => postcard::from_bytes(bytes).ok().map(Answer::Count),
            Question::Series(_) => postcard::from_bytes(bytes).ok().map(Answer::Series),
        };
        answer.ok_or(MALFORMED)
    }
}

pub fn settings(config: &Config) -> Settings {
    Settings {
        dialect: config.search_default_dialect as u8,
        max_results: config.search_max_search_results as usize,
        min_prefix: config.search_min_prefix as usize,
    }
}

impl Answer {
    pub fn encode(&self) -> Vec<u8> {
        // Only a sequence of unknown length could fail.
        match self {
            Answer::Rows(partial) => partial.encode(),
            Answer::Names(names) => postcard::to_stdvec(names).unwrap_or_default(),
            Answer::Count(count) => postcard::to_stdvec(count).unwrap_or_default(),
            Answer::Series(series) => postcard::to_stdvec(series).unwrap_or_default(),
        }
    }
}

/// The answers of all nodes to one question, which fill one of these fields.
#[derive(Default)]
pub struct Answers {
    pub partials: Vec<Partial>,
    pub names: Vec<Vec<u8>>,
    pub count: Count,
    pub series: Vec<Keyed>,
    /// Whether they are too many for a thread that other clients share.
    pub are_large: bool,
    /// The error of a node whose answer is missing.
    pub failure: Option<CommandError>,
}

impl Answers {
    pub fn add(&mut self, answer: Answer) {
        match answer {
            Answer::Rows(partial) => self.partials.push(partial),
            Answer::Names(names) => self.names.extend(names),
            Answer::Series(series) => self.series.extend(series),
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
