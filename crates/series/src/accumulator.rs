//! Aggregates the samples of one bucket, for ranges, compaction rules and groups alike.

use coterie_base::compaction::Aggregator;
use coterie_types::Malformed;
use coterie_types::codec::{Reader, Writer};

use crate::area::Area;
use crate::sample::{Encoded, Sample};

#[derive(Clone, Copy, Debug)]
pub struct Accumulator {
    pub aggregator: Aggregator,
    /// The samples that it has not skipped.
    pub count: u64,
    pub state: State,
}

/// Redis' files have the same numbers for an open bucket, so its aggregation can go on after a migration.
#[derive(Clone, Copy, Debug)]
pub enum State {
    Count,
    Sum(f64),
    /// The sum is divided by the count once it would overflow.
    Average {
        sum: f64,
        is_divided: bool,
    },
    First(f64),
    Last(f64),
    Extremes {
        min: f64,
        max: f64,
    },
    Moments {
        sum: f64,
        squares: f64,
    },
    Area(Area),
}

impl Accumulator {
    pub fn new(aggregator: Aggregator) -> Accumulator {
        use Aggregator::*;
        let state = match aggregator {
            Count | CountNan | CountAll => State::Count,
            Sum => State::Sum(0.0),
            Average => State::Average {
                sum: 0.0,
                is_divided: false,
            },
            First => State::First(0.0),
            Last => State::Last(f64::NAN),
            Min | Max | Range => State::Extremes {
                min: f64::INFINITY,
                max: f64::NEG_INFINITY,
            },
            PopulationDeviation | SampleDeviation | PopulationVariance | SampleVariance => {
                State::Moments {
                    sum: 0.0,
                    squares: 0.0,
                }
            }
            TimeWeighted => State::Area(Area::default()),
        };
        Accumulator {
            aggregator,
            count: 0,
            state,
        }
    }

    /// Returns one for a bucket that begins at `edge`, behind a sample that only a time-weighted average needs.
    pub fn behind(aggregator: Aggregator, previous: Option<Sample>, edge: u64) -> Accumulator {
        let mut new = Accumulator::new(aggregator);
        if let State::Area(area) = &mut new.state {
            (area.previous, area.origin) = (previous, edge);
        }
        new
    }

    /// Returns one for a following bucket, which begins at `edge`.
    pub fn successor(&self, edge: u64) -> Accumulator {
        match self.state {
            State::Last(_) => Accumulator { count: 0, ..*self },
            State::Area(area) if self.count > 0 => {
                Accumulator::behind(self.aggregator, area.previous, edge)
            }
            _ => Accumulator::new(self.aggregator),
        }
    }

    #[inline(always)]
    pub fn add(&mut self, sample: Sample) {
        let counts = match self.aggregator {
            Aggregator::CountAll => true,
            Aggregator::CountNan => !sample.is_number(),
            _ => sample.is_number(),
        };
        if !counts {
            return;
        }
        let (value, before) = (sample.value, self.count);
        self.count = before.saturating_add(1);
        match &mut self.state {
            State::Count => {}
            State::Sum(sum) => *sum += value,
            State::Average {
                sum,
                is_divided: false,
            } if (*sum + value).is_finite() => *sum += value,
            State::Average { sum, is_divided } => {
                let weight = if *is_divided { before as f64 } else { 1.0 };
                *sum = *sum / self.count as f64 * weight + value / self.count as f64;
                *is_divided = true;
            }
            State::First(_) if before > 0 => {}
            State::First(kept) | State::Last(kept) => *kept = value,
            State::Extremes { min, max } => (*min, *max) = (min.min(value), max.max(value)),
            State::Moments { sum, squares } => {
                (*sum, *squares) = (*sum + value, *squares + value * value)
            }
            State::Area(area) => area.add(sample, before == 0),
        }
    }

    pub fn add_all(&mut self, samples: impl Iterator<Item = Sample>) {
        // A copy can stay in registers.
        let mut copy = *self;
        samples.for_each(|it| copy.add(it));
        *self = copy;
    }

    /// Returns the aggregate; `None` if no sample has counted.
    pub fn value(&self) -> Option<f64> {
        (self.count > 0).then(|| match self.state {
            State::Count => self.count as f64,
            State::Sum(value) | State::First(value) | State::Last(value) => value,
            State::Average {
                sum,
                is_divided: true,
            } => sum,
            State::Average { sum, .. } => sum / self.count as f64,
            State::Extremes { min, .. } if self.aggregator == Aggregator::Min => min,
            State::Extremes { max, .. } if self.aggregator == Aggregator::Max => max,
            State::Extremes { min, max } => max - min,
            State::Moments { .. } if self.count == 1 => 0.0,
            State::Moments { sum, squares } => self.spread(sum, squares),
            State::Area(area) => area.average(),
        })
    }

    /// Does the same for a bucket that ends at `edge`, before the next sample.
    pub(crate) fn value_before(&self, next: Option<Sample>, edge: u64) -> Option<f64> {
        match (self.state, next.filter(Sample::is_number)) {
            (State::Area(area), Some(next)) if self.count > 0 => {
                Some(area.extended(edge, next).average())
            }
            _ => self.value(),
        }
    }

    fn spread(&self, sum: f64, squares: f64) -> f64 {
        let count = self.count as f64;
        let mean = sum / count;
        // Rounding can make it negative.
        let variance = ((squares - 2.0 * sum * sum / count + mean * mean * count) / count)
            .clamp(0.0, f64::INFINITY);
        let corrected = variance * count / (count - 1.0);
        match self.aggregator {
            Aggregator::PopulationVariance => variance,
            Aggregator::PopulationDeviation => variance.sqrt(),
            Aggregator::SampleVariance => corrected,
            _ => corrected.sqrt(),
        }
    }
}

impl Encoded for Accumulator {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.aggregator as u8);
        out.put_number(self.count);
        match self.state {
            State::Count => {}
            State::Sum(value) | State::First(value) | State::Last(value) => value.encode(out),
            State::Average { sum, is_divided } => {
                sum.encode(out);
                out.push(is_divided.into());
            }
            State::Extremes {
                min: one,
                max: other,
            }
            | State::Moments {
                sum: one,
                squares: other,
            } => {
                one.encode(out);
                other.encode(out);
            }
            State::Area(area) => {
                area.total.encode(out);
                area.origin.encode(out);
                area.previous.encode(out);
            }
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Accumulator, Malformed> {
        let mut new = Accumulator::new(Aggregator::numbered(reader.byte()?).ok_or(Malformed)?);
        new.count = reader.number()?;
        match &mut new.state {
            State::Count => {}
            State::Sum(value) | State::First(value) | State::Last(value) => {
                *value = f64::decode(reader)?
            }
            State::Average { sum, is_divided } => {
                (*sum, *is_divided) = (f64::decode(reader)?, reader.byte()? != 0)
            }
            State::Extremes {
                min: one,
                max: other,
            }
            | State::Moments {
                sum: one,
                squares: other,
            } => {
                (*one, *other) = (f64::decode(reader)?, f64::decode(reader)?);
            }
            State::Area(area) => {
                *area = Area {
                    total: f64::decode(reader)?,
                    origin: u64::decode(reader)?,
                    previous: Option::decode(reader)?,
                };
            }
        }
        Ok(new)
    }
}
