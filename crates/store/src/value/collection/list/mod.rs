//! Lists: values at positions, and the choice of positions for new ones.
//!
//! There is room for more positions between any two, so that elements keep theirs whatever is inserted around
//! them. A push takes a position far beyond the end's, an insertion one from the middle of a gap. When a gap is
//! used up, the elements around it get new positions.

use std::borrow::Cow;
use std::collections::HashSet;
use std::convert::Infallible;
use std::ops::Range;

use coterie_protocol::Incarnation;
use smallvec::SmallVec;

use super::Form;
use super::elements::order_of;
use crate::Text;
use crate::containers::Sequence;
use crate::effect::{Effect, Kind};
use crate::value::blocks::{BlockView, Items, LIST_STEP as STEP, coded, decoded};
use crate::value::entry::Entry;

/// Minimum distance between elements that were moved to make room, per square root of their number.
const STEP_MIN: i64 = 16;
/// Number of elements to move at first on each side of an insertion that has no room.
const NEIGHBOURS: usize = 2;

/// Sort key of an element in a list: a number, then the incarnation of the node that chose it, so that no two nodes create the
/// same one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Position([u8; 10]);

impl Position {
    fn new(order: i64, incarnation: Incarnation) -> Self {
        let mut bytes = [0; 10];
        // With the sign bit flipped, negative numbers also come first in the order of the bytes.
        bytes[..8].copy_from_slice(&(order ^ i64::MIN).to_be_bytes());
        bytes[8..].copy_from_slice(&incarnation.0.to_be_bytes());
        Position(bytes)
    }

    /// Returns the positions of a new list with this many elements.
    pub fn of_new_list(count: usize, incarnation: Incarnation) -> impl Iterator<Item = Self> {
        (0..count as i64).map(move |index| Position::new(index * STEP, incarnation))
    }

    fn of_name(name: u128) -> Self {
        Position(
            name.to_be_bytes()
                .first_chunk()
                .copied()
                .unwrap_or_default(),
        )
    }

    fn order(self) -> i64 {
        let order = self.0.first_chunk().copied().unwrap_or_default();
        i64::from_be_bytes(order) ^ i64::MIN
    }

    /// Name of the element in effects.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

/// One of the changes of which an insertion consists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ListChange<'v> {
    /// Puts a value at a position.
    Set(Position, Cow<'v, [u8]>),
    /// Deletes the element at a position.
    Delete(Vec<u8>),
}

impl ListChange<'_> {
    /// The effect of the change on a key.
    pub fn to_effect<'a>(&'a self, key: &'a [u8]) -> Effect<'a> {
        let kind = Kind::List;
        match self {
            ListChange::Set(position, value) => Effect::ElementSet {
                kind,
                key,
                element: position.as_bytes(),
                value,
            },
            ListChange::Delete(element) => Effect::ElementDelete { kind, key, element },
        }
    }
}

/// The elements of a list.
#[derive(Clone, Copy)]
pub struct ListView<'a>(pub(crate) Form<'a>);

impl<'a> ListView<'a> {
    fn sequence(self) -> Option<&'a Sequence<Entry>> {
        self.0.object()?.elements.sequence()
    }

    /// Number of elements.
    pub fn len(self) -> usize {
        self.0.len()
    }

    /// Whether the list is empty, which is never the case for an existing key.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The value that a stored one stands for.
    #[inline]
    pub(crate) fn text(self, stored: &'a [u8]) -> Text<'a> {
        match self.sequence() {
            Some(_) => stored.into(),
            None => decoded(stored),
        }
    }

    /// Position of the element at an index.
    #[inline]
    pub fn position_at(self, index: usize) -> Option<Position> {
        match self.0.object().and_then(|list| list.blocks()) {
            Some(blocks) => blocks.name_at(index).map(Position::of_name),
            None => self.stored_at(index).map(|(position, _)| position),
        }
    }

    /// Position and value of the element at an index. `ElementSet` (`LSET`) and `ElementDelete` refer to the position.
    #[inline]
    pub fn value_at(self, index: usize) -> Option<(Position, Text<'a>)> {
        self.stored_at(index)
            .map(|(position, value)| (position, self.text(value)))
    }

    #[inline(always)]
    fn stored_at(self, index: usize) -> Option<(Position, &'a [u8])> {
        if let Some(sequence) = self.sequence() {
            return sequence.get(index).map(element_of);
        }
        let (block, index) = self.block_at(index)?;
        let item = block.get(index)?;
        Some((Position::of_name(item.name), item.value))
    }

    /// Returns the position that [`insert_changes`] gives to one new element at an end, if the list is in blocks and has room
    /// there.
    #[inline]
    pub fn position_beyond(self, is_front: bool, incarnation: Incarnation) -> Option<Position> {
        let end = Position::of_name(match self.0 {
            Form::Small(small) => small.block()?.end(is_front),
            Form::Object(list) => list.blocks()?.end(is_front)?,
        });
        let step = if is_front { -STEP } else { STEP };
        Some(Position::new(end.order().checked_add(step)?, incarnation))
    }

    fn order_at(self, index: usize) -> Option<i64> {
        self.position_at(index).map(Position::order)
    }

    /// Numbers of the elements before and after these.
    fn orders_around(self, indices: &Range<usize>) -> (Option<i64>, Option<i64>) {
        let before = indices.start.checked_sub(1);
        (
            before.and_then(|it| self.order_at(it)),
            self.order_at(indices.end),
        )
    }

    /// Calls `load` with the indices of the elements that [`insert_changes`] reads for one value.
    pub fn load_for_insertion<E>(
        self,
        index: usize,
        load: impl Fn(Range<usize>) -> Result<(), E>,
    ) -> Result<(), E> {
        load(index.saturating_sub(1)..index + 1)?;
        let (low, high) = self.orders_around(&(index..index));
        match orders(low, high, 1) {
            Some(_) => Ok(()),
            None => window_around(self, index, 1, load).map(drop),
        }
    }

    #[inline(always)]
    fn block_at(self, index: usize) -> Option<(BlockView<'a>, usize)> {
        match self.0 {
            Form::Small(small) => Some((small.block()?, index)),
            Form::Object(collection) => collection.blocks()?.block_at(index),
        }
    }

    /// Values in a range of indices, double-ended.
    pub fn values_at(self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = Text<'a>> {
        self.stored(indices).map(move |(_, value)| self.text(value))
    }

    /// Positions in a range of indices, double-ended.
    pub fn positions_at(self, indices: Range<usize>) -> impl DoubleEndedIterator<Item = Position> {
        self.stored(indices).map(|(position, _)| position)
    }

    /// All positions, and whether their elements have a value; double-ended. Spells out no integers.
    pub fn compared(self, value: &[u8]) -> impl DoubleEndedIterator<Item = (Position, bool)> {
        let coded = coded(value).filter(|_| self.sequence().is_none());
        self.stored(0..self.len())
            .map(move |(position, other)| (position, other == coded.as_deref().unwrap_or(value)))
    }

    /// Positions and stored values in a range of indices, double-ended.
    pub(crate) fn stored(
        self,
        indices: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (Position, &'a [u8])> {
        let indices = indices.start..indices.end.min(self.len());
        let entries = self
            .sequence()
            .map(|sequence| sequence.range(indices.clone()));
        let items = Items::new(indices, move |index| self.block_at(index));
        let items = items.map(|item| (Position::of_name(item.name), item.value));
        items.chain(entries.into_iter().flatten().map(element_of))
    }

    /// All values, in order.
    pub fn values(self) -> impl DoubleEndedIterator<Item = Text<'a>> {
        self.values_at(0..self.len())
    }
}

fn element_of(entry: &Entry) -> (Position, &[u8]) {
    (Position::of_name(order_of(entry.key())), entry.value())
}

/// Returns the changes that insert values, in this order, before the element at an index, or at the end if the
/// index is the length. `list` is the current value of the key. All changes must be applied at once, as one
/// change of the key. Those at the front of a list begin with the last value.
pub fn insert_changes<'v>(
    list: Option<ListView<'_>>,
    index: usize,
    values: &[&'v [u8]],
    incarnation: Incarnation,
) -> SmallVec<ListChange<'v>, 1> {
    let order = |index: Option<usize>| list?.order_at(index?);
    let (low, high) = (order(index.checked_sub(1)), order(Some(index)));
    let Some(orders) = orders(low, high, values.len()) else {
        return renumbered(list, index, values, incarnation);
    };
    let mut changes: SmallVec<_, _> = (values.iter().zip(orders))
        .map(|(value, order)| set(order, incarnation, Cow::Borrowed(*value)))
        .collect();
    if low.is_none() && high.is_some() {
        // Each is then a push. As insertions behind the first, they would split blocks and leave them half full.
        changes.reverse();
    }
    changes
}

fn set(order: i64, incarnation: Incarnation, value: Cow<'_, [u8]>) -> ListChange<'_> {
    ListChange::Set(Position::new(order, incarnation), value)
}

/// Chooses numbers for `count` elements between two neighbours; `None` if there is not enough room.
fn orders(
    low: Option<i64>,
    high: Option<i64>,
    count: usize,
) -> Option<impl Iterator<Item = i64> + use<>> {
    let count = i64::try_from(count).ok()?;
    let span = count.checked_mul(STEP)?;
    let (first, step) = match (low, high) {
        (None, None) => (0, STEP),
        (Some(low), None) => {
            low.checked_add(span)?;
            (low + STEP, STEP)
        }
        (None, Some(high)) => (high.checked_sub(span)?, STEP),
        (Some(low), Some(high)) => {
            let step = high.checked_sub(low)? / (count + 1);
            if step == 0 {
                return None;
            }
            (low + step, step)
        }
    };
    Some((0..count).map(move |n| first + n * step))
}

/// Moves the elements around an index to new positions, doubling their number until there is enough room. Many
/// insertions at one place thus move only few elements each (Itai, Konheim and Rodeh, "A sparse table
/// implementation of priority queues").
fn renumbered<'v>(
    list: Option<ListView<'_>>,
    index: usize,
    values: &[&'v [u8]],
    incarnation: Incarnation,
) -> SmallVec<ListChange<'v>, 1> {
    let Some(list) = list else {
        return SmallVec::new();
    };
    let Ok(window) = window_around(list, index, values.len(), |_| Ok::<(), Infallible>(()));
    let (low, high) = list.orders_around(&window);
    match orders(low, high, window.len() + values.len()).filter(|_| window.len() < list.len()) {
        Some(orders) => moved(list, window, index, values, orders, incarnation),
        None => renumbered_all(list, index, values, incarnation),
    }
}

/// Returns the indices of the elements that move for `added` new ones. Calls `load` with those that it is about to read.
fn window_around<E>(
    list: ListView<'_>,
    index: usize,
    added: usize,
    load: impl Fn(Range<usize>) -> Result<(), E>,
) -> Result<Range<usize>, E> {
    let mut reach = NEIGHBOURS;
    loop {
        let window = index.saturating_sub(reach)..index.saturating_add(reach).min(list.len());
        load(window.start.saturating_sub(1)..window.end + 1)?;
        let ((low, high), count) = (list.orders_around(&window), window.len() + added);
        if window.len() == list.len()
            || is_wide(low, high, count) && orders(low, high, count).is_some()
        {
            return Ok(window);
        }
        reach *= 2;
    }
}

/// Whether `count` elements between two neighbours would leave room for further insertions. A larger window must be
/// sparser, or the smaller ones inside it would soon be full again.
fn is_wide(low: Option<i64>, high: Option<i64>, count: usize) -> bool {
    match (low, high) {
        (Some(low), Some(high)) => {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            high.checked_sub(low)
                .is_none_or(|room| room / count.saturating_add(1) >= STEP_MIN * count.isqrt())
        }
        _ => true,
    }
}

/// Returns the changes that move the elements of a window, with the new ones among them, to positions with
/// these numbers.
fn moved<'v>(
    list: ListView<'_>,
    window: Range<usize>,
    index: usize,
    values: &[&'v [u8]],
    orders: impl Iterator<Item = i64>,
    incarnation: Incarnation,
) -> SmallVec<ListChange<'v>, 1> {
    let owned = |value: Text<'_>| Cow::Owned(value.to_vec());
    let before = list.values_at(window.start..index).map(owned);
    let after = list.values_at(index..window.end).map(owned);
    let new = values.iter().map(|value| Cow::Borrowed(*value));
    let mut changes: SmallVec<ListChange<'v>, 1> = (before.chain(new).chain(after).zip(orders))
        .map(|(value, order)| set(order, incarnation, value))
        .collect();
    let taken: HashSet<[u8; 10]> = (changes.iter())
        .filter_map(|change| match change {
            ListChange::Set(position, _) => Some(position.0),
            ListChange::Delete(_) => None,
        })
        .collect();
    // Deletions come last: if they came first, the list could be empty in between, which would remove the key.
    let left = list.positions_at(window);
    let left = left.filter(|position| !taken.contains(&position.0));
    changes.extend(left.map(|position| ListChange::Delete(position.0.to_vec())));
    changes
}

/// Gives every element a new position, if possible all after the old ones or all before them.
fn renumbered_all<'v>(
    list: ListView<'_>,
    index: usize,
    values: &[&'v [u8]],
    incarnation: Incarnation,
) -> SmallVec<ListChange<'v>, 1> {
    let length = list.len();
    let count = length + values.len();
    let order = |index: usize| list.order_at(index);
    let (first, last) = (order(0), length.checked_sub(1).and_then(order));
    let orders: Vec<i64> = orders(last, None, count)
        .or_else(|| orders(None, first, count))
        .or_else(|| orders(None, None, count))
        .map_or_else(Vec::new, Iterator::collect);
    debug_assert_eq!(orders.len(), count);
    moved(
        list,
        0..length,
        index,
        values,
        orders.into_iter(),
        incarnation,
    )
}

#[cfg(test)]
mod tests;
