//! Reads one series.

use coterie_protocol::ReplyWriter;
use coterie_protocol::text::DoubleFormat;
use coterie_types::Value;
use coterie_types::command::{Call, Error, Host, Outcome};

use super::existing;
use crate::arguments::is;
use crate::batch::Batch;
use crate::chunk::interval_of;
use crate::range::Range;
use crate::rows::{begin_entries, begin_entry, write_rows, write_sample};
use crate::rule::Rule;
use crate::sample::{Interval, Order, Sample};
use crate::scan::View;
use crate::{Series, compaction};

/// The time to describe a chunk.
const CHUNK_NANOSECONDS: usize = 300;

fn latest(call: &mut Call<'_, '_>, key: &[u8], series: &Series) -> Outcome<Option<Sample>> {
    let source = compaction::source_of(&mut Batch::of(call), key, series)?;
    Ok(compaction::latest(key, series, source.as_deref()))
}

/// Returns the series of a command that takes at most one argument behind its key, and that argument.
fn with_option<'a>(call: &Call<'a, '_>) -> Outcome<(&'a Series, Option<&'a [u8]>)> {
    match call.request.len() {
        ..=3 => Ok((existing(call, call.request.arg(1))?, call.request.get(2))),
        _ => Err(Error::Arity),
    }
}

pub fn get(call: &mut Call<'_, '_>) -> Outcome {
    let key = call.request.arg(1);
    let sample = match with_option(call)? {
        (series, None) => series.last,
        (series, Some(word)) if is(word, "LATEST") => latest(call, key, series)?.or(series.last),
        _ => return Err(error!("wrong 3rd argument")),
    };
    write_sample(sample, call.reply);
    Ok(())
}

pub fn range(call: &mut Call<'_, '_>) -> Outcome {
    read_range(call, Order::Ascending)
}

pub fn revrange(call: &mut Call<'_, '_>) -> Outcome {
    read_range(call, Order::Descending)
}

fn read_range(call: &mut Call<'_, '_>, order: Order) -> Outcome {
    let key = call.request.arg(1);
    let series = existing(call, key)?;
    let range = Range::parse(call.request.skip(2), order)?;
    let rows = rows_of(call, key, series, &range)?;
    write_rows(&rows, range.width(), call.reply);
    Ok(())
}

pub(super) fn rows_of(
    call: &mut Call<'_, '_>,
    key: &[u8],
    series: &Series,
    range: &Range,
) -> Outcome<Vec<u8>> {
    let latest = if range.needs_latest(series) {
        latest(call, key, series)?
    } else {
        None
    };
    let mut rows = Vec::new();
    range.read(series, latest, call.host, &mut rows)?;
    Ok(rows)
}

pub fn info(call: &mut Call<'_, '_>) -> Outcome {
    let (key, (series, option)) = (call.request.arg(1), with_option(call)?);
    let is_debug = option.is_some_and(|it| is(it, "DEBUG"));
    let has_source = compaction::source_of(&mut Batch::of(call), key, series)?.is_some();
    let rules = compaction::linked_rules(&mut Batch::of(call), key, series)?;
    let (options, reply) = (series.options, &mut *call.reply);
    reply.map(if is_debug { 16 } else { 14 });
    for (name, number) in statistics(series, call.host)? {
        field(name, reply).integer(number.cast_signed());
    }
    field("chunkType", reply).simple(options.encoding.name());
    match (field("duplicatePolicy", reply), options.policy) {
        (reply, Some(policy)) => reply.simple(policy.name()),
        (reply, None) => reply.null(),
    }
    series.labels.write(field("labels", reply));
    match (field("sourceKey", reply), &series.source) {
        (reply, Some(source)) if has_source => reply.bulk(source),
        (reply, _) => reply.null(),
    }
    write_rules(&rules, field("rules", reply));
    field("ignoreMaxTimeDiff", reply).integer(options.tolerance.time.cast_signed());
    field("ignoreMaxValDiff", reply).double_in(DoubleFormat::Shortest, options.tolerance.value);
    if is_debug {
        call.host
            .allow_work(series.sealed.len() * CHUNK_NANOSECONDS)?;
        field("keySelfName", reply).bulk(key);
        write_chunks(series, field("Chunks", reply));
    }
    Ok(())
}

fn field<'w, 'r>(name: &str, reply: &'w mut ReplyWriter<'r>) -> &'w mut ReplyWriter<'r> {
    reply.simple(name);
    reply
}

fn statistics(series: &Series, host: &dyn Host) -> Outcome<[(&'static str, u64); 7]> {
    let expired = series.count(host, Interval::before(series.horizon()))?;
    let first = match series.sealed.at(0) {
        Some(chunk) if expired == 0 => chunk.first,
        _ => View::new(series, host)
            .scan(Interval::ALL, Order::Ascending)
            .peek()?
            .map_or(0, |it| it.time),
    };
    Ok([
        (
            "totalSamples",
            series.sealed.count() + series.head_count() as u64 - expired,
        ),
        ("memoryUsage", series.allocated_bytes() as u64),
        ("firstTimestamp", first),
        ("lastTimestamp", series.last.map_or(0, |it| it.time)),
        ("retentionTime", series.options.retention),
        ("chunkCount", series.sealed.len() as u64 + 1),
        ("chunkSize", series.options.chunk_size.into()),
    ])
}

fn write_rules(rules: &[&Rule], reply: &mut ReplyWriter<'_>) {
    begin_entries(rules.len(), reply);
    for rule in rules {
        begin_entry(&rule.destination, 3, reply);
        reply.integer(rule.grid.duration.cast_signed());
        reply.simple(rule.aggregator().name().to_ascii_uppercase());
        reply.integer(rule.grid.alignment.cast_signed());
    }
}

fn write_chunks(series: &Series, reply: &mut ReplyWriter<'_>) {
    let sealed = series.sealed.overlapping(Interval::ALL.range());
    let sealed = sealed.map(|it| (Some(interval_of(it)), it.count as usize, it.length()));
    let head = (
        series.head_interval(),
        series.head_count(),
        series.options.chunk_size as usize,
    );
    reply.array(series.sealed.len() + 1);
    for (interval, count, size) in sealed.chain([head]) {
        reply.map(5);
        field("startTimestamp", reply).integer(interval.map_or(-1, |it| it.from.cast_signed()));
        field("endTimestamp", reply).integer(interval.map_or(-1, |it| it.to.cast_signed()));
        field("samples", reply).integer(count as i64);
        field("size", reply).integer(size as i64);
        let ratio = if count == 0 {
            0.0
        } else {
            size as f32 / count as f32
        };
        field("bytesPerSample", reply).double_in(DoubleFormat::Shortest, ratio.into());
    }
}
