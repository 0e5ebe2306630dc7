//! The vector clauses of a search: its ranges, and the nearest neighbors among its other matches.

use coterie_vector::{Filter, Neighbor};
use hashbrown::HashMap;

use super::cursor::Cursor;
use super::plan::{Match, in_order};
use super::span::Span;
use super::{Scope, Search};
use crate::error::Result;
use crate::index::Index;
use crate::syntax::Node;
use crate::value::Value;

/// The bytes of a neighbor in the lists and tables of a query.
const NEIGHBOR_BYTES: usize = 80;

impl Search<'_> {
    /// Finds the documents of each vector range, which a plan needs.
    pub(super) fn find_ranges(&mut self) -> Result<()> {
        let selection = &self.branch.selection;
        for (place, vector) in selection.vectors.iter().enumerate() {
            let found = match Some(place) == selection.nearest {
                true => Vec::new(),
                false => vector.run(self.index, None, self.scope.stop)?,
            };
            self.distances.push(self.by_slot(&found)?);
        }
        Ok(())
    }

    /// Returns the scored matches of the KNN clause at a place, in no order.
    pub(super) fn nearest(&mut self, place: usize) -> Result<Vec<Match>> {
        let (index, scope, selection) = (self.index, self.scope, &self.branch.selection);
        let run =
            |filter: Option<&dyn Filter>| selection.vectors[place].run(index, filter, scope.stop);
        let (found, mut matches);
        if matches!(selection.root, Node::All) {
            found = run((!scope.is_whole(index)).then_some(&Scoped { index, scope }))?;
            matches = Vec::from_iter(found.iter().map(|it| self.unfiltered(it.document)));
        } else {
            let plan = self.plan()?;
            self.meter.reserve(index.summaries.len() / 8)?;
            found = run(Some(&Among::of(index, self.evaluate(&plan))?))?;
            matches = in_order(index, found.iter().map(|it| it.document));
            let evaluator = self.evaluator(Span::WHOLE);
            evaluator.retain(&plan, &mut matches)?;
            self.score(&evaluator, &plan, &mut matches)?;
        }
        self.distances[place] = self.by_slot(&found)?;
        Ok(matches)
    }

    pub(super) fn distance(&self, place: usize, slot: u32) -> Option<Value> {
        let distance = self.distances.get(place)?.get(&slot)?;
        Some(Value::Number(*distance))
    }

    fn by_slot(&self, found: &[Neighbor]) -> Result<HashMap<u32, f64>> {
        self.meter.reserve(found.len() * NEIGHBOR_BYTES)?;
        Ok(found.iter().map(|it| (it.document, it.distance)).collect())
    }
}

/// The slots in a scope, which is assumed to have most of them.
struct Scoped<'a> {
    index: &'a Index,
    scope: &'a Scope<'a>,
}

impl Filter for Scoped<'_> {
    fn count(&self) -> usize {
        self.index.len()
    }

    fn contains(&self, slot: u32) -> bool {
        self.scope.includes(self.index, slot)
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        let slots = self.index.docs().map(|doc| doc.slot);
        Box::new(slots.filter(|&slot| self.contains(slot)))
    }
}

/// The slots of some matches, with a bit for each slot.
struct Among {
    count: usize,
    bits: Vec<u64>,
}

impl Among {
    fn of(index: &Index, mut matches: impl Cursor) -> Result<Among> {
        let mut bits = vec![0; index.summaries.len().div_ceil(64)];
        let count = matches.for_each(|found| {
            bits[found.slot as usize / 64] |= 1 << (found.slot % 64);
            Ok(())
        })?;
        Ok(Among { count, bits })
    }
}

impl Filter for Among {
    fn count(&self) -> usize {
        self.count
    }

    fn contains(&self, slot: u32) -> bool {
        self.bits[slot as usize / 64] >> (slot % 64) & 1 == 1
    }

    fn documents(&self) -> Box<dyn Iterator<Item = u32> + '_> {
        let words = (0..).zip(&self.bits).filter(|(_, word)| **word != 0);
        Box::new(words.flat_map(|(at, &word): (u32, _)| {
            let without_lowest = |rest: &u64| Some(rest & (rest - 1)).filter(|it| *it != 0);
            let rests = std::iter::successors(Some(word), without_lowest);
            rests.map(move |rest| at * 64 + rest.trailing_zeros())
        }))
    }
}
