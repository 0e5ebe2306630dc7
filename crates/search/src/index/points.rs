//! The values of a numeric or geo field, by document and in order.

use std::ops::Range;

use coterie_types::{CowMap, PagedVec};
use smallvec::SmallVec;

use super::memory::PATH_BYTES;
use crate::geo::{Circle, Point};
use crate::value::ordered_bits;

/// A document's numbers, or its latitudes and longitudes in turn.
pub(crate) type Coordinates = SmallVec<f64, 2>;

/// A condition on the values of a field.
#[derive(Clone, Copy)]
pub(crate) enum Region {
    /// Both ends belong to the range.
    Range(f64, f64),
    Circle(Circle),
}

impl Region {
    /// Makes a range from its ends, each of which has a flag that excludes it.
    pub fn range((low, low_open): (f64, bool), (high, high_open): (f64, bool)) -> Region {
        if (low_open && low == f64::INFINITY) || (high_open && high == f64::NEG_INFINITY) {
            return Region::Range(f64::INFINITY, f64::NEG_INFINITY);
        }
        Region::Range(
            if low_open { low.next_up() } else { low },
            if high_open { high.next_down() } else { high },
        )
    }
}

#[derive(Clone)]
pub(crate) struct Points {
    /// The coordinates of each value: 1 for numbers, and 2 for places.
    width: usize,
    by_slot: PagedVec<Coordinates>,
    /// The first coordinate of each value, with its slot.
    by_value: CowMap<(u64, u32), ()>,
    spilled_bytes: usize,
}

impl Points {
    pub fn new(width: usize) -> Points {
        Points {
            width,
            by_slot: PagedVec::default(),
            by_value: CowMap::default(),
            spilled_bytes: 0,
        }
    }

    pub fn memory(&self) -> usize {
        self.by_slot.len() * size_of::<Coordinates>()
            + self.by_value.allocated_bytes()
            + self.spilled_bytes
    }

    /// Returns the number of values.
    pub fn len(&self) -> usize {
        self.by_value.len()
    }

    /// Estimates the part of its memory that a later version does not share.
    pub fn unshared_memory(&self, later: &Points) -> usize {
        let added = later.by_value.len().saturating_sub(self.by_value.len());
        let changed = self.by_slot.unshared_part(&later.by_slot, self.memory());
        self.memory().min(changed + added * PATH_BYTES)
    }

    #[inline]
    pub fn get(&self, slot: u32) -> &[f64] {
        self.by_slot.get(slot as usize).map_or(&[], |values| values)
    }

    /// Replaces a slot's values.
    pub fn set(&mut self, slot: u32, values: Coordinates) {
        if self.get(slot) == &values[..] {
            return;
        }
        self.by_slot.grow_to(slot as usize + 1);
        let spilled = |values: &Coordinates| match values.len() > Coordinates::inline_size() {
            true => size_of_val(&values[..]),
            false => 0,
        };
        let held = &mut self.by_slot[slot as usize];
        for value in held.iter().step_by(self.width) {
            self.by_value.remove(&(ordered_bits(*value), slot));
        }
        for value in values.iter().step_by(self.width) {
            self.by_value.insert((ordered_bits(*value), slot), ());
        }
        self.spilled_bytes = self.spilled_bytes + spilled(&values) - spilled(held);
        *held = values;
    }

    /// Returns the ranks of the values that may be in a region. A circle has those of its band of latitudes.
    pub fn ranks(&self, region: Region) -> Range<usize> {
        let (low, high) = match region {
            Region::Range(low, high) => (low, high),
            Region::Circle(circle) => circle.latitudes(),
        };
        let (low, high) = (ordered_bits(low), ordered_bits(high));
        let start = self.by_value.partition_point(|it| it.0 < low);
        start..start.max(self.by_value.partition_point(|it| it.0 <= high))
    }

    /// Returns the slots of the values with some ranks. One that has several values can come twice.
    pub fn slots(&self, ranks: Range<usize>) -> impl Iterator<Item = u32> {
        self.by_value.between(ranks).map(|((_, slot), ())| *slot)
    }

    /// Returns the `ordered_bits` of the first number in each slot that has one, with that slot, in ascending order.
    pub fn sorted(&self) -> impl DoubleEndedIterator<Item = (u64, u32)> {
        let entries = self.by_value.iter().map(|it| it.0);
        entries.filter(|&(bits, slot)| ordered_bits(self.get(slot)[0]) == bits)
    }

    #[inline]
    pub fn is_in(&self, slot: u32, region: Region) -> bool {
        let values = self.get(slot);
        match region {
            Region::Range(low, high) => values.iter().any(|value| (low..=high).contains(value)),
            Region::Circle(circle) => has_place_in(values, circle),
        }
    }
}

/// The band of latitudes spares most places their distance.
#[inline(never)]
fn has_place_in(coordinates: &[f64], circle: Circle) -> bool {
    let (south, north) = circle.latitudes();
    let mut places = coordinates.as_chunks().0.iter();
    places.any(|&[latitude, longitude]| {
        (south..=north).contains(&latitude)
            && circle.center.distance(Point {
                latitude,
                longitude,
            }) <= circle.meters
    })
}

coterie_base::defragment_fields!(Points: by_slot, by_value);
