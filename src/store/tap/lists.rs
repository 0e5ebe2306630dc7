//! Finds the commands for a change of a list: effects name positions, and Redis knows only indices and values.

use std::ops::Range;
use std::sync::LazyLock;

use super::{About, count_before, digits};
use crate::store::ListView;
use crate::store::effect::Effect;

/// A value that no list has. Redis inserts and removes in the middle only by value, so the place gets this one first.
static PLACEHOLDER: LazyLock<Vec<u8>> =
    LazyLock::new(|| format!("coterie:{:032x}", rand::random::<u128>()).into_bytes());

pub(super) fn tell(out: &mut About<'_>, list: Option<ListView<'_>>, effect: &Effect<'_>) {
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

/// Returns the indices of the elements from one position to another.
fn indices(list: ListView<'_>, first: &[u8], last: &[u8]) -> Range<usize> {
    let count_while = |holds: &dyn Fn(&[u8]) -> bool| {
        let is_before = |index| (list.position_at(index)).is_some_and(|it| holds(it.as_bytes()));
        count_before(list.len(), is_before)
    };
    count_while(&|it| it < first)..count_while(&|it| it <= last)
}

/// Replaces the element at a place, or inserts one if the place is empty.
fn set(out: &mut About<'_>, list: ListView<'_>, place: Range<usize>, value: &[u8]) {
    let index = place.start;
    match list.value_at(index) {
        Some(_) if !place.is_empty() => out.say("LSET", &[&digits(index), value]),
        None => out.join("RPUSH", &[value]),
        Some(_) if index == 0 => out.join("LPUSH", &[value]),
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
        (count, ..) => {
            // Redis searches from the nearer end.
            let sign = if range.start > length / 2 { -1 } else { 1 };
            range.for_each(|index| out.say("LSET", &[&digits(index), &PLACEHOLDER]));
            out.say("LREM", &[&digits(sign * count as i64), &PLACEHOLDER]);
        }
    }
}
