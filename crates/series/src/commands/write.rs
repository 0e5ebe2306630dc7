//! Adds and deletes samples.

use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_types::command::{Call, Error, EventClasses, Host, Outcome};

use super::create::create_for;
use super::{WRONG_TYPE, existing, find};
use crate::arguments::{self, after};
use crate::batch::Batch;
use crate::options::Policy;
use crate::sample::{Interval, Sample};
use crate::{Series, compaction};

const NO_SERIES: Error = error!("the key is not a TSDB key");
const APPEND_NANOSECONDS: usize = 500;
/// An increment at the current time joins a last sample that is at most this far ahead, instead of failing. The clock of a
/// new leader may lag behind, and so does the estimated clock of a Redis source.
const CLOCK_LAG_MAX_MS: u64 = 60_000;

fn parse_time(host: &dyn Host, argument: &[u8]) -> Outcome<u64> {
    if argument == b"*" {
        return Ok(host.now_ms());
    }
    let time = parse_i64(argument).ok_or(error!("invalid timestamp"))?;
    time.try_into()
        .map_err(|_| error!("invalid timestamp, must be a nonnegative integer"))
}

fn parse_sample(host: &dyn Host, arguments: Request<'_>) -> Outcome<Sample> {
    let value = arguments::value(arguments.arg(1)).ok_or(error!("invalid value"))?;
    Ok(Sample {
        time: parse_time(host, arguments.arg(0))?,
        value,
    })
}

/// Returns the timestamp of the sample, or that of the last one if `IGNORE` drops it.
fn insert(
    batch: &mut Batch<'_>,
    key: &[u8],
    series: &Series,
    sample: Sample,
    policy: Option<Policy>,
) -> Outcome<u64> {
    compaction::follow_source(batch, key, series)?;
    if sample.time < series.horizon() {
        return Err(error!("Timestamp is older than retention"));
    }
    let host = batch.host;
    let policy = || {
        policy
            .or(series.options.policy)
            .unwrap_or_else(|| Policy::configured(host))
    };
    if let Some(last) = series.last
        && series.options.tolerance.covers(last, sample)
        && policy() == Policy::Last
    {
        return Ok(last.time);
    }
    if series.ends_before(sample.time) {
        compaction::append(batch, key, series, sample)?;
    } else {
        batch.edit(key, series.plan_upsert(host, sample, policy())?);
        compaction::revise(batch, key, series, Interval::new(sample.time, sample.time))?;
    }
    Ok(sample.time)
}

pub fn add(call: &mut Call<'_, '_>) -> Outcome {
    let (key, options) = (call.request.arg(1), call.request.skip(4));
    let sample = parse_sample(call.host, call.request.skip(2))?;
    let time = match find(call, key, NO_SERIES)? {
        Some(series) => insert(
            &mut Batch::of(call),
            key,
            series,
            sample,
            Policy::parse(options, "ON_DUPLICATE")?,
        )?,
        None => create_for(call, options, sample)?,
    };
    call.writes.notify(EventClasses::MODULE, "ts.add", key);
    call.reply.integer(time.cast_signed());
    Ok(())
}

pub fn madd(call: &mut Call<'_, '_>) -> Outcome {
    let triples = call.request.skip(1);
    if !triples.len().is_multiple_of(3) {
        return Err(Error::Arity);
    }
    let count = triples.len() / 3;
    call.host.allow_work(count * APPEND_NANOSECONDS)?;
    call.reply.array(count);
    let mut batch = Batch::new(call.host, call.writes);
    batch.rereads_appends = count > 1;
    for index in 0..count {
        match add_triple(&mut batch, triples.skip(3 * index)) {
            Ok(time) => call.reply.integer(time.cast_signed()),
            Err(Error::Line(line)) => call.reply.error(&*line),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn add_triple(batch: &mut Batch<'_>, triple: Request<'_>) -> Outcome<u64> {
    let (key, sample) = (triple.arg(0), parse_sample(batch.host, triple.skip(1))?);
    let series = batch.get(key)?.ok_or(NO_SERIES)?;
    let time = insert(batch, key, &series, sample, None)?;
    batch.notify("ts.add", key);
    Ok(time)
}

pub fn incrby(call: &mut Call<'_, '_>) -> Outcome {
    increase(call, 1.0, "ts.incrby")
}

pub fn decrby(call: &mut Call<'_, '_>) -> Outcome {
    increase(call, -1.0, "ts.decrby")
}

fn increase(call: &mut Call<'_, '_>, sign: f64, event: &'static str) -> Outcome {
    let (key, options) = (call.request.arg(1), call.request.skip(3));
    let series = find(call, key, WRONG_TYPE)?;
    let amount = parse_f64(call.request.arg(2)).ok_or(error!("invalid increase/decrease value"))?;
    let last = series.and_then(|it| it.last).unwrap_or_default();
    let time = match after(options, "TIMESTAMP").map(|it| it.get(0).unwrap_or_default()) {
        None | Some(b"*") => {
            let now = call.host.now_ms();
            last.time.clamp(now, now + CLOCK_LAG_MAX_MS)
        }
        // Replication from Redis knows only the earliest time that an increment can have.
        Some([b'>', b'=', earliest @ ..]) => parse_time(call.host, earliest)?.max(last.time),
        Some(argument) => parse_time(call.host, argument)?,
    };
    if time < last.time {
        return Err(Error::line(
            "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
        ));
    }
    if !last.is_number() {
        return Err(error!("cannot increment/decrement NaN value"));
    }
    let sample = Sample {
        time,
        value: last.value + sign * amount,
    };
    let time = match series {
        Some(series) => insert(
            &mut Batch::of(call),
            key,
            series,
            sample,
            Some(Policy::Last),
        )?,
        None => create_for(call, options, sample)?,
    };
    call.writes.notify(EventClasses::MODULE, event, key);
    call.reply.integer(time.cast_signed());
    Ok(())
}

pub fn del(call: &mut Call<'_, '_>) -> Outcome {
    let (key, interval) = (
        call.request.arg(1),
        arguments::interval(call.request.skip(2))?,
    );
    let series = existing(call, key)?;
    let mut batch = Batch::of(call);
    compaction::follow_source(&mut batch, key, series)?;
    for rule in &series.rules {
        if rule.grid.bucket(interval.from).from < series.horizon()
            && compaction::is_linked(&mut batch, key, rule)?
        {
            return Err(error!(
                "When a series has compactions, deleting samples or compaction buckets beyond the series retention period \
                 is not possible"
            ));
        }
    }
    let (count, steps) = series.plan_delete(batch.host, interval)?;
    if count > 0 {
        batch.edit(key, steps);
        compaction::revise(&mut batch, key, series, interval)?;
    }
    batch.notify("ts.del", key);
    call.reply.integer(count.cast_signed());
    Ok(())
}
