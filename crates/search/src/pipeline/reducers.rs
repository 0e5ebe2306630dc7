//! The functions of `REDUCE`.

use std::sync::Arc;

use hashbrown::HashSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Row;
use super::steps::{SortKeys, compare, parse_sort_keys};
use crate::args::{self, Args, property};
use crate::error::{Result, at_most, invalid};
use crate::query::{Columns, Window};
use crate::value::Value;

const SAMPLE_MAX: usize = 1000;

pub(crate) enum Reducer {
    Count,
    CountDistinct(usize),
    /// A statistic of those values of a column that are numbers.
    Statistic(usize, fn(&[f64]) -> f64),
    /// A statistic that can also be taken of its own results for parts of the rows.
    Fold(usize, fn(&[f64]) -> f64),
    Mean(usize),
    /// The sum of one column divided by that of another.
    Ratio(usize, usize),
    Quantile(usize, f64),
    ToList(usize),
    FirstValue(usize, SortKeys),
    RandomSample(usize, usize),
    Collect(Collect),
}

pub(crate) struct Collect {
    fields: Vec<(Arc<[u8]>, usize)>,
    distinct: bool,
    order: SortKeys,
    window: Option<Window>,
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
            "COUNT" => Reducer::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Reducer::CountDistinct(column(&mut args)?),
            "SUM" => Reducer::Fold(column(&mut args)?, sum),
            "MIN" => Reducer::Fold(column(&mut args)?, |numbers| {
                numbers.iter().copied().fold(f64::INFINITY, f64::min)
            }),
            "MAX" => Reducer::Fold(column(&mut args)?, |numbers| {
                numbers.iter().copied().fold(f64::NEG_INFINITY, f64::max)
            }),
            "AVG" => Reducer::Mean(column(&mut args)?),
            "STDDEV" => Reducer::Statistic(column(&mut args)?, standard_deviation),
            "QUANTILE" => {
                let (column, fraction) = (column(&mut args)?, args.number(function)?);
                if !(0.0..=1.0).contains(&fraction) {
                    return Err(invalid!("Percentage must be between 0.0 and 1.0"));
                }
                // The result is exact, so Redis' resolution is not needed.
                args.next()
                    .map(|resolution| args::count(resolution, function))
                    .transpose()?;
                Reducer::Quantile(column, fraction)
            }
            "TOLIST" => Reducer::ToList(column(&mut args)?),
            "FIRST_VALUE" => {
                let value = column(&mut args)?;
                let order = if args.eat("BY") {
                    vec![(column(&mut args)?, args.descending())]
                } else {
                    Vec::new()
                };
                Reducer::FirstValue(value, order)
            }
            "RANDOM_SAMPLE" => {
                let (column, size) = (column(&mut args)?, args.count(function)?);
                at_most(size, SAMPLE_MAX, "Sample size")?;
                Reducer::RandomSample(column, size)
            }
            "COLLECT" => Reducer::Collect(Collect::parse(&mut args, columns)?),
            _ => return Err(invalid!("No such reducer: {function}")),
        };
        args.end()?;
        Ok(reducer)
    }

    /// Returns the reducers for one node's rows, whose results begin at column `at`, and the one that combines those.
    pub(super) fn split(&self, at: usize) -> Option<(Vec<Reducer>, Reducer)> {
        Some(match *self {
            Reducer::Count => (vec![Reducer::Count], Reducer::Fold(at, sum)),
            Reducer::Fold(column, fold) => {
                (vec![Reducer::Fold(column, fold)], Reducer::Fold(at, fold))
            }
            Reducer::Mean(column) => {
                let count = Reducer::Statistic(column, |numbers| numbers.len() as f64);
                (
                    vec![Reducer::Fold(column, sum), count],
                    Reducer::Ratio(at, at + 1),
                )
            }
            _ => return None,
        })
    }

    pub(super) fn reduce(&self, rows: &[&Row]) -> Value {
        let values = |column: usize| {
            rows.iter()
                .filter_map(move |row| row.get(column))
                .filter(|value| **value != Value::Null)
        };
        let numbers = |column| {
            values(column)
                .flat_map(Value::items)
                .filter_map(Value::to_number)
                .collect::<Vec<_>>()
        };
        match *self {
            Reducer::Count => Value::Number(rows.len() as f64),
            Reducer::CountDistinct(column) => {
                Value::Number(values(column).collect::<HashSet<_>>().len() as f64)
            }
            Reducer::Mean(column) => Value::Number(mean(&numbers(column))),
            Reducer::Ratio(above, below) => {
                Value::Number(sum(&numbers(above)) / sum(&numbers(below)))
            }
            Reducer::Statistic(column, statistic) | Reducer::Fold(column, statistic) => {
                Value::Number(statistic(&numbers(column)))
            }
            Reducer::Quantile(column, fraction) => {
                Value::Number(quantile(&mut numbers(column), fraction))
            }
            Reducer::ToList(column) => {
                let mut seen = HashSet::new();
                Value::List(
                    values(column)
                        .flat_map(Value::items)
                        .filter(|value| seen.insert(*value))
                        .cloned()
                        .collect(),
                )
            }
            Reducer::FirstValue(column, ref order) => {
                let first = rows.iter().min_by(|one, other| compare(order, one, other));
                first
                    .and_then(|row| row.get(column))
                    .cloned()
                    .unwrap_or(Value::Null)
            }
            Reducer::RandomSample(column, size) => {
                // The crate has no source of randomness, so the versions of the documents seed the order.
                let seed = rows
                    .iter()
                    .fold(0u64, |seed, row| seed.wrapping_add(row.version));
                let mut sample: Vec<_> = values(column).enumerate().collect();
                sample.sort_by_cached_key(|(at, _)| xxh3_64_with_seed(&at.to_le_bytes(), seed));
                Value::List(
                    sample
                        .into_iter()
                        .take(size)
                        .map(|(_, value)| value.clone())
                        .collect(),
                )
            }
            Reducer::Collect(ref collect) => collect.reduce(rows),
        }
    }
}

impl Collect {
    fn parse(args: &mut Args<'_>, columns: &mut Columns<'_>) -> Result<Collect> {
        if !args.eat("FIELDS") {
            return Err(invalid!("Bad arguments for COLLECT: FIELDS is required"));
        }
        let fields = if args.eat("*") {
            columns.output().columns.clone()
        } else {
            let names = args.list("FIELDS")?.iter().map(|name| property(name));
            names
                .map(|name| Ok((name.into(), columns.resolve(name)?)))
                .collect::<Result<_>>()?
        };
        let distinct = args.eat("DISTINCT");
        let order = if args.eat("SORTBY") {
            parse_sort_keys(args.list("SORTBY")?, columns)?
        } else {
            Vec::new()
        };
        let window = if args.eat("LIMIT") {
            Some(Window {
                offset: args.count("LIMIT")?,
                count: args.count("LIMIT")?,
            })
        } else {
            None
        };
        Ok(Collect {
            fields,
            distinct,
            order,
            window,
        })
    }

    fn reduce(&self, rows: &[&Row]) -> Value {
        let mut rows = rows.to_vec();
        rows.sort_by(|one, other| compare(&self.order, one, other));
        let entry = |row: &Row| {
            let pairs = self.fields.iter().filter_map(|(name, column)| {
                Some([Value::Text(name.clone()), row.get(*column)?.clone()])
            });
            Value::Map(pairs.flatten().collect())
        };
        let mut seen = HashSet::new();
        let entries = rows
            .into_iter()
            .map(entry)
            .filter(|entry| !self.distinct || seen.insert(entry.clone()));
        let window = self.window.unwrap_or(Window::first(usize::MAX));
        Value::List(entries.skip(window.offset).take(window.count).collect())
    }
}

fn sum(numbers: &[f64]) -> f64 {
    numbers.iter().sum()
}

fn mean(numbers: &[f64]) -> f64 {
    sum(numbers) / numbers.len() as f64
}

/// Returns the standard deviation of a sample.
fn standard_deviation(numbers: &[f64]) -> f64 {
    if numbers.len() < 2 {
        return 0.0;
    }
    let mean = mean(numbers);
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
