//! The lag of a standby and the length of a switchover under load, as clients at both sites see them.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use super::{
    CONNECTIONS, PREFIX, PROBE_EVERY,
    pair::{Pair, Protection, Shape, Side},
    poll,
};
use crate::{
    cases::{Case, Entry, Settings},
    control::Control,
    error::{Error, Result},
    generator::{Pacing, Until},
    interrupt,
    proc::Others,
    report::{Metric, OTHER_CPU, Sample, hint},
    timeline::series::milliseconds,
    workload::Workload,
};

const METRICS: &[Metric] = &[
    hint("ops/s", 0),
    hint("lag p50 ms", 1),
    hint("lag p99 ms", 1),
    hint("lag max ms", 1),
    hint("switchover ms", 0),
    hint("without writes ms", 0),
    OTHER_CPU,
];
const COUNTER: &[u8] = b"probe";
const SWITCHOVER: &[&[u8]] = &[b"COTERIE.REGION", b"SWITCHOVER"];

/// A value of the counter, and when a client got it.
type Seen = (i64, Instant);

pub fn entry(name: &str, shape: Shape) -> Entry {
    let description = format!(
        "time from a write's reply until the standby returns it, and a switchover, beside SET on \
         {CONNECTIONS} connections, {}",
        shape.label()
    );
    Entry::new(format!("{PREFIX}{name}lag"), description, move |settings| {
        Lag {
            shape,
            loads: [
                (
                    "fixed rate",
                    Pacing::Fixed {
                        rate: settings.region_rate,
                        tick: PROBE_EVERY,
                    },
                ),
                ("saturated, pipeline 1", Pacing::Closed { pipeline: 1 }),
                ("saturated, pipeline 30", Pacing::Closed { pipeline: 30 }),
            ],
            writes: shape.writes(settings),
            pair: None,
        }
    })
}

struct Lag {
    shape: Shape,
    loads: [(&'static str, Pacing); 3],
    writes: Box<dyn Workload>,
    pair: Option<Pair>,
}

impl Case for Lag {
    fn metrics(&self) -> &'static [Metric] {
        METRICS
    }

    fn labels(&self) -> Vec<String> {
        self.loads.map(|(label, _)| label.to_owned()).into()
    }

    fn prepare(&mut self, settings: &Settings) -> Result<()> {
        self.pair = Some(Pair::start(settings, self.shape, Protection::Standby)?);
        Ok(())
    }

    fn measure(&mut self, settings: &Settings, contender: usize) -> Result<Sample> {
        let Some(
            pair @ Pair {
                primary,
                standby: Some(standby),
                ..
            },
        ) = &self.pair
        else {
            unreachable!("the case was prepared")
        };
        let (pacing, length) = (
            self.loads[contender].1,
            Duration::from_secs_f64(settings.seconds),
        );
        let mut generator = primary.generator()?;
        let mut load = |until: Until<'_>| generator.run(&mut *self.writes, pacing, until);
        // TCP's window takes some round trips to open.
        load(Until::Elapsed(length / 4))?;
        let others = Others::watch(pair.pids());
        let (tally, lags) = beside(&mut load, || lags(primary, standby, length));
        let (tally, lags, other_percent) = (tally?, lags?, others.percent());
        // A standby that is slower than its primary has a backlog, which would grow with the length of the run.
        generator.drain()?;
        primary.wait_for_standby()?;
        let (refused, times) = beside(
            |until| generator.run(&mut *self.writes, pacing, until),
            || switch_over(primary, standby),
        );
        unless_read_only(refused)?;
        let (command, without_writes) = times?;
        // Requests that are still queued must not count as new writes after the return.
        drop(generator);
        standby.wait_for_standby()?;
        pair.compare()?;
        // Each side stays on its processors, so the next round needs the first roles.
        primary.control()?.status(SWITCHOVER)?;
        primary.wait_for_standby()?;
        let lag_at = |percent: usize| lags[(lags.len() * percent).div_ceil(100) - 1];
        let times =
            [lag_at(50), lag_at(99), lag_at(100), command, without_writes].map(milliseconds);
        Ok([&[tally.per_second()][..], &times, &[other_percent]].concat())
    }
}

/// Runs a load for as long as `work` takes.
fn beside<L, T: Send>(
    load: impl FnOnce(Until<'_>) -> L,
    work: impl FnOnce() -> T + Send,
) -> (L, T) {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let working = scope.spawn(|| {
            let result = work();
            is_done.store(true, Ordering::Release);
            result
        });
        (
            load(Until::Set(&is_done)),
            working.join().expect("it does not panic"),
        )
    })
}

fn increment(client: &mut Control) -> Result<Seen> {
    Ok((client.integer(&[b"INCR", COUNTER])?, Instant::now()))
}

fn unless_read_only<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(Error::Refused(text)) if text.starts_with("READONLY") => Ok(None),
        other => other.map(Some),
    }
}

/// Returns the lag of each increment, in ascending order. The writer never waits for the standby, so a stall there
/// counts for all writes that it delays.
fn lags(primary: &Side, standby: &Side, length: Duration) -> Result<Vec<Duration>> {
    let (mut writer, mut reader) = (primary.control()?, standby.control()?);
    let mut reads: Vec<Seen> = Vec::new();
    let mut read = || {
        reader
            .number(COUNTER)
            .inspect(|value| reads.push((*value, Instant::now())))
    };
    let writes = thread::scope(|scope| {
        let writing = scope.spawn(|| -> Result<_> {
            let mut writes = vec![increment(&mut writer)?];
            while writes[0].1.elapsed() < length {
                interrupt::check()?;
                thread::sleep(PROBE_EVERY);
                writes.push(increment(&mut writer)?);
            }
            Ok(writes)
        });
        while !writing.is_finished() {
            read()?;
            thread::sleep(PROBE_EVERY);
        }
        writing.join().expect("it does not panic")
    })?;
    let (last, _) = writes[writes.len() - 1];
    poll("the last write", || Ok((read()? >= last).then_some(())))?;
    if !reads.is_sorted() {
        return Err(Error::WrongReply(
            "a counter has fallen at the standby".to_owned(),
        ));
    }
    let first_read = |value| reads[reads.partition_point(|(read, _)| *read < value)].1;
    let mut lags = Vec::from_iter(
        writes
            .iter()
            .map(|(value, at)| first_read(*value).saturating_duration_since(*at)),
    );
    lags.sort();
    Ok(lags)
}

/// Returns the time of the command, and that from the old primary's last write to the new one's first.
fn switch_over(primary: &Side, standby: &Side) -> Result<(Duration, Duration)> {
    let (mut old, mut new, mut operator) =
        (primary.control()?, standby.control()?, standby.control()?);
    let mut last = increment(&mut old)?;
    let (command, first) = thread::scope(|scope| -> Result<_> {
        let switching = scope.spawn(|| {
            let began = Instant::now();
            operator.status(SWITCHOVER).map(|()| began.elapsed())
        });
        let mut first = None;
        while first.is_none() && !switching.is_finished() {
            match unless_read_only(increment(&mut old))? {
                Some(seen) => last = seen,
                None => first = unless_read_only(increment(&mut new))?,
            }
            thread::sleep(PROBE_EVERY);
        }
        Ok((switching.join().expect("it does not panic")?, first))
    })?;
    let first = first.map_or_else(|| increment(&mut new), Ok)?;
    if first.0 != last.0 + 1 {
        return Err(Error::WrongReply(format!(
            "a counter went from {} to {} in a switchover",
            last.0, first.0
        )));
    }
    Ok((command, first.1 - last.1))
}
