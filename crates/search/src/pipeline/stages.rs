//! Streams rows through the steps of a query. Only groups, sorts and the result hold any.

use std::mem::take;
use std::sync::Arc;

use coterie_base::working_memory::MemoryPool;

use super::groups::{Groups, Phase};
use super::steps::{SortKeys, compare};
use super::{Row, RowQueue, Snippets, Step};
use crate::error::Result;
use crate::expression::Expression;
use crate::meter::Meter;
use crate::query::{Query, Window};

/// A running step.
enum Stage<'q> {
    Apply(&'q Expression, usize),
    Filter {
        condition: &'q Expression,
        passed: u64,
    },
    Limit {
        window: Window,
        seen: usize,
    },
    Group(Groups<'q>),
    /// Passes on the first `count` rows by the keys, but leaves their order alone.
    Top {
        keys: &'q SortKeys,
        count: usize,
        rows: RowQueue,
    },
    Sort(&'q SortKeys, RowQueue),
    Snippets(&'q Snippets),
}

pub(super) struct Pipeline<'q> {
    stages: Vec<Stage<'q>>,
    output: RowQueue,
}

impl<'q> Pipeline<'q> {
    pub fn new(steps: &'q [Step], pool: &Arc<MemoryPool>) -> Self {
        let mut stages = Vec::new();
        for (at, step) in steps.iter().enumerate() {
            stages.extend(Stage::top(&steps[at..], pool));
            stages.push(Stage::new(step, Phase::Whole, pool));
        }
        Pipeline {
            stages,
            output: RowQueue::new(pool),
        }
    }

    /// Makes the part of a query that each node runs on its own rows.
    pub(crate) fn before_merge(query: &'q Query, pool: &Arc<MemoryPool>) -> Self {
        let Some((local, rest)) = query.split_steps() else {
            return Pipeline::new(&[], pool);
        };
        let mut pipeline = Pipeline::new(local, pool);
        pipeline.stages.extend(match rest.first() {
            Some(step) if query.groups_in_parts(step) => {
                Some(Stage::new(step, Phase::Partial, pool))
            }
            Some(Step::Limit(window)) => Some(Stage::Limit {
                window: Window::first(window.end()),
                seen: 0,
            }),
            _ => Stage::top(rest, pool),
        });
        pipeline
    }

    /// Makes the part that runs on the merged rows.
    pub(crate) fn after_merge(query: &'q Query, pool: &Arc<MemoryPool>) -> Self {
        let Some((_, rest)) = query.split_steps() else {
            return Pipeline::new(&query.steps, pool);
        };
        let mut pipeline = Pipeline::new(rest, pool);
        if let Some(step) = rest.first().filter(|it| query.groups_in_parts(it)) {
            pipeline.stages[0] = Stage::new(step, Phase::Final, pool);
        }
        pipeline
    }

    pub fn counted_by(&self) -> Option<usize> {
        match self.stages.first()? {
            Stage::Group(groups) => groups.counted_by(),
            _ => None,
        }
    }

    /// Counts a row several times, if rows are [only counted](Self::counted_by).
    pub fn count(&mut self, row: &Row, times: u32, meter: &Meter<'_>) -> Result<()> {
        match self.stages.first_mut() {
            Some(Stage::Group(groups)) => groups.add_count(row, times, meter),
            _ => unreachable!("only a GROUPBY counts rows"),
        }
    }

    /// Passes a row through the stages. One that keeps it leaves an empty row behind.
    pub fn push(&mut self, row: &mut Row, meter: &Meter<'_>) -> Result<()> {
        meter.scoped(|| {
            for stage in &mut self.stages {
                if !stage.push(row, meter)? {
                    return Ok(());
                }
            }
            self.output.push(take(row))
        })
    }

    /// Returns the result, and the number of rows after the last `FILTER` or `GROUPBY` if there is one.
    pub fn finish(mut self, meter: &Meter<'_>) -> Result<(RowQueue, Option<u64>)> {
        let mut total = None;
        while !self.stages.is_empty() {
            match self.stages.remove(0) {
                Stage::Apply(..) | Stage::Limit { .. } | Stage::Snippets(_) => {}
                Stage::Filter { passed, .. } => total = Some(passed),
                Stage::Group(groups) => {
                    total = Some(groups.count() as u64);
                    groups.finish(meter, |mut row| self.push(&mut row, meter))?;
                }
                Stage::Top {
                    keys,
                    count,
                    mut rows,
                } => {
                    rows.keep_best(count, |one, other| compare(keys, one, other), meter)?;
                    rows.try_for_each(|mut row| self.push(&mut row, meter))?;
                }
                Stage::Sort(keys, mut rows) => {
                    rows.sort(|one, other| compare(keys, one, other), meter)?;
                    rows.try_for_each(|mut row| self.push(&mut row, meter))?;
                }
            }
        }
        Ok((self.output, total))
    }
}

impl<'q> Stage<'q> {
    fn new(step: &'q Step, phase: Phase, pool: &Arc<MemoryPool>) -> Self {
        match step {
            Step::Apply(expression, column) => Stage::Apply(expression, *column),
            Step::Filter(condition) => Stage::Filter {
                condition,
                passed: 0,
            },
            Step::Group(keys, reducers) => Stage::Group(Groups::new(phase, keys, reducers, pool)),
            Step::Sort(keys) => Stage::Sort(keys, RowQueue::new(pool)),
            &Step::Limit(window) => Stage::Limit { window, seen: 0 },
            Step::Snippets(snippets) => Stage::Snippets(snippets),
        }
    }

    /// Returns the stage that spares a first sort the rows that its limit would drop.
    fn top(steps: &'q [Step], pool: &Arc<MemoryPool>) -> Option<Self> {
        let (first, rest) = steps.split_first()?;
        match (
            first,
            rest.iter().find(|it| !matches!(it, Step::Apply(..)))?,
        ) {
            (Step::Sort(keys), Step::Limit(window)) => Some(Stage::Top {
                keys,
                count: window.end(),
                rows: RowQueue::new(pool),
            }),
            _ => None,
        }
    }

    /// Returns whether the row goes on at once.
    #[inline]
    fn push(&mut self, row: &mut Row, meter: &Meter<'_>) -> Result<bool> {
        match self {
            Stage::Apply(expression, column) => {
                let value = expression.evaluate(&row.values, meter)?;
                row.set(*column, value);
                Ok(true)
            }
            Stage::Filter { condition, passed } => {
                let holds = condition.evaluate(&row.values, meter)?.is_true();
                *passed += u64::from(holds);
                Ok(holds)
            }
            Stage::Limit { window, seen } => {
                let is_inside = (window.offset..window.end()).contains(seen);
                *seen += 1;
                Ok(is_inside)
            }
            Stage::Group(groups) => groups.add(row, meter).map(|()| false),
            Stage::Top { keys, count, rows } => {
                if rows.rows().len() / 2 >= *count {
                    rows.keep_best(*count, |one, other| compare(keys, one, other), meter)?;
                }
                rows.push(take(row)).map(|()| false)
            }
            Stage::Sort(_, rows) => rows.push(take(row)).map(|()| false),
            Stage::Snippets(snippets) => snippets.apply(row, meter).map(|()| true),
        }
    }
}
