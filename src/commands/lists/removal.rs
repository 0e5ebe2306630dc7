//! Removal of several elements from a list, with as few effects as the database takes.

use std::ops::Range;

use smallvec::SmallVec;

use super::removed;
use crate::executor::{Call, CommandResult};
use crate::store::effect::Effect;
use crate::store::events::EventClasses;
use crate::store::{Kind, ListView, Position};

/// Elements that are to be removed.
pub struct Removal {
    takes_bulk: bool,
    /// First and last position of each run of neighbours.
    runs: SmallVec<[(Position, Position); 2]>,
}

impl Removal {
    /// Begins with no element.
    pub fn new(call: &Call<'_, '_>) -> Self {
        Removal {
            takes_bulk: call.transaction.takes_bulk(),
            runs: SmallVec::new(),
        }
    }

    /// Adds the element at a position.
    pub fn add(&mut self, position: Position) {
        self.runs.push((position, position));
    }

    /// Adds the elements at these indices.
    pub fn add_range(&mut self, list: ListView<'_>, indices: Range<usize>) {
        let mut positions = list.positions_at(indices);
        if !self.takes_bulk {
            positions.for_each(|position| self.add(position));
        } else if let Some(first) = positions.next() {
            self.runs
                .push((first, positions.next_back().unwrap_or(first)));
        }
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
                (first, last) if first == last => removed(key, first),
                (first, last) => Effect::RangeDelete {
                    kind,
                    key,
                    first,
                    last,
                },
            });
        let effects: SmallVec<[Effect<'_>; 2]> = effects.collect();
        call.reserve(&effects, 0)?;
        call.transaction.apply_all(call.database, &effects);
        call.notify_taken(EventClasses::LIST, event, key);
        Ok(())
    }
}
