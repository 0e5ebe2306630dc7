//! The values of a numeric or geo field, by document and in order.

use std::collections::BTreeSet;

use smallvec::SmallVec;

use crate::geo::{Circle, Point};
use crate::value::ordered_bits;

/// The bytes of an entry in the tree, whose nodes are partly empty.
pub(super) const ENTRY_BYTES: usize = 28;

/// A document's numbers, or its latitudes and longitudes in turn.
pub(crate) type Coordinates = SmallVec<[f64; 2]>;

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

pub(crate) struct Points {
    /// The coordinates of each value: 1 for numbers, and 2 for places.
    width: usize,
    by_slot: Vec<Coordinates>,
    /// The first coordinate of each value, with its slot.
    by_value: BTreeSet<(u64, u32)>,
    spilled_bytes: usize,
}

impl Points {
    pub fn new(width: usize) -> Points {
        Points {
            width,
            by_slot: Vec::new(),
            by_value: BTreeSet::new(),
            spilled_bytes: 0,
        }
    }

    pub fn memory(&self) -> usize {
        self.by_slot.len() * size_of::<Coordinates>()
            + self.by_value.len() * ENTRY_BYTES
            + self.spilled_bytes
    }

    pub fn len(&self) -> usize {
        self.by_value.len()
    }

    pub fn get(&self, slot: u32) -> &[f64] {
        self.by_slot.get(slot as usize).map_or(&[], |values| values)
    }

    /// Replaces a slot's values.
    pub fn set(&mut self, slot: u32, values: Coordinates) {
        if self.get(slot) == &values[..] {
            return;
        }
        if self.by_slot.len() <= slot as usize {
            self.by_slot.resize(slot as usize + 1, Coordinates::new());
        }
        let spilled = |values: &Coordinates| {
            if values.spilled() {
                values.capacity() * 8
            } else {
                0
            }
        };
        let held = &mut self.by_slot[slot as usize];
        for value in held.iter().step_by(self.width) {
            self.by_value.remove(&(ordered_bits(*value), slot));
        }
        self.by_value.extend(
            values
                .iter()
                .step_by(self.width)
                .map(|value| (ordered_bits(*value), slot)),
        );
        self.spilled_bytes = self.spilled_bytes + spilled(&values) - spilled(held);
        *held = values;
    }

    /// Returns the slots that may be in a region, some perhaps twice. A circle has those of its band of latitudes.
    pub fn candidates(&self, region: Region) -> impl Iterator<Item = u32> {
        let (low, high) = match region {
            Region::Range(low, high) => (low, high),
            Region::Circle(circle) => circle.latitudes(),
        };
        let range = (low <= high).then(|| {
            self.by_value
                .range((ordered_bits(low), 0)..=(ordered_bits(high), u32::MAX))
        });
        range.into_iter().flatten().map(|&(_, slot)| slot)
    }

    pub fn is_in(&self, slot: u32, region: Region) -> bool {
        let values = self.get(slot);
        match region {
            Region::Range(low, high) => values.iter().any(|value| (low..=high).contains(value)),
            Region::Circle(circle) => values.chunks_exact(2).any(|pair| {
                circle.center.distance(Point {
                    latitude: pair[0],
                    longitude: pair[1],
                }) <= circle.meters
            }),
        }
    }
}

coterie_base::defragment_fields!(Points: by_slot, by_value);
