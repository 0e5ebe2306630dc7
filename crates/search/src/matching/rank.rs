//! Keeps the best matches of a cursor, in memory for twice their number.

use std::cmp::Reverse;

use super::Search;
use super::cursor::Cursor;
use super::plan::Match;
use crate::error::Result;
use crate::meter::grow;
use crate::query::Rank;
use crate::value::{Value, ordered_bits};

/// The matches that a reply may need, in order.
pub(super) struct Ranking {
    /// The number of all matches.
    pub total: usize,
    pub best: Vec<Match>,
}

impl Search<'_> {
    /// Returns the first `keep` matches by the rank of the branch. Those without a key come last in both directions.
    pub(super) fn rank(&self, cursor: impl Cursor, keep: usize) -> Result<Ranking> {
        let (index, descending) = (self.index, self.branch.rank.is_descending());
        let flip = if descending { u64::MAX } else { 0 };
        let number = |key: Option<&f64>| key.map_or(u64::MAX, |it| ordered_bits(*it) ^ flip);
        match self.branch.rank {
            Rank::Written => self.first(cursor, keep),
            Rank::Score => self.least(cursor, keep, |it| number(Some(&it.score))),
            Rank::Distance { vector, .. } => self.least(cursor, keep, |it| {
                number(self.distances[vector].get(&it.slot))
            }),
            Rank::Stored { field, .. } => match index.numbers(field) {
                Some(points) => self.least(cursor, keep, |it| number(points.get(it.slot).first())),
                None => {
                    let column = index.columns.get(&field);
                    let text = |found: &Match| column?.get(found.slot);
                    match descending {
                        true => self.least(cursor, keep, |it| Reverse(text(it))),
                        false => self.least(cursor, keep, |it| (text(it).is_none(), text(it))),
                    }
                }
            },
        }
    }

    fn first(&self, mut cursor: impl Cursor, keep: usize) -> Result<Ranking> {
        let (mut best, mut total, mut memory) = (Vec::new(), 0, self.meter.reservation());
        while let Some(chunk) = cursor.next_chunk()? {
            self.meter.tick(chunk.len())?;
            total += chunk.len();
            let kept = &chunk[..chunk.len().min(keep - best.len())];
            grow(&mut memory, &mut best, kept.len())?;
            best.extend(kept);
        }
        drop(memory);
        self.meter.reserve(best.capacity() * size_of::<Match>())?;
        Ok(Ranking { total, best })
    }

    /// Keeps the matches with the least keys. Most are rejected by one comparison with the last that was kept.
    fn least<K: Ord + Copy>(
        &self,
        mut cursor: impl Cursor,
        keep: usize,
        key: impl Fn(&Match) -> K,
    ) -> Result<Ranking> {
        let Some(last) = keep.checked_sub(1) else {
            return self.first(cursor, 0);
        };
        let (mut kept, mut total, mut memory) = (Vec::new(), 0, self.meter.reservation());
        grow(&mut memory, &mut kept, keep.min(32) * 2)?;
        let (order, mut bound) = (|(key, found): &(K, Match)| (*key, found.number), None);
        while let Some(chunk) = cursor.next_chunk()? {
            self.meter.tick(chunk.len())?;
            total += chunk.len();
            for item in chunk.iter().map(|found| (key(found), *found)) {
                if bound.is_some_and(|bound| order(&item) >= bound) {
                    continue;
                }
                grow(&mut memory, &mut kept, 1)?;
                kept.push(item);
                if kept.len() / 2 == keep {
                    bound = Some(order(kept.select_nth_unstable_by_key(last, order).1));
                    kept.truncate(keep);
                }
            }
        }
        kept.sort_unstable_by_key(order);
        kept.truncate(keep);
        self.meter.reserve(kept.len() * size_of::<Match>())?;
        let best = kept.iter().map(|it| it.1).collect();
        Ok(Ranking { total, best })
    }

    /// Returns the value by which a match is ranked.
    pub(super) fn sort_key(&self, found: &Match) -> Option<Value> {
        match self.branch.rank {
            Rank::Written => None,
            Rank::Score => Some(Value::Number(found.score)),
            Rank::Distance { vector, .. } => self.distance(vector, found.slot),
            Rank::Stored { field, .. } => self.index.stored(field, found.slot),
        }
    }

    /// Returns whether the match at a place ranks like the one before it.
    pub(super) fn is_tied(&self, ranked: &[Match], at: usize) -> bool {
        (1..ranked.len()).contains(&at)
            && self.sort_key(&ranked[at - 1]) == self.sort_key(&ranked[at])
    }
}
