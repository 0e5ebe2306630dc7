//! Reads the fields of a series. Every sample is decoded and appended, so no damage reaches a chunk.

use std::collections::{BTreeMap, BTreeSet};

use coterie_base::compaction::Aggregator;
use coterie_types::chunks::Chunks;
use coterie_types::{Malformed, RdbField};

use super::{NO_BUCKET, OLDEST_VERSION, VERSION, VERSION_WITH_IGNORE, VERSION_WITH_NAN};
use crate::accumulator::{Accumulator, State};
use crate::chunk::{Samples, unordered_samples};
use crate::options::{CHUNK_SIZES, Encoding, Policy, Tolerance};
use crate::rule::{Grid, Key, Rule};
use crate::sample::{Interval, Sample, TIME_MAX};
use crate::{Series, rows};

/// A sample that is out of order takes far more memory while it is sorted in than its two bits in a dump.
const STRAYS_MAX: usize = 1 << 16;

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
    let mut loading = Loading {
        series,
        strays: BTreeMap::new(),
    };
    fields.list::<(), ()>(|it| it.chunk(&mut loading))?;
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
