//! Removal of several elements from a list, with as few effects as the database takes.

use std::ops::Range;

use coterie_base::events::EventClasses;
use coterie_executor::cold::pages::Loader;
use coterie_executor::{Call, CommandResult};
use coterie_store::effect::Effect;
use coterie_store::{Kind, ListView, Paged, Position};
use smallvec::SmallVec;

use super::removed;

/// Elements that are to be removed.
pub struct Removal<'c> {
    loader: Loader<'c>,
    takes_bulk: bool,
    /// Whether a single element is deleted as a range too, which drops a page of its own unread.
    only_ranges: bool,
    /// First and last position of each run of neighbours.
    runs: SmallVec<(Position, Position), 2>,
}

impl<'c> Removal<'c> {
    /// Begins with no element.
    pub fn new(call: &Call<'c, '_>) -> Self {
        Removal {
            loader: call.loader(),
            takes_bulk: call.transaction.takes_bulk(),
            only_ranges: false,
            runs: SmallVec::new(),
        }
    }

    /// Adds the element at a position.
    pub fn add(&mut self, position: Position) {
        self.runs.push((position, position));
    }

    /// Adds the elements at these indices.
    pub(crate) fn add_range(&mut self, list: ListView<'_>, indices: Range<usize>) -> CommandResult {
        if !self.takes_bulk {
            self.loader.load_at(list, indices.clone())?;
            list.positions_at(indices)
                .for_each(|position| self.add(position));
        } else if !indices.is_empty() {
            self.only_ranges = list.cold_blocks().is_some();
            let ends = [indices.start, indices.end - 1];
            self.loader.load(
                ends.into_iter()
                    .filter_map(|it| list.cold_blocks()?.cold_for_name_at(it)),
            )?;
            self.runs
                .extend(list.position_at(ends[0]).zip(list.position_at(ends[1])));
        }
        Ok(())
    }

    /// Removes the elements from the list at a key, and sends `event` if there are any.
    pub fn make(self, call: &mut Call<'_, '_>, key: &[u8], event: &'static str) -> CommandResult {
        if self.runs.is_empty() {
            return Ok(());
        }
        let kind = Kind::List;
        let effects = self
            .runs
            .iter()
            .map(|run| match (run.0.as_bytes(), run.1.as_bytes()) {
                (first, last) if first == last && !self.only_ranges => removed(key, first),
                (first, last) => Effect::RangeDelete {
                    kind,
                    key,
                    first,
                    last,
                },
            });
        let effects: SmallVec<Effect<'_>, 2> = effects.collect();
        call.load_pages_for(call.database, &effects)?;
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
        call.notify_taken(EventClasses::LIST, event, key);
        Ok(())
    }
}
