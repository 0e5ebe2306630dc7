//! Finds the commands for a change of a list: effects name positions, and Redis knows only indices and values.

use std::ops::Range;
use std::sync::LazyLock;

use super::{About, count_before, digits};
use crate::effect::Effect;
use crate::value::cold::Wait;
use crate::{ColdPage, ListView, Paged};

/// A value that no list has. Redis inserts and removes in the middle only by value, so the place gets this one first.
static PLACEHOLDER: LazyLock<Vec<u8>> =
    LazyLock::new(|| format!("coterie:{:032x}", rand::random::<u128>()).into_bytes());

/// Number of removals from the middle after which a list is sent whole, unless it is much longer: for each, Redis walks the
/// nodes of the list.
const GAPS_MAX: usize = 16 << 10;
/// Number of elements that Redis compares in the time of one more command.
const COMMAND_COST: usize = 64;

/// The placeholders that one `LREM` removes.
#[derive(Clone, Copy)]
pub(super) struct Gaps {
    /// Indices of the elements behind the first and the last gap, in the list without placeholders.
    first: usize,
    last: usize,
    count: usize,
    placeholders: usize,
}

impl Gaps {
    fn of(range: &Range<usize>) -> Gaps {
        Gaps {
            first: range.start,
            last: range.start,
            count: 1,
            placeholders: range.len(),
        }
    }

    /// Returns whether a search of its own would find a removal sooner than going on from these gaps.
    fn is_far_from(&self, range: &Range<usize>, length: usize) -> bool {
        let behind = range.start.saturating_sub(self.last);
        let distance = behind.max(self.first.saturating_sub(range.end));
        distance > range.start.min(length - range.end) + COMMAND_COST
    }

    /// Returns the gaps after another removal, and the number of placeholders before it; `None` if it is among them.
    fn with(mut self, range: &Range<usize>) -> Option<(Gaps, usize)> {
        let before = if range.start >= self.last {
            self.last = range.start;
            self.placeholders
        } else if range.end <= self.first {
            (self.first, self.last) = (range.start, self.last - range.len());
            0
        } else {
            return None;
        };
        self.count += 1;
        self.placeholders += range.len();
        Some((self, before))
    }
}

pub(super) fn propagate(out: &mut About<'_>, list: Option<ListView<'_>>, effect: &Effect<'_>) {
    match (*effect, list) {
        (Effect::ElementSet { value, .. }, None) => out.join("RPUSH", &[value]),
        (Effect::ElementSet { element, value, .. }, Some(list)) => {
            set(out, list, indices(list, element, element), value);
        }
        (Effect::ElementDelete { element, .. }, Some(list)) => {
            remove(out, list.len(), indices(list, element, element));
        }
        (Effect::RangeDelete { first, last, .. }, Some(list)) => {
            remove(out, list.len(), indices(list, first, last));
        }
        _ => {}
    }
}

/// Returns the page behind an insertion between two pages, which itself needs neither.
pub(super) fn cold_to_tell<'a>(list: ListView<'a>, element: &[u8]) -> Option<&'a ColdPage> {
    let index = indices(list, element, element).start;
    list.cold_blocks()
        .filter(|_| index > 0)?
        .cold_at(index..index + 1)
        .next()
}

/// Returns the indices of the elements from one position to another.
fn indices(list: ListView<'_>, first: &[u8], last: &[u8]) -> Range<usize> {
    if let Some(indices) = list.cold_indices(first, last) {
        return indices;
    }
    let count_while = |holds: &dyn Fn(&[u8]) -> bool| {
        let is_before = |index| (list.position_at(index)).is_some_and(|it| holds(it.as_bytes()));
        count_before(list.len(), is_before)
    };
    count_while(&|it| it < first)..count_while(&|it| it <= last)
}

/// Replaces the element at a place, or inserts one if the place is empty.
fn set(out: &mut About<'_>, list: ListView<'_>, place: Range<usize>, value: &[u8]) {
    let index = place.start;
    if index == 0 && place.is_empty() {
        return out.join("LPUSH", &[value]);
    }
    // See `cold_to_tell`.
    let page = list
        .cold_blocks()
        .and_then(|it| it.cold_at(index..index + 1).next());
    if page.is_some_and(|it| it.load(Wait::Block).is_err()) {
        return out.restate();
    }
    match list.value_at(index) {
        Some(_) if !place.is_empty() => out.say("LSET", &[&digits(index), value]),
        None => out.join("RPUSH", &[value]),
        Some((_, next)) => {
            out.say("LSET", &[&digits(index), &PLACEHOLDER]);
            out.say("LINSERT", &[b"BEFORE", &PLACEHOLDER, value]);
            out.say("LSET", &[&digits(index + 1), &next]);
        }
    }
}

fn remove(out: &mut About<'_>, length: usize, range: Range<usize>) {
    match (range.len(), range.start == 0, range.end == length) {
        (0, ..) => {}
        (1, true, _) => out.say("LPOP", &[]),
        (1, _, true) => out.say("RPOP", &[]),
        (_, true, _) => out.say("LTRIM", &[&digits(range.end), b"-1"]),
        (_, _, true) => out.say("LTRIM", &[b"0", &digits(range.start - 1)]),
        _ => remove_inside(out, length, range),
    }
}

/// Removals that follow each other share one `LREM`, since each would have Redis compare the elements up to its place.
fn remove_inside(out: &mut About<'_>, length: usize, range: Range<usize>) {
    let near = out.gaps().filter(|gaps| !gaps.is_far_from(&range, length));
    let (gaps, before) = match near.and_then(|gaps| gaps.with(&range)) {
        Some((gaps, _)) if gaps.count > GAPS_MAX.max(length / 4) => return out.restate(),
        Some(joined) => {
            out.unsay();
            joined
        }
        None => (Gaps::of(&range), 0),
    };
    range.for_each(|index| out.say("LSET", &[&digits(before + index), &PLACEHOLDER]));
    // Redis searches from the nearer end.
    let sign = if gaps.first > length / 2 { -1 } else { 1 };
    let count = digits(sign * gaps.placeholders as i64);
    out.close_gaps(gaps, &[&count, &PLACEHOLDER]);
}
