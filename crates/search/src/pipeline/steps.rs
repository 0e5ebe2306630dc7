//! Runs `APPLY`, `FILTER`, `GROUPBY`, `SORTBY` and `LIMIT` on rows.

use std::cmp::Ordering;

use hashbrown::HashMap;

use super::{Reducer, Row};
use crate::args::{Args, property};
use crate::error::{Result, at_most};
use crate::expression::Expression;
use crate::meter::Meter;
use crate::query::{Columns, Window};
use crate::value::{Value, compare_keys};

const SORT_KEYS_MAX: usize = 32;
/// A row whose keys are lists joins a group for each combination. This bounds the further memberships of all rows.
const COMBINATIONS_MAX: usize = 10_000_000;

/// Columns, each with a flag for the descending order.
pub(crate) type SortKeys = Vec<(usize, bool)>;

pub(crate) enum Step {
    Apply(Expression, usize),
    Filter(Expression),
    /// The new rows have the keys and then the results of the reducers.
    Group(Vec<usize>, Vec<Reducer>),
    Sort(SortKeys),
    Limit(Window),
}

/// Parses properties, each of which `ASC` or `DESC` may follow.
pub(crate) fn parse_sort_keys(words: &[&[u8]], columns: &mut Columns<'_>) -> Result<SortKeys> {
    let (mut words, mut keys) = (Args::new(words), Vec::new());
    while let Some(name) = words.next() {
        keys.push((columns.resolve(property(name))?, words.descending()));
        at_most(keys.len(), SORT_KEYS_MAX, "The number of sort keys")?;
    }
    Ok(keys)
}

pub(super) fn compare(keys: &[(usize, bool)], one: &Row, other: &Row) -> Ordering {
    let mut orders = keys
        .iter()
        .map(|&(column, descending)| compare_keys(one.get(column), other.get(column), descending));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

impl Step {
    /// Splits a `GROUPBY` if its reducers allow. Returns the step that each node runs on its own rows, and becomes the
    /// one that combines their groups.
    pub fn split_group(&mut self) -> Option<Step> {
        let Step::Group(keys, reducers) = self else {
            return None;
        };
        let (mut local, mut combining) = (Vec::new(), Vec::new());
        for reducer in reducers {
            let (parts, whole) = reducer.split(keys.len() + local.len())?;
            local.extend(parts);
            combining.push(whole);
        }
        let keys = std::mem::take(keys);
        *self = Step::Group((0..keys.len()).collect(), combining);
        Some(Step::Group(keys, local))
    }

    pub(super) fn run(&self, rows: &mut Vec<Row>, meter: &Meter<'_>) -> Result<()> {
        match self {
            Step::Apply(expression, column) => {
                for row in rows {
                    let value = expression.evaluate(&row.values, meter)?;
                    row.set(*column, value);
                }
            }
            Step::Filter(expression) => {
                for row in std::mem::take(rows) {
                    if expression.evaluate(&row.values, meter)?.is_true() {
                        rows.push(row);
                    }
                }
            }
            Step::Group(keys, reducers) => *rows = group(rows, keys, reducers, meter)?,
            Step::Sort(keys) => {
                meter.tick(16 * rows.len())?;
                rows.sort_by(|one, other| compare(keys, one, other));
            }
            Step::Limit(window) => window.cut(rows),
        }
        Ok(())
    }
}

/// Returns a row for each group, in the order in which the groups first appear.
fn group(
    rows: &[Row],
    keys: &[usize],
    reducers: &[Reducer],
    meter: &Meter<'_>,
) -> Result<Vec<Row>> {
    let mut places: HashMap<Vec<&Value>, usize> = HashMap::new();
    let mut groups: Vec<(Row, Vec<&Row>)> = Vec::new();
    let (mut key, mut further) = (Vec::new(), 0usize);
    for row in rows {
        let choices = keys
            .iter()
            .map(|&column| row.get(column).unwrap_or(&Value::Null).items());
        let combinations = choices
            .clone()
            .map(<[Value]>::len)
            .fold(1, usize::saturating_mul);
        further = further.saturating_add(combinations.saturating_sub(1).saturating_mul(keys.len()));
        at_most(
            further,
            COMBINATIONS_MAX,
            "The number of combinations in GROUPBY",
        )?;
        for mut combination in 0..combinations {
            meter.tick(16 + 4 * keys.len())?;
            key.clear();
            for items in choices.clone() {
                key.push(&items[combination % items.len()]);
                combination /= items.len();
            }
            let place = places.get(&key).copied().unwrap_or(groups.len());
            if place == groups.len() {
                places.insert(key.clone(), place);
                let values = key.iter().map(|&value| Some(value.clone())).collect();
                groups.push((
                    Row {
                        version: row.version,
                        values,
                        ..Row::default()
                    },
                    Vec::new(),
                ));
            }
            groups[place].1.push(row);
        }
    }
    let reduce = |(mut row, members): (Row, Vec<&Row>)| {
        for reducer in reducers {
            meter.tick(8 * members.len())?;
            let value = reducer.reduce(&members);
            meter.allocate(value.memory())?;
            row.values.push(Some(value));
        }
        Ok(row)
    };
    groups.into_iter().map(reduce).collect()
}
