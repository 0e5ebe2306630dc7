//! Reads the fields of a series. Every sample is decoded and appended, so no damage reaches a chunk.

use std::collections::{BTreeMap, BTreeSet};

use coterie_base::compaction::Aggregator;
use coterie_types::chunks::Chunks;
use coterie_types::{Malformed, RdbField};

use super::{
    NO_BUCKET, OLDEST_VERSION, VERSION, VERSION_WITH_ALIGNMENT, VERSION_WITH_CHUNKS,
    VERSION_WITH_IGNORE, VERSION_WITH_NAN, VERSION_WITH_OPTIONS, VERSION_WITH_OVERFLOW,
    VERSION_WITH_POLICY,
};
use crate::accumulator::{Accumulator, State};
use crate::chunk::{Samples, unordered_samples};
use crate::options::{CHUNK_SIZES, Encoding, Policy, Tolerance};
use crate::rule::{Grid, Key, Rule};
use crate::sample::{Interval, Sample, TIME_MAX};
use crate::{Series, rows};

/// A sample that is out of order takes far more memory while it is sorted in than its two bits in a dump.
const STRAYS_MAX: usize = 1 << 16;
/// The size of a sample in an uncompressed chunk.
const SAMPLE_BYTES: u32 = 16;

type Read<T> = Result<T, Malformed>;

fn require(condition: bool) -> Read<()> {
    condition.then_some(()).ok_or(Malformed)
}

struct Fields<'a> {
    rest: std::slice::Iter<'a, RdbField<'a>>,
    version: u16,
}

pub fn read(version: u16, fields: &[RdbField<'_>]) -> Read<Series> {
    require(version <= VERSION)?;
    let (mut fields, mut series) = (
        Fields {
            rest: fields.iter(),
            version,
        },
        Series::default(),
    );
    fields.head(&mut series)?;
    series.labels = fields.list(|it| Ok((it.text()?, it.text()?)))?;
    series.rules = fields.list(Fields::rule)?;
    series.rules.shrink_to_fit();
    require(
        BTreeSet::from_iter(series.rules.iter().map(|it| &it.destination)).len()
            == series.rules.len(),
    )?;
    let mut loading = Loading {
        series,
        strays: BTreeMap::new(),
    };
    fields.list::<(), ()>(|it| match version {
        VERSION_WITH_CHUNKS.. => it.chunk(&mut loading),
        _ => loading.extend(1, [it.sample()?].into_iter()).map(drop),
    })?;
    require(fields.rest.next().is_none()).map(|()| loading.finish())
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

    /// Reads a field that earlier versions lack.
    fn since<T>(&mut self, version: u16, field: fn(&mut Self) -> Read<T>) -> Read<Option<T>> {
        (self.version >= version).then(|| field(self)).transpose()
    }

    /// Reads all that precedes the labels.
    fn head(&mut self, series: &mut Series) -> Read<()> {
        let (options, has_chunks) = (&mut series.options, self.version >= VERSION_WITH_CHUNKS);
        let _key = self.text()?;
        options.retention = self.time()?;
        // Old versions took any size.
        options.chunk_size = (self.number::<u32>()?)
            .saturating_mul(if has_chunks { 1 } else { SAMPLE_BYTES })
            .clamp(*CHUNK_SIZES.start(), *CHUNK_SIZES.end())
            .next_multiple_of(8);
        let flags = self.since(VERSION_WITH_OPTIONS, Self::number::<u8>)?;
        if flags.is_none_or(|it| it & Encoding::Uncompressed as u8 != 0) {
            options.encoding = Encoding::Uncompressed;
        }
        if !has_chunks {
            return Ok(());
        }
        let (_last, _count) = (self.sample()?, self.number::<u64>()?);
        if let Some(number) = self.since(VERSION_WITH_POLICY, Self::number)? {
            options.policy = Policy::numbered(number)?;
        }
        series.source = self
            .flag()?
            .then(|| self.text().map(Key::from))
            .transpose()?;
        if self.version >= VERSION_WITH_IGNORE {
            options.tolerance = Tolerance {
                time: self.time()?,
                value: self.double()?,
            };
            require(options.tolerance.value >= 0.0)?;
        }
        Ok(())
    }

    fn rule(&mut self) -> Read<Rule> {
        let (destination, duration) = (self.text()?, self.time()?);
        let alignment = self.since(VERSION_WITH_ALIGNMENT, Self::time)?;
        let grid = Grid::checked(duration, alignment.unwrap_or(0))?;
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
            State::Count => count = self.single_value()? as u64,
            State::Sum(value) | State::Last(value) => *value = self.single_value()?,
            State::Average { sum, is_divided } => {
                (*sum, count) = (self.double()?, self.double()? as u64);
                *is_divided = self.since(VERSION_WITH_OVERFLOW, Self::flag)? == Some(true);
            }
            State::First(value) => {
                *value = self.double()?;
                count = (self.since(VERSION_WITH_POLICY, Self::flag)? != Some(true)).into();
            }
            State::Extremes { min, max } => {
                (*max, *min) = (self.double()?, self.double()?);
                if self.version < VERSION_WITH_ALIGNMENT {
                    let _is_empty = self.text()?;
                }
            }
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

    /// Reads a count, a sum or a last value. Some versions add whether the bucket is empty, which its start tells too.
    fn single_value(&mut self) -> Read<f64> {
        let value = self.double()?;
        if (VERSION_WITH_POLICY..OLDEST_VERSION).contains(&self.version) {
            let _is_empty = self.flag()?;
        }
        Ok(value)
    }

    fn chunk(&mut self, loading: &mut Loading) -> Read<()> {
        if loading.series.options.encoding == Encoding::Uncompressed {
            let [_first, count, _size] = self.numbers()?;
            return loading.extend(count, rows::samples(self.text()?)).map(drop);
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
        let last = loading.extend(count, unordered_samples(first, self.text()?))?;
        require(last.is_none_or(|it| (it.time, it.value.to_bits()) == (last_time, last_value)))
    }
}

/// A series that is getting its samples.
///
/// If a late sample extends the destination of a rule, Redis does not note the new end, and then appends samples that belong
/// before it. Those *strays* are sorted in, and of two with the same timestamp the later one stays.
struct Loading {
    series: Series,
    strays: BTreeMap<u64, f64>,
}

impl Loading {
    /// Returns the last of the samples.
    fn extend(
        &mut self,
        count: u64,
        mut samples: impl Iterator<Item = Sample>,
    ) -> Read<Option<Sample>> {
        (0..count).try_fold(None, |_, _| {
            let sample = samples
                .next()
                .filter(|it| it.time <= TIME_MAX)
                .ok_or(Malformed)?;
            if self.series.ends_before(sample.time) {
                self.series.append(sample);
            } else {
                self.strays.insert(sample.time, sample.value);
                require(self.strays.len() <= STRAYS_MAX)?;
            }
            Ok(Some(sample))
        })
    }

    fn finish(self) -> Series {
        let Loading { series, strays } = self;
        if strays.is_empty() {
            return series;
        }
        let mut sorted = Series {
            sealed: Chunks::default(),
            open: None,
            last: None,
            ..series.clone()
        };
        let mut strays = strays.into_iter().peekable();
        let sealed = series.sealed.overlapping(Interval::ALL.range());
        for sample in sealed.flat_map(Samples::of).chain(series.head_samples()) {
            while let Some((time, value)) = strays.next_if(|it| it.0 <= sample.time) {
                sorted.append(Sample { time, value });
            }
            if sorted.ends_before(sample.time) {
                sorted.append(sample);
            }
        }
        sorted
    }
}
