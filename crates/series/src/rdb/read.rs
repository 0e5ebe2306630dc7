//! Reads the fields of a series. Every sample is decoded and appended, so no damage reaches a chunk.

use std::collections::BTreeSet;

use coterie_base::compaction::Aggregator;
use coterie_types::{Malformed, RdbField};

use super::{NO_BUCKET, VERSION};
use crate::accumulator::{Accumulator, State};
use crate::chunk::Samples;
use crate::options::{CHUNK_SIZES, Encoding, Policy, Tolerance};
use crate::rule::{Grid, Key, Rule};
use crate::sample::{Sample, TIME_MAX};
use crate::{Series, rows};

const OLDEST_VERSION: u16 = 7;
const VERSION_WITH_IGNORE: u16 = 8;
const VERSION_WITH_NAN: u16 = 9;

type Read<T> = Result<T, Malformed>;

fn require(condition: bool) -> Read<()> {
    condition.then_some(()).ok_or(Malformed)
}

struct Fields<'a> {
    rest: std::slice::Iter<'a, RdbField<'a>>,
    version: u16,
}

pub fn read(version: u16, fields: &[RdbField<'_>]) -> Read<Series> {
    require((OLDEST_VERSION..=VERSION).contains(&version))?;
    let (mut fields, mut series) = (
        Fields {
            rest: fields.iter(),
            version,
        },
        Series::default(),
    );
    let options = &mut series.options;
    let _key = fields.text()?;
    options.retention = fields.time()?;
    // Old versions took any size.
    options.chunk_size = fields
        .number::<u32>()?
        .clamp(*CHUNK_SIZES.start(), *CHUNK_SIZES.end())
        .next_multiple_of(8);
    if fields.number::<u8>()? & Encoding::Uncompressed as u8 != 0 {
        options.encoding = Encoding::Uncompressed;
    }
    let (_last, _count) = (fields.sample()?, fields.number::<u64>()?);
    options.policy = Policy::numbered(fields.number()?)?;
    series.source = fields
        .flag()?
        .then(|| fields.text().map(Key::from))
        .transpose()?;
    if version >= VERSION_WITH_IGNORE {
        options.tolerance = Tolerance {
            time: fields.time()?,
            value: fields.double()?,
        };
        require(options.tolerance.value >= 0.0)?;
    }
    series.labels = fields.list(|it| Ok((it.text()?, it.text()?)))?;
    series.rules = fields.list(Fields::rule)?;
    series.rules.shrink_to_fit();
    require(
        BTreeSet::from_iter(series.rules.iter().map(|it| &it.destination)).len()
            == series.rules.len(),
    )?;
    fields.list::<(), ()>(|it| it.chunk(&mut series))?;
    require(fields.rest.next().is_none()).map(|()| series)
}

impl<'a> Fields<'a> {
    fn number<T: TryFrom<u64>>(&mut self) -> Read<T> {
        match self.rest.next() {
            Some(RdbField::Unsigned(number)) => T::try_from(*number).map_err(|_| Malformed),
            _ => Err(Malformed),
        }
    }

    fn double(&mut self) -> Read<f64> {
        match self.rest.next() {
            Some(RdbField::Double(number)) => Ok(*number),
            _ => Err(Malformed),
        }
    }

    fn text(&mut self) -> Read<&'a [u8]> {
        match self.rest.next() {
            Some(RdbField::Text(text)) => Ok(text),
            _ => Err(Malformed),
        }
    }

    fn numbers<const N: usize>(&mut self) -> Read<[u64; N]> {
        let mut numbers = [0; N];
        for number in &mut numbers {
            *number = self.number()?;
        }
        Ok(numbers)
    }

    fn flag(&mut self) -> Read<bool> {
        Ok(self.number::<u64>()? != 0)
    }

    fn time(&mut self) -> Read<u64> {
        self.number().map(i64::cast_unsigned)
    }

    fn sample(&mut self) -> Read<Sample> {
        Ok(Sample {
            time: self.time()?,
            value: self.double()?,
        })
    }

    fn list<T, C: FromIterator<T>>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Read<T>,
    ) -> Read<C> {
        (0..self.number::<u64>()?).map(|_| item(self)).collect()
    }

    fn rule(&mut self) -> Read<Rule> {
        let (destination, grid) = (self.text()?, Grid::checked(self.time()?, self.time()?)?);
        let aggregator = Aggregator::numbered(self.number()?).ok_or(Malformed)?;
        let start = self.number()?;
        let has_samples = self.version < VERSION_WITH_NAN || self.flag()?;
        let accumulator = self.accumulator(aggregator, has_samples)?;
        let mut rule = Rule::new(destination, aggregator, grid);
        if start != NO_BUCKET {
            require(start <= TIME_MAX)?;
            (rule.open.start, rule.open.accumulator) = (Some(start), accumulator);
        }
        Ok(rule)
    }

    fn accumulator(&mut self, aggregator: Aggregator, has_samples: bool) -> Read<Accumulator> {
        // The count is saved only where its size matters.
        let (mut state, mut count) = (Accumulator::new(aggregator).state, has_samples.into());
        match &mut state {
            State::Count => count = self.double()? as u64,
            State::Sum(value) | State::Last(value) => *value = self.double()?,
            State::Average { sum, is_divided } => {
                (*sum, count, *is_divided) = (self.double()?, self.double()? as u64, self.flag()?)
            }
            State::First(value) => (*value, count) = (self.double()?, (!self.flag()?).into()),
            State::Extremes { min, max } => (*max, *min) = (self.double()?, self.double()?),
            State::Moments { sum, squares } => {
                (*sum, *squares, count) = (self.double()?, self.double()?, self.number()?)
            }
            State::Area(area) => {
                area.total = self.double()?;
                let previous = self.sample()?;
                let [
                    start,
                    _end,
                    origin,
                    _last,
                    lacks_previous,
                    samples,
                    _is_reversed,
                ] = self.numbers()?;
                count = samples;
                area.origin = if count > 0 { origin } else { start };
                area.previous = (count > 0 || lacks_previous == 0).then_some(previous);
                require(area.origin <= TIME_MAX)?;
            }
        }
        Ok(Accumulator {
            aggregator,
            count,
            state,
        })
    }

    fn chunk(&mut self, series: &mut Series) -> Read<()> {
        if series.options.encoding == Encoding::Uncompressed {
            let [_first, count, _size] = self.numbers()?;
            return append(series, count, rows::samples(self.text()?));
        }
        let [
            _size,
            count,
            _bits,
            value,
            time,
            last_time,
            _delta,
            last_value,
            _leading,
            _trailing,
        ] = self.numbers()?;
        let first = Sample {
            time,
            value: f64::from_bits(value),
        };
        append(
            series,
            count,
            Samples::new(first, u32::MAX, self.text()?, Encoding::Compressed),
        )?;
        require(
            count == 0
                || series
                    .last
                    .is_some_and(|it| (it.time, it.value.to_bits()) == (last_time, last_value)),
        )
    }
}

fn append(series: &mut Series, count: u64, mut samples: impl Iterator<Item = Sample>) -> Read<()> {
    for _ in 0..count {
        let sample = samples
            .next()
            .filter(|it| it.time <= TIME_MAX && series.ends_before(it.time));
        series.append(sample.ok_or(Malformed)?);
    }
    Ok(())
}
