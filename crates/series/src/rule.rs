//! Compaction rules, and their buckets.

use std::sync::Arc;

use coterie_base::compaction::Aggregator;
use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};

use crate::accumulator::Accumulator;
use crate::sample::{Encoded, Interval, Sample, TIME_MAX};

/// The name of the series at the other end of a rule.
pub type Key = Arc<[u8]>;

/// Divides time into buckets, one of which begins at the alignment.
#[derive(Clone, Copy, Debug)]
pub struct Grid {
    /// Above zero.
    pub duration: u64,
    pub alignment: u64,
}

impl Grid {
    pub fn checked(duration: u64, alignment: u64) -> Result<Grid, Malformed> {
        (duration > 0)
            .then_some(Grid {
                duration,
                alignment,
            })
            .ok_or(Malformed)
    }

    /// The first and the last bucket may be shorter than the others.
    pub fn bucket(self, time: u64) -> Interval {
        let offset = (time.cast_signed() - self.alignment.cast_signed())
            .rem_euclid(self.duration.cast_signed())
            .cast_unsigned();
        Interval::new(
            time.saturating_sub(offset),
            (time + (self.duration - 1 - offset)).min(TIME_MAX),
        )
    }
}

/// The latest bucket of a source, which its destination lacks so far.
#[derive(Clone, Copy, Debug)]
pub struct OpenBucket {
    /// `None` until the rule sees a sample.
    pub start: Option<u64>,
    pub accumulator: Accumulator,
}

impl OpenBucket {
    pub fn new(aggregator: Aggregator) -> OpenBucket {
        OpenBucket {
            start: None,
            accumulator: Accumulator::new(aggregator),
        }
    }

    pub fn sample(&self) -> Option<Sample> {
        Some(Sample {
            time: self.start?,
            value: self.accumulator.value()?,
        })
    }
}

#[derive(Clone, Debug)]
pub struct Rule {
    pub destination: Key,
    pub grid: Grid,
    pub open: OpenBucket,
}

impl Rule {
    pub fn new(destination: &[u8], aggregator: Aggregator, grid: Grid) -> Rule {
        Rule {
            destination: destination.into(),
            grid,
            open: OpenBucket::new(aggregator),
        }
    }

    pub fn aggregator(&self) -> Aggregator {
        self.open.accumulator.aggregator
    }

    /// Returns the open bucket after a new last sample.
    pub fn advanced(&self, sample: Sample) -> OpenBucket {
        let (mut open, start) = (self.open, self.grid.bucket(sample.time).from);
        if open.start.replace(start) != Some(start) {
            open.accumulator = open.accumulator.successor(start);
        }
        open.accumulator.add(sample);
        open
    }

    /// Returns what the destination gets, if a new last sample closes the open bucket.
    pub(crate) fn closed_by(&self, sample: Sample) -> Option<Sample> {
        let bucket = Some(self.grid.bucket(self.open.start?)).filter(|it| it.to < sample.time)?;
        let value = self
            .open
            .accumulator
            .value_before(Some(sample), bucket.to + 1)?;
        Some(Sample {
            time: bucket.from,
            value,
        })
    }
}

impl Encoded for Key {
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_bytes(self);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Key, Malformed> {
        reader.bytes().map(Key::from)
    }
}

impl Encoded for OpenBucket {
    fn encode(&self, out: &mut Vec<u8>) {
        self.start.encode(out);
        self.accumulator.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<OpenBucket, Malformed> {
        Ok(OpenBucket {
            start: Option::decode(reader)?,
            accumulator: Accumulator::decode(reader)?,
        })
    }
}

impl Encoded for Rule {
    fn encode(&self, out: &mut Vec<u8>) {
        self.destination.encode(out);
        self.grid.duration.encode(out);
        self.grid.alignment.encode(out);
        self.open.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Rule, Malformed> {
        Ok(Rule {
            destination: Key::decode(reader)?,
            grid: Grid::checked(u64::decode(reader)?, u64::decode(reader)?)?,
            open: OpenBucket::decode(reader)?,
        })
    }
}

coterie_types::defragment_fields!(Rule: destination);
