//! The functions of `REDUCE`, each with its state for one group.

use coterie_base::working_memory::Reservation;
use hashbrown::HashSet;

use super::Row;
use super::collector::Collector;
use super::partial::{pack, unpack};
use crate::args::{self, Args, property};
use crate::error::{Error, Result, at_most, invalid};
use crate::meter::grow;
use crate::query::Columns;
use crate::value::Value;

const SAMPLE_MAX: usize = 1000;
/// The bytes of a value in a hash set, which may be under half full.
const SLOT_BYTES: usize = 56;

/// A query has each reducer in its empty state, and a group gets a clone.
#[derive(Clone)]
pub(crate) enum Reducer {
    Count(f64),
    /// A column, an associative function, and its result for the numbers so far.
    Fold(usize, fn(f64, f64) -> f64, f64),
    Mean {
        column: usize,
        sum: f64,
        count: f64,
    },
    Statistic(usize, Statistic, Vec<f64>),
    CountDistinct(usize, HashSet<Value>),
    Collect(Collector),
}

/// A function whose exact result needs all numbers.
#[derive(Clone, Copy)]
pub(crate) enum Statistic {
    StandardDeviation,
    Quantile(f64),
}

impl Reducer {
    pub fn parse(
        function: &str,
        arguments: &[&[u8]],
        columns: &mut Columns<'_>,
    ) -> Result<Reducer> {
        let mut args = Args::new(arguments);
        let mut column = |args: &mut Args<'_>| columns.resolve(property(args.value(function)?));
        let reducer = match function {
            "COUNT" => Reducer::Count(0.0),
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => {
                Reducer::CountDistinct(column(&mut args)?, HashSet::new())
            }
            "SUM" => Reducer::Fold(column(&mut args)?, |sum, number| sum + number, -0.0),
            "MIN" => Reducer::Fold(column(&mut args)?, f64::min, f64::INFINITY),
            "MAX" => Reducer::Fold(column(&mut args)?, f64::max, f64::NEG_INFINITY),
            "AVG" => Reducer::Mean {
                column: column(&mut args)?,
                sum: -0.0,
                count: 0.0,
            },
            "STDDEV" => {
                Reducer::Statistic(column(&mut args)?, Statistic::StandardDeviation, Vec::new())
            }
            "QUANTILE" => {
                let (column, fraction) = (column(&mut args)?, args.number(function)?);
                if !(0.0..=1.0).contains(&fraction) {
                    return Err(invalid!("Percentage must be between 0.0 and 1.0"));
                }
                // The result is exact, so Redis' resolution is not needed.
                args.next()
                    .map(|resolution| args::count(resolution, function))
                    .transpose()?;
                Reducer::Statistic(column, Statistic::Quantile(fraction), Vec::new())
            }
            "TOLIST" => Reducer::Collect(Collector::list(column(&mut args)?)),
            "FIRST_VALUE" => {
                let value = column(&mut args)?;
                let order = if args.eat("BY") {
                    vec![(column(&mut args)?, args.descending())]
                } else {
                    Vec::new()
                };
                Reducer::Collect(Collector::first(value, order))
            }
            "RANDOM_SAMPLE" => {
                let (column, size) = (column(&mut args)?, args.count(function)?);
                at_most(size, SAMPLE_MAX, "Sample size")?;
                Reducer::Collect(Collector::sample(column, size))
            }
            "COLLECT" => Reducer::Collect(Collector::parse(&mut args, columns)?),
            _ => return Err(invalid!("No such reducer: {function}")),
        };
        args.end()?;
        Ok(reducer)
    }

    /// Returns whether its state is a number or two. Nodes without pushdown exchange only such states.
    pub(super) fn is_scalar(&self) -> bool {
        matches!(
            self,
            Reducer::Count(_) | Reducer::Fold(..) | Reducer::Mean { .. }
        )
    }

    /// Adds a row. Positions must not decrease, and order the rows of different nodes.
    pub(super) fn add(&mut self, row: &Row, position: u64, memory: &mut Reservation) -> Result<()> {
        let value = |column: usize| row.get(column).filter(|it| !matches!(it, Value::Null));
        let numbers = |column| {
            (value(column).into_iter().flat_map(Value::items)).filter_map(Value::to_number)
        };
        match self {
            Reducer::Count(count) => *count += 1.0,
            Reducer::Fold(column, fold, result) => *result = numbers(*column).fold(*result, *fold),
            Reducer::Mean { column, sum, count } => {
                for number in numbers(*column) {
                    *sum += number;
                    *count += 1.0;
                }
            }
            Reducer::Statistic(column, _, all) => append(all, numbers(*column), memory)?,
            Reducer::CountDistinct(column, seen) => insert(seen, value(*column), memory)?,
            Reducer::Collect(collector) => collector.add(row, position, memory)?,
        }
        Ok(())
    }

    /// Passes on its state, for [`Reducer::merge`] on another node.
    pub(super) fn export(self, put: &mut impl FnMut(Value)) {
        match self {
            Reducer::Count(number) | Reducer::Fold(_, _, number) => put(Value::Number(number)),
            Reducer::Mean { sum, count, .. } => {
                put(Value::Number(sum));
                put(Value::Number(count));
            }
            Reducer::Statistic(_, _, all) => put(pack(all.into_iter().map(f64::to_bits))),
            Reducer::CountDistinct(_, seen) => put(Value::List(seen.into_iter().collect())),
            Reducer::Collect(collector) => collector.export().into_iter().for_each(put),
        }
    }

    pub(super) fn merge<'v>(
        &mut self,
        mut take: impl FnMut() -> Result<&'v Value>,
        memory: &mut Reservation,
    ) -> Result<()> {
        let number = |state: &Value| state.to_number().ok_or(Error::Malformed);
        match self {
            Reducer::Count(count) => *count += number(take()?)?,
            Reducer::Fold(_, fold, result) => *result = fold(*result, number(take()?)?),
            Reducer::Mean { sum, count, .. } => {
                *sum += number(take()?)?;
                *count += number(take()?)?;
            }
            Reducer::Statistic(_, _, all) => {
                append(all, unpack(take()?)?.map(f64::from_bits), memory)?
            }
            Reducer::CountDistinct(_, seen) => insert(seen, take()?.items(), memory)?,
            Reducer::Collect(collector) => collector.merge([take()?, take()?], memory)?,
        }
        Ok(())
    }

    pub(super) fn finish(self) -> Value {
        Value::Number(match self {
            Reducer::Count(number) | Reducer::Fold(_, _, number) => number,
            Reducer::Mean { sum, count, .. } => sum / count,
            Reducer::Statistic(_, Statistic::StandardDeviation, all) => standard_deviation(&all),
            Reducer::Statistic(_, Statistic::Quantile(fraction), mut all) => {
                quantile(&mut all, fraction)
            }
            Reducer::CountDistinct(_, seen) => seen.len() as f64,
            Reducer::Collect(collector) => return collector.finish(),
        })
    }
}

fn append(
    all: &mut Vec<f64>,
    numbers: impl Iterator<Item = f64>,
    memory: &mut Reservation,
) -> Result<()> {
    for number in numbers {
        grow(memory, all, 1)?;
        all.push(number);
    }
    Ok(())
}

fn insert<'v>(
    seen: &mut HashSet<Value>,
    values: impl IntoIterator<Item = &'v Value>,
    memory: &mut Reservation,
) -> Result<()> {
    for value in values {
        if !seen.contains(value) {
            memory.try_grow(SLOT_BYTES + value.memory())?;
            seen.insert(value.clone());
        }
    }
    Ok(())
}

/// Returns the standard deviation of a sample.
fn standard_deviation(numbers: &[f64]) -> f64 {
    if numbers.len() < 2 {
        return 0.0;
    }
    let mean = numbers.iter().sum::<f64>() / numbers.len() as f64;
    (numbers
        .iter()
        .map(|number| (number - mean).powi(2))
        .sum::<f64>()
        / (numbers.len() - 1) as f64)
        .sqrt()
}

/// Returns the quantile by the nearest rank.
fn quantile(numbers: &mut [f64], fraction: f64) -> f64 {
    if numbers.is_empty() {
        return f64::NAN;
    }
    let rank = ((fraction * numbers.len() as f64).ceil() as usize).clamp(1, numbers.len());
    *numbers.select_nth_unstable_by(rank - 1, f64::total_cmp).1
}
