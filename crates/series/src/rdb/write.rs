//! Writes the fields of a series, in the oldest encoding that holds it: Redis exits on loading one that it does not know.

use coterie_base::compaction::Aggregator;
use coterie_types::RdbField::{self, Double, Text, Unsigned};
use coterie_types::RdbPlace;

use super::{NO_BUCKET, OLDEST_VERSION, VERSION_WITH_IGNORE, VERSION_WITH_NAN};
use crate::Series;
use crate::accumulator::{Accumulator, State};
use crate::chunk::{OpenChunk, Samples};
use crate::options::{CHUNK_SIZES, Encoding, Tolerance};
use crate::rule::Rule;
use crate::sample::{Interval, Sample};

pub fn version(series: &Series, place: RdbPlace<'_>) -> u16 {
    // Earlier modules lack these aggregators, and take every open bucket to have an aggregate.
    let is_about_nan = |rule: &Rule| {
        matches!(
            rule.aggregator(),
            Aggregator::CountNan | Aggregator::CountAll
        ) || rule.open.start.is_some() && rule.open.accumulator.count == 0
    };
    // They would load a NaN, but not leave it out of aggregates.
    let sealed = series.sealed.overlapping(Interval::ALL.range());
    let mut samples = sealed.flat_map(Samples::of).chain(series.head_samples());
    if !place.is_alone && series.rules.iter().any(is_about_nan) || samples.any(|it| !it.is_number())
    {
        VERSION_WITH_NAN
    } else if series.options.tolerance != Tolerance::default() {
        VERSION_WITH_IGNORE
    } else {
        OLDEST_VERSION
    }
}

pub fn oldest_redis(series: &Series) -> (u8, u8) {
    match version(series, RdbPlace::default()) {
        OLDEST_VERSION => (7, 0),
        VERSION_WITH_IGNORE => (7, 4),
        _ => (8, 6),
    }
}

pub fn write<'s>(series: &'s Series, place: RdbPlace<'_>) -> Vec<RdbField<'s>> {
    let version = version(series, place);
    let (options, last) = (series.options, series.last.unwrap_or_default());
    let (source, rules) = match place.is_alone {
        true => (None, &[][..]),
        false => (series.source.as_deref(), &series.rules[..]),
    };
    let mut out = vec![
        Text(place.key.to_vec().into()),
        Unsigned(options.retention),
        Unsigned(options.chunk_size.into()),
        Unsigned(options.encoding as u64),
        Unsigned(last.time),
        Double(last.value),
        Unsigned(series.sealed.count() + series.head_count() as u64),
        Unsigned(options.policy.map_or(0, |it| it as u64)),
        Unsigned(source.is_some().into()),
    ];
    out.extend(source.map(|it| Text(it.into())));
    if version >= VERSION_WITH_IGNORE {
        out.extend([
            Unsigned(options.tolerance.time),
            Double(options.tolerance.value),
        ]);
    }
    out.push(Unsigned(series.labels().count() as u64));
    out.extend(
        series
            .labels()
            .flat_map(|it| [Text(it.0.into()), Text(it.1.into())]),
    );
    out.push(Unsigned(rules.len() as u64));
    // Redis reverses them when it loads them.
    rules
        .iter()
        .rev()
        .for_each(|it| rule(it, version, &mut out));
    // An empty series has an empty chunk.
    out.push(Unsigned(series.sealed.len() as u64 + 1));
    for sealed in series.sealed.overlapping(Interval::ALL.range()) {
        chunk(Samples::of(sealed), options.encoding, &mut out);
    }
    chunk(series.head_samples(), options.encoding, &mut out);
    out
}

fn rule<'s>(rule: &'s Rule, version: u16, out: &mut Vec<RdbField<'s>>) {
    let Accumulator {
        aggregator,
        count,
        state,
    } = rule.open.accumulator;
    let start = rule.open.start.unwrap_or(NO_BUCKET);
    out.push(Text((*rule.destination).into()));
    out.extend(
        [
            rule.grid.duration,
            rule.grid.alignment,
            aggregator as u64,
            start,
        ]
        .map(Unsigned),
    );
    out.extend((version >= VERSION_WITH_NAN).then_some(Unsigned((count > 0).into())));
    match state {
        State::Count => out.push(Double(count as f64)),
        State::Sum(value) | State::Last(value) => out.push(Double(value)),
        State::Average { sum, is_divided } => out.extend([
            Double(sum),
            Double(count as f64),
            Unsigned(is_divided.into()),
        ]),
        State::First(value) => out.extend([Double(value), Unsigned((count == 0).into())]),
        State::Extremes { min, max } => out.extend([max, min].map(Double)),
        State::Moments { sum, squares } => {
            out.extend([Double(sum), Double(squares), Unsigned(count)])
        }
        State::Area(area) => {
            let previous = area.previous.unwrap_or_default();
            let bucket = rule.open.start.map(|it| rule.grid.bucket(it));
            out.extend([
                Double(area.total),
                Unsigned(previous.time),
                Double(previous.value),
            ]);
            out.extend(
                bucket
                    .map_or([0, 0], |it| [it.from, it.to + 1])
                    .map(Unsigned),
            );
            let (lacks_previous, is_reversed) = (area.previous.is_none(), false);
            out.extend(
                [
                    area.origin,
                    previous.time,
                    lacks_previous.into(),
                    count,
                    is_reversed.into(),
                ]
                .map(Unsigned),
            );
        }
    }
}

fn chunk(samples: impl Iterator<Item = Sample>, encoding: Encoding, out: &mut Vec<RdbField<'_>>) {
    let chunk = OpenChunk::of(samples, encoding);
    let count = chunk.as_ref().map_or(0, |it| it.count.into());
    let OpenChunk {
        bits,
        context,
        first,
        ..
    } = chunk.unwrap_or_else(|| OpenChunk::new(Sample::default(), encoding));
    let mut bytes = match encoding {
        Encoding::Compressed => bits.bytes().to_vec(),
        Encoding::Uncompressed => [
            &first.time.to_le_bytes(),
            &first.value.to_le_bytes(),
            bits.bytes(),
        ]
        .concat(),
    };
    // Redis reads whole words.
    bytes.resize(
        bytes
            .len()
            .next_multiple_of(8)
            .max(*CHUNK_SIZES.start() as usize),
        0,
    );
    let size = bytes.len() as u64;
    match encoding {
        Encoding::Uncompressed => out.extend([first.time, count, size].map(Unsigned)),
        Encoding::Compressed => {
            out.extend(
                [
                    size,
                    count,
                    bits.width() as u64,
                    first.value.to_bits(),
                    first.time,
                ]
                .map(Unsigned),
            );
            out.extend(
                [
                    context.sample.time,
                    context.delta,
                    context.sample.value.to_bits(),
                ]
                .map(Unsigned),
            );
            out.extend([context.leading, context.trailing].map(|it| Unsigned(it.into())));
        }
    }
    out.push(Text(bytes.into()));
}
