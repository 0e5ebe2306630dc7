//! The steps `APPLY`, `FILTER`, `GROUPBY`, `SORTBY` and `LIMIT`, and their division between nodes.

use std::cmp::Ordering;

use super::{Reducer, Row, Snippets};
use crate::args::{Args, property};
use crate::error::{Result, at_most};
use crate::expression::Expression;
use crate::query::{Columns, Query, Rank, Window};
use crate::value::compare_keys;

const SORT_KEYS_MAX: usize = 32;

/// Columns, each with a flag for the descending order.
pub(crate) type SortKeys = Vec<(usize, bool)>;

pub(crate) enum Step {
    Apply(Expression, usize),
    Filter(Expression),
    /// The new rows have the keys and then the results of the reducers.
    Group(Vec<usize>, Vec<Reducer>),
    Sort(SortKeys),
    Limit(Window),
    /// `HIGHLIGHT` and `SUMMARIZE`, which come last.
    Snippets(Box<Snippets>),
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

impl Query {
    /// Returns the steps that each node runs on its own rows, and the rest. Returns `None` if only the merge can tell which
    /// hits are rows at all, or what their scores are.
    pub(super) fn split_steps(&self) -> Option<(&[Step], &[Step])> {
        let is_cut = (self.branches.iter()).any(|it| it.window.is_some() || it.nearest().is_some());
        let is_local =
            |step: &&Step| self.has_pushdown && matches!(step, Step::Apply(..) | Step::Filter(_));
        (!is_cut && !self.normalizes_after_merge()).then(|| {
            self.steps
                .split_at(self.steps.iter().take_while(is_local).count())
        })
    }

    /// Returns whether the first step of that rest is a `GROUPBY` for which nodes send groups instead of rows.
    pub(super) fn groups_in_parts(&self, step: &Step) -> bool {
        let Step::Group(_, reducers) = step else {
            return false;
        };
        matches!(self.branches[0].rank, Rank::Written)
            && (self.has_pushdown || reducers.iter().all(Reducer::is_scalar))
    }
}
