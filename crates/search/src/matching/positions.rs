//! Checks and rewards the nearness of words in documents that have them all.

use super::evaluate::Evaluator;
use super::plan::{Match, Plan};
use crate::error::Result;
use crate::meter::Meter;
use crate::syntax::Proximity;

/// The positions of so many documents are held at a time.
const BATCH: usize = 256;

/// A document's place in its batch, and a position in it.
type Place = (u32, u32);

impl Evaluator<'_> {
    pub(super) fn retain_near(
        &self,
        children: &[Plan<'_>],
        proximity: Proximity,
        matches: &mut Vec<Match>,
    ) -> Result<()> {
        let slop = (proximity.slop.unwrap_or(usize::MAX)).saturating_add(proximity.inner_words);
        let mut verdicts = Vec::with_capacity(matches.len());
        self.visit_positions(children, matches, |_, lists| {
            verdicts.push(
                lists.len() < 2
                    || if proximity.in_order {
                        is_in_order(lists, slop, self.meter)?
                    } else {
                        is_near(lists, slop, self.meter)?
                    },
            );
            Ok(())
        })?;
        let mut verdicts = verdicts.into_iter();
        matches.retain(|_| verdicts.next() == Some(true));
        Ok(())
    }

    /// Divides each score by the root of the summed squares of the least distances between neighbors in the query.
    pub(super) fn reward_proximity(
        &self,
        children: &[Plan<'_>],
        matches: &mut [Match],
    ) -> Result<()> {
        self.visit_positions(children, matches, |found, lists| {
            let squares: f64 = lists
                .windows(2)
                .map(|pair| f64::from(least_distance(pair[0], pair[1])).powi(2))
                .sum();
            found.score /= squares.sqrt().floor().max(1.0);
            Ok(())
        })
    }

    /// Calls `visit` with each document and the positions of the children that have any there.
    fn visit_positions(
        &self,
        children: &[Plan<'_>],
        matches: &mut [Match],
        mut visit: impl FnMut(&mut Match, &mut [&[Place]]) -> Result<()>,
    ) -> Result<()> {
        let reserved = self.meter.reserved();
        // A long phrase takes small batches, because each of its words has a list.
        for batch in matches.chunks_mut((BATCH * 8 / children.len()).clamp(1, BATCH)) {
            let (mut places, mut ranges) =
                (Vec::with_capacity(batch.len() * children.len()), Vec::new());
            for child in children {
                let start = places.len();
                self.positions(child, batch, &mut places)?;
                places[start..].sort();
                ranges.push(start..places.len());
            }
            let mut rests = Vec::from_iter(ranges.into_iter().map(|range| &places[range]));
            let mut lists = Vec::with_capacity(rests.len());
            for (at, found) in batch.iter_mut().enumerate() {
                lists.clear();
                for rest in &mut rests {
                    let count = rest
                        .iter()
                        .take_while(|place| place.0 as usize == at)
                        .count();
                    lists.extend(rest.split_off(..count).filter(|own| !own.is_empty()));
                }
                visit(found, &mut lists)?;
            }
            self.meter.shrink_to(reserved);
        }
        Ok(())
    }

    fn positions(&self, plan: &Plan<'_>, batch: &[Match], out: &mut Vec<Place>) -> Result<()> {
        match plan {
            Plan::Word(word) => {
                let mut cursor = word.term.postings.cursor();
                for (at, found) in batch.iter().enumerate() {
                    let occurrences = cursor.find(found.number).unwrap_or_default().iter();
                    self.meter.tick(4 + occurrences.len())?;
                    self.meter.grow(out, occurrences.len())?;
                    let own =
                        occurrences.filter(|occurrence| word.fields.contains(occurrence.field()));
                    out.extend(own.map(|occurrence| (at as u32, occurrence.position())));
                }
                Ok(())
            }
            Plan::And(children, _) => children
                .iter()
                .try_for_each(|child| self.positions(child, batch, out)),
            Plan::Or(children) => children
                .iter()
                .try_for_each(|child| self.positions_if_matching(child, batch, out)),
            Plan::Optional(child) => self.positions_if_matching(child, batch, out),
            _ => Ok(()),
        }
    }

    /// The same for a plan that need not match. An intersection then has no positions, even if some of its words do.
    fn positions_if_matching(
        &self,
        plan: &Plan<'_>,
        batch: &[Match],
        out: &mut Vec<Place>,
    ) -> Result<()> {
        if !matches!(plan, Plan::And(..)) {
            return self.positions(plan, batch, out);
        }
        let (mut matching, before) = (batch.to_vec(), out.len());
        self.retain(plan, &mut matching)?;
        self.positions(plan, &matching, out)?;
        for (at, _) in &mut out[before..] {
            let number = matching[*at as usize].number;
            *at = batch.partition_point(|found| found.number < number) as u32;
        }
        Ok(())
    }
}

/// Returns whether one position of each list follows the one before, with at most `slop` words between them in all.
fn is_in_order(lists: &mut [&[Place]], slop: usize, meter: &Meter<'_>) -> Result<bool> {
    let between = lists.len() - 1;
    for &(_, first) in lists[0] {
        meter.tick(between)?;
        let mut last = first;
        for list in &mut lists[1..] {
            *list = &list[list.iter().take_while(|place| place.1 <= last).count()..];
            let Some(&(_, next)) = list.first() else {
                return Ok(false);
            };
            last = next;
        }
        if (last - first) as usize - between <= slop {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether some window has a position of each list, and at most `slop` other words.
fn is_near(lists: &mut [&[Place]], slop: usize, meter: &Meter<'_>) -> Result<bool> {
    let between = lists.len() - 1;
    loop {
        meter.tick(between)?;
        let last = lists.iter().map(|list| list[0].1).max().unwrap_or(0);
        let Some(earliest) = lists.iter_mut().min_by_key(|list| list[0].1) else {
            return Ok(false);
        };
        if ((last - earliest[0].1) as usize).saturating_sub(between) <= slop {
            return Ok(true);
        }
        *earliest = &earliest[1..];
        if earliest.is_empty() {
            return Ok(false);
        }
    }
}

fn least_distance(mut one: &[Place], mut other: &[Place]) -> u32 {
    let mut least = u32::MAX;
    while let (Some(&(_, here)), Some(&(_, there))) = (one.first(), other.first()) {
        least = least.min(here.abs_diff(there));
        if here < there {
            one = &one[1..];
        } else {
            other = &other[1..];
        }
    }
    least
}
