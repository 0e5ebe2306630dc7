//! Counts the matches by their ordinals in a column, so that a facet makes one row for each group, and none for each match.

use super::Search;
use super::cursor::Cursor;
use super::plan::{Match, Plan};
use crate::error::Result;
use crate::index::Column;
use crate::meter::grow;
use crate::pipeline::Rows;
use crate::query::Origin;

/// The most distinct values that get counters. With more, the groups take most of the time in any case.
const ORDINALS_MAX: usize = 1 << 16;

impl<'a> Search<'a> {
    /// Returns the column by which some rows are only counted.
    pub(super) fn counted_column(&self, rows: &Rows<'_>) -> Option<&'a Column> {
        let Origin::Stored(field) = self.query.origins.get(rows.counted_by()?)? else {
            return None;
        };
        let column = self.index.columns.get(field)?;
        (column.ordinal_end() <= ORDINALS_MAX).then_some(column)
    }

    /// Adds the first match with each value, and lets it count for all. Returns the number of matches.
    pub(super) fn count_by(
        &self,
        column: &Column,
        plan: &Plan<'_>,
        rows: &mut Rows<'_>,
    ) -> Result<usize> {
        let mut memory = self.meter.reservation();
        memory.try_grow(2 * column.ordinal_end() * size_of::<u32>())?;
        let (mut counts, mut firsts) = (vec![0_u32; column.ordinal_end()], Vec::<Match>::new());
        // The column has counted all documents, so they are read only until each value has had its first.
        let known = (matches!(plan, Plan::All) && self.scope.is_whole(self.index))
            .then(|| column.counts(self.index.len()));
        let groups = (known.as_ref()).map(|it| it.iter().filter(|count| **count > 0).count());
        let mut cursor = self.evaluate(plan);
        while Some(firsts.len()) != groups
            && let Some(chunk) = cursor.next_chunk()?
        {
            for found in chunk {
                let count = &mut counts[column.ordinal(found.slot)];
                *count += 1;
                if *count == 1 {
                    grow(&mut memory, &mut firsts, 1)?;
                    firsts.push(*found);
                }
            }
        }
        drop(cursor);
        let counts = known.unwrap_or(counts);
        for found in &firsts {
            self.add_row(found, None, rows)?;
            rows.count_last(counts[column.ordinal(found.slot)])?;
        }
        Ok(counts.iter().sum::<u32>() as usize)
    }
}
