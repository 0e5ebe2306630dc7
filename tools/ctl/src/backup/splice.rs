//! Joins the logs of a partition's replicas into its committed history between two generations. No I/O.
//!
//! A replica with uncommitted changes is always resynchronized (R7), which splits its log into *spans*. If a span reaches a
//! committed position, everything before that in the span is committed too. So the search goes backwards from the new cut, and
//! moves from span to span at positions that both have, until it reaches the old cut.

use std::collections::{BTreeMap, BTreeSet};

use coterie_engine::backup::{Change, Position};
use coterie_protocol::Version;

/// Where the item of a change is stored.
#[derive(Clone, Copy)]
pub struct Place {
    /// Index of the excerpt.
    pub log: usize,
    pub offset: u64,
    pub bytes: usize,
}

/// A change without its item, so that memory does not depend on the size of values.
struct Logged {
    item: Place,
    end: u64,
    /// Position of the replica after its record.
    position: Option<Position>,
    /// Version and hash of a write to an eventually consistent database.
    eventual: Option<(Version, [u8; 16])>,
    switches_at: Option<Version>,
}

/// The changes of one partition in the log of one replica.
pub struct Excerpt {
    changes: Vec<Logged>,
    bounds: Bounds,
}

impl Excerpt {
    pub fn new(bounds: Bounds) -> Excerpt {
        Excerpt {
            changes: Vec::new(),
            bounds,
        }
    }

    pub fn push(&mut self, change: &Change<'_>, item: Place) {
        let end = change.end.to_u64();
        let position = match self.changes.last() {
            Some(last) if last.end == end => last.position,
            last => change.position_after(last.map_or(self.bounds.position, |it| it.position)),
        };
        self.changes.push(Logged {
            item,
            end,
            position,
            eventual: change.eventual_write().map(|it| (it.version, it.digest())),
            switches_at: change.switches_at(),
        });
    }
}

/// How an excerpt lies to the two cuts.
#[derive(Clone, Copy)]
pub struct Bounds {
    pub start: Start,
    /// Position of the replica before the first change.
    pub position: Option<Position>,
    /// Offset up to which the new cut has the merged writes of this log.
    pub eventual_until: u64,
    pub ends_at_cut: bool,
}

/// Where an excerpt begins, relative to the old cut.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Start {
    AtCut,
    BeforeCut,
    /// Merged writes may be missing even if it has the position of the cut, since they don't move that.
    Unknown,
}

/// Changes of linearizable databases, without a resynchronization between them.
struct Span<T> {
    changes: Vec<T>,
    /// The number of changes after which each position is reached.
    positions: BTreeMap<Position, usize>,
    /// The same for the old cut.
    old_cut: Option<usize>,
}

impl<T> Span<T> {
    fn at(position: Option<Position>) -> Self {
        Span {
            changes: Vec::new(),
            positions: position.map(|it| (it, 0)).into_iter().collect(),
            old_cut: None,
        }
    }
}

/// Returns the items between the cuts, which have these positions in a cluster; `None` if the logs lack some.
pub fn splice(
    excerpts: &[Excerpt],
    (old, new): (Option<Position>, Option<Position>),
) -> Option<Vec<Place>> {
    let last = excerpts.iter().find(|it| it.bounds.ends_at_cut)?;
    let mut spans = spans_of(last, old);
    let mut goal = spans.pop()?;
    let end = goal.changes.len();
    if let Some(new) = new {
        goal.positions.entry(new).or_insert(end);
    }
    let others = excerpts.iter().filter(|it| !it.bounds.ends_at_cut);
    spans.extend(others.flat_map(|it| spans_of(it, old)));
    let ordered = path_to(&goal, end, &mut spans, old)?;

    let mut eventual = eventual_writes(excerpts).into_iter().peekable();
    let mut items = Vec::new();
    for change in ordered {
        let switch = change.switches_at;
        while let Some((_, item)) = eventual.next_if(|(version, _)| Some(*version) < switch) {
            items.push(item);
        }
        items.push(change.item);
    }
    items.extend(eventual.map(|(_, item)| item));
    Some(items)
}

fn spans_of(excerpt: &Excerpt, old: Option<Position>) -> Vec<Span<&Logged>> {
    let Bounds {
        start, position, ..
    } = excerpt.bounds;
    let (mut spans, mut span) = (Vec::new(), Span::at(position));
    // A record of several partitions comes as a change for each effect.
    for record in excerpt.changes.chunk_by(|one, next| one.end == next.end) {
        if record[0].item.bytes == 0 {
            spans.push(std::mem::replace(&mut span, Span::at(None)));
        } else if record[0].eventual.is_none() {
            span.changes.extend(record);
            if let Some(position) = record[0].position {
                span.positions.entry(position).or_insert(span.changes.len());
            }
        }
    }
    spans.push(span);
    for (index, span) in spans.iter_mut().enumerate() {
        span.old_cut = match start {
            Start::AtCut if index == 0 => Some(0),
            Start::Unknown => None,
            _ => old.and_then(|old| span.positions.get(&old).copied()),
        };
    }
    spans
}

/// Returns the changes from the old cut up to an index of a span. Removes the spans that it has tried from `others`.
fn path_to<T: Copy>(
    span: &Span<T>,
    end: usize,
    others: &mut Vec<Span<T>>,
    old: Option<Position>,
) -> Option<Vec<T>> {
    if let Some(start) = span.old_cut {
        return span.changes.get(start..end).map(<[T]>::to_vec);
    }
    let junctions = span.positions.range(old.unwrap_or_default()..).rev();
    for (position, &start) in junctions.filter(|(_, start)| **start <= end) {
        while let Some(found) = others
            .iter()
            .position(|it| it.positions.contains_key(position))
        {
            let other = others.swap_remove(found);
            if let Some(mut path) = path_to(&other, other.positions[position], others, old) {
                path.extend_from_slice(&span.changes[start..end]);
                return Some(path);
            }
        }
    }
    None
}

/// Returns the merged writes of all logs with their items, each once, the oldest first. All of them count, in any order (I5).
fn eventual_writes(excerpts: &[Excerpt]) -> Vec<(Version, Place)> {
    let (mut seen, mut writes) = (BTreeSet::new(), Vec::new());
    for Excerpt { changes, bounds } in excerpts {
        for change in changes.iter().filter(|it| it.end <= bounds.eventual_until) {
            let write = change.eventual.filter(|it| seen.insert(*it));
            writes.extend(write.map(|(version, _)| (version, change.item)));
        }
    }
    writes.sort_by_key(|(version, _)| *version);
    writes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each change is named by its position: 23 is the third one of term 2. The old cut is 11.
    fn path(goal: &[u64], others: &[&[u64]]) -> Option<Vec<u64>> {
        let span = |names: &[u64]| Span {
            changes: names[1..].to_vec(),
            positions: names.iter().map(|it| (it / 10, it % 10)).zip(0..).collect(),
            old_cut: names.iter().position(|it| *it == 11),
        };
        let mut others = others.iter().map(|it| span(it)).collect();
        path_to(&span(goal), goal.len() - 1, &mut others, Some((1, 1)))
    }

    #[test]
    fn uncommitted_ends_of_several_logs_are_left_out() {
        let others: [&[u64]; 3] = [&[10, 11, 12, 13], &[12, 20, 21, 22], &[21, 30, 31, 32]];
        assert_eq!(path(&[31, 40], &others), Some(vec![12, 20, 21, 30, 31, 40]));
    }

    #[test]
    fn a_log_that_leads_nowhere_is_passed_over() {
        let others: [&[u64]; 2] = [&[21, 22], &[11, 20]];
        assert_eq!(path(&[20, 21, 22], &others), Some(vec![20, 21, 22]));
    }

    #[test]
    fn logs_without_a_common_position_are_not_joined() {
        assert_eq!(path(&[21, 22], &[&[11, 12, 20]]), None);
    }
}
