//! Queries by label. The caller finds the series, has each turned into a row where it lies, and gathers the rows.

mod matcher;
mod parse;
mod reply;

use coterie_base::compaction::Aggregator;
use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};
use coterie_types::command::{Outcome, Resources};

use self::matcher::Matcher;
use crate::labels::Labels;
use crate::range::Range;
use crate::sample::Encoded;
use crate::{Series, compaction};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `TS.MRANGE`
    Range,
    /// `TS.MREVRANGE`
    ReverseRange,
    /// `TS.MGET`
    Get,
    /// `TS.QUERYINDEX`
    Keys,
    /// `TS.QUERYLABELS`
    Labels,
}

pub struct Query {
    matchers: Vec<Matcher>,
    shown: Shown,
    output: Output,
}

/// The labels in the reply.
enum Shown {
    None,
    All,
    Selected(Vec<Vec<u8>>),
}

enum Output {
    Keys,
    LabelNames,
    LabelValues(Vec<u8>),
    Last { wants_latest: bool },
    Range(Range, Listing),
}

/// The entries of the reply to a range.
enum Listing {
    Series,
    /// `EXCLUDEEMPTY`
    SeriesWithSamples,
    Groups(Grouping),
}

struct Grouping {
    label: Vec<u8>,
    reducer: Aggregator,
}

/// The result of one series.
struct Row<'a> {
    key: &'a [u8],
    labels: Labels,
    samples: &'a [u8],
}

impl<'a> Row<'a> {
    fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        Ok(Row {
            key: reader.bytes()?,
            labels: Labels::decode(&mut reader)?,
            samples: reader.0,
        })
    }
}

impl Query {
    /// Returns each label that a match must have, with the distinct values of which it must have one. It may have no values.
    /// Only `TS.QUERYLABELS` can be without such a label.
    pub fn required(&self) -> impl Iterator<Item = (&[u8], &[Vec<u8>])> {
        self.matchers.iter().filter_map(Matcher::required)
    }

    pub fn matches(&self, series: &Series) -> bool {
        self.matchers.iter().all(|it| it.matches(&series.labels))
    }

    pub fn is_latest(&self) -> bool {
        match &self.output {
            Output::Keys | Output::LabelNames | Output::LabelValues(_) => false,
            Output::Last { wants_latest } => *wants_latest,
            Output::Range(range, _) => range.wants_latest,
        }
    }

    /// Returns the key whose head [`Query::row`] needs for `LATEST`.
    pub fn latest_source<'s>(&self, series: &'s Series) -> Option<&'s [u8]> {
        series.source.as_deref().filter(|_| match &self.output {
            Output::Keys | Output::LabelNames | Output::LabelValues(_) => false,
            Output::Last { wants_latest } => *wants_latest,
            Output::Range(range, _) => range.needs_latest(series),
        })
    }

    /// Encodes the result of one series. For `TS.QUERYLABELS`, that is a list of strings without the key, so that equal results
    /// need not be sent twice.
    pub fn row(
        &self,
        key: &[u8],
        series: &Series,
        source: Option<&Series>,
        host: &dyn Resources,
    ) -> Outcome<Vec<u8>> {
        let latest = compaction::latest(key, series, self.latest_source(series).and(source));
        let mut out = Vec::new();
        match &self.output {
            Output::Keys => self.begin_row(key, series, &mut out),
            Output::LabelNames => series.labels().for_each(|it| out.put_bytes(it.0)),
            Output::LabelValues(name) => {
                let labels = series.labels().filter(|it| it.0 == name.as_slice());
                labels.for_each(|it| out.put_bytes(it.1));
            }
            Output::Last { .. } => {
                self.begin_row(key, series, &mut out);
                latest.or(series.last).encode(&mut out);
            }
            Output::Range(range, _) => {
                self.begin_row(key, series, &mut out);
                range.read(series, latest, host, &mut out)?;
            }
        }
        Ok(out)
    }

    /// Encodes all of a [`Row`] but its samples.
    fn begin_row(&self, key: &[u8], series: &Series, out: &mut Vec<u8>) {
        out.put_bytes(key);
        match (&self.shown, &self.output) {
            (Shown::All | Shown::Selected(_), _) | (_, Output::Range(_, Listing::Groups(_))) => {
                series.labels.encode(out)
            }
            _ => Labels::default().encode(out),
        }
    }
}
