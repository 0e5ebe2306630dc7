//! Turns the samples of a range into a row for each bucket.

use coterie_base::compaction::Aggregator;
use coterie_types::command::Outcome;

use crate::accumulator::{Accumulator, State};
use crate::area::interpolate;
use crate::rows::RowWriter;
use crate::rule::Grid;
use crate::sample::{Interval, Order, Sample, TIME_MAX};
use crate::scan::{Scan, View};

/// The most values that `EMPTY` adds to the range of one series, since no stored data bounds them.
const EMPTY_VALUES_MAX: u64 = 10_000_000;

pub struct Aggregation {
    pub aggregators: Vec<Aggregator>,
    pub grid: Grid,
    /// From the start of a bucket to the timestamp of its row.
    pub offset: u64,
    pub reports_empty: bool,
    pub dialect: Dialect,
}

/// The version of Redis whose aggregates a command returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// `first` and `last` follow the order of the range. `EMPTY` reaches to the ends of the interval only with `twa`.
    Redis8_8,
    /// `first` and `last` follow the timestamps. `EMPTY` reaches to each end of the interval that has a sample beyond it.
    Redis8_10,
}

impl Aggregation {
    /// Exchanges `first` and `last` if a pass in this order meets the samples in reverse.
    fn mirrored(&self, aggregator: Aggregator, order: Order) -> Aggregator {
        match (self.dialect, order, aggregator) {
            (Dialect::Redis8_10, Order::Descending, Aggregator::First) => Aggregator::Last,
            (Dialect::Redis8_10, Order::Descending, Aggregator::Last) => Aggregator::First,
            _ => aggregator,
        }
    }

    pub fn read<'a>(
        &'a self,
        view: View<'a>,
        interval: Interval,
        order: Order,
        rows: RowWriter<'a>,
    ) -> Outcome {
        let mut pass = Pass {
            aggregation: self,
            view,
            interval,
            order,
            scan: view.scan(interval, order),
            rows,
            accumulators: self
                .aggregators
                .iter()
                .map(|it| Accumulator::new(self.mirrored(*it, order)))
                .collect(),
            uses_neighbours: self.aggregators.contains(&Aggregator::TimeWeighted)
                || self.reports_empty && self.dialect == Dialect::Redis8_10,
            behind: None,
            ahead: Ahead::Unknown,
            empty_rows_left: EMPTY_VALUES_MAX / self.aggregators.len() as u64,
        };
        pass.run()
    }
}

/// The next sample that is not NaN. It is remembered, so that a run of NaNs is searched only once.
#[derive(Clone, Copy)]
enum Ahead {
    Unknown,
    Known(Option<Sample>),
}

struct Pass<'a> {
    aggregation: &'a Aggregation,
    view: View<'a>,
    interval: Interval,
    order: Order,
    scan: Scan<'a>,
    rows: RowWriter<'a>,
    accumulators: Vec<Accumulator>,
    /// Whether samples outside the interval matter.
    uses_neighbours: bool,
    /// The latest sample that was not NaN.
    behind: Option<Sample>,
    ahead: Ahead,
    empty_rows_left: u64,
}

impl Pass<'_> {
    fn run(&mut self) -> Outcome {
        if self.uses_neighbours {
            self.behind = self.view.neighbour(self.interval, self.order.reversed())?;
        }
        let mut previous = None;
        while self.rows.left > 0 {
            let bucket = self
                .scan
                .peek()?
                .map(|it| self.aggregation.grid.bucket(it.time));
            if self.aggregation.reports_empty {
                self.fill_gap(previous, bucket)?;
            }
            let Some(bucket) = bucket.filter(|_| self.rows.left > 0) else {
                break;
            };
            self.accumulate(bucket, previous.is_none())?;
            if self.aggregation.reports_empty || self.accumulators.iter().any(|it| it.count > 0) {
                self.report(bucket)?;
            }
            previous = Some(bucket);
        }
        Ok(())
    }

    /// Returns where the pass enters and leaves a bucket.
    fn edges(&self, bucket: Interval) -> (u64, u64) {
        self.order.arrange(
            bucket.from.max(self.interval.from),
            (bucket.to + 1).min(self.interval.to),
        )
    }

    fn accumulate(&mut self, bucket: Interval, is_first: bool) -> Outcome {
        let edge = self.edges(bucket).0;
        for accumulator in &mut self.accumulators {
            *accumulator = match is_first {
                true => Accumulator::behind(accumulator.aggregator, self.behind, edge),
                false => accumulator.successor(edge),
            };
        }
        while let Some(mut run) = self.scan.next_run(bucket)? {
            for accumulator in &mut self.accumulators {
                accumulator.add_all(run.as_slice().iter().rev().copied());
            }
            if let Some(sample) = run.find(Sample::is_number) {
                (self.behind, self.ahead) = (Some(sample), Ahead::Unknown);
            }
        }
        Ok(())
    }

    fn ahead(&mut self) -> Outcome<Option<Sample>> {
        let sample = match (self.ahead, self.scan.peek()?) {
            _ if !self.uses_neighbours => None,
            (Ahead::Known(sample), _) => sample,
            (_, Some(next)) if next.is_number() => Some(next),
            (_, Some(next)) => self
                .view
                .neighbour(Interval::new(next.time, next.time), self.order)?,
            (_, None) => self.view.neighbour(self.interval, self.order)?,
        };
        self.ahead = Ahead::Known(sample);
        Ok(sample)
    }

    fn begin_row(&mut self, bucket: Interval) -> Outcome {
        self.rows
            .begin((bucket.from + self.aggregation.offset).min(TIME_MAX))
    }

    fn report(&mut self, bucket: Interval) -> Outcome {
        let ahead = self.ahead()?;
        let next = self.scan.peek()?.or(ahead);
        self.begin_row(bucket)?;
        for accumulator in &self.accumulators {
            let value = accumulator.value_before(next, self.edges(bucket).1);
            self.rows
                .value(value.unwrap_or_else(|| self.empty_value(accumulator, bucket, ahead)));
        }
        Ok(())
    }

    /// Reports the buckets between two that have samples, or between one and a neighbour outside the interval.
    fn fill_gap(&mut self, previous: Option<Interval>, next: Option<Interval>) -> Outcome {
        let (grid, order, ahead) = (self.aggregation.grid, self.order, self.ahead()?);
        let start = previous
            .map(|it| order.beyond(it))
            .or(self.behind.map(|_| self.interval));
        let end = next
            .map(|it| order.reversed().beyond(it))
            .or(ahead.map(|_| self.interval));
        let Some(mut gap) = start.zip(end).map(|it| it.0.intersection(it.1)) else {
            return Ok(());
        };
        let count = ((gap.to + 1).saturating_sub(gap.from) / grid.duration).min(self.rows.left);
        self.empty_rows_left = (self.empty_rows_left.checked_sub(count)).ok_or(error!(
            "too many empty buckets: use COUNT, a shorter range or a longer bucketDuration"
        ))?;
        while !gap.is_empty() && self.rows.left > 0 {
            let bucket = grid.bucket(order.arrange(gap.from, gap.to).0);
            self.begin_row(bucket)?;
            for accumulator in &self.accumulators {
                self.rows
                    .value(self.empty_value(accumulator, bucket, ahead));
            }
            gap = gap.intersection(order.beyond(bucket));
        }
        Ok(())
    }

    fn empty_value(
        &self,
        accumulator: &Accumulator,
        bucket: Interval,
        ahead: Option<Sample>,
    ) -> f64 {
        let (aggregation, order) = (self.aggregation, self.order);
        match (accumulator.state, self.behind.zip(ahead)) {
            (State::Count | State::Sum(_), _) => 0.0,
            (State::First(_) | State::Last(_), _) if aggregation.dialect == Dialect::Redis8_10 => {
                let is_last =
                    aggregation.mirrored(accumulator.aggregator, order) == Aggregator::Last;
                let earlier = order.arrange(self.behind, ahead).0;
                earlier.filter(|_| is_last).map_or(f64::NAN, |it| it.value)
            }
            (State::Last(value), _) => value,
            (State::Area(_), Some((behind, ahead))) => {
                let (entry, exit) = self.edges(bucket);
                interpolate(behind, ahead, entry)
                    .value
                    .midpoint(interpolate(behind, ahead, exit).value)
            }
            _ => f64::NAN,
        }
    }
}
