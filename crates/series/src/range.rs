//! The arguments of `TS.RANGE` and its relatives.

use coterie_base::compaction::Aggregator;
use coterie_protocol::Request;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_types::command::{Error, Outcome, Resources};

use crate::Series;
use crate::aggregation::{Aggregation, Dialect};
use crate::arguments::{self, after, is, position};
use crate::rows::RowWriter;
use crate::rule::Grid;
use crate::sample::{Interval, Order, Sample, TIME_MAX};
use crate::scan::{Filter, View};

const AGGREGATORS_MAX: usize = 16;

pub struct Range {
    interval: Interval,
    pub order: Order,
    pub wants_latest: bool,
    filter: Filter,
    /// The most rows.
    pub count: u64,
    pub(crate) aggregation: Option<Aggregation>,
}

impl Range {
    /// Returns the range of the first samples from a time on.
    pub(crate) fn since(time: u64, count: u64) -> Range {
        Range {
            interval: Interval::new(time, TIME_MAX),
            order: Order::Ascending,
            wants_latest: false,
            filter: Filter::default(),
            count,
            aggregation: None,
        }
    }

    /// Reads two timestamps and the options behind them.
    pub fn parse(arguments: Request<'_>, order: Order) -> Outcome<Range> {
        let interval = arguments::interval(arguments)?;
        let count = count(arguments)?;
        let mut aggregation = aggregation(arguments)?;
        if let Some(rest) = after(arguments, "ALIGN") {
            let alignment = alignment(rest.get(0).ok_or(Error::Arity)?, arguments)?;
            let aggregation = aggregation
                .as_mut()
                .ok_or(error!("ALIGN parameter can only be used with AGGREGATION"))?;
            aggregation.grid.alignment = alignment;
        }
        let wants_latest = after(arguments, "LATEST").is_some();
        Ok(Range {
            interval,
            order,
            wants_latest,
            filter: filter(arguments)?,
            count,
            aggregation,
        })
    }

    pub fn aggregators(&self) -> &[Aggregator] {
        self.aggregation.as_ref().map_or(&[], |it| &it.aggregators)
    }

    /// Returns the number of values in a row.
    pub fn width(&self) -> usize {
        self.aggregators().len().max(1)
    }

    /// Returns whether it can include the open bucket of a source of this series.
    pub(crate) fn needs_latest(&self, series: &Series) -> bool {
        self.wants_latest && series.ends_before(self.interval.to)
    }

    /// Appends its rows.
    pub fn read(
        &self,
        series: &Series,
        latest: Option<Sample>,
        host: &dyn Resources,
        out: &mut Vec<u8>,
    ) -> Outcome {
        let view = View {
            filter: &self.filter,
            latest,
            ..View::new(series, host)
        };
        let mut rows = RowWriter {
            out,
            host,
            width: self.width(),
            left: self.count,
        };
        if let Some(aggregation) = &self.aggregation {
            return aggregation.read(view, self.interval, self.order, rows);
        }
        let mut scan = view.scan(self.interval, self.order);
        while rows.left > 0
            && let Some(sample) = scan.next_sample()?
        {
            rows.begin(sample.time)?;
            rows.value(sample.value);
        }
        Ok(())
    }
}

fn count(arguments: Request<'_>) -> Outcome<u64> {
    // The word is also the name of an aggregator.
    let is_option = |at: &usize| {
        is(arguments.arg(*at), "COUNT")
            && !["AGGREGATION", "REDUCE"]
                .iter()
                .any(|it| is(arguments.arg(at - 1), it))
    };
    let Some(at) = (1..arguments.len()).find(is_option) else {
        return Ok(u64::MAX);
    };
    match parse_i64(
        arguments
            .get(at + 1)
            .ok_or(error!("COUNT argument is missing"))?,
    ) {
        Some(count @ 1..) => Ok(count.cast_unsigned()),
        Some(_) => Err(error!("Invalid COUNT value")),
        None => Err(error!("Couldn't parse COUNT")),
    }
}

/// Reads names that are separated by commas.
pub fn aggregators(list: &[u8]) -> Outcome<Vec<Aggregator>> {
    let mut aggregators = Vec::new();
    for name in list.split(|it| *it == b',') {
        if name.is_empty() && !list.is_empty() {
            return Err(error!("Empty aggregation type in list"));
        }
        if aggregators.len() == AGGREGATORS_MAX {
            return Err(error!("Too many aggregation types"));
        }
        aggregators.push(Aggregator::named(name).ok_or(error!("Unknown aggregation type"))?);
    }
    Ok(aggregators)
}

/// Reads the two arguments that follow `AGGREGATION`.
pub fn aggregators_and_grid(arguments: Request<'_>) -> Outcome<(Vec<Aggregator>, Grid)> {
    let duration = arguments
        .get(1)
        .and_then(parse_i64)
        .ok_or(error!("Couldn't parse AGGREGATION"))?;
    let aggregators = aggregators(arguments.arg(0))?;
    let grid = Grid::checked(duration.try_into().unwrap_or(0), 0);
    Ok((
        aggregators,
        grid.map_err(|_| error!("bucketDuration must be greater than zero"))?,
    ))
}

fn aggregation(arguments: Request<'_>) -> Outcome<Option<Aggregation>> {
    let Some(at) = position(arguments, "AGGREGATION") else {
        return Ok(None);
    };
    let (aggregators, grid) = aggregators_and_grid(arguments.skip(at + 1))?;
    let distance = |word| position(arguments, word).map(|it| it.saturating_sub(at));
    let reports_empty = match distance("EMPTY") {
        None => false,
        Some(3 | 5) => true,
        Some(_) => {
            return Err(error!(
                "EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag"
            ));
        }
    };
    let offset = match distance("BUCKETTIMESTAMP") {
        None => 0,
        Some(distance @ (3 | 4)) => match arguments.get(at + distance + 1).ok_or(Error::Arity)? {
            word if word == b"-" || is(word, "start") => 0,
            word if word == b"~" || is(word, "mid") => grid.duration / 2,
            word if word == b"+" || is(word, "end") => grid.duration,
            _ => return Err(error!("unknown BUCKETTIMESTAMP parameter")),
        },
        Some(_) => {
            return Err(error!(
                "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag"
            ));
        }
    };
    Ok(Some(Aggregation {
        aggregators,
        grid,
        offset,
        reports_empty,
        dialect: Dialect::Redis8_8,
    }))
}

fn alignment(word: &[u8], bounds: Request<'_>) -> Outcome<u64> {
    let (text, error) = if word == b"-" || is(word, "start") {
        (
            bounds.arg(0),
            error!("start alignment can only be used with explicit start timestamp"),
        )
    } else if word == b"+" || is(word, "end") {
        (
            bounds.arg(1),
            error!("end alignment can only be used with explicit end timestamp"),
        )
    } else {
        (word, error!("unknown ALIGN parameter"))
    };
    arguments::time(text).ok_or(error)
}

fn filter(arguments: Request<'_>) -> Outcome<Filter> {
    let mut filter = Filter::default();
    if let Some(rest) = after(arguments, "FILTER_BY_VALUE") {
        let max = rest
            .get(1)
            .ok_or(error!("FILTER_BY_VALUE one or more arguments are missing"))?;
        let min = parse_f64(rest.arg(0)).ok_or(error!("Couldn't parse MIN"))?;
        filter.values = Some(min..=parse_f64(max).ok_or(error!("Couldn't parse MAX"))?);
    }
    if let Some(rest) = after(arguments, "FILTER_BY_TS") {
        let times = filter
            .times
            .insert(rest.iter().map_while(arguments::time).collect());
        if times.is_empty() {
            return Err(error!("FILTER_BY_TS one or more arguments are missing"));
        }
        times.sort_unstable();
    }
    Ok(filter)
}
